//! The restore drills, as far as the operator decides them. `Site` asserts that no action loses data.

use serde_json::json;
use tim_crds::{TimRepartition, cluster::DatabaseState};
use tim_plan::{Action, SecretKind, plan};
use tim_test_support::drill::{Change, Drill, Lost, Shape, Step, Way};

use super::site::Site;

/// The databases that the cluster has at the backup, and that a restore needs.
const DATABASES: usize = 2;
const FIRST: &str = "db-1";

/// Returns a cluster whose manifest has just been applied, in a new namespace.
fn applied(drill: Drill) -> Site {
    let count = if drill.shape == Shape::Grown { 1 } else { DATABASES };
    let mut site = Site::new(json!({"count": count, "maxCount": 4, "capacity": "1Ti"}));
    site.backup_needs = Some(DATABASES);
    site
}

fn is_moving(site: &Site) -> bool {
    let is_running = |step: &TimRepartition| step.status.iter().any(|status| !status.phase.is_final());
    site.world.observed.layout_steps.iter().any(is_running)
}

fn before_the_loss(drill: Drill) -> Site {
    let mut site = applied(drill);
    site.settle();
    site.edit("count", json!(DATABASES));
    site.settle();
    if drill.shape == Shape::Moving {
        site.edit("count", json!(DATABASES + 1));
        for _ in 0..100 {
            if !is_moving(&site) {
                site.run(1);
            }
        }
        assert!(is_moving(&site));
    }
    site
}

/// Runs for a while. The operator must report `code`, and generate no storage key.
fn assert_reported(site: &mut Site, code: &str) {
    site.run(5);
    let plan = plan(&site.observed());
    let is_reported = plan.problems.iter().any(|problem| problem.cause().code == code);
    assert!(is_reported, "{code}: {:?}", plan.problems);
    assert!(!plan.actions.contains(&Action::CreateSecret(SecretKind::Storage)));
}

fn lose(site: &mut Site, drill: Drill) {
    match drill.lost {
        Lost::Database => {
            site.objects.remove(FIRST);
            assert_reported(site, "TIM-K170");
            // The request of an earlier refill is still in the annotation.
            assert!(!site.objects.contains_key(FIRST));
        }
        Lost::Databases => {
            site.objects.clear();
            assert_reported(site, "TIM-K170");
        }
        Lost::Secret => {
            site.world.observed.secrets.present.remove(&SecretKind::Storage);
            assert_reported(site, "TIM-K108");
        }
        Lost::TimCluster => site.recreate(),
        Lost::Namespace => {
            *site = applied(drill);
            site.world.observed.secrets.present.remove(&SecretKind::Storage);
            site.restore();
            assert_reported(site, "TIM-K146");
            assert!(!site.is_running);
        }
    }
}

fn kill_operator_repeatedly(site: &mut Site, drill: Drill) {
    if drill.way == Way::Killed {
        for writes in [0, 1, 2, 3].repeat(3) {
            site.tick(writes);
        }
    }
}

fn refill(site: &mut Site, drill: Drill) {
    assert!(site.message(FIRST).ends_with("kubectl tim refill chat db-1"));
    site.request_recreation(FIRST);
    kill_operator_repeatedly(site, drill);
    site.run(10);
    assert!(site.states().starts_with("db-1 Lost"), "{}", site.states());
    assert!(site.condition("Stalled").starts_with("True"));
    site.emptied.remove(FIRST);
}

fn restore(site: &mut Site, drill: Drill) {
    let earlier = site.holders();
    let kept = Vec::from_iter(site.objects.keys().cloned());
    site.cluster.spec = applied(drill).cluster.spec;
    site.restore();
    kill_operator_repeatedly(site, drill);
    site.settle();
    assert!(site.condition("Restored").starts_with("True"));
    assert!(site.holders().is_disjoint(&earlier));
    assert_eq!(site.holders().len(), DATABASES);
    assert!(kept.iter().all(|name| site.objects.contains_key(name)));
}

fn check(site: &mut Site) {
    site.settle();
    assert!(site.condition("Ready").starts_with("True"));
    let entries = site.status().databases.iter();
    let serving = entries.filter(|entry| entry.state == DatabaseState::Serving);
    assert!(
        serving.map(|entry| &entry.name).eq(&site.holders()),
        "{}",
        site.states()
    );
}

fn run(drill: Drill) {
    println!("{drill:?}");
    let mut site = before_the_loss(drill);
    for step in drill.steps() {
        match step {
            Step::Copy => restore(&mut applied(drill), drill),
            Step::Lose => lose(&mut site, drill),
            Step::RecoverKeys => {
                site.world.observed.secrets.present.insert(SecretKind::Storage);
            }
            Step::Refill => refill(&mut site, drill),
            Step::Restore => restore(&mut site, drill),
            Step::Check => check(&mut site),
        }
    }
}

#[test]
fn drills_recover_a_database_a_secret_and_a_namespace() {
    for (lost, shape, way) in [
        (Lost::Database, Shape::Managed, Way::Twice),
        (Lost::Secret, Shape::Moving, Way::InPlace),
        (Lost::Namespace, Shape::Grown, Way::Killed),
    ] {
        let change = Change::Ban;
        run(Drill {
            lost,
            shape,
            change,
            way,
        });
    }
}

/// The operator sees neither a change nor packing, and does nothing to a cluster's own databases.
#[test]
#[ignore = "slow"]
fn full_all_drills_recover() {
    for drill in Drill::all() {
        if drill.change == Change::Ban && !matches!(drill.shape, Shape::Own | Shape::Packed) {
            run(drill);
        }
    }
}
