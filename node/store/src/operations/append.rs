//! The group commit: validates and stores submissions to many conversations in one transaction.
//!
//! The order is that of [`tim_core::conversation`]: fences, conversation rows locked in key order, duplicate
//! lookup, the decision, the writes, the members' cursors. The number of statements is independent of the
//! number of conversations and, up to the size limit of an INSERT, of messages. Only grants and member lists
//! take statements of their own. On PostgreSQL, ordinary messages skip the reads (`cached`).

mod annotations;
mod cached;
mod damage;
mod disk_full;
mod events;
mod load;
mod reactions;
mod signed;
mod withdrawn;
mod write;

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::Ordering;

use tim_core::conversation::{
    BatchResult, ConversationBatch, ConversationOutcome, Decision, FenceRefusal, Found, KnownEntry,
    Operation, Replication, RoomMember, Submission, decide,
};
use tim_core::id::{ContentHash, ConversationId, DataCenterNumber, Slot};
use tim_core::placement;
use tim_federation::Logged;
use tracing::Instrument;

use crate::sql::dsn::Engine;
use crate::sql::error::{Changed, Retry, StoreError};
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::state_cache::Cached;
use crate::sql::store::Database;
use crate::sql::topology::Topology;
use crate::sql::transaction::{Backoff, Transaction};
use crate::tables::annotation::separate;
use crate::tables::grant;
use annotations::write_annotated;
use cached::{commit_cached, explains_abort};
use damage::repair_after_failure;
use events::Decided;
use load::{Loaded, Target, at, load, members_of, targets_of};
use reactions::load_reactions;
use signed::{load_twins, write_signed};
use write::write_appended;

pub use crate::sql::damage::recent_damage;
pub use disk_full::refuse_for_full_disk;

/// After this many failures of the shared transaction, each conversation gets its own, so that one cannot
/// block the others.
const FAILURES_TOGETHER: u32 = 2;

/// The time of a group commit, in Unix nanoseconds.
#[derive(Debug, Clone, Copy)]
pub struct AppendTime {
    /// The wall clock.
    pub wall_ns: i64,
    /// See [`tim_core::border::clock`].
    pub event_ns: i64,
}

/// A conversation's batch with the parts that every attempt reuses: its row keys and encrypted bodies.
#[derive(Clone)]
struct Prepared<'a> {
    batch: &'a ConversationBatch,
    slot: Slot,
    conversation: RowKey,
    messages: Vec<PreparedMessage>,
    /// Whether a submission is to be signed or admitted.
    is_signed: bool,
}

#[derive(Clone)]
struct PreparedMessage {
    client_key: Option<RowKey>,
    /// The client key of a message that was sent by REST with the same ID.
    id_key: Option<RowKey>,
    /// The encrypted part of its entry. For a room or an event, it is computed after the decision.
    sealed: Option<Vec<u8>>,
}

/// Converts the result of an append into the home's [`BatchResult`].
#[must_use]
pub fn batch_result(result: Result<Vec<ConversationOutcome>, StoreError>) -> BatchResult {
    match result {
        Ok(outcomes) => BatchResult::Committed(outcomes),
        Err(error) if error.changed() == Changed::Perhaps => BatchResult::Unknown,
        Err(_) => BatchResult::Failed,
    }
}

/// Validates and stores batches of conversations whose ranges this database holds. `now_ns` is the wall clock
/// in Unix nanoseconds. Returns one outcome per batch, in order.
///
/// If the future is dropped, the outcome is unknown, as after [`StoreError::CommitInDoubt`]. Each transaction
/// is atomic and releases its locks, and the same batches may be run again.
///
/// A message larger than [`crate::MAX_BODY_BYTES`] is refused without affecting the others. Callers refuse it
/// earlier.
///
/// # Errors
/// After [`StoreError::CommitInDoubt`] the batches may be stored: run them again with the same expected
/// versions. After any other error, nothing was stored.
pub async fn commit(
    database: &Database,
    batches: &[ConversationBatch],
    now_ns: i64,
) -> Result<Vec<ConversationOutcome>, StoreError> {
    let now = AppendTime {
        wall_ns: now_ns,
        event_ns: now_ns,
    };
    commit_at(database, batches, now).await
}

/// [`commit`] with a separate time for events.
pub async fn commit_at(
    database: &Database,
    batches: &[ConversationBatch],
    now: AppendTime,
) -> Result<Vec<ConversationOutcome>, StoreError> {
    let _timer = database.inner.latency.start();
    let span = tracing::debug_span!(
        "append",
        tim.database.name = database.name().as_str(),
        tim.partition.epoch = batches.first().map_or(0, |batch| batch.epoch.0),
        messaging.batch.message_count = batches.iter().map(|batch| batch.submissions.len()).sum::<usize>(),
    );
    async {
        let prepared: Result<Vec<_>, _> = batches
            .iter()
            .map(|batch| prepare_batch(database, batch))
            .collect();
        let all: Vec<&ConversationBatch> = batches.iter().collect();
        match prepared {
            // The second batch of a conversation would be validated against a state that the first is about
            // to change.
            Ok(_) if has_twice(batches) => commit_one_by_one(database, &all, now).await,
            Ok(prepared) => commit_together(database, &prepared, now).await,
            Err(_) if batches.len() > 1 => commit_one_by_one(database, &all, now).await,
            Err(error) => Err(error),
        }
    }
    .instrument(span)
    .await
}

async fn commit_together(
    database: &Database,
    prepared: &[Prepared<'_>],
    now: AppendTime,
) -> Result<Vec<ConversationOutcome>, StoreError> {
    let mut backoff = Backoff::new(database.engine());
    let mut failures = 0;
    loop {
        let error = match attempt_commit(database, prepared, now, &backoff).await {
            Ok(outcomes) => return Ok(outcomes),
            Err(error) => error,
        };
        failures += 1;
        if prepared.len() > 1 && may_be_one_conversation(database, &error, failures) {
            let batches: Vec<_> = prepared.iter().map(|one| one.batch).collect();
            return commit_one_by_one(database, &batches, now).await;
        }
        if let Err(error) = backoff.next(database, error).await {
            return match prepared {
                [one] => Ok(vec![repair_after_failure(database, one.batch, error).await?]),
                _ => Err(error),
            };
        }
    }
}

/// Returns whether splitting the batch could help, as with a repeated deadlock or a row that the engine
/// rejects. A busy SQLite file is independent of what is written.
fn may_be_one_conversation(database: &Database, error: &StoreError, failures: u32) -> bool {
    match error {
        StoreError::Contention { .. } => failures >= FAILURES_TOGETHER && database.engine() != Engine::Sqlite,
        StoreError::Engine { .. } | StoreError::DamagedRow { .. } | StoreError::TooLarge { .. } => true,
        _ => false,
    }
}

async fn commit_one_by_one(
    database: &Database,
    batches: &[&ConversationBatch],
    now: AppendTime,
) -> Result<Vec<ConversationOutcome>, StoreError> {
    let mut outcomes = Vec::with_capacity(batches.len());
    let mut any_succeeded = false;
    let mut database_error = None;
    for batch in batches {
        let appended = async {
            let prepared = prepare_batch(database, batch)?;
            Box::pin(commit_together(database, std::slice::from_ref(&prepared), now)).await
        };
        match appended.await {
            Ok(outcome) => {
                any_succeeded = true;
                outcomes.extend(outcome);
            }
            Err(error) if error.changed() == Changed::Perhaps => return Err(error),
            Err(error) => {
                // Other conversations are committed, so the call as a whole must not fail. Nothing was
                // written for this one. A conflict makes its home reload it and resend in order.
                tracing::warn!(database = %database.name(), %error, "failed to write a conversation");
                let known = vec![None; batch.submissions.len()];
                outcomes.push(ConversationOutcome::Conflict { known });
                if error.retry() == Retry::Soon {
                    database_error = Some(error);
                }
            }
        }
    }
    match database_error {
        // Reporting conflicts would make a database that stores nothing look healthy.
        Some(error) if !any_succeeded => Err(error),
        _ => Ok(outcomes),
    }
}

async fn attempt_commit(
    database: &Database,
    prepared: &[Prepared<'_>],
    now: AppendTime,
    backoff: &Backoff,
) -> Result<Vec<ConversationOutcome>, StoreError> {
    let mut transaction = database.begin_attempt(Access::Write, backoff, None).await?;
    let rewind_epoch = transaction.rewind_epoch();
    let is_retry = !transaction.may_assume_fences;
    let outcomes = commit_cached(&mut transaction, prepared, now).await;
    let outcomes = transaction.confirmed(outcomes).await?;
    if outcomes.changed {
        transaction.commit().await?;
    } else {
        transaction.rollback().await;
        database.cover_doubted_commits().await?;
    }
    if let Some(cache) = database.state_cache() {
        cache.extend(rewind_epoch, outcomes.states);
        for (one, outcome) in prepared.iter().zip(&outcomes.outcomes) {
            if is_retry && explains_abort(outcome) {
                cache.count_abort(one.batch.conversation, database.inner.shared.now());
            }
        }
        let count = &database.inner.shared.cached_batches;
        count.fetch_add(outcomes.cached as u64, Ordering::Relaxed);
    }
    Ok(outcomes.outcomes)
}

fn client_key(database: &Database, submission: &Submission) -> Option<RowKey> {
    let Submission {
        conversation,
        sender,
        content_hash,
        ..
    } = submission;
    Some(
        database
            .keys()
            .client(conversation, sender, submission.client_id?, content_hash),
    )
}

fn prepare_batch<'a>(database: &Database, batch: &'a ConversationBatch) -> Result<Prepared<'a>, StoreError> {
    let conversation = database.keys().conversation(&batch.conversation);
    let is_signed = batch.submissions.iter().any(|one| one.federated.is_some());
    let replicates = is_signed || database.topology().is_some();
    let messages = batch
        .submissions
        .iter()
        .map(|submission| {
            let client_key = client_key(database, submission);
            let sealed = match submission.operation {
                // The audience is known only after the decision.
                Operation::Room(_) | Operation::Pin => None,
                operation if replicates || operation.on_keys().is_some() => None,
                _ => Some(database.seal_entry(&conversation, submission)?),
            };
            let id = submission.client_id.filter(|_| submission.repeats_any_content());
            let id_key = id.map(|id| {
                database
                    .keys()
                    .client(&batch.conversation, &submission.sender, id, &ContentHash::ANY)
            });
            Ok(PreparedMessage {
                client_key,
                id_key,
                sealed,
            })
        })
        .collect::<Result<_, StoreError>>()?;
    Ok(Prepared {
        batch,
        slot: placement::slot(&batch.conversation.0),
        conversation,
        messages,
        is_signed,
    })
}

/// The decisions of one attempt.
struct Outcomes {
    outcomes: Vec<ConversationOutcome>,
    /// Whether there is anything to commit.
    changed: bool,
    /// The states after the commit.
    states: Vec<(ConversationId, Cached)>,
    /// How many batches were decided on the cache.
    cached: usize,
}

#[tim_macros::boxed]
async fn commit_in(
    transaction: &mut Transaction,
    prepared: &[Prepared<'_>],
    now: AppendTime,
) -> Result<Outcomes, StoreError> {
    let topology = transaction.database.topology();
    let mut loaded = load(transaction, prepared, topology.is_some()).await?;
    let (mut targets, members) = transaction
        .together(
            targets_of(transaction, prepared, &loaded),
            members_of(transaction, prepared, &loaded),
        )
        .await?;
    let has_signed = prepared.iter().any(|one| one.is_signed);
    let mut logged = if has_signed {
        signed::logged(transaction, prepared, &loaded).await?
    } else {
        HashMap::new()
    };
    if has_signed {
        load_twins(transaction, prepared, &logged, (&mut loaded, &mut targets)).await?;
    }
    if !targets.is_empty() {
        load_reactions(transaction, prepared, &loaded, &mut targets).await?;
    }
    let mut writes = write::Writes::default();
    let mut outcomes = Vec::with_capacity(prepared.len());
    for (place, one) in prepared.iter().enumerate() {
        let locked = Locked {
            loaded: &loaded,
            place,
            targets: at(&targets, place),
            members: at(&members, place),
            topology: topology.as_deref(),
        };
        let logged = (one.is_signed || loaded.signed.contains(&place))
            .then(|| logged.remove(&place).unwrap_or_default());
        outcomes.push(locked.decide(&transaction.database, (one, logged), now, &mut writes)?);
    }
    let changed = !writes.is_empty();
    let annotations = std::mem::take(&mut writes.annotations);
    write_annotated(transaction, prepared, annotations).await?;
    for (one, outcome) in prepared.iter().zip(&outcomes) {
        let mut submissions = one.batch.submissions.iter();
        if submissions.any(|submission| submission.operation.on_keys().is_some()) {
            grant::write_key_material(transaction, one.batch, outcome, now.wall_ns).await?;
        }
    }
    if has_signed {
        write_signed(transaction, std::mem::take(&mut writes.signed)).await?;
    }
    let states = std::mem::take(&mut writes.states);
    write_appended(transaction, writes).await?;
    Ok(Outcomes {
        outcomes,
        changed,
        states,
        cached: 0,
    })
}

/// The locked rows of one conversation.
struct Locked<'a> {
    loaded: &'a Loaded,
    place: usize,
    targets: &'a [Target],
    members: &'a [RoomMember],
    topology: Option<&'a Topology>,
}

impl Locked<'_> {
    /// `logged` is set for a conversation between addresses.
    fn decide(
        &self,
        database: &Database,
        (one, logged): (&Prepared<'_>, Option<Logged>),
        now: AppendTime,
        writes: &mut write::Writes,
    ) -> Result<ConversationOutcome, StoreError> {
        let loaded = self.loaded;
        let place = self.place;
        if let Err(refusal) = &loaded.admitted[place] {
            return Ok(ConversationOutcome::Fenced(refusal.clone()));
        }
        let identity = logged.as_ref().and_then(|_| database.federation());
        let is_replicated = loaded.replicated.contains(&place)
            || one
                .batch
                .submissions
                .iter()
                .any(|submission| submission.replicated.is_some());
        let topology = self
            .topology
            .filter(|topology| topology.is_active || is_replicated);
        let own = match logged {
            Some(_) => identity.as_ref().map(|identity| identity.cluster().number()),
            None => topology.map(|topology| topology.own),
        };
        if (is_replicated || logged.is_some()) && own.is_none() {
            // An entry without an event would never reach the other data centres or clusters.
            return Ok(ConversationOutcome::Fenced(FenceRefusal::Closing));
        }
        let locked = loaded.states.get(&place);
        let erasable: Vec<KnownEntry> = self.targets.iter().map(|target| target.known.clone()).collect();
        let annotations: Vec<_> = self.targets.iter().filter_map(Target::annotated).collect();
        let found = Found {
            annotations: &annotations,
            counts_reactions: separate::is_enabled(database),
            known: at(&loaded.known, place),
            targets: &erasable,
            members: self.members,
            replication: own.map(|data_center| Replication {
                data_center,
                now_ns: now.event_ns,
                events: at(&loaded.events, place),
            }),
        };
        let state = locked.cloned().unwrap_or_default();
        let decision = match identity.zip(logged) {
            Some((identity, logged)) => {
                let (decision, additions) = identity.decide(&state, (found, logged), one.batch, now.wall_ns);
                writes
                    .signed
                    .add(database, one, additions, state.version.next())?;
                decision
            }
            None => decide(&state, found, one.batch, now.wall_ns),
        };
        if let Decision::Apply { verdicts, state, .. } = &decision {
            writes
                .notices
                .add(database, one.batch, (verdicts, state), now.wall_ns)?;
        }
        let withdrawal = withdrawn::of(one.batch, (locked, self.members), self.targets, &decision);
        writes.withdrawals.extend(withdrawal);
        let peers = own.map(|_| topology.map_or(&[][..], |topology| topology.peers.as_slice()));
        self.record(database, one, decision, peers, writes)
    }

    /// Adds the rows of a decision to `writes`. `peers` are the other data centres, and `None` if entries are
    /// not events.
    fn record(
        &self,
        database: &Database,
        one: &Prepared<'_>,
        decision: Decision,
        peers: Option<&[DataCenterNumber]>,
        writes: &mut write::Writes,
    ) -> Result<ConversationOutcome, StoreError> {
        let loaded = self.loaded;
        let place = self.place;
        match decision {
            Decision::Conflict { known } => Ok(ConversationOutcome::Conflict { known }),
            Decision::Apply {
                verdicts,
                state,
                members,
                events,
                annotations,
                changed,
            } => {
                if changed {
                    writes.add(database, one, &verdicts, &state, loaded.states.get(&place))?;
                    writes.add_members(database, one, &state, &members)?;
                    writes.erase(database, one, &verdicts, &state, self.targets)?;
                    writes.annotations.add(
                        database,
                        (place, one),
                        (&verdicts, &state),
                        annotations,
                        self.targets,
                    )?;
                    writes.announce(database, one, &verdicts, &state)?;
                }
                if let Some(peers) = peers.filter(|_| changed) {
                    let decided = Decided {
                        state: &state,
                        verdicts: &verdicts,
                        events: &events,
                        replica_version: loaded.replica_versions.get(&place).copied().unwrap_or(0),
                    };
                    writes.replication.add(database, peers, one, &decided)?;
                }
                let version = state.version;
                writes.states.push((one.batch.conversation, state.into()));
                Ok(ConversationOutcome::Done {
                    verdicts,
                    version,
                    cursors: at(&loaded.cursors, place).to_vec(),
                })
            }
        }
    }
}

fn has_twice(batches: &[ConversationBatch]) -> bool {
    let distinct: BTreeSet<ConversationId> = batches.iter().map(|batch| batch.conversation).collect();
    distinct.len() != batches.len()
}
