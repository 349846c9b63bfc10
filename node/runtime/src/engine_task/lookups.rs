//! Finds the deliveries that a slow presence lookup has held up at their home.
//!
//! An entry's timestamp comes from its home's clock, shortly before the commit. So only the entries that are
//! already old at their commit need any state here.

use crate::session::Traces;
use crate::{clock, slow_deliveries};
use std::collections::HashMap;
use std::time::Duration;
use tim_core::conversation::Entry;
use tim_core::delivery::{Committed, Push};
use tim_core::id::{MessageKey, NodeName};
use tim_telemetry::slow::{self, Stage};
use tokio::time::Instant;

/// No lookup is retried for this long.
const KEPT: Duration = Duration::from_secs(120);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// While this many commit times are kept, nothing is recorded.
const COMMITS_MAX: usize = 16_384;

#[derive(Debug)]
pub(super) struct Lookups {
    /// When the entries were committed whose timestamps are much earlier.
    commits: HashMap<MessageKey, Instant>,
    swept: Instant,
    /// The latest node whose response was late, and when it came.
    late: Option<(NodeName, Instant)>,
}

fn age(entry: &Entry, wall_ns: i64) -> Duration {
    Duration::from_nanos(u64::try_from(wall_ns.saturating_sub(entry.timestamp_ns)).unwrap_or(0))
}

impl Lookups {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            commits: HashMap::new(),
            swept: now,
            late: None,
        }
    }

    pub(super) fn committed(&mut self, committed: &[Committed], now: Instant) {
        if now.duration_since(self.swept) >= SWEEP_INTERVAL {
            self.swept = now;
            self.commits.retain(|_, at| now.duration_since(*at) < KEPT);
            self.commits.shrink_to_fit();
        }
        let wall_ns = clock::wall_ns();
        for (entry, _) in committed.iter().flat_map(|committed| &committed.entries) {
            if slow::is_worth_explaining(age(entry, wall_ns)) && self.commits.len() < COMMITS_MAX {
                self.commits.insert(entry.key, now);
            }
        }
    }

    /// Notes that a node has answered a lookup, or that the lookup has failed.
    pub(super) fn ended(&mut self, node: &NodeName, took: Duration, now: Instant) {
        if slow::is_worth_explaining(took) {
            self.late = Some((node.clone(), now));
        }
    }

    /// Records the slow ones among the entries that leave their home.
    pub(super) fn sending(&self, pushes: &[Push], traces: &Traces, now: Instant) {
        if self.commits.len() >= COMMITS_MAX {
            return;
        }
        let late = self.late.as_ref();
        let late = late.filter(|(_, at)| !slow::is_slow(now.duration_since(*at)));
        let place = late.map_or("", |(node, _)| node.as_str());
        let wall_ns = clock::wall_ns();
        slow_deliveries::record((Stage::Lookup, place, None), pushes, traces, |entry| {
            let age = Some(age(entry, wall_ns)).filter(|age| slow::is_slow(*age))?;
            let committed = self.commits.get(&entry.key).copied();
            let committed = committed.or_else(|| Instant::now().checked_sub(age))?;
            slow::is_slow(committed.elapsed()).then_some(committed)
        });
    }
}
