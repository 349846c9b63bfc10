//! A client that holds one proof, and perhaps a session.

use super::world::{STANDBY, World};
use crate::support::person::code;
use crate::support::raw::Raw;
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::proof::Proof;
use tim_wire::{TimAck, TimAuth};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Admitted,
    /// For good, so the client discards its proof.
    Refused,
    /// Any other error, with its description.
    Failed(String),
}

impl Answer {
    pub(super) fn of(ack: &TimAck) -> Self {
        match code(ack) {
            None => Self::Admitted,
            Some(4105 | 4115) => Self::Refused,
            Some(_) => Self::Failed(format!("{:?}", ack.error)),
        }
    }
}

pub(super) enum Secret {
    Login(Box<TimAuth>),
    /// A bearer token for the admin API, with a request that it may make.
    Bearer {
        token: String,
        request: (&'static str, String, Value),
    },
}

pub(super) struct Client {
    pub(super) proof: Proof,
    /// The kind of the owner's login from which it derives.
    pub(super) origin: Option<Proof>,
    /// `None` for a device without an ID.
    pub(super) device: Option<String>,
    pub(super) secret: Secret,
    /// Whether it has a session when access is withdrawn.
    pub(super) is_open: bool,
    pub(super) session: Option<Raw>,
}

impl std::fmt::Display for Client {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:?}", self.proof)?;
        if let Some(origin) = self.origin {
            write!(formatter, " from {origin:?}")?;
        }
        write!(formatter, " on {}", self.device.as_deref().unwrap_or("no device"))
    }
}

impl Secret {
    /// A bot's request is a message of the account to itself.
    pub(super) fn of_bot(token: String, account: &str) -> Self {
        let message = json!({"id": 1, "peer": account, "text": "hello"});
        let request = ("POST", format!("/accounts/{account}/messages"), message);
        Self::Bearer { token, request }
    }

    pub(super) fn of_console(token: String) -> Self {
        let request = ("GET", "/permissions".to_owned(), Value::Null);
        Self::Bearer { token, request }
    }
}

impl Client {
    pub(super) fn auth(&self) -> &TimAuth {
        let Secret::Login(auth) = &self.secret else {
            panic!("{self} opens no session");
        };
        auth
    }

    pub(super) fn port(&self, world: &World, site: usize) -> u16 {
        if self.proof == Proof::Standby {
            world.net()[STANDBY].port(0)
        } else {
            world.port(site)
        }
    }

    /// Returns the sites that must agree about it.
    pub(super) fn sites(&self, world: &World) -> &'static [usize] {
        // A login token is local to its data centre.
        if world.has_partners() || self.proof == Proof::LoginToken {
            &[1]
        } else {
            &[0, 1]
        }
    }

    /// Opens a session, which must succeed.
    #[tim_macros::boxed]
    pub(super) async fn log_in(&self, world: &World) -> Raw {
        let (session, ack) = Raw::attempt(self.port(world, 1), self.auth()).await;
        assert!(ack.ok, "{self}: {ack:?}");
        session
    }

    /// Presents its proof, and keeps no session.
    #[tim_macros::boxed]
    pub(super) async fn attempt(&self, world: &World, site: usize) -> Answer {
        match &self.secret {
            Secret::Login(auth) => Answer::of(&Raw::attempt(self.port(world, site), auth).await.1),
            Secret::Bearer {
                token,
                request: (method, path, body),
            } => match world.call(site, token, (method, path), body.clone()).await {
                (200 | 201, _) => Answer::Admitted,
                (401, _) => Answer::Refused,
                (status, body) => Answer::Failed(format!("{status} {body}")),
            },
        }
    }

    /// Drops its session if the node has closed it.
    pub(super) async fn poll_session(&mut self) {
        let Some(session) = &mut self.session else {
            return;
        };
        let end = async { while session.next().await.is_some() {} };
        if tokio::time::timeout(Duration::from_millis(20), end).await.is_ok() {
            self.session = None;
        }
    }
}
