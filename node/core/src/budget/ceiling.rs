//! One node's view of a limit for the whole cluster. Between two measurements, the nodes share the free
//! space.

/// Why space is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// It did not fit at the last measurement.
    Full,
    /// The node has used its share. The next measurement decides.
    ShareUsed,
}

/// The last measurement, and what this node has added since.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ceiling {
    measured: Option<u64>,
    /// Reserved for running writes.
    pending: u64,
    /// Stored since the last successful measurement began.
    stored: u64,
}

impl Ceiling {
    /// Returns the last measurement.
    #[must_use]
    pub fn measured(&self) -> Option<u64> {
        self.measured
    }

    /// Returns whether it has stored something that the last measurement may lack.
    #[must_use]
    pub fn has_stored(&self) -> bool {
        self.stored > 0
    }

    /// Reserves space until [`Self::settle`]. A node's first write may exceed its share, or a large file
    /// would never fit.
    ///
    /// # Errors
    /// Why it does not fit.
    pub fn reserve(&mut self, bytes: u64, limit: u64, nodes: usize) -> Result<(), Shortage> {
        let free = limit.saturating_sub(self.measured.unwrap_or(0));
        if bytes > free {
            return Err(Shortage::Full);
        }
        let own = self.pending + self.stored;
        if own > 0 && own + bytes > free / nodes.max(1) as u64 {
            return Err(Shortage::ShareUsed);
        }
        self.pending += bytes;
        Ok(())
    }

    /// Ends a reservation.
    pub fn settle(&mut self, bytes: u64, is_stored: bool) {
        self.pending = self.pending.saturating_sub(bytes);
        if is_stored {
            self.stored += bytes;
        }
    }

    /// Records a measurement that began when this was `before`. Measurements must not overlap.
    pub fn record_measurement(&mut self, before: &Self, bytes: u64) {
        self.stored = self.stored.saturating_sub(before.stored);
        self.measured = Some(bytes);
    }
}
