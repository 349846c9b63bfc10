//! Loss of the quorum, and recovery from it.

use super::*;

impl Cluster {
    fn lose_volumes(&mut self, indices: &[usize]) {
        for index in indices {
            self.kill(*index);
            self.nodes[*index].folder = tempfile::tempdir().unwrap();
        }
        for index in indices {
            self.start(*index);
        }
    }

    fn recover(&self, index: usize, force: bool) -> Result<(), RecoverError> {
        self.block(index, self.group(index).recover(force))
    }

    /// Three voters that all have the setting `before`.
    fn with_state() -> Self {
        let mut cluster = Self::new(0);
        cluster.settings.quorum_timeout = Duration::from_secs(3);
        for _ in 0..3 {
            cluster.add();
        }
        cluster.until_voting(&[0, 1, 2]);
        cluster.propose(0, set("before")).unwrap();
        for index in 0..3 {
            cluster.until_view(index, |view| has(view, "before") && view.state.map.is_some());
        }
        cluster
    }

    /// Waits until these nodes are the voters of the group that the row names, and have a leader.
    fn until_voting(&self, indices: &[usize]) {
        for index in indices {
            self.until(*index, |status| {
                Some(status.group) == *self.database.row.lock()
                    && status.leader.is_some()
                    && status.voters.len() == indices.len()
            });
        }
    }
}

fn names(indices: [usize; 2]) -> Vec<String> {
    let mut names = indices.map(|index| name(index).to_string());
    names.sort();
    names.into()
}

#[test]
#[ignore = "slow"]
fn leader_without_quorum_is_not_reported_and_any_node_can_recover() {
    let mut cluster = Cluster::with_state();
    let survivor = cluster.leader();
    let others = [(survivor + 1) % 3, (survivor + 2) % 3];
    let refused = cluster.recover(others[0], true);
    assert!(
        matches!(refused, Err(RecoverError::Refused(Quorum::Available))),
        "{refused:?}"
    );

    cluster.lose_volumes(&others);
    let status = cluster.until(survivor, |status| {
        matches!(status.quorum, Some(Quorum::Lost { .. }))
    });
    assert_eq!((status.is_leader, &status.leader), (false, &None));
    assert_eq!(status.quorum, Some(Quorum::Lost { lost: names(others) }));

    *cluster.database.down.lock() = true;
    let failed = cluster.recover(survivor, false);
    assert!(matches!(failed, Err(RecoverError::Database(_))), "{failed:?}");
    assert_eq!(*cluster.database.row.lock(), Some(status.group));
    *cluster.database.down.lock() = false;

    // The fences may have seen a term that the survivor has not.
    *cluster.database.fence_term.lock() = Term(5_000_000);
    cluster.recover(others[0], false).unwrap();
    cluster.until_voting(&[0, 1, 2]);
    let fence_term = *cluster.database.fence_term.lock();
    assert!(fence_term > Term(5_000_000));
    assert!(cluster.until(survivor, |_| true).term > fence_term);

    for index in 0..3 {
        cluster.kill(index);
    }
    for index in 0..3 {
        cluster.start(index);
    }
    cluster.propose(survivor, set("after")).unwrap();
    for index in 0..3 {
        cluster.until_view(index, |view| has(view, "before") && has(view, "after"));
    }
}

#[test]
#[ignore = "slow"]
fn unreachable_voters_need_force_and_join_the_new_group_when_they_return() {
    let mut cluster = Cluster::with_state();
    let leader = cluster.leader();
    let survivor = (leader + 1) % 3;
    let others = [leader, (leader + 2) % 3];
    for index in others {
        cluster.kill(index);
    }
    let unreachable = Quorum::Unreachable {
        unreachable: names(others),
        lost: Vec::new(),
    };
    let status = cluster.until(survivor, |status| status.quorum.as_ref() == Some(&unreachable));
    assert_eq!(status.leader, None);
    let refused = cluster.recover(survivor, false);
    assert!(
        matches!(&refused, Err(RecoverError::Refused(quorum)) if *quorum == unreachable),
        "{refused:?}"
    );
    assert_eq!(*cluster.database.row.lock(), Some(status.group));

    cluster.recover(survivor, true).unwrap();
    cluster.propose(survivor, set("after")).unwrap();

    // Together they are a majority of the old group, and cannot learn that it was replaced.
    *cluster.database.down.lock() = true;
    for index in others {
        cluster.start(index);
    }
    cluster.until(leader, |status| status.leader.is_some());
    cluster.propose(leader, set("in the old group")).unwrap();
    let old_term = cluster.until(leader, |_| true).term;
    assert!(
        old_term < *cluster.database.fence_term.lock(),
        "its coordinator is fenced off"
    );
    *cluster.database.down.lock() = false;

    cluster.until_voting(&[0, 1, 2]);
    for index in 0..3 {
        cluster.until_view(index, |view| {
            has(view, "before") && has(view, "after") && !has(view, "in the old group")
        });
    }
}

#[test]
#[ignore = "slow"]
fn interrupted_recovery_is_repeated_without_losing_state() {
    let mut cluster = Cluster::with_state();
    cluster.lose_volumes(&[1, 2]);
    cluster.until(0, |status| matches!(status.quorum, Some(Quorum::Lost { .. })));
    *cluster.database.fail_restore.lock() = true;
    let failed = cluster.recover(0, false);
    assert!(matches!(failed, Err(RecoverError::Database(_))), "{failed:?}");
    cluster.until(0, |status| status.group == 0);
    *cluster.database.fail_restore.lock() = false;

    let group = |index: usize| cluster.group(index).clone();
    let concurrent = [1, 2].map(|index| {
        let group = group(index);
        let runtime = &cluster.nodes[index].running.as_ref().unwrap().0;
        runtime.spawn(async move { group.recover(true).await })
    });
    let results = concurrent.map(|task| cluster.block(0, task).unwrap());
    assert!(results.iter().any(Result::is_ok), "{results:?}");
    cluster.until_voting(&[0, 1, 2]);
    cluster.propose(0, set("after")).unwrap();
    cluster.until_view(0, |view| has(view, "before") && has(view, "after"));
}

#[test]
#[ignore = "slow"]
fn follower_of_a_leader_without_quorum_reports_no_leader() {
    let mut cluster = Cluster::formed(5, 5);
    let leader = cluster.leader();
    for offset in 2..5 {
        cluster.kill((leader + offset) % 5);
    }
    cluster.until((leader + 1) % 5, |status| {
        status.leader.is_none() && matches!(status.quorum, Some(Quorum::Unreachable { .. }))
    });
}
