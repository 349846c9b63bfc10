//! Messages that are not stored and go straight to the recipients' open sessions.
//!
//! A [`Route`] is valid for one second, so a stream costs one lookup per second, and the end of a friendship takes effect within it.

use super::SendPath;
use super::audience::{AUDIENCE_TTL, Audience};
use super::mention_rule::mentions_everyone;
use crate::command::Transient;
use crate::error::Error;
use crate::principal::Principal;
use std::sync::Arc;
use tim_core::id::RoomId;
use tim_node_runtime::session::{Receiver, Relayed, Route};
use tim_node_runtime::{clock, random};
use tim_wire::frame::BigData;

/// Transient content that still needs a route.
#[derive(Debug)]
pub struct Relay {
    pub to: Receiver,
    /// The sender was authorised by something other than friendship. A cached route must have the same value.
    pub vouched: bool,
    content: Transient,
}

impl SendPath {
    pub(super) async fn prepare_relay(
        &self,
        from: &Principal,
        (to, within): (Receiver, Option<RoomId>),
        content: Transient,
    ) -> Result<Relay, Error> {
        let vouched = match &to {
            Receiver::Account(to) => self.access.authorise(from, to, within.as_ref(), None).await?,
            Receiver::Room(_) => false,
        };
        if let Some(room) = &within {
            Box::pin(self.access.writable_room(room, &from.account)).await?;
        }
        if let (Receiver::Room(room), Transient::Message(body)) = (&to, &content)
            && mentions_everyone(body.0.extend.as_ref())
        {
            self.check_mention_rule(room, &from.account).await?;
        }
        Ok(Relay { to, vouched, content })
    }

    /// Applies the checks that a home makes for stored messages, and finds the recipients' sessions.
    #[crate::boxed]
    pub async fn route(&self, from: &Principal, relay: &Relay) -> Result<Route, Error> {
        let (runtime, now) = (&self.runtime, clock::now());
        let (since, sessions, without) = match &relay.to {
            Receiver::Account(to) => {
                self.access
                    .check_relations(&from.account, to, relay.vouched)
                    .await?;
                let sessions = runtime.look_up(to).await.into_iter().collect();
                (now, Arc::new(sessions), Vec::new())
            }
            Receiver::Room(room) => {
                let members = self.access.writable_room(room, &from.account).await?.members;
                let Audience { since, sessions } = self.audiences.of(runtime, room, members).await?;
                let own = runtime.look_up(&from.account).await.into_iter();
                (since, sessions, own.map(|own| own.origin_id()).collect())
            }
        };
        Ok(Route {
            until: since.plus_ms(AUDIENCE_TTL.as_millis() as u64),
            vouched: relay.vouched,
            sessions,
            without,
        })
    }

    /// Sends along a route that [`Self::route`] returned for the same sender and recipient.
    pub fn relay(&self, from: &Principal, relay: Relay, route: &Route) {
        let relayed = match relay.content {
            Transient::BigData(big_data) => Relayed::BigData(BigData {
                node: from.address.node.clone(),
                ..big_data
            }),
            Transient::Message(body) => {
                let to = match &relay.to {
                    Receiver::Account(to) => Some(to),
                    Receiver::Room(_) => None,
                };
                Relayed::Message {
                    wire_id: body
                        .client_id()
                        .unwrap_or_else(|| random::message_key().wire_id()),
                    timestamp_ns: clock::wall_ns(),
                    body: body.seal(from, to, None).0,
                }
            }
        };
        self.runtime
            .relay(&route.sessions, &route.without, &Arc::new(relayed));
    }
}
