//! A home's state per database: the conversations with work, and the transactions in flight.

use std::collections::VecDeque;

use crate::backoff::Backoff;
use crate::home::Config;
use crate::id::{ConversationId, DatabaseName};
use crate::map::HomePlacement;
use crate::pacer::Rate;
use crate::time::Moment;

/// The maximum number of conversations in one load.
pub(super) const MAX_LOAD: usize = 256;

/// Failures after which a conversation gets a transaction of its own.
pub(super) const FAILURES_BEFORE_ALONE: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct Database {
    /// Conversations with queued submissions, each listed once.
    pub(super) ready: VecDeque<ConversationId>,
    pub(super) in_flight: usize,
    /// When the newest transaction was started.
    pub(super) started: Moment,
    /// Its share of the conversations that the pacer counts.
    pub(super) load: Rate,
    pub(super) to_load: VecDeque<ConversationId>,
    pub(super) loading: bool,
    /// Consecutive failed transactions or loads.
    pub(super) failures: u32,
    pub(super) not_before: Moment,
}

impl Database {
    pub(super) fn failed(&mut self, now: Moment, config: &Config) {
        let wait = Backoff::from_millis(config.retry_min_ms, config.retry_max_ms).delay_ms(self.failures);
        self.failures = self.failures.saturating_add(1);
        self.not_before = now.plus_ms(wait);
    }

    pub(super) fn succeeded(&mut self) {
        self.failures = 0;
        self.not_before = Moment(0);
    }

    /// Returns the earliest start of another transaction, or `None` at the concurrency limit.
    pub(super) fn may_start(&self, limit: usize, tick_ms: u64, config: &Config) -> Option<Moment> {
        if self.in_flight >= limit {
            None
        } else if self.ready.len() >= config.ready_for_another {
            Some(Moment(0))
        } else if self.in_flight == 0 {
            Some(self.started.plus_ms(tick_ms))
        } else {
            Some(self.started.plus_ms(config.another_after_ms))
        }
    }

    pub(super) fn has_work(&self) -> bool {
        !self.ready.is_empty() || (!self.to_load.is_empty() && !self.loading)
    }
}

/// A transaction or load in flight.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) database: DatabaseName,
    pub(super) conversations: Vec<ConversationId>,
}

pub(super) fn in_flight_limit(config: &Config, homes: HomePlacement) -> usize {
    match homes {
        HomePlacement::PerDatabase => config.in_flight_per_database,
        HomePlacement::PerConversation => config.in_flight_per_server,
    }
}
