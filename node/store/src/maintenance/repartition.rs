//! The database steps of a repartition.
//!
//! [`tim_core::repartition`] decides their order. Each [`Step`] is an idempotent function of a [`Plan`]. If
//! its work is already done, even by a later step, it reports that and changes nothing. A step with a lower
//! term than the fence has seen is refused.
//!
//! - While the target is being filled, its fence is `incoming` for this operation and term. Every write there
//!   holds that fence.
//! - Once the source's fence is marked as copying, its writers record their changes in `tim_change`. That
//!   table is a set of keys with versions: the current state of a row is copied, and its record is deleted if
//!   the version is unchanged. A deleted row has a record of another kind, and its copy is deleted first.
//! - The source's fence alone decides the cutover.
//! - After a reversible cutover the source's `moved` fence retains its rows, and the target opens with
//!   changes being recorded. The steps of [`Plan::reversed`] then copy changes back, roll back, or close the
//!   rollback window.

mod abandoned;
mod change_capture;
mod changes;
mod checkpoint;
mod clean;
mod compatibility;
mod copy;
mod count;
mod cutover;
mod delete;
mod deletions;
mod divide;
mod guard;
mod join;
mod open;
mod prepare;
mod recovery;
mod reserve;
mod rewind;
mod sweep;
mod vacuum;
mod verified;
mod verify;

use std::time::Duration;

use tim_catalogue::repartition as causes;
use tim_core::id::{DatabaseName, Slot, Term};
use tim_core::repartition::{Done, Plan, Step, StepError};

use crate::sql::error::{Retry, StoreError};
use crate::sql::fence::{Access, Fence, FenceState, Moving};
use crate::sql::rows::SlotRange;
use crate::sql::store::{Database, Store};
use crate::sql::transaction::Transaction;

pub use crate::sql::disk::DiskId;
pub use crate::sql::standbys::Standbys;
pub use abandoned::clean_abandoned;
pub(crate) use compatibility::check_known_schema;
pub use count::{Estimate, copied_rows, estimate_range, estimate_rows};
pub use cutover::reopen_closing;
pub use deletions::has_uncopied_deletions;
pub use open::finish_move;
pub use recovery::{highest_term, raise_terms, reconcile};
pub use reserve::{Reserve, leaves_reserve, release_leftover_reserve};
pub(crate) use rewind::abort_repartitions_in;
pub use rewind::{
    FenceRepair, abort_repartitions, clean_leftover, current_fences, is_discarded, leftovers, repair_fence,
    retained_fences,
};
pub use vacuum::{needs_vacuum, reclaim_space, shrink_files};
pub use verified::accept_target;

/// Attempts to find a fence that is being split concurrently.
const MAX_LOOKS: u32 = 3;

/// Converts a step's result for the coordinator.
pub fn step_result(result: Result<Done, StoreError>) -> Result<Done, StepError> {
    result.map_err(|error| match &error {
        StoreError::StaleTerm { .. } => StepError::OldTerm,
        StoreError::StepRefused { .. } => StepError::Never(failure_reason(&error)),
        _ if error.retry() == Retry::AfterRemedy => StepError::Never(failure_reason(&error)),
        // Includes a database whose DSN has not arrived at this node yet.
        _ => StepError::Retry(failure_reason(&error)),
    })
}

/// Returns the text under which a failed step is recorded: the error code, a space and the error message.
#[must_use]
pub fn failure_reason(error: &StoreError) -> String {
    format!("{} {error}", error.cause().code)
}

/// Gives an outage the code and remedy that apply during a repartition.
fn step_error(plan: &Plan, error: StoreError) -> StoreError {
    let cause = match &error {
        StoreError::DiskFull { database, .. } if *database == plan.target => &causes::TARGET_FULL,
        StoreError::Unreachable { database, .. } | StoreError::CommitInDoubt { database, .. }
            if *database == plan.target =>
        {
            &causes::TARGET_UNREACHABLE
        }
        StoreError::Timeout { .. } | StoreError::Contention { .. } => &causes::STEP_TIMED_OUT,
        _ => return error,
    };
    let error = Box::new(error);
    StoreError::StepFailed { cause, error }
}

fn refuse(database: &DatabaseName, reason: &'static str) -> StoreError {
    StoreError::StepRefused {
        database: database.clone(),
        reason,
    }
}

/// Both sides of a plan, and the coordinator's term. A step fails only for a missing side that it needs.
struct Move<'a> {
    plan: &'a Plan,
    term: Term,
    source: Option<Database>,
    target: Option<Database>,
    store: &'a Store,
    /// How many batches may be processed at once.
    streams: usize,
}

/// Runs one step of a repartition. Every step is safe to repeat.
///
/// # Errors
/// [`StoreError::StaleTerm`] if the coordinator was replaced, [`StoreError::StepRefused`] if the fences do
/// not match the plan, [`StoreError::TargetNotEmpty`], [`StoreError::CorruptRow`], or an error of either
/// database.
pub async fn run_step(store: &Store, plan: &Plan, term: Term, step: &Step) -> Result<Done, StoreError> {
    run_step_in_streams(store, plan, term, step, 1).await
}

/// [`run_step`] with the number of streams that a [`Throttle`](crate::Throttle) allows. More streams make
/// larger steps.
pub async fn run_step_in_streams(
    store: &Store,
    plan: &Plan,
    term: Term,
    step: &Step,
    streams: usize,
) -> Result<Done, StoreError> {
    let moving = Move {
        streams: streams.max(1),
        ..start_move(store, plan, term)
    };
    let result = Box::pin(moving.run(step)).await;
    result.map_err(|error| step_error(plan, error))
}

/// Checks that this version can move everything in the plan's range, and that the target has nothing in it.
/// The steps repeat these checks.
///
/// # Errors
/// [`StoreError::UnknownSchema`], [`StoreError::BackfillPending`], [`StoreError::TargetNotEmpty`], or an
/// error of either database.
pub async fn check_move(store: &Store, plan: &Plan) -> Result<(), StoreError> {
    if !plan.moves_data() {
        return Ok(());
    }
    let moving = start_move(store, plan, Term(0));
    moving.check_compatible().await?;
    moving.check_target_empty().await
}

fn start_move<'a>(store: &'a Store, plan: &'a Plan, term: Term) -> Move<'a> {
    Move {
        plan,
        term,
        source: store.database(&plan.source).ok(),
        target: store.database(&plan.target).ok(),
        store,
        streams: 1,
    }
}

fn configured<'a>(database: Option<&'a Database>, name: &DatabaseName) -> Result<&'a Database, StoreError> {
    database.ok_or_else(|| StoreError::UnknownDatabase {
        database: name.clone(),
    })
}

impl Move<'_> {
    async fn run(&self, step: &Step) -> Result<Done, StoreError> {
        match step {
            Step::PrepareTarget => self.prepare_target().await,
            Step::MarkSource => self.mark_source().await,
            Step::CopyChunk => self.copy_chunk().await,
            Step::DrainChanges => self.drain_changes(None).await,
            Step::DrainExclusively { millis } => {
                self.drain_changes(Some(Duration::from_millis(*millis))).await
            }
            Step::Verify { after } => self.verify(after).await,
            Step::Close { attempt } => self.close(u64::from(*attempt)).await,
            Step::Move { attempt } => self.move_source(u64::from(*attempt)).await,
            Step::Reopen { attempt } => self.reopen(u64::from(*attempt)).await,
            Step::OpenTarget => self.open_target().await,
            Step::Join => self.join().await,
            Step::Divide => self.divide().await,
            Step::CleanSource => self.clean_source().await,
            Step::UnmarkSource => self.unmark_source().await,
            Step::CleanTarget => self.clean_target().await,
        }
    }

    fn source(&self) -> Result<&Database, StoreError> {
        configured(self.source.as_ref(), &self.plan.source)
    }

    fn target(&self) -> Result<&Database, StoreError> {
        configured(self.target.as_ref(), &self.plan.target)
    }

    fn range(&self) -> SlotRange {
        SlotRange {
            from: self.plan.from,
            until: self.plan.until,
        }
    }

    /// Returns the record of this operation for the fence on the side opposite `other`.
    fn moving(&self, other: &DatabaseName) -> Moving {
        Moving {
            operation: self.plan.operation.0.clone(),
            from: self.plan.from,
            other: other.clone(),
            kind: self.plan.kind,
            reversible: self.plan.is_reversible(),
            reverse: false,
        }
    }

    /// Returns whether a fence of the source shows that this operation has moved the range.
    fn has_moved(&self, fence: &Fence) -> bool {
        matches!(&fence.state, FenceState::Moved(to) if *to == self.plan.target) && self.is_ours(fence)
    }

    fn is_ours(&self, fence: &Fence) -> bool {
        fence.belongs_to(&self.plan.operation.0)
    }

    /// Returns whether a fence of the target is `incoming` for this operation.
    fn is_incoming(&self, fence: &Fence) -> bool {
        fence.state == FenceState::Incoming && self.is_ours(fence)
    }

    /// Whether a fence of the source records changes for this operation.
    fn is_marked(&self, fence: &Fence) -> bool {
        fence.is_serving() && fence.copying && self.is_ours(fence)
    }

    /// Whether a fence of a reverse plan's source shows that the rollback window is over.
    fn is_window_closed(&self, fence: &Fence) -> bool {
        self.plan.is_reverse() && fence.is_serving() && !self.is_marked(fence)
    }

    fn check_marked(&self, fence: &Fence) -> Result<(), StoreError> {
        if self.is_marked(fence) {
            return Ok(());
        }
        Err(refuse(
            &self.plan.source,
            "the source is not marked for this move",
        ))
    }

    /// Refuses a step of a coordinator that was replaced.
    fn check_term(&self, database: &DatabaseName, fence: &Fence) -> Result<(), StoreError> {
        if fence.term > self.term {
            return Err(StoreError::StaleTerm {
                database: database.clone(),
                seen: fence.term,
                term: self.term,
            });
        }
        Ok(())
    }

    /// Checks that the source's fence exists and has not seen a newer term.
    fn checked_source(&self, fence: Option<Fence>) -> Result<Fence, StoreError> {
        let source = &self.plan.source;
        let fence = fence.ok_or_else(|| refuse(source, "the source has no fence over the range"))?;
        self.check_term(source, &fence)?;
        Ok(fence)
    }

    /// Returns the source's fence if this operation has moved the range. Takes no lock.
    async fn moved_fence(&self) -> Result<Option<Fence>, StoreError> {
        let fence = fence_at(self.source()?, self.plan.from).await?;
        Ok(fence.filter(|fence| self.has_moved(fence)))
    }

    /// Records this term in a fence, before work that takes the fence only in shared mode.
    async fn announce_term(&self, database: &Database) -> Result<Option<Fence>, StoreError> {
        let Some(fence) = fence_at(database, self.plan.from).await? else {
            return Ok(None);
        };
        self.check_term(database.name(), &fence)?;
        if fence.term == self.term {
            return Ok(Some(fence));
        }
        database
            .transact(Access::Write, async |transaction| {
                let fence = raise_at(transaction, self.plan.from).await?;
                if let Some(mut fence) = fence.clone() {
                    self.check_term(database.name(), &fence)?;
                    fence.term = self.term;
                    transaction.write_fence(&fence).await?;
                }
                Ok(fence)
            })
            .await
    }
}

/// Takes the fence over a slot exclusively; `None` if there is none.
async fn raise_at(transaction: &mut Transaction, slot: Slot) -> Result<Option<Fence>, StoreError> {
    transaction.check_timeline().await?;
    transaction.limit_raise().await?;
    for _ in 0..MAX_LOOKS {
        let fences = transaction.all_fences().await?;
        let Some(seen) = fences.into_iter().find(|fence| fence.covers(slot)) else {
            return Ok(None);
        };
        match transaction.raise(seen.from).await? {
            Some(fence) if fence.covers(slot) => return Ok(Some(fence)),
            _ => {}
        }
    }
    Err(StoreError::Contention {
        database: transaction.database.name().clone(),
        attempts: MAX_LOOKS,
    })
}

/// Takes the fence over a slot in shared mode; `None` if there is none.
async fn hold_at(transaction: &mut Transaction, slot: Slot) -> Result<Option<Fence>, StoreError> {
    transaction.take(&[slot]).await?;
    Ok(transaction.held_fence(slot).cloned())
}

/// Reads the fence over a slot without taking it.
async fn fence_at(database: &Database, slot: Slot) -> Result<Option<Fence>, StoreError> {
    Ok(database
        .fences()
        .await?
        .into_iter()
        .find(|fence| fence.covers(slot)))
}

/// Returns the attempt number of the cutover that blocks writes to a slot, if any.
pub async fn closing(database: &Database, slot: Slot) -> Result<Option<u64>, StoreError> {
    let fences = database.fences().await?;
    Ok(fences
        .iter()
        .find(|fence| fence.moves(slot))
        .and_then(|fence| match fence.state {
            FenceState::Closing(number) => Some(number),
            _ => None,
        }))
}
