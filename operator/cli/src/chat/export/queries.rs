//! Runs the requests of commands 41 and 42, whose responses are events without a request ID.

use crate::failure::{Failure, Outcome};
use crate::terminal::sanitize;
use std::fmt::Display;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_client::wire::frame::client_frame;
use tim_client::wire::{Command, Encoding, ErrorCode, TimAuth, TimNodes, TimReq, WireStruct as _};
use tim_client::{Client, Event, Events, SendError};

const RESPONSE_MAX: Duration = Duration::from_secs(60);

pub(super) fn failed(cause: impl Display) -> Failure {
    Failure::new(&command_line::EXPORT_FAILED, sanitize(&cause.to_string()))
}

pub(super) struct Queries {
    pub(super) client: Client,
    pub(super) events: Events,
}

impl Queries {
    /// Returns a list of accounts or rooms. `rtype` selects it.
    pub(super) async fn list(&mut self, rtype: i32) -> Outcome<Vec<String>> {
        let request = TimReq {
            rtype: Some(rtype),
            ..TimReq::default()
        };
        let sent = self.client.send_business(request).await;
        let lists = self.responses(sent).await?.into_iter();
        Ok(lists.filter_map(|nodes| nodes.nodelist).flatten().collect())
    }

    /// Returns the profiles or room details of `ids`. `ntype` selects which.
    pub(super) async fn details(&mut self, ntype: i32, ids: Vec<String>) -> Outcome<Vec<TimNodes>> {
        let query = TimNodes {
            ntype,
            nodelist: Some(ids),
            ..TimNodes::default()
        };
        let sent = self.client.send_nodes(&query).await;
        self.responses(sent).await
    }

    /// Collects the responses to the request that was just sent, and fails if it was rejected.
    pub(super) async fn responses(&mut self, sent: Result<(), SendError>) -> Outcome<Vec<TimNodes>> {
        self.exchange(sent).await?.map_err(failed)
    }

    /// Returns the responses to the request that was just sent, or the reason for its rejection. The
    /// acknowledgement of a repeated login marks their end.
    pub(super) async fn exchange(
        &mut self,
        sent: Result<(), SendError>,
    ) -> Outcome<Result<Vec<TimNodes>, String>> {
        sent.map_err(failed)?;
        let login = TimAuth::default().encode_payload(Encoding::Thrift);
        let marker = client_frame(Command::Auth, Encoding::Thrift, &login);
        self.client.send_frame(marker).await.map_err(failed)?;
        let mut responses = Vec::new();
        let mut rejection = None;
        let deadline = tokio::time::Instant::now() + RESPONSE_MAX;
        loop {
            let event = tokio::time::timeout_at(deadline, self.events.next()).await;
            match event.map_err(|_| failed("timed out waiting for a response"))? {
                Some(Event::Nodes(nodes)) => responses.push(nodes),
                Some(Event::Ack(ack)) if ack.tim_type == Command::Auth.tim_type() => break,
                Some(Event::Ack(ack)) => {
                    let is_failure = |code| code != Some(ErrorCode::Repeated.number());
                    rejection = rejection.or(ack.error.filter(|error| is_failure(error.code)));
                }
                Some(Event::Reconnecting { reason, .. }) => {
                    return Err(failed(format!("connection lost: {reason}")));
                }
                Some(Event::Closed(reason)) => return Err(failed(reason)),
                Some(_) => {}
                None => return Err(failed("connection closed")),
            }
        }
        Ok(rejection.map_or(Ok(responses), |error| Err(error.info.unwrap_or_default())))
    }
}
