//! Arithmetic on the nodes' session counts.

/// With fewer sessions per node, any spread counts as even.
const MEAN_MIN: u64 = 3;

/// The session counts that are close enough to the mean.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Band {
    pub low: u64,
    /// Rounded down.
    pub mean: u64,
    pub high: u64,
}

impl Band {
    /// Returns the counts within `percent` of the mean, or within one session.
    #[must_use]
    pub fn around_mean(counts: &[u64], percent: u64) -> Self {
        let nodes = counts.len().max(1) as u64;
        let total = counts.iter().sum::<u64>();
        let mean = total / nodes;
        if mean < MEAN_MIN {
            return Self {
                low: 0,
                mean,
                high: total,
            };
        }
        let slack = (total * percent / 100).max(nodes);
        Self {
            low: total.saturating_sub(slack).div_ceil(nodes),
            mean,
            high: (total + slack) / nodes,
        }
    }

    #[must_use]
    pub fn contains(self, count: u64) -> bool {
        (self.low..=self.high).contains(&count)
    }

    /// Returns the sessions that the nodes below the band lack.
    #[must_use]
    pub fn missing(self, counts: &[u64]) -> u64 {
        counts.iter().map(|count| self.low.saturating_sub(*count)).sum()
    }

    /// Returns the sessions above the band.
    #[must_use]
    pub fn excess(self, counts: &[u64]) -> u64 {
        above(counts, self.high)
    }
}

fn above(counts: &[u64], level: u64) -> u64 {
    counts.iter().map(|count| count.saturating_sub(level)).sum()
}

/// Divides up to `moves` among the fullest nodes, and leaves each at least `floor` sessions.
pub(super) fn take_from_fullest(counts: &[u64], moves: u64, floor: u64) -> Vec<u64> {
    // Bisects for the lowest level to which `moves` can cut all nodes.
    let mut level = floor;
    let mut top = counts.iter().copied().max().unwrap_or(0);
    while level < top {
        let middle = level.midpoint(top);
        if above(counts, middle) <= moves {
            top = middle;
        } else {
            level = middle + 1;
        }
    }
    let mut rest = moves - above(counts, level);
    let share = |count: &u64| {
        let extra = u64::from(rest > 0 && level > floor && *count >= level);
        rest -= extra;
        count.saturating_sub(level) + extra
    };
    counts.iter().map(share).collect()
}
