//! Lets a device carry its address's latest events from one host to the other.
//!
//! Events are signed, so they keep their identity and `mid` on that way, and take effect once.

use super::Addresses;
use super::checkpoint::Checkpoint;
use crate::chat::{Chat, Visibility};
use crate::error::{Error, NetworkError};
use crate::fields::{Fields, invalid};
use bytes::Bytes;
use futures::future::{BoxFuture, try_join};
use std::sync::{Arc, Weak};
use tim_catalogue::protocol::ADDRESS_UNAVAILABLE;
use tim_core::border::shipping::{Answer, LogEvent, LogRange, Page};
use tim_core::conversation::Refusal;
use tim_core::id::{AccountId, ConversationId, Mid, Seq};
use tim_core::placement;
use tim_federation::{Address, ClusterId, Conversation, RoomName, Scope, Transfer};
use tim_node_runtime::clock;
use tim_peer::shipments::Claim;
use tim_store::hosting_task::{self, Kind};
use tim_store::owed::{OwedPeer, Subject};
use tim_store::{Host, MemberStateId};
use tim_wire::extension::{TimOutbox, TimOutboxEvent};

/// The most events in a request, and the most entries that a response examines.
const EVENTS_MAX: usize = 64;
/// A response ends after about this many bytes, and has no larger event.
const BYTES_MAX: usize = 256 << 10;

/// The path that stores the events of other clusters.
pub trait EventSink: Send + Sync {
    /// Checks and stores events as if `peer` had shipped them.
    fn store_events(&self, peer: ClusterId, claim: Claim) -> BoxFuture<'_, Answer>;
}

pub(crate) struct OutboxRequest {
    chat: Option<Chat>,
    events: Vec<Bytes>,
    position: Seq,
    /// `None` if it is malformed.
    checkpoint: Option<Checkpoint>,
}

impl OutboxRequest {
    pub(crate) fn decode(fields: &Fields<'_>) -> Result<Self, Error> {
        let events = fields.events.clone().unwrap_or_default();
        if events.len() > EVENTS_MAX {
            let problem = format!("at most {EVENTS_MAX}, so repeat the request for the rest");
            return Err(invalid("events", &problem));
        }
        let position = u64::try_from(fields.position.unwrap_or(0));
        let has_chat = fields.peer.is_some() || fields.room.is_some() || !events.is_empty();
        Ok(Self {
            chat: has_chat.then(|| fields.chat()).transpose()?,
            events,
            position: Seq(position.map_err(|_| invalid("position", "must not be negative"))?),
            checkpoint: (fields.checkpoint.as_deref())
                .map_or(Some(Checkpoint::default()), Checkpoint::decode),
        })
    }
}

impl Addresses {
    /// Names the path for the events that devices hand over. Its owner keeps it alive.
    pub fn set_event_sink(&self, sink: &Arc<impl EventSink + 'static>) {
        let sink = Arc::downgrade(sink);
        self.event_sink.get_or_init(|| sink);
    }

    /// Stores the request's events, and returns the caller's writes that its other host lacks.
    #[crate::boxed]
    pub(crate) async fn outbox(
        &self,
        account: &AccountId,
        request: OutboxRequest,
    ) -> Result<TimOutbox, Error> {
        let detail = "a local account has no other host; send the request in the session of its address";
        let address = self.address_of(account);
        let address = address.ok_or_else(|| Error::Invalid(detail.to_owned()))?;
        let host = self
            .current_host(&address)
            .await?
            .ok_or(NetworkError::NotJoined)?;
        let Some(other) = self.other_host(&host) else {
            return Ok(TimOutbox::default());
        };
        let lost = TimOutbox {
            lost: Some(true),
            ..TimOutbox::default()
        };
        // Handing the writes over again is safe, whereas an error would make the device give them up.
        let Some(kept) = request.checkpoint else {
            return Ok(lost);
        };
        let mut conversation = None;
        let mut event = None;
        let (mut outbox, is_whole) = if let Some(chat) = request.chat {
            let scope = match &chat {
                Chat::Peer(peer) => Address::of(peer).map(Scope::Direct),
                Chat::Room(room) => RoomName::of(room).map(Scope::Room),
            };
            let scope = scope.ok_or(NetworkError::Mixed)?;
            if !request.events.is_empty() {
                self.take_events(&host, other, scope, request.events).await?;
            }
            let named = scope.conversation(address);
            conversation = Some(named.id());
            let ((first, lacks_state), is_whole) = try_join(
                self.owed_to(other, named, account),
                self.has_checkpoint(address, conversation, &kept),
            )
            .await?;
            let mut outbox = TimOutbox::default();
            if let Some(first) = first {
                (outbox, event) = self.owed_events(address, &chat, first, request.position).await?;
                event = event.max(kept.event.filter(|(seq, _)| *seq >= first));
            }
            (
                TimOutbox {
                    lacks_state,
                    ..outbox
                },
                is_whole,
            )
        } else {
            let outbox = TimOutbox {
                lacks_state: self.is_sync_due(address).await?,
                ..TimOutbox::default()
            };
            (outbox, self.has_checkpoint(address, None, &kept).await?)
        };
        if !is_whole {
            return Ok(lost);
        }
        let versions = if outbox.lacks_state {
            self.state_versions(account, conversation).await?
        } else {
            Vec::new()
        };
        outbox.checkpoint = Checkpoint { event, versions }.encode();
        Ok(outbox)
    }

    /// A sync that has succeeded counts as queued at the time of its next run.
    async fn is_sync_due(&self, address: Address) -> Result<bool, Error> {
        let subject = hosting_task::Subject::Address(address);
        let tasks = self.runtime.databases.hosting_tasks(subject, &[Kind::Sync], 1);
        Ok(tasks.await?.iter().any(|task| task.since_ms <= clock::wall_ms()))
    }

    /// Accepts only what the address's hosts have signed, so a user gains none of a cluster's powers.
    #[crate::boxed]
    async fn take_events(
        &self,
        host: &Host,
        other: ClusterId,
        scope: Scope,
        transfers: Vec<Bytes>,
    ) -> Result<(), Error> {
        let is_of_hosts =
            |one: &Bytes| Transfer::peek(one).is_ok_and(|header| host.record.hosts.contains(&header.origin));
        if !transfers.iter().all(is_of_hosts) {
            return Err(invalid(
                "events",
                "expected those that one of the address's hosts has returned",
            ));
        }
        if let Scope::Direct(peer) = scope
            && self.runtime.databases.host(&peer).await?.is_none()
        {
            // The events of a first contact cannot be passed on without its record.
            self.require_network()?.look_up(&peer, None).await.ok();
        }
        let claim = Claim {
            conversation: scope.conversation(host.record.address),
            heads: Vec::new(),
            transfers,
            records: Vec::new(),
            invitees: Vec::new(),
        };
        let answer = match self.event_sink.get().and_then(Weak::upgrade) {
            Some(sink) => sink.store_events(other, claim).await,
            None => Answer::Unavailable,
        };
        match answer {
            Answer::Present => Ok(()),
            Answer::Refused(reason) => Err(invalid("events", &reason)),
            Answer::Missing => Err(retry_later("the events follow others that this host lacks")),
            Answer::Unavailable => Err(retry_later("this host cannot store the events now")),
        }
    }

    /// Returns the first entry that `other` has not acknowledged, and whether it lacks the account's state.
    #[crate::boxed]
    async fn owed_to(
        &self,
        other: ClusterId,
        conversation: Conversation,
        account: &AccountId,
    ) -> Result<(Option<Seq>, bool), Error> {
        let databases = &self.runtime.databases;
        let id = conversation.id();
        let state = Subject::MemberState(MemberStateId {
            conversation: id,
            account: account.clone(),
        });
        let (mut events, states) = try_join(
            databases.owed_recipients(&id, &Subject::Conversation(id)),
            databases.owed_recipients(&id, &state),
        )
        .await?;
        let concerns =
            |(peer, _): &(OwedPeer, Seq)| [OwedPeer::Router, OwedPeer::Cluster(other)].contains(peer);
        // In a large room, the neighbours relay the events to the other host.
        let mut is_relayed = false;
        if matches!(conversation, Conversation::Room(_)) && !events.iter().all(concerns) {
            let local = self.require_network()?.id();
            let holders = databases.holders(&[conversation]).await?;
            is_relayed = !holders
                .iter()
                .any(|all| all.neighbours(local, |_| true).contains(&other));
        }
        events.retain(|row| is_relayed || concerns(row));
        let first = events.into_iter().map(|(_, first)| first).min();
        Ok((first, states.iter().any(concerns)))
    }

    /// Returns this host's events from `first` on. Those of other senders are included if the caller may read
    /// them, because its own depend on them. A non-member learns nothing about the rest of the log.
    ///
    /// Also returns the position and the `mid` of the caller's latest event among them.
    #[crate::boxed]
    async fn owed_events(
        &self,
        caller: Address,
        chat: &Chat,
        first: Seq,
        after: Seq,
    ) -> Result<(TimOutbox, Option<(Seq, Mid)>), Error> {
        let account = caller.account();
        let conversation = chat.conversation(&account);
        let (visibility, head) = match self.access.readable_with_head(&account, chat).await {
            Ok((visibility, _)) => {
                let log = self.runtime.databases.signed_logs(&[conversation]).await?.pop();
                (
                    Some(Visibility::within(visibility.windows)),
                    log.flatten().map(|log| log.head),
                )
            }
            Err(Error::Rule(Refusal::NotAMember)) => (None, None),
            Err(error) => return Err(error),
        };
        let from = if head.is_some() {
            first.max(after.next())
        } else {
            first
        };
        let read = if head.is_none_or(|head| from <= head) {
            self.read_log(conversation, from, EVENTS_MAX as u64).await?
        } else {
            Vec::new()
        };
        let local = self.require_network()?.id();
        let mut events = Vec::new();
        let mut own = 0;
        let mut last = None;
        for LogEvent { seq, submission, .. } in read {
            let Ok(header) = Transfer::peek(&submission.body) else {
                continue;
            };
            last = Some((seq, header.mid));
            let is_visible = visibility
                .as_ref()
                .is_some_and(|all| all.shows_at(seq, header.mid));
            if header.origin == local && (header.sender == caller || is_visible) {
                events.push(TimOutboxEvent {
                    position: seq.0.cast_signed(),
                    mid: header.mid.0.cast_signed(),
                    data: Some(submission.body).filter(|body| body.len() <= BYTES_MAX),
                });
                own = if header.sender == caller {
                    events.len()
                } else {
                    own
                };
            }
        }
        events.truncate(own);
        let latest =
            (events.last()).map(|own| (Seq(own.position.cast_unsigned()), Mid(own.mid.cast_unsigned())));
        let first = match head {
            Some(_) => Some(first.0.cast_signed()),
            None => events.first().map(|event| event.position),
        };
        events.retain(|event| event.position.cast_unsigned() > after.0);
        if let Some(((_, mid), head)) = last.zip(head).filter(|((seq, _), head)| seq < head) {
            events.push(TimOutboxEvent {
                position: head.0.cast_signed(),
                mid: mid.0.cast_signed(),
                data: None,
            });
        }
        let outbox = TimOutbox {
            events,
            first,
            ..TimOutbox::default()
        };
        Ok((outbox, latest))
    }

    pub(super) async fn read_log(
        &self,
        conversation: ConversationId,
        from: Seq,
        count: u64,
    ) -> Result<Vec<LogEvent>, Error> {
        let databases = &self.runtime.databases;
        let range = LogRange {
            conversation,
            from,
            to: Seq(from.0.saturating_add(count - 1)),
        };
        let (database, _) = databases.place_slot(placement::slot(&conversation.0));
        match databases.read_logs(&database, &[range], BYTES_MAX).await?.pop() {
            Some(Page::Events(events)) => Ok(events),
            Some(Page::Moved) => Err(retry_later("the conversation is moving to another database")),
            _ => Ok(Vec::new()),
        }
    }
}

fn retry_later(detail: &str) -> Error {
    Error::Unavailable(&ADDRESS_UNAVAILABLE, format!("{detail}; retry later"))
}
