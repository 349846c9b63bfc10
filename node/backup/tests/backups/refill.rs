//! Refills of one database, and backups without one.

use crate::{Site, code, files, format_1, place};
use std::time::Duration;
use tim_backup::{Place, Refill, Skip, Target, check_whole, restore};
use tim_catalogue::Report;
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;
use tim_core::id::AccountId;
use tim_store::backup::Restore;
use tim_store::{Limits, Store, account, level, rewind};

const ACCOUNTS: usize = 120;

fn accounts() -> impl Iterator<Item = AccountId> {
    (0..ACCOUNTS).map(|number| AccountId::new(format!("user{number}")).unwrap())
}

async fn filled(databases: usize, chunk_bytes: u64) -> (Site, Store) {
    let mut site = Site::new("chat", databases);
    site.cluster.tuning.chunk_bytes = chunk_bytes;
    let store = site.open().await;
    for id in accounts() {
        site.register(&store, &id).await;
    }
    (site, store)
}

/// Refills one database of a site, and returns the number of rows.
async fn refill(site: &Site, index: usize, from: &Place) -> Result<u64, Report> {
    let dsn = site.dsns().remove(index);
    let refill = Refill {
        database: dsn.0.clone(),
        target: Target {
            databases: Restore::refill(site.config(), &[site.rule.to_vec()], dsn, Limits::default()).unwrap(),
            ..site.target(from, Duration::ZERO)
        },
        running: Store::new(site.config()),
    };
    let source = refill.choose(from).await?;
    refill.run(Some(&source)).await
}

#[tokio::test]
async fn each_database_of_another_layout_gets_exactly_its_rows_however_often_it_is_interrupted() {
    let (source, store) = filled(2, 4_096).await;
    let directories = ["new", "old"].map(|name| source.directory.path().join(name));
    let rows = source
        .back_up(&store, &place(&directories[0]))
        .await
        .unwrap()
        .rows;
    format_1::back_up(&source, &store, &directories[1]).await;
    for (directory, count) in directories.iter().zip([3, 2]) {
        let site = Site::new("chat", count);
        let from = place(directory);
        let mut refilled = 0;
        for index in 0..count {
            let mut limit = Duration::from_millis(10);
            refilled += loop {
                if let Ok(result) = tokio::time::timeout(limit, Box::pin(refill(&site, index, &from))).await {
                    break result.unwrap();
                }
                limit *= 2;
            };
        }
        assert_eq!(refilled, rows);
        let store = site.open().await;
        for name in store.databases() {
            let declared = rewind::settle_timeline(&store.database(&name).unwrap(), true).await;
            assert!(declared.unwrap().is_some(), "{name}");
        }
        for id in accounts() {
            let found = account::find(&site.database_of(&store, &id), crate::EPOCH, &id).await;
            assert!(found.unwrap().is_some(), "{id:?}");
        }
    }
}

#[tokio::test]
async fn only_the_chunks_of_its_slots_are_read_and_that_before_any_write() {
    let (source, store) = filled(3, 4 << 20).await;
    let directory = source.directory.path().join("backup");
    source.back_up(&store, &place(&directory)).await.unwrap();
    assert_eq!(code(refill(&source, 0, &place(&directory)).await), "TIM-S228");
    let first = files(&directory)
        .into_iter()
        .find(|file| file.ends_with("00000000.0"));
    std::fs::write(first.unwrap(), "damaged").unwrap();
    let site = Site::new("chat", 3);
    let mut outcomes = Vec::new();
    for index in 0..3 {
        let outcome = code(refill(&site, index, &place(&directory)).await);
        outcomes.push((
            outcome,
            site.directory.path().join(format!("d{index}.db")).exists(),
        ));
    }
    outcomes.sort_unstable();
    assert_eq!(
        outcomes,
        [("TIM-S154", false), ("no error", true), ("no error", true)]
    );
}

#[tokio::test]
async fn backup_without_a_lost_database_needs_level_8_and_is_not_taken_for_a_whole_one() {
    let (source, founded) = filled(2, 4 << 20).await;
    let mut dsns = source.dsns();
    dsns[1].1 = format!("sqlite:{}/empty.db", source.directory.path().display());
    let store = Store::new(source.config());
    store.configure(dsns.clone()).unwrap();
    let partial = place(&source.directory.path().join("backups/partial"));
    assert_eq!(code(source.back_up(&store, &partial).await), "TIM-S160");
    let [floor, raised] = [FeatureLevel::FLOOR, FeatureLevel(8)].map(StoredLevel::at);
    level::replace(&founded.database(&dsns[0].0).unwrap(), floor, raised)
        .await
        .unwrap();
    let manifest = source.back_up(&store, &partial).await.unwrap();
    assert_eq!(code(check_whole(&partial, &manifest)), "TIM-S165");

    let site = Site::new("chat", 2);
    let all = place(&source.directory.path().join("backups"));
    assert_eq!(code(refill(&site, 1, &all).await), "TIM-S229");
    assert_eq!(refill(&site, 0, &all).await.unwrap(), manifest.rows);
    let site = Site::new("chat", 1);
    let mut target = site.target(&partial, Duration::ZERO);
    let refusal = restore(&target, &partial).await.unwrap_err();
    assert!(refusal.observed().contains("database was lost"), "{refusal}");
    target.skip = Skip::All;
    restore(&target, &partial).await.unwrap();
    let declared = rewind::settle_timeline(&site.database(&site.open().await), true).await;
    assert_eq!(declared.unwrap().unwrap().intact_ms, 0);
}
