//! Messages that are not stored and go straight to the recipients' open sessions.
//!
//! A [`Route`] is valid for one second, so a stream costs one check per second, and the end of a friendship
//! takes effect within it.

use super::SendPath;
use super::audience::{Audience, SMALL_ROOM_MEMBERS_MAX};
use super::mention_rule::mentions_everyone;
use crate::command::Transient;
use crate::error::Error;
use crate::principal::Principal;
use std::sync::Arc;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::conversation::{Rank, Standing};
use tim_core::id::{AccountId, RoomId};
use tim_core::time::Moment;
use tim_node_runtime::session::{Destination, Outgoing, ROUTE_TTL, Receiver, Recipients, Relayed, Route};
use tim_node_runtime::{clock, random};
use tim_wire::ErrorCode;
use tim_wire::frame::BigData;

/// Each of the first messages along a route has its own lookup, so that a call signal finds a session that
/// has just logged in.
const LOOKUPS_PER_ROUTE_MAX: u32 = 20;

/// Transient content that still needs a route.
#[derive(Debug)]
pub struct Relay {
    pub to: Receiver,
    /// The sender was authorised by something other than friendship. A cached route must have the same value.
    pub vouched: bool,
    content: Transient,
}

impl Relay {
    /// Whether a cached route must pass through [`SendPath::route`] again.
    pub fn needs_lookup(&self, route: &Route) -> bool {
        matches!(self.content, Transient::Message(_))
            && matches!(
                route.destination,
                Destination::Accounts {
                    lookups: ..LOOKUPS_PER_ROUTE_MAX,
                    ..
                }
            )
    }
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

    /// Applies the checks that a home makes for stored messages, unless `cached` has passed them, and finds
    /// the recipients.
    #[crate::boxed]
    pub async fn route(
        &self,
        from: &Principal,
        relay: &Relay,
        cached: Option<Arc<Route>>,
    ) -> Result<Route, Error> {
        if let Some(route) = cached.as_deref()
            && let Destination::Accounts {
                accounts, lookups, ..
            } = &route.destination
        {
            let destination = self.locate(Arc::clone(accounts), lookups + 1).await;
            return Ok(Route {
                destination,
                ..*route
            });
        }
        let (since, destination) = match &relay.to {
            Receiver::Account(to) => {
                let since = clock::now();
                self.access
                    .check_relations(&from.account, to, relay.vouched)
                    .await?;
                (since, self.locate([to.clone()].into(), 1).await)
            }
            Receiver::Room(room) => self.room_destination(room, from).await?,
        };
        Ok(Route {
            until: since.plus_ms(ROUTE_TTL.as_millis() as u64),
            vouched: relay.vouched,
            destination,
        })
    }

    /// Also returns when the checks began.
    async fn room_destination(
        &self,
        room: &RoomId,
        from: &Principal,
    ) -> Result<(Moment, Destination), Error> {
        let runtime = &self.runtime;
        let now = clock::now();
        let sender = &from.account;
        let found = self.access.writable_room(room, sender).await?;
        // Nothing records when a transient message was sent, so slow mode cannot pace it.
        let is_exempt = from.is_administered() || found.rank(sender) > Rank::Plain;
        if found.declared_state().slow_mode_seconds > 0 && !is_exempt {
            let detail =
                "in slow mode only moderators can send transient messages; send an ordinary message instead";
            return Err(Error::refused(
                ErrorCode::PermissionDenied,
                &REFUSED_BY_A_RULE,
                detail,
            ));
        }
        let members = found.members;
        if members <= SMALL_ROOM_MEMBERS_MAX {
            let mut others = runtime.databases.room_accounts(room, &[Standing::MEMBER]).await?;
            others.retain(|member| member != sender);
            return Ok(if runtime.fans_out_to(others.len()) {
                (now, Destination::Nodes(Recipients::Accounts(others.into())))
            } else {
                (now, self.locate(others.into(), 1).await)
            });
        }
        if runtime.can_fan_out() {
            return Ok((
                now,
                Destination::Nodes(Recipients::Room(room.clone(), sender.clone())),
            ));
        }
        let Audience { since, sessions } = self.audiences.of(runtime, room, members).await?;
        let own = runtime.look_up(sender).await.into_iter();
        let without = own.map(|own| own.origin_id()).collect();
        Ok((since, Destination::Audience { sessions, without }))
    }

    async fn locate(&self, accounts: Arc<[AccountId]>, lookups: u32) -> Destination {
        let found = self.runtime.look_up_all(accounts.to_vec()).await;
        let sessions = found.into_iter().flat_map(|(_, sessions)| sessions).collect();
        Destination::Accounts {
            accounts,
            sessions,
            lookups,
        }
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
        let runtime = &self.runtime;
        let relayed = Arc::new(relayed);
        match &route.destination {
            Destination::Nodes(to) => runtime.relay_to_all_nodes(to, &Outgoing::prompt(relayed)),
            Destination::Accounts { sessions, .. } => runtime.relay(sessions, &[], &relayed),
            Destination::Audience { sessions, without } => runtime.relay(sessions, without, &relayed),
        }
    }
}
