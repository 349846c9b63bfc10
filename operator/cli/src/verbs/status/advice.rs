//! Reads the security advice from the admin API. On Kubernetes, the status comes from pages that need no
//! token, and omit it.

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{AdminOptions, Global};
use crate::failure::{Failure, Outcome};
use crate::status::StatusDocument;
use crate::status::advice::{AdviceRow, ExposureRow};
use serde::Deserialize;
use std::time::Duration;
use tim_catalogue::command_line;
use tokio::sync::OnceCell;

/// Timeout of reaching the admin API and reading the advice.
const READ_MAX: Duration = Duration::from_secs(10);

/// The part of `GET /cluster` with the advice.
#[derive(Deserialize)]
struct Overview {
    advice: Vec<Diagnosis>,
}

#[derive(Deserialize)]
struct Diagnosis {
    code: String,
    detail: String,
    remedy: Option<String>,
}

pub(super) struct AdviceSource<'a> {
    global: &'a Global,
    options: AdminOptions,
    /// Opened once, because each attempt keeps a port open.
    endpoint: OnceCell<Outcome<Endpoint>>,
}

impl<'a> AdviceSource<'a> {
    pub(super) fn new(global: &'a Global, cluster: &str) -> Self {
        Self {
            global,
            options: AdminOptions {
                url: None,
                token_file: None,
                ca_file: None,
                cluster: Some(cluster.to_owned()),
            },
            endpoint: OnceCell::new(),
        }
    }

    /// Adds the advice if nodes have responded without it.
    pub(super) async fn complete(&self, status: &mut StatusDocument) -> Outcome<()> {
        if status.exposure.is_some() || status.nodes.iter().all(|node| node.sessions.is_none()) {
            return Ok(());
        }
        let Ok(overview) = tokio::time::timeout(READ_MAX, Box::pin(self.read())).await else {
            let observed = format!("the admin API did not respond within {} s", READ_MAX.as_secs());
            return Err(Failure::new(&command_line::SERVER_UNREACHABLE, observed));
        };
        let rows = overview?.advice.into_iter().map(|one| AdviceRow {
            code: one.code,
            detail: one.detail,
            remedy: one.remedy.unwrap_or_default(),
        });
        status.exposure = Some(ExposureRow {
            advice: rows.collect(),
        });
        Ok(())
    }

    async fn read(&self) -> Outcome<Overview> {
        let open = || Endpoint::open(self.global, &self.options);
        match self.endpoint.get_or_init(open).await {
            Ok(endpoint) => endpoint.once(&Call::get("/cluster")).await,
            Err(failure) => Err(failure.clone()),
        }
    }
}
