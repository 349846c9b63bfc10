//! The conditions after a rewind.

#![allow(clippy::unwrap_used, reason = "tests")]

use jiff::SignedDuration;
use tim_crds::cluster::ClusterPhase;
use tim_plan::{Action, Observed, Plan, cluster::further_rewind, condition::is_true, plan};
use tim_proto::control::v1::{RewindStatus, RewoundDatabase};

use crate::model::{planned_condition, running};

/// Returns a running cluster at a known time.
fn cluster() -> Observed {
    let mut observed = running();
    observed.now = "2026-11-20T13:00:00Z".parse().unwrap();
    observed
}

/// Makes the first node report a rewind of d0 at this moment. The others know nothing of it.
fn rewind(observed: &mut Observed) -> &mut RewindStatus {
    let epoch = observed.now.as_second().unsigned_abs();
    let database = RewoundDatabase {
        name: "d0".into(),
        cause: "lostCommits".into(),
        epoch,
        intact_until_unix_ms: Some(observed.now.as_millisecond() - 2_500),
    };
    let report = observed.nodes[0].report.as_mut().unwrap();
    report.causes = vec![("TIM-S170".into(), "the repair is in progress".into())];
    report.rewind.insert(RewindStatus {
        epoch,
        databases: vec![database],
        ..RewindStatus::default()
    })
}

fn reported(observed: &mut Observed) -> &mut RewindStatus {
    observed.nodes[0]
        .report
        .as_mut()
        .unwrap()
        .rewind
        .as_mut()
        .unwrap()
}

fn step(observed: &mut Observed) -> Plan {
    let plan = plan(observed);
    observed.cluster.status = Some(plan.status.clone());
    plan
}

#[test]
fn data_intact_is_false_until_the_repair_is_complete_and_a_day_has_passed() {
    let mut observed = cluster();
    assert!(is_true(&step(&mut observed).status.conditions, "DataIntact"));
    rewind(&mut observed).repair_progress = 0.41;
    let first = step(&mut observed);
    assert_eq!(
        planned_condition(&observed, "DataIntact"),
        "False TIM-S170 rewind at 2026-11-20T13:00:00Z: d0 lost commits (intact until 2026-11-20T12:59:57Z); repair at 40 %"
    );
    assert!(is_true(&first.status.conditions, "Ready") && !is_true(&first.status.conditions, "Degraded"));
    assert_eq!(first.problems.len(), 1);

    reported(&mut observed).repair_progress = 0.49;
    observed.now += SignedDuration::from_hours(23);
    assert_eq!(step(&mut observed).status, first.status, "nothing is written");
    let mut restarting = observed.clone();
    restarting.nodes[0].report.as_mut().unwrap().rewind = None;
    assert_eq!(plan(&restarting).status, first.status);
    let mut stalled = observed.clone();
    stalled.now += SignedDuration::from_hours(1);
    assert_eq!(plan(&stalled).status, first.status);

    reported(&mut observed).repaired = true;
    assert_eq!(
        step(&mut observed).problems,
        first.problems,
        "tim up prints it once"
    );
    assert!(planned_condition(&observed, "DataIntact").ends_with("repair complete"));
    observed.now += SignedDuration::from_hours(1);
    let over = step(&mut observed);
    assert!(is_true(&over.status.conditions, "DataIntact") && over.problems.is_empty());
}

#[test]
fn unconfirmed_rewind_is_reported_until_the_spec_names_its_epoch() {
    let mut observed = cluster();
    let latest = rewind(&mut observed);
    latest.repaired = true;
    latest.state = "unconfirmed".into();
    latest.n_lost_accounts = Some(7);
    let epoch = latest.epoch;
    let via = observed.nodes[0].name.clone();
    let mut later = observed.clone();
    later.now += SignedDuration::from_hours(48);
    let message = planned_condition(&later, "DataIntact");
    let end =
        format!("lost accounts: 7, unconfirmed. To accept the loss, set spec.acknowledgedRewind to {epoch}");
    assert!(
        message.starts_with("False") && message.ends_with(&end),
        "{message}"
    );

    let action = Action::AcknowledgeRewind { epoch, via };
    for named in [epoch - 1, epoch + 1, epoch] {
        observed.cluster.spec.acknowledged_rewind = Some(named.cast_signed());
        let mut actions = step(&mut observed).actions.into_iter();
        let planned = actions.find(|action| matches!(action, Action::AcknowledgeRewind { .. }));
        assert_eq!(planned.as_ref(), (named == epoch).then_some(&action));
    }
    for (state, acknowledged, is_over) in [
        ("confirmed", false, false),
        ("confirmed", true, true),
        ("undone", false, true),
    ] {
        let latest = reported(&mut observed);
        latest.state = state.into();
        latest.acknowledged = acknowledged;
        let planned = plan(&observed);
        assert_eq!(is_true(&planned.status.conditions, "DataIntact"), is_over);
        assert_eq!(planned.actions.contains(&action), !is_over);
    }
}

#[test]
fn each_epoch_is_announced_once_however_many_databases_it_names() {
    let mut observed = cluster();
    rewind(&mut observed);
    let first = step(&mut observed);
    reported(&mut observed).repaired = true;
    let repaired = step(&mut observed).status.conditions;
    assert_eq!(further_rewind(&first.status.conditions, &repaired), None);

    observed.now += SignedDuration::from_mins(1);
    let databases = &mut rewind(&mut observed).databases;
    *databases = vec![databases[0].clone(); 100];
    let second = step(&mut observed);
    let announced = further_rewind(&repaired, &second.status.conditions).unwrap();
    assert!(announced.message.ends_with("…; repair at 0 %"), "{announced:?}");
    assert!(second.problems.len() == 1 && second.problems != first.problems);
}

#[test]
fn missing_range_makes_the_databases_unready() {
    let mut observed = cluster();
    let causes = [("TIM-N122", "webhook"), ("TIM-S171", "d1 has no fence")];
    observed.nodes[1].report.as_mut().unwrap().causes = causes
        .map(|(code, detail)| (code.to_owned(), detail.to_owned()))
        .into();
    assert_eq!(
        planned_condition(&observed, "DatabasesReady"),
        "False TIM-S171 d1 has no fence"
    );
}

#[test]
fn incomplete_withdrawal_log_stalls_and_names_the_acknowledgement() {
    let mut observed = cluster();
    rewind(&mut observed).awaits_replay = true;
    let report = observed.nodes[0].report.as_mut().unwrap();
    report.causes = vec![("TIM-S221".into(), "d0 admits no client".into())];
    let stalled = planned_condition(&observed, "Stalled");
    assert!(
        stalled.starts_with("True TIM-S221") && stalled.contains("tim acknowledge"),
        "{stalled}"
    );
    assert!(planned_condition(&observed, "Available").contains("admit no client"));
}

#[test]
fn cluster_is_unavailable_while_all_of_its_databases_await_the_replay() {
    let mut observed = cluster();
    let latest = rewind(&mut observed);
    latest.awaits_replay = true;
    let other = RewoundDatabase {
        name: "d1".into(),
        ..latest.databases[0].clone()
    };
    assert!(planned_condition(&observed, "Available").starts_with("True"));
    reported(&mut observed).databases.push(other);
    assert!(planned_condition(&observed, "Available").starts_with("False TIM-S220"));
    let report = observed.nodes[0].report.as_mut().unwrap();
    report.causes = vec![("TIM-S221".into(), "d0 admits no client".into())];
    assert!(planned_condition(&observed, "Available").starts_with("False TIM-S221"));
    assert_eq!(plan(&observed).status.phase, Some(ClusterPhase::Unavailable));
    reported(&mut observed).awaits_replay = false;
    assert!(planned_condition(&observed, "Available").starts_with("True"));
}
