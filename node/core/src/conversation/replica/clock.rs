//! The `mid` of an event: a hybrid logical clock with the data centre's number in its lowest byte.

use crate::id::{DataCenterNumber, Mid, Seq};

/// 2026-01-01T00:00:00Z in Unix nanoseconds.
const EPOCH_NS: i64 = 1_767_225_600_000_000_000;
/// A sixteenth of a millisecond.
const TICK_NS: i64 = 62_500;
/// The wall clock counts up to this tick, in 2095. The rest is left for events after a clock was set too far
/// ahead.
const MAX_WALL_TICK: u64 = (Mid::MAX.0 >> 8) - (1 << 36);

impl Mid {
    /// The lowest `mid` of an event. Lower values are the `seq` of an entry that is older than replication.
    pub const FIRST_EVENT: Self = Self(1 << 32);
    /// The highest `mid`: the largest integer that JavaScript represents exactly.
    pub const MAX: Self = Self((1 << 53) - 1);

    /// Returns the `mid` of a new event: later than both the wall clock and the conversation's newest
    /// timestamp.
    #[must_use]
    pub fn next(now_ns: i64, last_timestamp_ns: i64, origin: DataCenterNumber) -> Self {
        let tick = |ns: i64| u64::try_from(ns.saturating_sub(EPOCH_NS).div_euclid(TICK_NS)).unwrap_or(0);
        let tick = tick(now_ns).min(MAX_WALL_TICK).max(tick(last_timestamp_ns) + 1);
        let tick = tick.clamp(Self::FIRST_EVENT.0 >> 8, Self::MAX.0 >> 8);
        Self(tick << 8 | u64::from(origin.0))
    }

    /// Returns the entry's `seq` if this `mid` is one, or `None` if it identifies an event.
    #[must_use]
    pub fn as_seq(self) -> Option<Seq> {
        (self < Self::FIRST_EVENT).then_some(Seq(self.0))
    }

    /// Returns the data centre that created the event.
    #[must_use]
    pub fn origin(self) -> DataCenterNumber {
        DataCenterNumber(self.0.to_le_bytes()[0])
    }

    /// Returns the highest `mid` of an origin that is not above this event's.
    #[must_use]
    pub fn latest_of(self, origin: DataCenterNumber) -> Self {
        let origin = u64::from(origin.0);
        Self(self.0.saturating_sub(origin) & !0xff | origin)
    }

    /// Returns the event's timestamp in Unix nanoseconds. Timestamps sort like `mid`s.
    #[must_use]
    pub fn timestamp_ns(self) -> i64 {
        let tick = (self.min(Self::MAX).0 >> 8).cast_signed();
        EPOCH_NS + tick * TICK_NS + i64::from(self.origin().0)
    }
}

impl From<Seq> for Mid {
    fn from(seq: Seq) -> Self {
        Self(seq.0)
    }
}
