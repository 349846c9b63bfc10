//! Finds the position of a timestamp in a conversation by an n-ary search. Timestamps rise from entry to
//! entry, except that imported messages can follow newer entries.

use tim_core::id::Seq;

/// Positions per round. Four rounds find one among a million.
const PLACES_AT_ONCE: u64 = 32;

/// The search for the newest entry that was stored at or before a timestamp.
#[derive(Debug)]
pub(super) struct MomentSearch {
    moment_ns: i64,
    /// The inclusive lower bound; 0 is before the first entry.
    from: u64,
    /// The inclusive upper bound.
    to: u64,
}

impl MomentSearch {
    /// Starts a search among the entries up to `newest`.
    pub(super) fn new(newest: Seq, moment_ns: i64) -> Self {
        Self {
            moment_ns,
            from: 0,
            to: newest.0,
        }
    }

    /// Returns the positions whose timestamps are needed next, in order, or none once the entry is found.
    /// They include the upper bound, so a search for a recent time ends after one round.
    pub(super) fn places(&self) -> Vec<Seq> {
        let width = self.to - self.from;
        let count = width.min(PLACES_AT_ONCE);
        let part = |number: u64| (u128::from(width) * u128::from(number) / u128::from(count)) as u64;
        (1..=count).map(|number| Seq(self.from + part(number))).collect()
    }

    /// Narrows the bounds by the timestamps found. A missing entry was removed by retention, so it is older
    /// than all others.
    pub(super) fn narrow(&mut self, places: &[Seq], times: &[(Seq, i64)]) {
        let too_new = times.iter().filter(|(_, time_ns)| *time_ns > self.moment_ns);
        let too_new: Vec<Seq> = too_new.map(|(place, _)| *place).collect();
        let old = places.iter().filter(|place| !too_new.contains(place));
        self.from = old.map(|place| place.0).max().unwrap_or(self.from);
        let next = too_new.iter().filter(|place| place.0 > self.from).min();
        self.to = next.map_or(self.from, |place| place.0 - 1);
    }

    /// Returns the entry's position, or 0 if all entries are newer.
    pub(super) fn found(&self) -> Seq {
        Seq(self.from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches a conversation that is trimmed up to `trimmed`. Returns the position and the number of
    /// rounds.
    fn search(times: &[i64], trimmed: u64, moment_ns: i64) -> (u64, usize) {
        let mut search = MomentSearch::new(Seq(times.len() as u64), moment_ns);
        let mut rounds = 0;
        loop {
            let places = search.places();
            if places.is_empty() {
                return (search.found().0, rounds);
            }
            assert!(places.is_sorted_by(|one, other| one < other), "{places:?}");
            let there = places.iter().filter(|place| place.0 > trimmed);
            let found: Vec<_> = there.map(|place| (*place, times[place.0 as usize - 1])).collect();
            search.narrow(&places, &found);
            rounds += 1;
        }
    }

    #[test]
    fn imported_messages_are_found_after_a_newer_entry() {
        assert_eq!(search(&[900, 10, 20, 30, 901], 0, 25).0, 3);
    }

    #[test]
    fn every_timestamp_of_short_conversations_is_found() {
        for length in 0..70_i64 {
            // Some entries share a timestamp.
            let times: Vec<i64> = (0..length).map(|place| place / 3 * 10).collect();
            for moment in -1..=length * 4 {
                let wanted = times.iter().filter(|time| **time <= moment).count() as u64;
                assert_eq!(
                    search(&times, 0, moment).0,
                    wanted,
                    "{moment} among {length} entries"
                );
                let trimmed = length as u64 / 2;
                assert_eq!(
                    search(&times, trimmed, moment).0.max(trimmed),
                    wanted.max(trimmed),
                    "{moment} where {trimmed} of {length} entries have gone"
                );
            }
        }
    }

    #[test]
    fn a_long_conversation_takes_few_rounds() {
        let times: Vec<i64> = (1..=1_000_000).collect();
        for moment in [0, 1, 31_250, 500_001, 999_999] {
            let (place, rounds) = search(&times, 0, moment);
            assert_eq!(place, moment as u64);
            assert!(rounds <= 5, "{rounds}");
        }
        assert_eq!(search(&times, 0, i64::MAX), (1_000_000, 1));
    }
}
