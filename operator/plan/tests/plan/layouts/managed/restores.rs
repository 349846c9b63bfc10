//! Restores into managed databases. `Site` asserts that they are empty, and that the earlier ones stay.

use jiff::SignedDuration;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::json;
use tim_crds::{Time, cluster::DatabaseState};
use tim_plan::{managed::objects, plan, restore::capacity_variables};

use super::site::Site;

fn count(site: &Site, state: DatabaseState) -> usize {
    let databases = site.status().databases.iter();
    databases.filter(|database| database.state == state).count()
}

#[test]
fn each_restore_gets_new_databases_and_the_earlier_ones_stay() {
    let mut site = Site::settled(json!({"count": 2, "whenRetired": "Delete"}));
    site.restore();
    site.settle();
    assert_eq!(
        site.states(),
        "db-1 Replaced, db-2 Replaced, db-3 Serving, db-4 Serving"
    );
    assert!(site.message("db-1").contains("delete StatefulSet chat-db-1"));
    site.objects.remove("db-1");
    site.objects.remove("db-2");
    site.restore();
    site.settle();
    site.pass(1_000);
    site.recreate();
    site.settle();
    assert_eq!(
        site.states(),
        "db-3 Replaced, db-4 Replaced, db-5 Serving, db-6 Serving"
    );
}

#[test]
fn the_backup_decides_the_number_of_databases_within_max_count() {
    let mut site = Site::new(json!({"count": 1, "maxCount": 3, "capacity": "310Gi"}));
    site.backup_needs = Some(4);
    site.restore();
    site.run(30);
    assert!(site.condition("Ready").starts_with("False TIM-S235"));
    assert_eq!((site.objects.len(), site.holders().len()), (3, 0));
    site.edit("maxCount", json!(9));
    site.settle();
    assert_eq!((site.objects.len(), site.holders().len()), (4, 4));
    let (_, capacities) = &capacity_variables(&site.observed().cluster.spec)[0];
    assert!(capacities.starts_with("db-1=332859965440,db-2="), "{capacities}");
}

#[test]
fn a_restore_waits_for_the_pods_of_the_earlier_cluster() {
    let mut site = Site::settled(json!({"count": 1}));
    let earlier = site.observed().nodes;
    site.restore();
    let mut observed = site.observed();
    observed.cluster.metadata.creation_timestamp =
        Some(Time(earlier[0].created + SignedDuration::from_secs(1)));
    observed.nodes = earlier;
    let waiting = plan(&observed);
    assert_eq!(waiting.problems[0].cause().code, "TIM-K188");
    assert_eq!(waiting.actions, []);
    assert!(waiting.status.partitions.is_none() && waiting.status.restored_from.is_none());
}

/// The dimensions are what is lost, the backup's size, failed restores before the last step, and an operator
/// that is killed at any write.
#[test]
fn failed_restores_end_with_the_backup_or_with_the_earlier_data() {
    for seed in 0..24 {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let mut site =
            Site::settled(json!({"count": 2, "maxCount": 4, "capacity": "1Ti", "whenRetired": "Delete"}));
        let earlier = site.holders();
        let is_abandoned = random.random_bool(0.3);
        for name in earlier.iter().filter(|_| !is_abandoned) {
            if random.random_bool(0.4) {
                site.objects.remove(name);
            }
        }
        if random.random_bool(0.3) && site.objects.len() == 2 {
            site.ledger = None;
        }
        let kept = Vec::from_iter(site.objects.keys().cloned());
        let mut run_with_kills = |site: &mut Site| {
            for _ in 0..random.random_range(1..12) {
                site.tick(random.random_range(0..4));
            }
        };
        site.backup_needs = None;
        for _ in 0..seed % 3 {
            site.restore();
            run_with_kills(&mut site);
        }
        if is_abandoned {
            site.recreate();
            site.settle();
            assert_eq!(site.holders(), earlier);
        } else {
            let needed = 1 + seed as usize % 4;
            site.backup_needs = Some(needed);
            site.restore();
            run_with_kills(&mut site);
            site.settle();
            assert!(site.holders().is_disjoint(&earlier));
            assert_eq!(count(&site, DatabaseState::Serving), needed.max(2));
            assert!(site.condition("Restored").starts_with("True"));
        }
        site.pass(100);
        site.settle();
        assert!(kept.iter().all(|name| site.objects.contains_key(name)));
    }
}

#[test]
fn the_password_of_an_evaluation_database_is_recovered_from_its_dsn() {
    let site = Site::new(json!({"count": 1}));
    let secret = objects::evaluation_secret(&site.cluster, "db-1", "s3cret");
    let dsn = secret["stringData"]["dsn"].as_str().unwrap();
    assert_eq!(objects::evaluation_password(dsn.as_bytes()), Some("s3cret"));
}
