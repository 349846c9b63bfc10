//! Decides when a provider's errors concern one user.

/// With independent random errors, at most about one check in 130,000 starts a series of this length.
const ROUNDS_NEEDED: u32 = 8;

/// Counts the consecutive rounds in which a provider has confirmed another user, and then failed for this
/// one.
#[derive(Debug, Default)]
pub struct Evidence {
    rounds: u32,
    control_failures: u64,
}

impl Evidence {
    /// Records a round, and returns whether the sign-on ends. `control_failures` counts the failed checks of
    /// other users so far.
    pub fn add_round(&mut self, control_failures: u64) -> bool {
        if control_failures != self.control_failures {
            *self = Self {
                rounds: 0,
                control_failures,
            };
        }
        self.rounds += 1;
        self.rounds >= ROUNDS_NEEDED
    }
}

#[cfg(test)]
mod tests {
    use super::Evidence;

    #[test]
    fn a_failure_for_another_user_restarts_the_count() {
        let mut evidence = Evidence::default();
        let mut rounds = [3; 7].into_iter().chain([4; 8]);
        assert_eq!(rounds.position(|failures| evidence.add_round(failures)), Some(14));
    }
}
