//! Runs single Kademlia queries against a deadline. The library's own timeout has no timer.

use super::{Driver, Reply};
use crate::error::Error;
use crate::record::Record;
use libp2p_identity::PeerId;
use libp2p_kad::{
    self as kad, GetClosestPeersError, GetClosestPeersOk, GetRecordError, GetRecordOk, QueryResult,
};
use tokio::time::Instant;

const LOOKUPS_MAX: usize = 32;

pub(crate) enum Query {
    /// Gets the record for a caller, subject to the limit on lookups.
    Lookup,
    /// Gets the record for a publication.
    ReadBack,
    Closest,
    Put(Vec<u8>, Vec<PeerId>),
}

#[derive(Default)]
pub(crate) struct Outcome {
    /// The valid record with the highest precedence.
    pub(crate) best: Option<Record>,
    /// The remote peers that returned `best`, or the closest peers in order of distance.
    pub(crate) peers: Vec<PeerId>,
    pub(crate) responses: u32,
    pub(crate) is_timed_out: bool,
    /// Some peers were unreachable, and responses disagreed about addresses.
    pub(crate) has_address_conflicts: bool,
}

pub(super) struct Running {
    key: Vec<u8>,
    is_lookup: bool,
    deadline: Instant,
    conflicts_before: u64,
    outcome: Outcome,
    reply: Reply<Outcome>,
}

impl Outcome {
    fn add(&mut self, record: Record, peer: Option<PeerId>) {
        if self.best.as_ref().is_none_or(|best| record.supersedes(best)) {
            self.best = Some(record);
            self.peers = Vec::from_iter(peer);
        } else if self.best == Some(record) {
            self.peers.extend(peer);
        }
    }
}

impl Driver {
    pub(crate) fn start_query(
        &mut self,
        key: Vec<u8>,
        query: Query,
        deadline: Instant,
        reply: Reply<Outcome>,
    ) {
        let is_lookup = matches!(query, Query::Lookup);
        if is_lookup && self.queries.values().filter(|query| query.is_lookup).count() >= LOOKUPS_MAX {
            let _ = reply.send(Err(Error::Busy));
            return;
        }
        let id = match query {
            Query::Lookup | Query::ReadBack => self.kad().get_record(key.clone().into()),
            Query::Closest => self.kad().get_closest_peers(key.clone()),
            Query::Put(value, peers) => {
                let record = kad::Record::new(key.clone(), value);
                self.kad()
                    .put_record_to(record, peers.into_iter(), kad::Quorum::All)
            }
        };
        let running = Running {
            key,
            is_lookup,
            deadline,
            conflicts_before: self.guarded().hints.conflicts,
            outcome: Outcome::default(),
            reply,
        };
        self.queries.insert(id, running);
    }

    /// Finishes overdue queries with their partial results, and returns the next deadline.
    pub(super) fn finish_overdue_queries(&mut self, now: Instant) -> Option<Instant> {
        let kad = &mut self.swarm.behaviour_mut().guarded.kad;
        for (id, running) in &mut self.queries {
            if running.deadline <= now
                && let Some(mut query) = kad.query_mut(id)
            {
                running.outcome.is_timed_out = true;
                query.finish();
            }
        }
        let deadlines = self.queries.values().map(|running| running.deadline);
        deadlines.filter(|deadline| *deadline > now).min()
    }

    pub(super) fn on_query_progress(
        &mut self,
        id: kad::QueryId,
        result: QueryResult,
        stats: kad::QueryStats,
        is_last: bool,
    ) {
        let Some(running) = self.queries.get_mut(&id) else {
            return;
        };
        match result {
            // Validated under the requested key: the peer chooses the key in its response.
            QueryResult::GetRecord(Ok(GetRecordOk::FoundRecord(found))) => {
                match Record::validate(&self.config.validator, &running.key, found.record.value) {
                    Ok(record) => running.outcome.add(record, found.peer),
                    Err(_) => self.status.send_modify(|status| status.invalid_responses += 1),
                }
            }
            QueryResult::GetRecord(Err(GetRecordError::Timeout { .. })) => {
                running.outcome.is_timed_out = true
            }
            QueryResult::GetClosestPeers(
                Ok(GetClosestPeersOk { peers, .. }) | Err(GetClosestPeersError::Timeout { peers, .. }),
            ) => running.outcome.peers = peers.into_iter().map(|peer| peer.peer_id).collect(),
            _ => {}
        }
        if is_last && let Some(mut running) = self.queries.remove(&id) {
            running.outcome.responses = stats.num_successes();
            running.outcome.has_address_conflicts =
                stats.num_failures() > 0 && self.guarded().hints.conflicts > running.conflicts_before;
            let _ = running.reply.send(Ok(running.outcome));
        }
    }
}
