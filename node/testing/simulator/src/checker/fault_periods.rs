//! Tracks the periods of injected faults, during which latency limits do not apply.

/// Periods of faults, sorted and without overlap.
#[derive(Debug, Default)]
pub(crate) struct FaultPeriods {
    intervals: Vec<(u64, u64)>,
}

impl FaultPeriods {
    /// Adds a period. `from` must not decrease between calls.
    pub(crate) fn add(&mut self, from: u64, until: u64) {
        match self.intervals.last_mut() {
            Some(last) if from <= last.1 => last.1 = last.1.max(until),
            _ => self.intervals.push((from, until)),
        }
    }

    /// Returns whether the interval is free of faults.
    pub(crate) fn is_quiet(&self, from: u64, until: u64) -> bool {
        self.within(from, until) == 0
    }

    /// Returns how much of the interval lies in periods of faults.
    pub(crate) fn within(&self, from: u64, until: u64) -> u64 {
        let first = self.intervals.partition_point(|(_, end)| *end <= from);
        self.intervals[first..]
            .iter()
            .take_while(|(begin, _)| *begin < until)
            .map(|(begin, end)| (*end).min(until) - (*begin).max(from))
            .sum()
    }
}
