//! Chooses the voters: an odd number up to five, which follows the nodes with a delay. Pure.
//!
//! The set grows from one odd number to the next in a single change, because with two voters the loss of
//! either volume would lose the group. It shrinks by one at a time.

use std::time::Duration;

const VOTERS_MAX: usize = 5;
/// A learner is promoted once it has served for this long and is up to date.
const PROMOTE_AFTER: Duration = Duration::from_secs(3);
/// A voter that has been absent for this long is replaced, if a learner is ready.
const REPLACE_AFTER: Duration = Duration::from_secs(60);
/// A member that has been absent for this long stops counting, and is removed.
const GONE_AFTER: Duration = Duration::from_secs(600);

/// A member of the group as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) is_voter: bool,
    pub(super) presence: Presence,
    /// Whether its log is nearly complete.
    pub(super) is_up_to_date: bool,
}

/// A member's state according to gossip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// It has been serving for this long.
    Serving(Duration),
    /// It is joining or draining.
    Other,
    /// It has been absent for this long.
    Away(Duration),
}

/// One change to the group's membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Promotes these learners to voters in one change.
    Promote(Vec<u64>),
    /// Demotes a voter to a learner.
    Demote(u64),
    /// Removes a learner from the group.
    Forget(u64),
}

/// Returns the next change, if one is due. `own` is the leader, which is never demoted here.
pub(super) fn next_step(own: u64, members: &[Candidate]) -> Option<Step> {
    let count = members.iter().filter(|member| !member.is_gone()).count();
    let wanted = odd(count.min(VOTERS_MAX));
    let n_voters = members.iter().filter(|member| member.is_voter).count();
    let n_well = members
        .iter()
        .filter(|member| member.is_voter && !member.is_replaceable())
        .count();
    let ready = promotable(members);
    let reachable = odd((n_well + ready.len()).min(wanted));
    if n_well < reachable {
        return Some(Step::Promote(ready[..reachable - n_well].to_vec()));
    }
    if n_voters > wanted {
        // Demote absent voters first, and then the highest name, which scaling down also removes first.
        let voters = members
            .iter()
            .filter(|member| member.is_voter && member.id != own);
        if let Some(voter) = voters.max_by_key(|member| (member.away(), &member.name)) {
            return Some(Step::Demote(voter.id));
        }
    }
    let forgotten = members.iter().find(|member| !member.is_voter && member.is_gone());
    forgotten.map(|member| Step::Forget(member.id))
}

impl Candidate {
    fn away(&self) -> Duration {
        match self.presence {
            Presence::Away(away) => away,
            _ => Duration::ZERO,
        }
    }

    fn is_gone(&self) -> bool {
        self.away() >= GONE_AFTER
    }

    fn is_replaceable(&self) -> bool {
        self.away() >= REPLACE_AFTER
    }

    fn is_promotable(&self) -> bool {
        let settled = matches!(self.presence, Presence::Serving(since) if since >= PROMOTE_AFTER);
        !self.is_voter && self.is_up_to_date && settled
    }
}

/// Returns the learners that can be promoted, lowest name first.
fn promotable(members: &[Candidate]) -> Vec<u64> {
    let mut ready: Vec<&Candidate> = members.iter().filter(|member| member.is_promotable()).collect();
    ready.sort_by_key(|member| &member.name);
    ready.iter().map(|member| member.id).collect()
}

/// Rounds down to an odd number, and to at least 1.
fn odd(number: usize) -> usize {
    number.saturating_sub(1) / 2 * 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Presence = Presence::Serving(Duration::from_secs(3_600));

    fn member(id: u64, is_voter: bool, presence: Presence) -> Candidate {
        Candidate {
            id,
            name: format!("chat-{id}"),
            is_voter,
            presence,
            is_up_to_date: true,
        }
    }

    /// Applies steps until none is left. Returns the voters, and their number after each step.
    fn settle(mut members: Vec<Candidate>) -> (Vec<u64>, Vec<usize>) {
        let n_voters = |members: &[Candidate]| members.iter().filter(|member| member.is_voter).count();
        let mut numbers = vec![n_voters(&members)];
        while let Some(step) = next_step(0, &members) {
            assert!(numbers.len() < 20, "it ends");
            let mut vote = |id: u64, is_voter: bool| {
                members
                    .iter_mut()
                    .find(|member| member.id == id)
                    .unwrap()
                    .is_voter = is_voter;
            };
            match step {
                Step::Promote(ids) => ids.into_iter().for_each(|id| vote(id, true)),
                Step::Demote(id) => vote(id, false),
                Step::Forget(id) => members.retain(|member| member.id != id),
            }
            numbers.push(n_voters(&members));
        }
        let voters = members
            .iter()
            .filter(|member| member.is_voter)
            .map(|member| member.id);
        (voters.collect(), numbers)
    }

    #[test]
    fn number_of_voters_is_odd_and_at_most_five() {
        for (n_nodes, voters) in [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (6, 5), (16, 5)] {
            let members = (0..n_nodes).map(|id| member(id, id == 0, LONG)).collect();
            let (found, numbers) = settle(members);
            assert_eq!(found.len(), voters, "{n_nodes} nodes");
            assert!(
                numbers.iter().all(|number| number % 2 == 1),
                "{numbers:?}: never two"
            );
        }
    }

    #[test]
    fn single_learner_is_not_promoted_to_second_voter() {
        let joining = member(2, false, Presence::Other);
        let members = vec![member(0, true, LONG), member(1, false, LONG), joining];
        assert_eq!(next_step(0, &members), None);
    }

    #[test]
    fn new_lagging_or_draining_learner_is_not_promoted() {
        let mut late = member(2, false, LONG);
        late.is_up_to_date = false;
        let members = vec![
            member(0, true, LONG),
            member(1, false, Presence::Serving(Duration::from_secs(1))),
            late,
            member(3, false, Presence::Other),
        ];
        assert_eq!(next_step(0, &members), None);
    }

    #[test]
    fn absent_voter_is_replaced_if_a_learner_is_ready() {
        let away = Presence::Away(Duration::from_secs(61));
        let mut members = vec![
            member(0, true, LONG),
            member(1, true, LONG),
            member(2, true, away),
        ];
        assert_eq!(next_step(0, &members), None, "nobody can: it may come back");
        members.push(member(3, false, LONG));
        assert_eq!(settle(members), (vec![0, 1, 3], vec![3, 4, 3]));
        let briefly = Presence::Away(Duration::from_secs(59));
        let members = vec![
            member(0, true, LONG),
            member(1, true, LONG),
            member(2, true, briefly),
            member(3, false, LONG),
        ];
        assert_eq!(next_step(0, &members), None);
    }

    #[test]
    fn long_absent_member_is_removed_and_voters_shrink() {
        let gone = Presence::Away(Duration::from_secs(601));
        let members = vec![
            member(0, true, LONG),
            member(1, true, gone),
            member(2, true, gone),
        ];
        let (voters, numbers) = settle(members);
        assert_eq!((voters, numbers), (vec![0], vec![3, 2, 1, 1, 1]));
    }

    #[test]
    fn the_leader_is_never_demoted() {
        let members = vec![member(9, true, LONG), member(1, true, LONG)];
        assert_eq!(next_step(9, &members), Some(Step::Demote(1)));
    }
}
