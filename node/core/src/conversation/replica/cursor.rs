//! Translates delivery cursors between data centres, whose logs order concurrent events differently.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use super::{EventRecord, EventRef};
use crate::id::Seq;

/// A cursor in the form that data centres exchange.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CursorPosition {
    /// A position among the entries that predate replication.
    Seq(Seq),
    /// The heads after the last event at or before the cursor.
    Heads(Vec<EventRef>),
}

/// Finds the longest prefix of the local log that consists of confirmed events and their ancestors.
///
/// Start at the confirmed head with the highest local `seq` and visit the records in descending order, until
/// [`Self::visit`] breaks or the walk reaches the local cursor. Wait for an absent head first, unless the
/// floor [may hide](super::Floor::may_hide) it.
#[derive(Debug, Clone)]
pub struct CursorWalk {
    /// Confirmed events that have not been visited yet.
    frontier: BTreeSet<EventRef>,
    position: Seq,
}

impl CursorWalk {
    /// Starts a scan. `newest` is the highest local `seq` of the `heads`.
    #[must_use]
    pub fn new(heads: &[EventRef], newest: Seq) -> Self {
        Self {
            frontier: heads.iter().copied().collect(),
            position: newest,
        }
    }

    /// Visits the next older record. Breaks once everything up to it is known to be confirmed.
    pub fn visit(&mut self, record: &EventRecord) -> ControlFlow<()> {
        if record.heads.iter().all(|head| self.frontier.contains(head)) {
            return ControlFlow::Break(());
        }
        if self.frontier.remove(&record.event()) {
            self.frontier.extend(&record.header.deps);
        } else {
            self.position = Seq(record.seq.0.saturating_sub(1));
        }
        ControlFlow::Continue(())
    }

    /// Returns how far the cursor may advance. It is valid only after the walk has ended.
    #[must_use]
    pub fn position(&self) -> Seq {
        self.position
    }
}
