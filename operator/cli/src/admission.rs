//! Admits new accounts with the token that a cluster has generated for its administrator.

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{AdminOptions, Global};
use crate::failure::{Failure, Outcome};
use hyper::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::Duration;
use tim_catalogue::administration::ACCOUNT_EXISTS;
use tim_catalogue::command_line::SERVER_UNREACHABLE;
use tim_config::Registration;
use tokio::sync::OnceCell;

const CODES: &str = "/invitation-codes";
/// Time limit for finding the token and a node that accepts it.
const OPEN_MAX: Duration = Duration::from_secs(15);
/// The limits of the code in a link that `tim up` prints.
const LINK_USES: u32 = 10;
const LINK_HOURS: u64 = 24;

/// A local cluster or one on Kubernetes, whose token this user may be able to read.
pub(crate) struct Administered {
    global: Global,
    cluster: String,
    access: OnceCell<Outcome<Access>>,
}

struct Access {
    endpoint: Endpoint,
    /// The mode of the empty domain.
    registration: Registration,
}

#[derive(Deserialize)]
struct Mode {
    registration: Registration,
}

#[derive(Deserialize)]
struct NewAccount {
    account: String,
}

#[derive(Deserialize)]
struct NewCode {
    code: String,
}

impl Administered {
    /// Connects at the first use.
    pub(crate) fn new(global: &Global, cluster: &str) -> Self {
        Self {
            global: global.clone(),
            cluster: cluster.to_owned(),
            access: OnceCell::new(),
        }
    }

    /// Returns the mode of registration, or `None` if the token is unreadable or no node accepts it.
    pub(crate) async fn registration(&self) -> Option<Registration> {
        self.access().await.ok().map(|access| access.registration)
    }

    /// Creates an account in the empty domain, whatever the mode and the rate limit of registration. Returns
    /// its ID, or `None` if the name is taken.
    #[tim_macros::boxed]
    pub(crate) async fn create_account(&self, name: &str, password: &str) -> Outcome<Option<String>> {
        let body = json!({"name": name, "password": password, "domain": ""});
        match self.post::<NewAccount>("/accounts", &body).await {
            Ok(created) => Ok(Some(created.account)),
            Err(failure) if failure.code() == ACCOUNT_EXISTS.code => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Returns the lines that tell a first user how to register at the chat page with this URL. They have a
    /// new code, unless registration is open or closed.
    #[tim_macros::boxed]
    pub(crate) async fn invitation(&self, page: &str) -> Vec<String> {
        if matches!(
            self.registration().await,
            Some(Registration::Open | Registration::Closed)
        ) {
            return Vec::new();
        }
        let body = json!({"uses": LINK_USES, "seconds": LINK_HOURS * 3_600, "note": "tim up"});
        match self.post::<NewCode>(CODES, &body).await {
            Ok(NewCode { code }) => vec![
                format!("Register at {page}#code={code}"),
                format!(
                    "The link admits {LINK_USES} accounts for {LINK_HOURS} hours; tim invitations create makes more codes."
                ),
            ],
            Err(failure) => vec![format!(
                "Users register with a code, but none was created ({}); run tim invitations create.",
                failure.code()
            )],
        }
    }

    async fn post<T: DeserializeOwned>(&self, path: &str, body: &Value) -> Outcome<T> {
        let body = body.to_string();
        let call = Call {
            method: Method::POST,
            body: body.as_bytes(),
            ..Call::get(path)
        };
        self.access().await?.endpoint.once(&call).await
    }

    async fn access(&self) -> Outcome<&Access> {
        let within_limit = || async {
            let opened = tokio::time::timeout(OPEN_MAX, self.open()).await;
            opened.unwrap_or_else(|_| {
                let observed = format!("the admin API has not responded within {} s", OPEN_MAX.as_secs());
                Err(Failure::new(&SERVER_UNREACHABLE, observed))
            })
        };
        let access = self.access.get_or_init(within_limit).await;
        access.as_ref().map_err(Failure::clone)
    }

    #[tim_macros::boxed]
    async fn open(&self) -> Outcome<Access> {
        let options = AdminOptions {
            url: None,
            token_file: None,
            ca_file: None,
            cluster: Some(self.cluster.clone()),
        };
        let endpoint = Endpoint::open(&self.global, &options).await?;
        let Mode { registration } = endpoint.once(&Call::get(CODES)).await?;
        Ok(Access {
            endpoint,
            registration,
        })
    }
}
