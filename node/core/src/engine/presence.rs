//! The presence side of a shard. All shards serve lookups; only shard 0 has a registrar and writes to the
//! registry.

use std::sync::{PoisonError, RwLockReadGuard};

use super::{Effect, PeerMessage, Shard, Sink};
use crate::id::NodeName;
use crate::presence::{Owner, OwnerEffect, OwnerEvent, RegistrarEffect, RegistrarEvent, StoreEvent};
use crate::time::{Moment, earliest};

impl Shard {
    /// The node's part of the presence registry. Shard 0 blocks while the guard is held.
    pub fn owner(&self) -> RwLockReadGuard<'_, Owner> {
        self.shared.owner.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether this is the shard that registers the node's sessions.
    #[must_use]
    pub fn has_registrar(&self) -> bool {
        self.registrar.is_some()
    }

    /// Handles an event of the external presence store on shard 0. Returns the response if it completes a
    /// request.
    pub fn store_event(
        &mut self,
        now: Moment,
        event: StoreEvent,
        sink: &mut impl Sink,
    ) -> Option<PeerMessage> {
        let response = self.owner_event(now, OwnerEvent::Store(event), sink);
        self.drain(now, sink);
        response.map(|(_, response)| response)
    }

    pub(super) fn presence_deadline(&self) -> Option<Moment> {
        earliest(self.registrar.as_ref()?.deadline(), self.owner().deadline())
    }

    pub(super) fn receive_presence(
        &mut self,
        now: Moment,
        from: NodeName,
        message: PeerMessage,
        sink: &mut impl Sink,
    ) -> Option<(NodeName, PeerMessage)> {
        let event = match message {
            PeerMessage::Lookup(request, _, accounts) => {
                let owner = self.owner();
                let lookups = accounts.iter().map(|account| owner.lookup(now, account));
                return Some((from, PeerMessage::LookupAnswer(request, lookups.collect())));
            }
            PeerMessage::Register(request, registrations) => OwnerEvent::Register {
                from,
                request,
                registrations,
            },
            PeerMessage::Heartbeat {
                request,
                view,
                whole,
                sessions,
            } => OwnerEvent::Heartbeat {
                from,
                request,
                view,
                whole,
                sessions,
            },
            PeerMessage::Compare(view, digest) => OwnerEvent::Compare { from, view, digest },
            PeerMessage::Unregister(registrations) => OwnerEvent::Unregister { registrations },
            PeerMessage::Replicate(changes) => OwnerEvent::Replicate { from, changes },
            PeerMessage::AskSnapshot(shards) => OwnerEvent::SnapshotAsked { from, shards },
            PeerMessage::Snapshots(snapshots) => OwnerEvent::SnapshotArrived { from, snapshots },
            PeerMessage::Registered(request, refused) => {
                self.registrar_event(
                    now,
                    RegistrarEvent::Registered {
                        from,
                        request,
                        refused,
                    },
                    sink,
                );
                return None;
            }
            PeerMessage::Compared(comparison) => {
                self.registrar_event(now, RegistrarEvent::Compared { from, comparison }, sink);
                return None;
            }
            PeerMessage::HeartbeatAnswer(_, missing) => {
                self.registrar_event(now, RegistrarEvent::HeartbeatAnswered { from, missing }, sink);
                return None;
            }
            PeerMessage::Evict(sessions) => {
                sink.effect(Effect::Evict(sessions));
                return None;
            }
            _ => return None,
        };
        self.owner_event(now, event, sink)
    }

    /// Returns the owner's response, if the event is a request.
    pub(super) fn owner_event(
        &mut self,
        now: Moment,
        event: OwnerEvent,
        sink: &mut impl Sink,
    ) -> Option<(NodeName, PeerMessage)> {
        use OwnerEffect::{
            AskSnapshot, Back, Compared, Gone, HeartbeatAnswer, LookupAnswer, Registered, Replicate,
            SendSnapshot, Store, Yield,
        };
        self.registrar.as_ref()?;
        let mut effects = Vec::new();
        let mut owner = self.shared.owner.write().unwrap_or_else(PoisonError::into_inner);
        owner.handle(now, event, &mut effects);
        drop(owner);
        let mut response = None;
        for effect in effects {
            match effect {
                Registered { to, request, refused } => {
                    response = Some((to, PeerMessage::Registered(request, refused)))
                }
                Compared { to, comparison } => response = Some((to, PeerMessage::Compared(comparison))),
                HeartbeatAnswer { to, request, missing } => {
                    response = Some((to, PeerMessage::HeartbeatAnswer(request, missing)))
                }
                LookupAnswer { to, request, lookups } => {
                    response = Some((to, PeerMessage::LookupAnswer(request, lookups)))
                }
                Store(request) => sink.effect(Effect::PresenceStore(request)),
                Replicate { to, changes } => self.send(to, PeerMessage::Replicate(changes), sink),
                AskSnapshot { to, shards } => self.send(to, PeerMessage::AskSnapshot(shards), sink),
                SendSnapshot { to, snapshots } => self.send(to, PeerMessage::Snapshots(snapshots), sink),
                Yield { to, sessions } => self.send(to, PeerMessage::Evict(sessions), sink),
                Gone(departures) => sink.effect(Effect::Gone(departures)),
                Back(sessions) => sink.effect(Effect::Back(sessions)),
            }
        }
        response
    }

    pub(super) fn registrar_event(&mut self, now: Moment, event: RegistrarEvent, sink: &mut impl Sink) {
        use RegistrarEffect::{Compare, Heartbeat, Register, Registered, Unregister};
        let mut effects = Vec::new();
        if let Some(registrar) = &mut self.registrar {
            registrar.handle(now, event, &mut effects);
        }
        for effect in effects {
            match effect {
                Register {
                    to,
                    request,
                    registrations,
                } => self.send(to, PeerMessage::Register(request, registrations), sink),
                Unregister { to, registrations } => {
                    self.send(to, PeerMessage::Unregister(registrations), sink)
                }
                Compare { to, view, digest } => self.send(to, PeerMessage::Compare(view, digest), sink),
                Heartbeat {
                    to,
                    request,
                    view,
                    whole,
                    sessions,
                } => {
                    let heartbeat = PeerMessage::Heartbeat {
                        request,
                        view,
                        whole,
                        sessions,
                    };
                    self.send(to, heartbeat, sink);
                }
                Registered(session) => sink.effect(Effect::Registered(session)),
            }
        }
    }
}
