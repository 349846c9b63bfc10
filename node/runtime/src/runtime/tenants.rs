//! The tenants of accounts and rooms, the check of pushed entries, and the news that an account's tenant has
//! changed.

use super::Runtime;
use crate::session::{CloseReason, Envelope, Input, Mailbox, Relayed};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId, RoomId, SessionId};
use tim_core::placement;
use tim_core::session::Event;
use tim_core::slots::Slots;
use tim_core::tenant::Tenant;
use tim_wire::extension::TimEvent;
use tim_wire::{Encoding, WireStruct as _};

/// The guest that receives the accounts whose tenant has changed.
const CHANGES_INBOX: SessionId = SessionId(u64::MAX - 1);
/// The longest wait of pushed entries for a tenant. The session then searches for them.
const PUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// What decides whether a session may receive an entry.
#[derive(Debug, PartialEq, Eq)]
enum Counterpart {
    /// Only a request that has passed the boundary stores such an entry.
    Checked,
    Peer(AccountId),
    Room(ConversationId),
    /// A silent entry of the account itself. It names no peer, so the session searches for it.
    Unknown,
}

impl Counterpart {
    fn of(account: &AccountId, conversation: ConversationId, entry: &Entry) -> Self {
        use EntryKind::{Application, Burn, Edit, Message, Reaction, System};
        if matches!(
            entry.kind,
            Message | Application | Burn | Edit | Reaction | System
        ) {
            return Self::Checked;
        }
        if entry.kind.is_of_room() {
            return Self::Room(conversation);
        }
        let is_own = entry.sender == *account;
        let addressee = || AccountId::new(Envelope::open(&entry.body).ok()?.addressee()?).ok();
        let peer = is_own.then(addressee).flatten();
        let peer = peer.unwrap_or_else(|| entry.sender.clone());
        match (
            placement::direct_conversation(account, &peer) == conversation,
            is_own,
        ) {
            (true, _) => Self::Peer(peer),
            (false, true) => Self::Unknown,
            (false, false) => Self::Room(conversation),
        }
    }
}

impl Runtime {
    /// Returns an account's tenant, or `None` if it never existed. With tenants off, every ID has the default
    /// tenant.
    #[crate::boxed]
    pub async fn tenant_of(&self, account: &AccountId) -> Result<Option<Tenant>, Report> {
        if self.config.tenants.enabled {
            self.databases.recorded_tenant(account).await
        } else {
            Ok(Some(Tenant::default()))
        }
    }

    /// Returns the tenant of a room's founder, like [`Self::tenant_of`]. A room that was cancelled by its
    /// founder's deletion has none.
    #[crate::boxed]
    pub async fn tenant_of_room(&self, room: &RoomId) -> Result<Option<Tenant>, Report> {
        if !self.config.tenants.enabled {
            return Ok(Some(Tenant::default()));
        }
        let conversation = placement::room_conversation(room);
        self.databases.recorded_room_tenant(&conversation).await
    }

    /// Returns an [`Event::Pushed`] if its session may handle it now. If a tenant must be read first, the
    /// event is posted to the session afterwards. One for a suspended conversation is dropped.
    pub fn admit_push(
        &self,
        (account, tenant): (&AccountId, &Tenant),
        mailbox: &Arc<Mailbox>,
        event: Event,
    ) -> Option<Event> {
        let (counterpart, conversation, seq) = match &event {
            Event::Pushed {
                conversation,
                entries,
                ..
            } if self.config.tenants.enabled => {
                let last = entries.last()?;
                (
                    Counterpart::of(account, *conversation, last),
                    *conversation,
                    last.seq,
                )
            }
            _ => return Some(event),
        };
        let unchecked = Event::UncheckedHead { conversation, seq };
        let cached = match &counterpart {
            Counterpart::Checked => return Some(event),
            Counterpart::Unknown => return Some(unchecked),
            Counterpart::Peer(peer) => self.databases.cached_tenant(peer),
            Counterpart::Room(room) => self.databases.cached_room_tenant(room),
        };
        if let Some(other) = cached {
            return (other == *tenant).then_some(event);
        }
        let databases = Arc::clone(&self.databases);
        let mailbox = Arc::clone(mailbox);
        let tenant = tenant.clone();
        let is_active = async move {
            match counterpart {
                // An account may arrive from another data centre later than its first request.
                Counterpart::Peer(peer) => {
                    let other = databases.recorded_tenant(&peer).await.ok()?;
                    Some(other.is_none_or(|other| other == tenant))
                }
                Counterpart::Room(room) => {
                    Some(databases.shared_room_tenant(&room).await.ok()? == Some(tenant))
                }
                Counterpart::Checked | Counterpart::Unknown => None,
            }
        };
        tokio::spawn(async move {
            let event = match tokio::time::timeout(PUSH_TIMEOUT, is_active).await {
                Ok(Some(true)) => event,
                Ok(Some(false)) => return,
                Ok(None) | Err(_) => unchecked,
            };
            // The session may have ended.
            let _ = mailbox.post(Input::Core(Box::new(event)));
        });
        None
    }

    /// Keeps an [`Event::Head`] from making its session read a suspended conversation. Other events pass.
    pub fn admit_head(&self, tenant: &Tenant, event: Event) -> Option<Event> {
        match event {
            Event::Head { conversation, seq } if self.config.tenants.enabled => {
                match self.databases.cached_room_tenant(&conversation) {
                    Some(other) => (other == *tenant).then_some(event),
                    None => Some(Event::UncheckedHead { conversation, seq }),
                }
            }
            _ => Some(event),
        }
    }

    /// Makes the nodes of this data centre evict an account's tenant, and its sessions log in again. It is
    /// best effort.
    pub fn tenant_changed(&self, account: &AccountId) {
        if !self.config.tenants.enabled {
            return;
        }
        self.forget_tenant(account);
        let event = TimEvent {
            account: Some(account.as_str().to_owned()),
            ..TimEvent::default()
        };
        let relayed = Arc::new(Relayed::Event(event.encode_payload(Encoding::Thrift)));
        let view = self.view.load_full();
        for node in view.with_sessions().filter(|node| **node != self.name) {
            self.relay_to_node(node, std::iter::once(CHANGES_INBOX), &relayed);
        }
    }

    /// Applies the other nodes' calls of [`Self::tenant_changed`]. Never returns.
    #[crate::boxed]
    pub async fn follow_tenant_changes(&self) {
        let inbox = Arc::new(Mailbox::default());
        self.sessions.insert_guest(CHANGES_INBOX, Arc::clone(&inbox));
        loop {
            let mut inputs = Vec::new();
            std::future::poll_fn(|context| inbox.poll_take(context, &mut inputs)).await;
            for account in inputs.iter().filter_map(changed_account) {
                self.forget_tenant(&account);
            }
            // The mailbox itself never yields while it has inputs.
            tokio::task::yield_now().await;
        }
    }

    fn forget_tenant(&self, account: &AccountId) {
        self.databases.evict_tenant(account);
        // Its conversations may no longer be suspended for other accounts.
        self.sessions.dispatcher.lock().search_later(&Slots::all());
        for session in self.local_accounts.sessions_of(account) {
            let _ = self.sessions.post(session, Input::Close(CloseReason::TryLater));
        }
    }
}

fn changed_account(input: &Input) -> Option<AccountId> {
    let Input::Relayed(relayed) = input else {
        return None;
    };
    let Relayed::Event(payload) = &**relayed else {
        return None;
    };
    AccountId::new(
        TimEvent::decode_payload(payload, Encoding::Thrift)
            .ok()?
            .account?,
    )
    .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use tim_core::id::{DeviceClass, MessageKey, Seq};
    use tim_wire::{Tid, TimMessage};

    fn entry(kind: EntryKind, sender: &AccountId, body: Bytes) -> Entry {
        Entry {
            seq: Seq(1),
            mid: None,
            kind,
            key: MessageKey::default(),
            sender: sender.clone(),
            sender_class: DeviceClass(0),
            client_id: None,
            timestamp_ns: 1,
            audience: Vec::new(),
            body,
        }
    }

    #[test]
    fn entries_that_an_administrator_can_cause_are_checked_against_their_peer_or_room() {
        let [me, peer] = ["me", "peer"].map(|name| AccountId::new(name).unwrap());
        let direct = placement::direct_conversation(&me, &peer);
        let room = placement::room_conversation(&RoomId::new("room").unwrap());
        let (to_peer, _) = Envelope::seal(TimMessage::default(), &Tid::of("me"), Some(Tid::of("peer")), None);
        let of =
            |conversation, kind, sender, body| Counterpart::of(&me, conversation, &entry(kind, sender, body));
        assert_eq!(
            of(direct, EntryKind::Message, &peer, Bytes::new()),
            Counterpart::Checked
        );
        for (kind, sender, body) in [
            (EntryKind::FriendRemoved, &peer, Bytes::new()),
            (EntryKind::Unannounced, &peer, Bytes::new()),
            (EntryKind::Revoke, &me, to_peer),
        ] {
            assert_eq!(of(direct, kind, sender, body), Counterpart::Peer(peer.clone()));
        }
        for kind in [
            EntryKind::RoomMessage,
            EntryKind::RoomKicked,
            EntryKind::Unannounced,
        ] {
            assert_eq!(of(room, kind, &peer, Bytes::new()), Counterpart::Room(room));
        }
        assert_eq!(
            of(room, EntryKind::Unannounced, &me, Bytes::new()),
            Counterpart::Unknown
        );
    }
}
