//! Which repartition waits for which.

use super::*;
use crate::observed::Awaits;

#[test]
fn queue_runs_started_repartition_then_oldest() {
    let other = |name: &str, seconds: i64, started| RepartitionSummary {
        name: name.into(),
        created: now() + SignedDuration::from_secs(seconds),
        started,
        is_step: false,
        blocked: false,
        defers_rollout: started,
        targets: Vec::new(),
        pending: None,
        awaits: None,
        delay: None,
    };
    for (other, waits) in [
        (other("older", -5, false), true),
        (other("newer", 5, false), false),
        (other("begun", 5, true), true),
    ] {
        let name = other.name.clone();
        let mut observed = observed();
        observed.others = vec![other];
        let plan = step(&mut observed);
        assert_eq!(!plan.actions.contains(&start()), waits, "{name}");
        assert!(plan.problem.is_none(), "waiting for its turn is no problem");
        if waits {
            assert_eq!(
                plan.status.phase_reason,
                Some(format!(
                    "waiting: TIM-R103 queued behind {name}: one repartition runs at a time"
                ))
            );
        }
    }
}

#[test]
fn repartition_that_cannot_start_does_not_hold_the_queue() {
    fn refuse(observed: &mut Observed, code: &str) {
        observed.refusal = Some((code.into(), "refused".into()));
    }
    type Fault = fn(&mut Observed);
    let cases: [(&str, Fault, bool); 7] = [
        (
            "undeclared target",
            |o| o.cluster.as_mut().expect("a cluster").spec.databases.truncate(1),
            false,
        ),
        ("already split", |o| o.ranges[1].from = 262_144, false),
        ("refused by the nodes", |o| refuse(o, "TIM-R101"), false),
        ("unreachable target", |o| refuse(o, "TIM-R106"), false),
        ("no leader", |o| refuse(o, "TIM-N111"), true),
        ("no node", |o| o.known = OperationLookup::Silence, true),
        (
            "running",
            |o| o.known = report(RepartitionPhase::Copying, 1),
            true,
        ),
    ];
    for (case, fault, holds) in cases {
        let mut first = observed();
        first.repartition.metadata.name = Some("first".into());
        first.repartition.metadata.creation_timestamp = Some(Time(now() - SignedDuration::from_secs(5)));
        fault(&mut first);
        step(&mut first);
        let mut second = observed();
        second.others = RepartitionSummary::of(&first.repartition).into_iter().collect();
        assert_eq!(step(&mut second).actions.contains(&start()), !holds, "{case}");
    }
}

#[test]
fn repartition_starts_beside_others_up_to_the_limit_unless_they_share_a_database() {
    let running = |databases: [&str; 2], awaits| RepartitionSummary {
        name: databases.join("-"),
        created: now(),
        started: true,
        is_step: false,
        blocked: false,
        defers_rollout: false,
        targets: databases.map(str::to_owned).to_vec(),
        pending: None,
        awaits,
        delay: None,
    };
    let queued = |operation| RepartitionSummary {
        created: now() - SignedDuration::from_secs(1),
        started: false,
        pending: Some(operation),
        ..running(["queued", "one"], None)
    };
    let window = Some(Awaits::WindowEnd);
    let apart = running(["d1", "d3"], None);
    // The split goes from d0 to d2. The others, and whether it starts.
    for (others, starts) in [
        (vec![apart.clone()], true),
        (vec![running(["d1", "d2"], None)], false),
        (vec![running(["d0", "d3"], window)], false),
        (vec![apart.clone(), running(["d4", "d5"], None)], false),
        (vec![apart.clone(), running(["d4", "d5"], window)], true),
        (vec![queued(Operation::move_to(524_288, "d3"))], true),
        (vec![queued(Operation::merge(524_288))], false),
        (vec![queued(Operation::move_to(7, "d3"))], false),
    ] {
        let mut observed = observed();
        observed
            .cluster
            .as_mut()
            .expect("a cluster")
            .spec
            .partitioning
            .concurrent_moves = Some(2);
        let report = NodeReport {
            open_databases: vec!["d2".into()],
            knows_leader: true,
            ..NodeReport::default()
        };
        observed.nodes = vec![("chat-0".into(), report)];
        observed.others = others;
        let limit = match step(&mut observed).actions.pop() {
            Some(Action::Start(start)) => Some(start.concurrent_max),
            _ => None,
        };
        assert_eq!(limit, starts.then_some(2), "{:?}", observed.others);
    }
}

#[test]
fn queued_divides_all_end_in_any_order_although_each_names_the_range_from_before() {
    use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
    for seed in 0..8 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut map = observed().ranges;
        // Some slots occur twice.
        for at in (0..12).map(|_| random.random_range(1..16) * 1_024) {
            let mut divide = observed();
            edit(&mut divide, json!({"operation": Operation::divide(0, at)}));
            divide.ranges.clone_from(&map);
            if let Some(Action::Start(start)) = step(&mut divide).actions.pop() {
                // The nodes insist on the range's present first slot.
                let around = map.iter().rposition(|range| range.from < at).expect("a range");
                assert_eq!(start.request.range, map[around].from);
                let upper = ReportedRange {
                    from: at,
                    ..map[around].clone()
                };
                map.insert(around + 1, upper);
                divide.known = report(RepartitionPhase::Completed, 0);
            }
            let ended = step(&mut divide);
            assert_eq!(
                (ended.status.phase, ended.problem),
                (RepartitionPhase::Completed, None)
            );
            assert_eq!(map.iter().filter(|range| range.from == at).count(), 1);
        }
    }
}

#[test]
fn newer_map_is_recognised_although_a_concurrent_cutover_has_left_its_version_unchanged() {
    let recency = |epochs: [u64; 2], version| {
        tim_status::snapshot::map_recency([0, 1_000].into_iter().zip(epochs), version)
    };
    assert!(recency([2, 3], 3) > recency([1, 3], 4));
}
