//! Encodes presence messages: registrations, lookups, and replication between owners.

use crate::{class, data_center};
use tim_core::id::{AccountId, Generation, NodeName, SessionId, ShardId, ViewHash};
use tim_core::placement::SHARD_COUNT;
use tim_core::presence::{
    Buckets, Comparison, Departure, Digest, ForeignSession, Lookup, Registration, Replication, SessionEntry,
    Snapshot,
};
use tim_proto::peer::v1 as peer;
use tim_proto::peer::v1::lookup_result::Kind;

fn to_entry(account: &str, entry: &SessionEntry) -> peer::SessionEntry {
    peer::SessionEntry {
        account: account.to_owned(),
        session: entry.session.0,
        node: entry.node.as_str().to_owned(),
        device_class: i32::from(entry.class.0),
        generation: entry.generation.0,
        logged_in_ms: entry.logged_in_ms,
        sessions_max: entry.sessions_max.into(),
        foreign: entry.foreign.as_ref().map(|foreign| peer::ForeignSession {
            data_center: foreign.data_center.0.into(),
            node: foreign.node.as_str().to_owned(),
            session: foreign.session.0,
        }),
    }
}

fn entry(entry: &peer::SessionEntry) -> Option<SessionEntry> {
    Some(SessionEntry {
        session: SessionId(entry.session),
        node: NodeName::new(&entry.node).ok()?,
        class: class(entry.device_class)?,
        generation: Generation(entry.generation),
        logged_in_ms: entry.logged_in_ms,
        sessions_max: entry.sessions_max.try_into().ok()?,
        foreign: match &entry.foreign {
            Some(foreign) => Some(Box::new(ForeignSession {
                data_center: data_center(foreign.data_center)?,
                node: NodeName::new(&foreign.node).ok()?,
                session: SessionId(foreign.session),
            })),
            None => None,
        },
    })
}

fn to_entries(registrations: &[Registration]) -> Vec<peer::SessionEntry> {
    registrations
        .iter()
        .map(|registration| to_entry(registration.account.as_str(), &registration.entry))
        .collect()
}

/// Decodes registrations.
pub fn registrations(entries: Vec<peer::SessionEntry>) -> Option<Vec<Registration>> {
    entries
        .iter()
        .map(|message| {
            Some(Registration {
                account: AccountId::new(&message.account).ok()?,
                entry: entry(message)?,
            })
        })
        .collect()
}

fn to_departure(departure: &Departure, age_ms: u64) -> peer::Departure {
    peer::Departure {
        account: departure.account.as_str().to_owned(),
        sessions: departure
            .sessions
            .iter()
            .map(|session| to_entry("", session))
            .collect(),
        age_ms,
    }
}

fn departure(message: &peer::Departure) -> Option<(Departure, u64)> {
    let departure = Departure {
        account: AccountId::new(&message.account).ok()?,
        sessions: message.sessions.iter().map(entry).collect::<Option<_>>()?,
    };
    Some((departure, message.age_ms))
}

fn to_departures(departures: &[Departure]) -> Vec<peer::Departure> {
    departures
        .iter()
        .map(|departure| to_departure(departure, 0))
        .collect()
}

fn departures(messages: &[peer::Departure]) -> Option<Vec<Departure>> {
    let departures = messages.iter().map(departure);
    departures
        .map(|found| found.map(|(departure, _)| departure))
        .collect()
}

/// Decodes session IDs.
pub fn sessions(numbers: Vec<u64>) -> Vec<SessionId> {
    numbers.into_iter().map(SessionId).collect()
}

/// Decodes account IDs.
pub fn accounts(names: &[String]) -> Option<Vec<AccountId>> {
    names.iter().map(|name| AccountId::new(name).ok()).collect()
}

/// Decodes shard IDs.
pub fn shards(numbers: &[u32]) -> Option<Vec<ShardId>> {
    numbers
        .iter()
        .map(|number| {
            u16::try_from(*number)
                .ok()
                .filter(|number| *number < SHARD_COUNT)
                .map(ShardId)
        })
        .collect()
}

pub fn register_request(registrations: &[Registration]) -> peer::RegisterRequest {
    peer::RegisterRequest {
        entries: to_entries(registrations),
    }
}

pub fn unregister_request(registrations: &[Registration]) -> peer::UnregisterRequest {
    peer::UnregisterRequest {
        entries: to_entries(registrations),
    }
}

/// Encodes a digest.
pub fn compare_request(view: ViewHash, digest: &Digest) -> peer::CompareSessionsRequest {
    peer::CompareSessionsRequest {
        view_hash: view.0,
        sums: digest.0.to_vec(),
    }
}

/// Decodes a digest and its sender's view.
pub fn digest(request: peer::CompareSessionsRequest) -> Option<(ViewHash, Digest)> {
    Some((ViewHash(request.view_hash), Digest(request.sums.try_into().ok()?)))
}

/// Encodes the response to a digest.
pub fn compare_reply(comparison: Comparison) -> peer::CompareSessionsReply {
    peer::CompareSessionsReply {
        view_hash: comparison.view.0,
        differing: comparison.differing.0,
        needs_list: comparison.needs_list,
    }
}

/// Decodes the response to a digest.
pub fn comparison(reply: peer::CompareSessionsReply) -> Comparison {
    Comparison {
        view: ViewHash(reply.view_hash),
        differing: Buckets(reply.differing),
        needs_list: reply.needs_list,
    }
}

pub fn heartbeat_request(view: ViewHash, whole: bool, sessions: &[SessionId]) -> peer::HeartbeatRequest {
    peer::HeartbeatRequest {
        view_hash: view.0,
        whole,
        sessions: sessions.iter().map(|session| session.0).collect(),
    }
}

pub fn lookup_request(view: ViewHash, accounts: &[AccountId]) -> peer::LookupRequest {
    peer::LookupRequest {
        view_hash: view.0,
        accounts: accounts
            .iter()
            .map(|account| account.as_str().to_owned())
            .collect(),
    }
}

/// Encodes the results of a lookup. The accounts are omitted, because the requester knows them.
pub fn lookup_reply(lookups: Vec<Lookup>) -> peer::LookupReply {
    let result = |lookup: Lookup| {
        let (kind, sessions) = match lookup {
            Lookup::Found(sessions) => (Kind::Sessions, sessions),
            Lookup::Nobody => (Kind::Nobody, Vec::new()),
            Lookup::Unknown { seen } => (Kind::Unknown, seen),
        };
        peer::LookupResult {
            kind: kind.into(),
            sessions: sessions.iter().map(|session| to_entry("", session)).collect(),
        }
    };
    peer::LookupReply {
        results: lookups.into_iter().map(result).collect(),
    }
}

/// Decodes the results of a lookup. A malformed result counts as unknown.
pub fn lookups(reply: peer::LookupReply) -> Vec<Lookup> {
    let lookup = |result: peer::LookupResult| {
        let sessions: Option<Vec<SessionEntry>> = result.sessions.iter().map(entry).collect();
        match (result.kind(), sessions) {
            (Kind::Sessions, Some(sessions)) => Lookup::Found(sessions),
            (Kind::Nobody, Some(_)) => Lookup::Nobody,
            (_, seen) => Lookup::Unknown {
                seen: seen.unwrap_or_default(),
            },
        }
    };
    reply.results.into_iter().map(lookup).collect()
}

/// Encodes writes for the other owner.
pub fn replicate_request(changes: &Replication) -> peer::ReplicateRequest {
    peer::ReplicateRequest {
        upserts: to_entries(&changes.upserts),
        removals: to_entries(&changes.removals),
        renewals: changes.renewals.iter().map(|session| session.0).collect(),
        departures: to_departures(&changes.departures),
        told: to_departures(&changes.told),
    }
}

/// Decodes the other owner's writes.
pub fn replication(request: peer::ReplicateRequest) -> Option<Replication> {
    Some(Replication {
        upserts: registrations(request.upserts)?,
        removals: registrations(request.removals)?,
        renewals: sessions(request.renewals),
        departures: departures(&request.departures)?,
        told: departures(&request.told)?,
    })
}

pub fn ask_snapshot_request(shards: &[ShardId]) -> peer::AskSnapshotRequest {
    peer::AskSnapshotRequest {
        shards: shards.iter().map(|shard| u32::from(shard.0)).collect(),
    }
}

/// Encodes snapshots of shards.
pub fn put_snapshot_request(snapshots: &[Snapshot]) -> peer::PutSnapshotRequest {
    let snapshot = |snapshot: &Snapshot| peer::ShardSnapshot {
        shard: u32::from(snapshot.shard.0),
        complete: snapshot.complete,
        entries: snapshot
            .entries
            .iter()
            .map(|(registration, _)| to_entry(registration.account.as_str(), &registration.entry))
            .collect(),
        ages_ms: snapshot.entries.iter().map(|(_, age_ms)| *age_ms).collect(),
        departures: snapshot
            .departures
            .iter()
            .map(|(departure, age_ms)| to_departure(departure, *age_ms))
            .collect(),
    };
    peer::PutSnapshotRequest {
        snapshots: snapshots.iter().map(snapshot).collect(),
    }
}

/// Decodes snapshots of shards.
pub fn snapshots(request: peer::PutSnapshotRequest) -> Option<Vec<Snapshot>> {
    let snapshot = |snapshot: peer::ShardSnapshot| {
        let entries = registrations(snapshot.entries)?;
        if entries.len() != snapshot.ages_ms.len() {
            return None;
        }
        Some(Snapshot {
            shard: *shards(&[snapshot.shard])?.first()?,
            complete: snapshot.complete,
            entries: entries.into_iter().zip(snapshot.ages_ms).collect(),
            departures: snapshot.departures.iter().map(departure).collect::<Option<_>>()?,
        })
    };
    request.snapshots.into_iter().map(snapshot).collect()
}
