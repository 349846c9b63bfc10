//! Damage to arbitrary objects costs only their data, and later backups do not inherit it.

use super::{World, chunks_of, row_key, run, sql, stored_files};
use crate::{LARGE, Site, code, ended, files, format_1, place};
use rand::Rng as _;
use rand::seq::SliceRandom as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use tim_backup::{Jobs, Manifest, Place, Progress, Skip, Verification, create, list, restore, verify};
use tim_backup_format::{Catalogue, Cipher, Encoded as _, Files, Object};
use tim_catalogue::Report;
use tim_config::Backup;
use tim_core::id::MessageKey;
use tim_store::attachment::object_name;
use tim_store::{Store, backup};

/// The code of `tim_trimmed`, which has the model's rows.
const TRIMMED: i16 = 22;

/// An object, and the most that its loss may cost.
#[derive(Debug, Default)]
struct Stake {
    path: PathBuf,
    table: Option<i16>,
    /// The plaintext of the rows that depend on it.
    rows: String,
    /// The rows that replace it.
    chunk_rows: u64,
    files: Vec<PathBuf>,
}

fn flip(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

async fn restore_with(site: &Site, place: &Place, skip: Skip) -> Result<Manifest, Report> {
    let mut target = site.target(place, Duration::ZERO);
    target.skip = skip;
    restore(&target, place).await.map(Option::unwrap)
}

impl World {
    /// Has the backups `first` and `second`, whose chunks have up to two layers.
    fn with_backups(seed: u64) -> (Self, Vec<Stake>) {
        println!("seed {seed}");
        let mut world = Self::new(seed, 1, None);
        world.site.cluster.tuning = chunks_of(8_192);
        world.change(200, 0, 0);
        world.change_files(6, 0);
        world.take("first", 0);
        world.change(10, 10, 10);
        let (manifest, _) = world.take("second", 0);
        let stakes = world.stakes(&manifest);
        (world, stakes)
    }

    fn take(&mut self, name: &str, reuse_days_max: u32) -> (Manifest, Progress) {
        let config = Backup {
            reuse_days_max,
            ..self.config()
        };
        let place = Place::open(&config.at(config.directory.join(name).to_str().unwrap()).unwrap()).unwrap();
        let progress = Progress::default();
        let manifest = run(async {
            let store = Store::new(self.site.config());
            store.configure(self.site.dsns()).unwrap();
            create(&self.site.cluster, &store, &place, &progress)
                .await
                .unwrap()
        });
        self.backups.insert(name.to_owned(), Some(self.state.clone()));
        (manifest, progress)
    }

    /// Returns all objects that the catalogue refers to.
    fn stakes(&self, manifest: &Manifest) -> Vec<Stake> {
        let store = Store::new(self.site.config());
        let path = |object: Object| self.config().directory.join(".shared").join(object.name(0));
        let plain = |object: Object| {
            let cipher = Cipher::new(&backup::key(&store, 1, &object.run.to_string()).unwrap()).unwrap();
            cipher
                .decrypt(object.counter(0), std::fs::read(path(object)).unwrap())
                .unwrap()
        };
        let text = |object: Object| String::from_utf8_lossy(&plain(object)).into_owned();
        let catalogue = Catalogue::decode(&plain(manifest.index.unwrap().catalogue)).unwrap();
        let mut stakes = Vec::new();
        for ((table, _), chunk) in &catalogue.chunks {
            let stake = |object, rows| Stake {
                path: path(object),
                table: Some(*table),
                rows,
                chunk_rows: chunk.rows,
                files: Vec::new(),
            };
            let all = String::from_iter(chunk.layers.iter().filter_map(|layer| layer.rows.map(text)));
            for layer in &chunk.layers {
                stakes.push(stake(layer.delta, all.clone()));
                stakes.extend(layer.rows.map(|rows| stake(rows, text(rows))));
            }
        }
        let name = |id: &[u8; 16]| PathBuf::from(object_name(MessageKey(*id)));
        let stake = |object, files| Stake {
            path: path(object),
            files,
            ..Stake::default()
        };
        for shard in catalogue.shards.values() {
            let list = Files::decode(&plain(shard.list)).unwrap();
            stakes.push(stake(shard.list, list.keys().map(name).collect()));
            stakes.extend(list.iter().map(|(id, file)| stake(file.content, vec![name(id)])));
        }
        stakes
    }

    /// Restores `second`, and checks that it lacks only what is at stake and has nothing outdated.
    fn check_skipping(&self, target: &Site, damaged: &[Stake]) {
        let restored = run(restore_with(target, &self.place("second"), Skip::All)).unwrap();
        let skipped = restored.skipped.unwrap_or_default();
        let mut expected = self.state.files.clone();
        expected.retain(|name, _| !damaged.iter().any(|stake| stake.files.contains(name)));
        assert!(stored_files(target) == expected);
        assert_eq!(
            skipped.attachments as usize,
            self.state.files.len() - expected.len()
        );
        let rows = BTreeMap::from_iter(sql(&target.dsns()[0].1, "SELECT version, up_to FROM tim_trimmed"));
        assert!(
            rows.iter()
                .all(|(id, value)| self.state.rows.get(id) == Some(value))
        );
        for id in self.state.rows.keys().filter(|id| !rows.contains_key(id)) {
            assert!(
                damaged.iter().any(|stake| stake.rows.contains(&row_key(*id))),
                "row {id}"
            );
        }
        let others = damaged.iter().filter(|stake| stake.table != Some(TRIMMED));
        let others = BTreeSet::from_iter(others.map(|stake| (&stake.rows, stake.chunk_rows)));
        let others: u64 = others.iter().map(|(_, rows)| rows).sum();
        assert_eq!(skipped.rows, (self.state.rows.len() - rows.len()) as u64 + others);
    }

    fn is_listed_as_damaged(&self, name: &str) -> bool {
        run(list(&self.place(name))).unwrap()[0].problem.is_some()
    }
}

fn damage_arbitrary_objects(seed: u64) {
    let (mut world, mut damaged) = World::with_backups(seed);
    damaged.shuffle(&mut world.random);
    damaged.truncate(world.random.random_range(2..9));
    for stake in &damaged {
        match world.random.random_range(0..4) {
            0 => std::fs::remove_file(&stake.path).unwrap(),
            1 => std::fs::write(&stake.path, b"short").unwrap(),
            _ => flip(&stake.path),
        }
    }
    let mut target = Site::new("new", 1);
    if world.random.random() {
        target.cluster.tuning.checkpoint_interval = Duration::ZERO;
    }
    let place = world.place("second");
    assert_eq!(
        code(run(restore_with(&target, &place, Skip::Nothing))),
        "TIM-S154"
    );
    world.check_skipping(&target, &damaged);

    // The damage is found with the key, without it, or by the backups alone.
    let store = Store::new(world.site.config());
    let backups = if seed % 3 == 2 { 7 } else { 1 };
    if backups == 1 {
        let key = (seed % 3 == 1).then_some(&store);
        assert_eq!(code(run(verify(&place, key))), "TIM-S154");
    }
    let mut rows_left: u64 = damaged.iter().map(|stake| stake.chunk_rows).sum();
    let mut files_copied = 0;
    let mut found = 0;
    for number in 1..=backups {
        let (manifest, progress) = world.take(&format!("next-{number}"), 0);
        rows_left = rows_left.checked_sub(progress.rows.into_inner()).unwrap();
        files_copied += progress.attachments.into_inner() as usize;
        found += manifest.reuse.unwrap().damaged_objects as usize;
    }
    assert_eq!(
        files_copied,
        BTreeSet::from_iter(damaged.iter().flat_map(|stake| &stake.files)).len()
    );
    assert!((1..=damaged.len()).contains(&found));
    let last = format!("next-{backups}");
    world.check(&last, None);
    assert!(world.is_listed_as_damaged("second") && !world.is_listed_as_damaged(&last));
}

#[test]
fn damage_costs_only_its_objects_and_is_not_inherited() {
    (0..3).for_each(damage_arbitrary_objects);
}

#[test]
#[ignore = "slow"]
fn full_damage_with_more_seeds() {
    (3..60).for_each(damage_arbitrary_objects);
}

#[test]
fn seven_backups_read_each_reused_object_once() {
    let (mut world, stakes) = World::with_backups(0);
    let mut expected = 0;
    for stake in &stakes {
        let size = stake.path.metadata().unwrap().len();
        let is_file = stake.files.len() == 1 && size > 200;
        let is_rows = stake
            .table
            .is_some_and(|table| table != backup::attachment_table());
        // Every backup reads the rows and lists of attachments.
        expected += if is_file || is_rows { size } else { 7 * size };
    }
    let read = (0..7).map(|number| {
        world
            .take(&format!("next-{number}"), 0)
            .0
            .reuse
            .unwrap()
            .read_bytes
    });
    assert_eq!(read.sum::<u64>(), expected);
}

#[test]
fn other_tables_are_skipped_only_on_request_and_a_repaired_backup_is_whole_again() {
    let (world, mut stakes) = World::with_backups(1);
    stakes.retain(|stake| stake.table == Some(TRIMMED));
    let damaged = &stakes[1..2];
    flip(&damaged[0].path);
    let place = world.place("second");
    let mut target = Site::new("new", 1);
    for interval in [Duration::MAX, Duration::ZERO] {
        target.cluster.tuning.checkpoint_interval = interval;
        assert_eq!(
            code(run(restore_with(&target, &place, Skip::Attachments))),
            "TIM-S206"
        );
    }
    assert!(
        run(verify(&place, None))
            .unwrap_err()
            .remedy()
            .contains(".shared")
    );
    assert!(world.is_listed_as_damaged("first"));

    // This attempt writes all other rows, and fails in its last step.
    let dsn = target.dsns().remove(0).1;
    sql(
        &dsn,
        "CREATE TRIGGER stop BEFORE INSERT ON tim_fence BEGIN SELECT RAISE(ABORT, 'stop'); END",
    );
    let stopped = run(restore_with(&target, &place, Skip::All));
    assert_eq!(code(stopped), tim_catalogue::storage::RESTORE_FAILED.code);
    sql(&dsn, "DROP TRIGGER stop");
    flip(&damaged[0].path);
    assert!(!world.is_listed_as_damaged("first"));
    world.check_skipping(&target, &[]);
}

#[test]
fn damaged_inventory_costs_nothing_and_a_damaged_catalogue_only_its_backup() {
    let (mut world, _) = World::with_backups(2);
    let place = world.place("second");
    let index = run(verify(&place, None)).unwrap().index.unwrap();
    let pool = world.config().directory.join(".shared");
    flip(&pool.join(index.inventory.name(0)));
    world.check_skipping(&Site::new("new", 1), &[]);
    flip(&pool.join(index.catalogue.name(0)));
    let refusal = run(restore_with(&Site::new("new", 1), &place, Skip::All)).unwrap_err();
    assert!(refusal.remedy().contains("cannot be skipped"), "{refusal}");
    assert_eq!(world.take("third", 0).1.attachments.into_inner(), 0);
    world.check("third", None);
}

#[test]
fn backup_reuses_no_object_beyond_the_age_limit() {
    let (mut world, mut old) = World::with_backups(3);
    old.shuffle(&mut world.random);
    old.truncate(10);
    for stake in &old {
        let file = std::fs::File::open(&stake.path).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_secs(30 * 86_400 + 60))
            .unwrap();
    }
    for (days, expected) in [(0, 10), (31, 10), (30, 0)] {
        let (manifest, progress) = world.take(&format!("limit-{days}"), days);
        let used = BTreeSet::from_iter(world.stakes(&manifest).into_iter().map(|stake| stake.path));
        assert_eq!(
            old.iter().filter(|stake| used.contains(&stake.path)).count(),
            expected
        );
        assert_eq!(manifest.reuse.unwrap().expired_objects > 0, expected == 0);
        assert!(progress.rows.into_inner() <= old.iter().map(|stake| stake.chunk_rows).sum::<u64>());
    }
    world.check("limit-30", None);
}

#[tokio::test]
async fn damaged_segment_of_format_1_costs_only_its_records() {
    let source = Site::new("old", 1);
    let directory = source.directory.path().join("backup");
    let place = place(&directory);
    let store = source.fill(&[100, LARGE, 50]).await;
    let manifest = format_1::back_up(&source, &store, &directory).await;
    let [_, _, middle, last]: [PathBuf; 4] = files(&directory).try_into().unwrap();
    flip(&middle);
    let target = Site::new("new", 1);
    let skipped = restore_with(&target, &place, Skip::Attachments)
        .await
        .unwrap()
        .skipped
        .unwrap();
    assert_eq!(
        (skipped.rows, skipped.attachments, stored_files(&target).len()),
        (0, 1, 2)
    );
    target.check(&[Some(100), None, Some(50)]).await;

    std::fs::remove_file(last).unwrap();
    let target = Site::new("new", 1);
    assert_eq!(
        code(restore_with(&target, &place, Skip::Attachments).await),
        "TIM-S206"
    );
    let skipped = restore_with(&target, &place, Skip::All)
        .await
        .unwrap()
        .skipped
        .unwrap();
    assert_eq!((skipped.rows, skipped.attachments), (manifest.rows, 2));
}

#[tokio::test]
async fn node_verifies_a_backup_once_for_each_id() {
    let source = Site::new("old", 1);
    let directory = source.directory.path().join("backups");
    let config = Backup::default().at(directory.to_str().unwrap()).unwrap();
    let jobs = Jobs::new(source.cluster.clone(), source.fill(&[100]).await, config);
    jobs.start("a", "").await.unwrap();
    ended(&jobs, "a").await;
    let result = async |id: &str| loop {
        match jobs.verify("a", id).await.unwrap() {
            Verification::Unfinished => tokio::time::sleep(Duration::from_millis(5)).await,
            Verification::Finished(result) => return code(result),
        }
    };
    assert_eq!(result("1").await, "no error");
    flip(&files(&directory)[1]);
    assert_eq!([result("2").await, result("1").await], ["TIM-S154", "no error"]);
}
