//! Reads over HTTP, without a session.

use std::collections::BTreeMap;

use hyper::Method;
use tim_wire::extension::{self, TimConversation, TimFetch, TimRequest, TimResponse, login, op};
use tim_wire::{Encoding, ErrorCode, ServerFrame, TimAuth, WireStruct as _};

use super::{Chat, ConversationList, HistoryPage, request};
use crate::{AccountError, Credentials, Rejection, Server, http};

const PATH: &str = "/tim2";
/// Requests per call of [`Fetcher::conversations`]. The token of these pages still fits a request.
const LIST_PAGES_MAX: usize = 5;

/// Reads an account's conversations from a second process, such as an iOS notification extension.
///
/// It does not log in, so the app's session stays open and still receives every message. Each call is one
/// attempt within the [`Server`]'s timeouts.
#[derive(Debug, Clone)]
pub struct Fetcher {
    server: Server,
    auth: TimAuth,
}

impl Fetcher {
    /// Uses a name and password, or a JSON Web Token. The server refuses a login token.
    #[must_use]
    pub fn new(server: Server, credentials: &Credentials) -> Self {
        let auth = credentials.auth();
        Self { server, auth }
    }

    /// Uses a device's [credential](crate::Client::create_device_credential).
    #[must_use]
    pub fn with_credential(server: Server, device: &str, credential: &str) -> Self {
        let auth = TimAuth {
            extend: Some(BTreeMap::from([
                (login::DEVICE.to_owned(), device.to_owned()),
                (login::CREDENTIAL.to_owned(), credential.to_owned()),
            ])),
            ..TimAuth::default()
        };
        Self { server, auth }
    }

    /// Sends a request whose operation is one of [`TimFetch::OPERATIONS`].
    ///
    /// # Errors
    /// A response with an `error` is [`AccountError::Refused`].
    #[tim_macros::boxed]
    pub async fn call(&self, request: TimRequest) -> Result<TimResponse, AccountError> {
        let auth = self.auth.clone();
        let payload = TimFetch { auth, request }.encode_payload(Encoding::Thrift);
        let frame = [&[extension::COMMAND], &payload[..]].concat();
        let (body, address) = http::request(&self.server, Method::POST, PATH, frame.into()).await?;
        if body.is_empty() {
            return Err(AccountError::Refused(Rejection {
                number: ErrorCode::Interface.number(),
                info: "the server cannot fetch without a session; use a TimCluster node".to_owned(),
            }));
        }
        let frame = ServerFrame::parse(body).ok();
        let response = frame
            .filter(|frame| frame.number == extension::COMMAND)
            .and_then(|frame| TimResponse::decode_payload(&frame.payload, Encoding::Thrift).ok());
        let Some(mut response) = response else {
            let reason = "the response is not a frame of command 98".to_owned();
            return Err(AccountError::NotTim { address, reason });
        };
        match response.error.take() {
            Some(error) => Err(AccountError::Refused(Rejection::of_error(error))),
            None => Ok(response),
        }
    }

    /// Returns the pinned conversations and the `limit` most recent others, from at most five pages of up
    /// to 50.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn conversations(&self, limit: u32) -> Result<Vec<TimConversation>, AccountError> {
        let mut list = ConversationList::default();
        let mut wanted = 0;
        for _ in 0..LIST_PAGES_MAX {
            let request = TimRequest {
                token: list.token().map(str::to_owned),
                limit: Some(limit.clamp(10, 50).cast_signed()),
                ..request(op::CONVERSATIONS)
            };
            let page = self.call(request).await?;
            let more = page.more == Some(true);
            list.apply(page);
            let pinned = list.items().partition_point(|item| item.pinned);
            wanted = pinned.saturating_add(limit as usize);
            if !more || list.items().len() >= wanted.max(pinned + 1) {
                break;
            }
        }
        Ok(list.items().iter().take(wanted).cloned().collect())
    }

    /// Like [`Client::history_page`](crate::Client::history_page). [`Self::decrypt`] decrypts the result.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn history_page(
        &self,
        chat: &Chat,
        before: Option<i64>,
        limit: u32,
    ) -> Result<HistoryPage, AccountError> {
        let request = TimRequest {
            mid: before,
            ..chat.history_request(limit)
        };
        self.call(request).await.map(HistoryPage::of)
    }
}
