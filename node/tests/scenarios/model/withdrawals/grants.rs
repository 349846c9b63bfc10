//! Everything that a device can obtain and keep, and whether it still works.

use super::user::with_token;
use crate::support::administered::Administered;
use crate::support::messenger::{messenger_auth, request, with_peer};
use crate::support::provider::{text, with_credential};
use crate::support::raw::Raw;
use crate::support::{backend, http};
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::operation;
use tim_wire::{Encoding, TimAuth, TimMessage, WireStruct as _};

pub(super) const PASSWORD: &str = "the first secret";
/// Command 98 in JSON.
const EXTENSION_FRAME: u8 = 0xe2;
/// Long enough for the nodes to notice a closed connection.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Grant {
    /// With its subscriptions and streams.
    Session,
    /// Both nodes have it in their caches.
    Password,
    Jwt,
    LoginToken,
    DeviceCredential,
    BotCredential,
    FetchByJwt,
    FetchByCredential,
    PushRegistration,
    AttachmentPath,
}

impl Grant {
    pub(super) const ALL: [Self; 10] = [
        Self::Session,
        Self::Password,
        Self::Jwt,
        Self::LoginToken,
        Self::DeviceCredential,
        Self::BotCredential,
        Self::FetchByJwt,
        Self::FetchByCredential,
        Self::PushRegistration,
        Self::AttachmentPath,
    ];

    /// Each has a device of its own.
    pub(super) fn device(self) -> String {
        format!("{self:?}")
    }
}

/// What a device holds of a grant.
pub(super) enum Held {
    Session(Box<Raw>),
    Login(Box<TimAuth>),
    Fetch(Box<TimAuth>),
    Bearer(String),
    Registration,
    Path(String),
}

/// The account that obtains the grants.
pub(super) struct Owner<'a> {
    pub(super) it: &'a Administered,
    pub(super) name: String,
    pub(super) account: String,
}

impl Owner<'_> {
    pub(super) fn jwt(&self, device: &str) -> TimAuth {
        TimAuth {
            extend: messenger_auth("", Some(device)).extend,
            ..backend::login(&self.name, 3_600)
        }
    }

    fn password(&self, device: &str) -> TimAuth {
        TimAuth {
            domain: None,
            pwd: Some(PASSWORD.to_owned()),
            ..messenger_auth(&self.name, Some(device))
        }
    }

    #[tim_macros::boxed]
    pub(super) async fn session(&self, node: usize, device: &str) -> Raw {
        Raw::logged_in(self.it.cluster.port(node), &self.password(device)).await
    }

    /// Makes an administrator's call below the account's path.
    #[tim_macros::boxed]
    pub(super) async fn admin(&self, method: &str, path: &str, body: Value) -> Value {
        let path = format!("/accounts/{}{path}", self.account);
        self.it.must(method, &path, body).await
    }

    /// Obtains a grant on node 1. `endpoint` is that of a push service.
    #[tim_macros::boxed]
    pub(super) async fn obtain(&self, grant: Grant, endpoint: &str) -> Held {
        let device = &grant.device();
        let mut session = self.session(1, device).await;
        let held = match grant {
            Grant::Session => return Held::Session(Box::new(session)),
            Grant::Password => Held::Login(Box::new(self.password(device))),
            Grant::Jwt => Held::Login(Box::new(self.jwt(device))),
            Grant::FetchByJwt => Held::Fetch(Box::new(self.jwt(device))),
            Grant::LoginToken => {
                let issued = self.admin("POST", "/tokens", Value::Null).await;
                Held::Login(Box::new(with_token(text(&issued, "token"), Some(device))))
            }
            Grant::DeviceCredential => Held::Login(credential(&mut session, device).await),
            Grant::FetchByCredential => Held::Fetch(credential(&mut session, device).await),
            Grant::BotCredential => {
                let issued = self.admin("POST", "/bot-credentials", json!({"device": device}));
                Held::Bearer(text(&issued.await, "token"))
            }
            Grant::PushRegistration => {
                let registration = TimRequest {
                    provider: Some("web".to_owned()),
                    address: Some(endpoint.to_owned()),
                    ..request(op::REGISTER_PUSH)
                };
                session.call(registration).await;
                Held::Registration
            }
            Grant::AttachmentPath => Held::Path(self.download_path(&mut session).await),
        };
        session.close().await;
        tokio::time::sleep(PAUSE).await;
        held
    }

    /// Sends a file to the account itself.
    #[tim_macros::boxed]
    async fn download_path(&self, session: &mut Raw) -> String {
        let reservation = TimRequest {
            name: Some("note.txt".to_owned()),
            media_type: Some("text/plain".to_owned()),
            size: Some(4),
            ..with_peer(op::UPLOAD, &self.account)
        };
        let upload = session.call(reservation).await.attachment.unwrap();
        let stored = http::request(self.it.cluster.port(1), "PUT", &upload.path, b"note").await;
        assert_eq!(stored.unwrap().0, 201);
        let mut message = TimMessage::direct(&self.account, operation::NORMAL);
        message.extend = Some([(ATTACHMENT.to_owned(), upload.id)].into());
        let download = TimRequest {
            mid: session.echo_of(&message).await.mid,
            ..with_peer(op::DOWNLOAD, &self.account)
        };
        session.call(download).await.attachment.unwrap().path
    }

    /// Uses a grant on a node. Panics if it fails in a way that a retry could overcome.
    #[tim_macros::boxed]
    pub(super) async fn works(&self, held: &mut Held, node: usize) -> bool {
        let it = self.it;
        let account = &self.account;
        let port = it.cluster.port(node);
        let outcome = match held {
            Held::Session(session) => {
                let end = async { while session.next().await.is_some() {} };
                return tokio::time::timeout(PAUSE, end).await.is_err();
            }
            Held::Login(auth) => {
                let refusal = it.cluster.try_login(node, auth).await.err();
                tokio::time::sleep(PAUSE).await;
                refusal.map(i64::from)
            }
            Held::Fetch(auth) => fetch(port, auth).await,
            Held::Bearer(token) => {
                let message = json!({"id": 1, "peer": account, "text": "hello"});
                let path = format!("/accounts/{account}/messages");
                http_error(it.call(node, token, ("POST", &path), message).await.0)
            }
            Held::Registration => {
                let (status, listed) = it.get(node, &format!("/accounts/{account}/push")).await;
                http_error(status).or((listed["registrations"] == json!([])).then_some(404))
            }
            Held::Path(path) => http_error(http::request(port, "GET", path, &[]).await.unwrap().0),
        };
        let is_final = matches!(outcome, None | Some(401 | 403 | 404 | 4102 | 4105 | 4115));
        assert!(is_final, "{}: error {outcome:?}", self.name);
        outcome.is_none()
    }
}

#[tim_macros::boxed]
async fn credential(session: &mut Raw, device: &str) -> Box<TimAuth> {
    let issued = session.call(request(op::DEVICE_CREDENTIAL)).await;
    Box::new(with_credential(&issued.token.unwrap(), device))
}

/// Returns the error code of a fetch.
#[tim_macros::boxed]
async fn fetch(port: u16, auth: &TimAuth) -> Option<i64> {
    let auth: Value = serde_json::from_slice(&auth.encode_payload(Encoding::Json)).unwrap();
    let payload = json!({"auth": auth, "request": {"id": 1, "op": op::CONVERSATIONS}});
    let mut frame = vec![EXTENSION_FRAME];
    frame.extend(payload.to_string().into_bytes());
    let (_, response) = http::request(port, "POST", "/tim2", &frame).await.unwrap();
    let response: Value = serde_json::from_slice(&response[1..]).unwrap();
    response["error"]["code"].as_i64()
}

fn http_error(status: u16) -> Option<i64> {
    (status >= 300).then_some(status.into())
}
