//! Adds details to stored events: their content, the recipients without a session, and the `termtyp` of named
//! devices.
//!
//! They are looked up when the request is sent, so a message's commit does no work per member.

use super::content;
use crate::accounts::named_devices;
use crate::tenants::settings;
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tim_catalogue::{Report, Severity};
use tim_core::conversation::{Entry, Standing};
use tim_core::id::{AccountId, ConversationId, DeviceClass, RoomId};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_federation::Address;
use tim_node_runtime::Runtime;
use tim_store::{Event, EventBody, MemberStateId};
use tim_telemetry::Trace;

/// The most recipients that one event names.
pub(super) const RECIPIENTS_MAX: usize = 1_000;
/// The members of larger rooms are not read.
const ROOM_MEMBERS_MAX: u32 = 10_000;
const CONCURRENT_ROOMS: usize = 4;

/// A recipient without a session.
#[derive(Debug, Clone)]
pub(super) struct Absent {
    pub(super) account: AccountId,
    pub(super) is_muted: bool,
}

/// The accounts of a conversation that have no session. They may include a message's sender.
#[derive(Debug, Clone, Default)]
pub(super) struct Offline {
    pub(super) accounts: Vec<Absent>,
    /// Whether some are missing.
    pub(super) is_truncated: bool,
}

/// An event, ready for a request.
#[derive(Debug, Clone)]
pub(super) struct Detailed {
    pub(super) event: Event,
    /// Set if tenants are on.
    pub(super) tenant: Option<Tenant>,
    /// Set for `message.sent`.
    pub(super) offline: Option<Arc<Offline>>,
    /// Set for `message.sent`.
    pub(super) termtyp: Option<DeviceClass>,
    /// Whether `webhooks.include_content` is set, so that missing content is marked as omitted.
    pub(super) wants_content: bool,
    /// The stored size of the content, which [`with_content`] reads.
    pub(super) content_bytes: usize,
    /// Set if its message is traced.
    pub(super) trace: Option<Trace>,
}

impl Detailed {
    pub(super) fn n_recipients(&self) -> usize {
        self.offline.as_ref().map_or(0, |offline| offline.accounts.len())
    }
}

/// Fails if a database is temporarily unavailable. After a permanent error the lists are marked as truncated
/// and content is omitted, so that one damaged row does not block the queue.
#[crate::boxed]
pub(super) async fn add(
    runtime: &Runtime,
    mut events: Vec<Event>,
    wants_content: bool,
) -> Result<Vec<Detailed>, Report> {
    let mut direct = BTreeSet::new();
    let mut rooms = BTreeSet::new();
    let mut senders = Vec::new();
    for happened in events.iter().filter_map(|event| event.happened.as_ref()) {
        let entry = match happened {
            EventBody::Message {
                conversation,
                to,
                entry,
            } => {
                direct.insert((*conversation, to.clone()));
                entry
            }
            EventBody::RoomMessage { room, entry } => {
                rooms.insert(room.clone());
                entry
            }
            _ => continue,
        };
        senders.push((&entry.sender, entry.sender_class));
    }
    let mut termtyps = named_devices::termtyps(runtime, &senders).await.into_iter();
    let direct = or_truncated(in_direct(runtime, direct).await)?;
    let by_room = in_rooms(runtime, rooms).await?;
    // Events in the old stored format hold a copy of the content, which may have been erased since.
    for entry in events.iter_mut().filter_map(entry_of) {
        entry.body.clear();
    }
    let sizes = if wants_content {
        or_truncated(content::sizes(&runtime.databases, &events).await)?.unwrap_or_default()
    } else {
        Vec::new()
    };
    let mut detailed = Vec::with_capacity(events.len());
    for (index, mut event) in events.into_iter().enumerate() {
        let offline = match (&event.happened, &direct) {
            (Some(EventBody::Message { conversation, to, .. }), Some(direct)) => Some(Arc::new(Offline {
                accounts: Vec::from_iter(direct.get(&(*conversation, to.clone())).cloned()),
                is_truncated: false,
            })),
            (Some(EventBody::Message { .. }), None) => Some(Arc::new(truncated())),
            (Some(EventBody::RoomMessage { room, .. }), _) => by_room.get(room).cloned(),
            _ => None,
        };
        let tenant = tenant_of(runtime, &event).await?;
        detailed.push(Detailed {
            tenant,
            trace: entry_of(&mut event).and_then(|entry| runtime.engine.sampled.get(&entry.key)),
            termtyp: offline.as_ref().and_then(|_| termtyps.next()),
            event,
            offline,
            wants_content,
            content_bytes: sizes.get(index).copied().unwrap_or(0),
        });
    }
    Ok(detailed)
}

/// Returns the tenant of an event's room, or else of its account. Without tenants, or if its row is damaged,
/// it has none.
pub(super) async fn tenant_of(runtime: &Runtime, event: &Event) -> Result<Option<Tenant>, Report> {
    let (room, account) = match &event.happened {
        _ if !runtime.config.tenants.enabled => return Ok(None),
        None | Some(EventBody::Dropped { .. }) => return Ok(None),
        Some(
            EventBody::Presence { account, .. }
            | EventBody::AccountDeleted { account, .. }
            | EventBody::Reported {
                reporter: account, ..
            },
        ) => (None, account),
        Some(EventBody::Message { entry, .. }) => (None, &entry.sender),
        Some(EventBody::RoomMessage { room, entry }) => (Some(room), &entry.sender),
        Some(EventBody::RoomChanged { room, by, .. }) => (Some(room), by),
        Some(EventBody::MessageChanged { room, entry, .. } | EventBody::Unread { room, entry, .. }) => {
            (room.as_ref(), &entry.sender)
        }
    };
    // A room whose founder was deleted without a successor has no tenant.
    if let Some(room) = room
        && let Some(tenant) = or_truncated(runtime.tenant_of_room(room).await)?.flatten()
    {
        return Ok(Some(tenant));
    }
    Ok(or_truncated(settings::tenant_of(runtime, account).await)?.flatten())
}

/// Returns copies of the events with their content. It fails like [`add`].
#[crate::boxed]
pub(super) async fn with_content(runtime: &Runtime, events: &[Detailed]) -> Result<Vec<Detailed>, Report> {
    let mut events = events.to_vec();
    if events.iter().any(|one| one.content_bytes > 0) {
        let plain = Vec::from_iter(events.iter().map(|one| one.event.clone()));
        let current = or_truncated(content::current(&runtime.databases, &plain).await)?;
        for (index, stored) in current.into_iter().flatten() {
            if let Some(entry) = entry_of(&mut events[index].event) {
                entry.body = stored.body;
            }
        }
    }
    Ok(events)
}

fn entry_of(event: &mut Event) -> Option<&mut Entry> {
    event.happened.as_mut()?.entry_mut()
}

fn truncated() -> Offline {
    Offline {
        accounts: Vec::new(),
        is_truncated: true,
    }
}

pub(super) fn or_truncated<T>(result: Result<T, Report>) -> Result<Option<T>, Report> {
    match result {
        Err(report) if report.cause().severity == Severity::Stays => Ok(None),
        result => result.map(Some),
    }
}

type Recipient = (ConversationId, AccountId);

#[crate::boxed]
async fn in_direct(
    runtime: &Runtime,
    recipients: BTreeSet<Recipient>,
) -> Result<HashMap<Recipient, Absent>, Report> {
    let accounts: BTreeSet<AccountId> = recipients.iter().map(|(_, account)| account.clone()).collect();
    let offline = without_session(runtime, accounts.into_iter().collect()).await?;
    let mut recipients = Vec::from_iter(recipients);
    recipients.retain(|(_, account)| offline.contains(account));
    let absent = with_mutes(runtime, recipients.clone()).await?;
    Ok(recipients.into_iter().zip(absent).collect())
}

#[crate::boxed]
async fn in_rooms(
    runtime: &Runtime,
    rooms: BTreeSet<RoomId>,
) -> Result<HashMap<RoomId, Arc<Offline>>, Report> {
    let found = futures::stream::iter(rooms).map(|room| async move {
        let offline = or_truncated(in_room(runtime, &room).await)?.flatten();
        Ok((room, Arc::new(offline.unwrap_or_else(truncated))))
    });
    found.buffer_unordered(CONCURRENT_ROOMS).try_collect().await
}

/// Returns `None` if the room is too large.
#[crate::boxed]
async fn in_room(runtime: &Runtime, room: &RoomId) -> Result<Option<Offline>, Report> {
    let members = runtime.databases.room(room).await?.map_or(0, |room| room.members);
    if members > ROOM_MEMBERS_MAX {
        return Ok(None);
    }
    let members = runtime.databases.room_accounts(room, &[Standing::MEMBER]).await?;
    let offline = without_session(runtime, members).await?;
    // One more, because a message's sender is left out.
    let kept = RECIPIENTS_MAX + 1;
    let conversation = placement::room_conversation(room);
    let is_truncated = offline.len() > kept;
    let recipients = offline.into_iter().take(kept);
    let recipients = recipients.map(|account| (conversation, account)).collect();
    Ok(Some(Offline {
        accounts: with_mutes(runtime, recipients).await?,
        is_truncated,
    }))
}

/// An account whose presence is unknown counts as offline: a needless push notification is better than a
/// missing one.
async fn without_session(runtime: &Runtime, accounts: Vec<AccountId>) -> Result<BTreeSet<AccountId>, Report> {
    let found = runtime.look_up_all(accounts).await.into_iter();
    let offline = found.filter(|(_, sessions)| sessions.is_empty());
    let offline: BTreeSet<AccountId> = offline.map(|(account, _)| account).collect();
    hosted(runtime, offline).await
}

/// Omits the addresses that this cluster does not host, because their sessions are never here.
pub(super) async fn hosted(
    runtime: &Runtime,
    mut accounts: BTreeSet<AccountId>,
) -> Result<BTreeSet<AccountId>, Report> {
    if runtime.ids.has_addresses() {
        let addresses: Vec<Address> = accounts.iter().filter_map(Address::of).collect();
        let hosts = runtime.databases.hosts(&addresses).await?;
        for (address, host) in addresses.iter().zip(hosts) {
            if host.is_none_or(|host| host.hosting.is_none()) {
                accounts.remove(&address.account());
            }
        }
    }
    Ok(accounts)
}

async fn with_mutes(runtime: &Runtime, recipients: Vec<Recipient>) -> Result<Vec<Absent>, Report> {
    let ids = recipients
        .into_iter()
        .map(|(conversation, account)| MemberStateId {
            conversation,
            account,
        });
    let ids: Vec<MemberStateId> = ids.collect();
    let states = runtime.databases.member_states(&ids).await?;
    let absent = ids.into_iter().zip(states).map(|(id, state)| Absent {
        account: id.account,
        is_muted: state.is_some_and(|state| state.muted.is_set),
    });
    Ok(absent.collect())
}
