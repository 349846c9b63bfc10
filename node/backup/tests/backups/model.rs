//! Incremental and resumed backups against a model of the rows and files. Each operation has a runtime of its
//! own, like a process.

mod damage;

use super::{EPOCH, Site, code, ended, files};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;
use tim_backup::{Jobs, Manifest, Place, Progress, Status, Tuning, create, verify};
use tim_backup_format::{Cipher, Object};
use tim_config::Backup;
use tim_core::id::{AccountId, MessageKey};
use tim_core::placement::SLOT_COUNT;
use tim_store::attachment::{self, object_name};
use tim_store::{Store, backup, rotation};
use tim_test_support::database::{Kind, Server};

fn run<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(1)
        .build();
    runtime.unwrap().block_on(work)
}

/// Runs statements past the store, and returns their rows of two numbers.
fn sql(dsn: &str, text: &str) -> Vec<(i64, i64)> {
    macro_rules! on {
        ($connection:ty) => {
            run(async {
                let mut connection = <$connection>::connect(dsn).await.unwrap();
                let rows = connection
                    .fetch_all(AssertSqlSafe(text.to_owned()))
                    .await
                    .unwrap();
                connection.close().await.unwrap();
                rows.iter().map(|row| (row.get(0), row.get(1))).collect()
            })
        };
    }
    match dsn.split_once(':').unwrap().0 {
        "sqlite" => on!(sqlx::SqliteConnection),
        "postgres" => on!(sqlx::PgConnection),
        _ => on!(sqlx::MySqlConnection),
    }
}

fn site(id: &str, databases: usize, server: Option<&Server>) -> Site {
    let mut site = Site::new(id, databases);
    if let Some(server) = server {
        site.servers = (0..databases)
            .map(|_| server.dsn(&server.create_database().unwrap()))
            .collect();
    }
    site
}

fn row_key(id: i64) -> String {
    format!("row-{id:012}")
}

#[derive(Debug, Clone, Default, PartialEq)]
struct State {
    /// The rows of `tim_trimmed`. The column `version` holds the ID, so that an edit does not raise it.
    rows: BTreeMap<i64, i64>,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

fn stored_files(site: &Site) -> BTreeMap<PathBuf, Vec<u8>> {
    let root = &site.cluster.attachments.directory;
    let read = |file: PathBuf| {
        (
            file.strip_prefix(root).unwrap().into(),
            std::fs::read(&file).unwrap(),
        )
    };
    // A restore gives the store a new owner, whose record is no attachment.
    let attachments = files(root).into_iter().filter(|file| *file != root.join("owner"));
    attachments.map(read).collect()
}

struct World {
    site: Site,
    random: StdRng,
    state: State,
    next_id: i64,
    attachments: Vec<(AccountId, MessageKey)>,
    is_incremental: bool,
    /// The state that each backup must restore, or `None` while it is unfinished.
    backups: BTreeMap<String, Option<State>>,
    /// Whether it changes after each snapshot.
    is_busy: bool,
    /// The backup that expires after the next snapshot.
    expiring: Option<String>,
    at_snapshot: State,
}

impl World {
    fn new(seed: u64, databases: usize, server: Option<&Server>) -> Self {
        let site = site("old", databases, server);
        run(async { site.open().await.close().await });
        Self {
            site,
            random: StdRng::seed_from_u64(seed),
            state: State::default(),
            next_id: 0,
            attachments: Vec::new(),
            is_incremental: true,
            backups: BTreeMap::new(),
            is_busy: false,
            expiring: None,
            at_snapshot: State::default(),
        }
    }

    fn config(&self) -> Backup {
        Backup {
            directory: self.site.directory.path().join("backups"),
            incremental: self.is_incremental,
            ..Backup::default()
        }
    }

    fn place(&self, name: &str) -> Place {
        Place::open(&self.config().named(name).unwrap()).unwrap()
    }

    fn pick_rows(&mut self, count: usize) -> Vec<i64> {
        let mut ids = Vec::from_iter(self.state.rows.keys().copied());
        (0..count)
            .map(|_| ids.swap_remove(self.random.random_range(0..ids.len())))
            .collect()
    }

    /// Every database gets every row, like the leftovers of a repartition, but only one serves it.
    fn change(&mut self, inserts: usize, edits: usize, deletions: usize) {
        let list = |ids: &[i64]| {
            ids.iter()
                .fold("-1".to_owned(), |list, id| format!("{list}, {id}"))
        };
        let deleted = self.pick_rows(deletions);
        self.state.rows.retain(|id, _| !deleted.contains(id));
        let edited = self.pick_rows(edits);
        for id in &edited {
            *self.state.rows.get_mut(id).unwrap() += 1;
        }
        let mut values = Vec::new();
        for _ in 0..inserts {
            self.next_id += 1;
            let slot = self.random.random_range(0..SLOT_COUNT);
            values.push(format!(
                "({slot}, CAST('{}' AS BLOB), 0, {})",
                row_key(self.next_id),
                self.next_id
            ));
            self.state.rows.insert(self.next_id, 0);
        }
        let text = format!(
            "DELETE FROM tim_trimmed WHERE version IN ({}); UPDATE tim_trimmed SET up_to = up_to + 1 WHERE version IN ({}); \
             INSERT INTO tim_trimmed VALUES {}",
            list(&deleted),
            list(&edited),
            values.join(", ")
        );
        for (_, dsn) in self.site.dsns() {
            let bytes = match dsn.split_once(':').unwrap().0 {
                "sqlite" => "BLOB",
                "postgres" => "bytea",
                _ => "BINARY",
            };
            sql(&dsn, &text.replace("BLOB", bytes));
        }
    }

    fn change_files(&mut self, uploads: usize, deletions: usize) {
        run(async {
            let store = self.site.open().await;
            for _ in 0..uploads {
                let owner = AccountId::new(format!("owner{}", self.random.random::<u32>())).unwrap();
                let id = MessageKey(self.random.random());
                self.site.register(&store, &owner).await;
                self.site.attach(&store, &owner, id, 200).await;
                self.attachments.push((owner, id));
            }
            for (owner, id) in self.attachments.drain(..deletions) {
                attachment::delete(&self.site.database_of(&store, &owner), EPOCH, &owner, id)
                    .await
                    .unwrap();
                std::fs::remove_file(self.site.cluster.attachments.directory.join(object_name(id))).unwrap();
            }
            store.close().await;
        });
        self.state.files = stored_files(&self.site);
    }

    fn expire(&mut self, name: &str) {
        self.backups.remove(name);
        run(async {
            let jobs = Jobs::new(
                self.site.cluster.clone(),
                Store::new(self.site.config()),
                self.config(),
            );
            jobs.delete(name).await.unwrap();
            ended(&jobs, name).await;
            assert!(matches!(jobs.delete(name).await.unwrap().1, Status::Absent));
        });
    }

    /// The expired backup may be the one that the running backup builds on.
    fn after_snapshot(&mut self) {
        self.at_snapshot = self.state.clone();
        if self.is_busy {
            self.change(2, 2, 1);
            let index = self.random.random_range(0..12);
            self.expiring = self.backups.keys().nth(index).cloned();
        }
        if let Some(name) = self.expiring.take() {
            self.expire(&name);
        }
    }

    fn check(&self, name: &str, server: Option<&Server>) {
        let target = site("new", 1, server);
        run(target.restore(&self.place(name))).unwrap().unwrap();
        self.compare(name, &target);
    }

    fn compare(&self, name: &str, target: &Site) {
        let dsns = target.dsns();
        let rows = dsns
            .iter()
            .flat_map(|(_, dsn)| sql(dsn, "SELECT version, up_to FROM tim_trimmed"));
        let restored = State {
            rows: rows.collect(),
            files: stored_files(target),
        };
        assert!(
            Some(restored) == self.backups[name],
            "backup {name} restores another state"
        );
    }

    /// Returns the decrypted segments in the shared pool, and the size of its files.
    fn pool(&self) -> (String, u64) {
        let store = Store::new(self.site.config());
        let mut all = (String::new(), 0);
        for file in files(&self.config().directory.join(".shared")) {
            let name = |path: &Path| {
                path.file_name()
                    .unwrap()
                    .to_str()
                    .unwrap()
                    .replace("segments-", "")
            };
            let cipher =
                Cipher::new(&backup::key(&store, 1, &name(file.parent().unwrap())).unwrap()).unwrap();
            let counter = u64::from(Object::number_in(&name(&file)).unwrap()) << 32;
            let bytes = std::fs::read(&file).unwrap();
            all.1 += bytes.len() as u64;
            all.0 += &String::from_utf8_lossy(&cipher.decrypt(counter, bytes).unwrap_or_default());
        }
        all
    }
}

/// A world that a running backup can reach.
struct Shared(Arc<Mutex<World>>);

impl Shared {
    fn new(seed: u64, databases: usize, server: Option<&Server>) -> Self {
        Self(Arc::new(Mutex::new(World::new(seed, databases, server))))
    }

    fn get(&self) -> std::sync::MutexGuard<'_, World> {
        self.0.lock().unwrap()
    }

    /// Takes a backup, unless `is_killed` holds first.
    fn back_up(
        &self,
        name: &str,
        tuning: Tuning,
        is_killed: impl Fn(&Progress) -> bool,
    ) -> (Option<Manifest>, Progress) {
        let world = Arc::clone(&self.0);
        let mut cluster = self.get().site.cluster.clone();
        cluster.tuning = tuning;
        // The backup calls this between each snapshot and its first read.
        cluster.data_center = Arc::new(move |_: &[String]| {
            std::thread::scope(|scope| drop(scope.spawn(|| world.lock().unwrap().after_snapshot())));
            Ok(None)
        });
        self.get().backups.remove(name);
        let place = self.get().place(name);
        let progress = Progress::default();
        run(async {
            let store = Store::new(self.get().site.config());
            store.configure(self.get().site.dsns()).unwrap();
            let mut backup = create(&cluster, &store, &place, &progress);
            let until_killed = std::future::poll_fn(|context| {
                if is_killed(&progress) {
                    return Poll::Ready(());
                }
                // Occupies the only blocking thread, so that no file operation both begins and ends between
                // two checks.
                let (_polling, polled) = std::sync::mpsc::channel::<()>();
                tokio::task::spawn_blocking(move || polled.recv());
                backup.as_mut().poll(context).map(|result| drop(result.unwrap()))
            });
            until_killed.await;
        });
        let verified = run(verify(&place, None));
        assert!(
            verified.is_ok() || (is_killed(&progress) && code(verified.clone()) == "TIM-S159"),
            "{verified:?}"
        );
        let state = verified.is_ok().then(|| self.get().at_snapshot.clone());
        self.get().backups.insert(name.to_owned(), state);
        (verified.ok(), progress)
    }

    fn complete(&self, name: &str, tuning: Tuning) -> (Manifest, Progress) {
        let (manifest, progress) = self.back_up(name, tuning, |_| false);
        (manifest.unwrap(), progress)
    }
}

fn chunks_of(chunk_bytes: u64) -> Tuning {
    Tuning {
        chunk_bytes,
        checkpoint_interval: Duration::MAX,
        copy_time_max: Duration::MAX,
        ..Tuning::default()
    }
}

fn history(seed: u64, steps: usize, server: Option<&Server>) {
    println!("seed {seed}");
    let world = Shared::new(seed, 2, server);
    let mut random = StdRng::seed_from_u64(!seed);
    let mut tuning = Tuning {
        checkpoint_interval: Duration::ZERO,
        ..chunks_of(8_192)
    };
    world.get().change(200, 0, 0);
    world.get().is_busy = true;
    let mut name = "first".to_owned();
    for step in 0..steps {
        world.get().change(
            random.random_range(1..30),
            random.random_range(0..9),
            random.random_range(0..9),
        );
        world.get().change_files(2, random.random_range(0..3));
        let dsn = world.get().site.dsns().remove(step % 2).1;
        if dsn.starts_with("postgres") {
            // Later rows reuse the addresses of deleted ones.
            sql(
                &dsn,
                if random.random_ratio(1, 4) {
                    "VACUUM FULL tim_trimmed"
                } else {
                    "VACUUM tim_trimmed"
                },
            );
        }
        tuning.copy_time_max = if step % 3 == 1 {
            Duration::ZERO
        } else {
            Duration::MAX
        };
        let kill = random.random_bool(0.4).then(|| random.random_range(0..12_000));
        let (manifest, progress) = world.back_up(&name, tuning, |progress| {
            kill.is_some_and(|bytes| progress.bytes.load(Relaxed) > bytes)
        });
        if manifest.is_some() {
            assert!(step % 3 != 1 || progress.snapshots.load(Relaxed) > 1);
            world.get().check(&name, None);
        }
        if manifest.is_some() || random.random() {
            name = format!("after-{step}");
        }
    }
    only_live_data_outlasts_expiry(&world, server);
}

fn only_live_data_outlasts_expiry(world: &Shared, server: Option<&Server>) {
    world.get().is_busy = false;
    let (last, _) = world.complete(
        "last",
        Tuning {
            removed_age_max: Duration::ZERO,
            ..chunks_of(8_192)
        },
    );
    let mut world = world.get();
    for (name, state) in world
        .backups
        .clone()
        .into_iter()
        .filter(|(name, _)| name != "last")
    {
        if state.is_some() {
            world.check(&name, None);
        }
        world.expire(&name);
    }
    world.check("last", server);
    let (plain, bytes) = world.pool();
    assert_eq!(
        bytes, last.bytes,
        "the pool holds only what the last backup needs"
    );
    for id in 1..=world.next_id {
        assert_eq!(
            plain.contains(&row_key(id)),
            world.state.rows.contains_key(&id),
            "row {id}"
        );
    }
}

#[test]
fn restore_equals_the_last_snapshot_despite_writes_kills_and_expiry() {
    history(1, 6, None);
}

#[test]
#[ignore = "needs a database server"]
fn restore_equals_the_last_snapshot_on_postgres() {
    history(2, 6, Some(&Server::start(Kind::Postgres).unwrap()));
}

#[test]
#[ignore = "slow"]
fn full_more_histories_on_every_engine() {
    for kind in [None, Some(Kind::Postgres), Some(Kind::MariaDb)] {
        let server = kind.map(|kind| Server::start(kind).unwrap());
        for seed in 10..14 {
            history(seed, 10, server.as_ref());
        }
    }
}

/// Returns the pages of `tim_trimmed` and its index that PostgreSQL has visited. A session reports them when
/// it ends.
fn pages(world: &Shared) -> i64 {
    let dsn = world.get().site.dsns().remove(0).1;
    if !dsn.starts_with("postgres") {
        return 0;
    }
    sql(
        &dsn,
        "SELECT count(pg_terminate_backend(pid, 600000)), 0::bigint FROM pg_stat_activity \
        WHERE datname = current_database() AND pid <> pg_backend_pid()",
    );
    sql(
        &dsn,
        "SELECT heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read, 0::bigint \
        FROM pg_statio_user_tables WHERE relname = 'tim_trimmed'",
    )[0]
    .0
}

/// Returns the pages that a full and an incremental backup read.
fn one_percent_is_changed(rows: usize, server: Option<&Server>) -> [i64; 2] {
    let world = Shared::new(3, 1, server);
    let measured = |name| {
        let before = pages(&world);
        let (manifest, progress) = world.complete(name, chunks_of(256 << 10));
        (manifest, progress, pages(&world) - before)
    };
    world.get().change(rows, 0, 0);
    world.get().change_files(3, 0);
    let (full, _, full_pages) = measured("full");
    world.get().change(rows / 200, rows / 400, rows / 400);
    let (next, progress, next_pages) = measured("next");
    assert_eq!((progress.attachments.load(Relaxed), next.attachments), (0, 3));
    assert_eq!(progress.rows.load(Relaxed) as usize, rows / 200 + rows / 400);
    assert!(next.written_bytes.unwrap() * 20 <= full.bytes, "{next:?}");
    world.get().check("next", server);
    [full_pages, next_pages]
}

#[test]
fn incremental_backup_copies_only_the_changes() {
    for rows in [1_600, 16_000] {
        one_percent_is_changed(rows, None);
    }
}

#[test]
#[ignore = "needs a database server"]
fn pages_grow_with_the_table_and_copies_with_the_changes_on_postgres() {
    let mut server = Server::start(Kind::Postgres).unwrap();
    server.restart_with(&["--autovacuum=off"]).unwrap();
    let [small, large] = [1_600, 16_000].map(|rows| one_percent_is_changed(rows, Some(&server)));
    println!("pages: {small:?} {large:?}");
    for (small, large) in small.into_iter().zip(large) {
        // In key order, nearly every row would cost a page.
        assert!(small > 0 && large <= 12 * small && large < 16_000 / 20);
    }
}

#[test]
fn killed_backup_repeats_nothing_before_its_checkpoint() {
    for rows in [400, 4_000] {
        let world = Shared::new(4, 1, None);
        let tuning = Tuning {
            checkpoint_interval: Duration::ZERO,
            ..chunks_of(8_192)
        };
        world.get().is_incremental = false;
        world.get().change(rows, 0, 0);
        world.get().change_files(6, 0);
        let attempts = [
            world.back_up("only", tuning, |progress| {
                progress.rows.load(Relaxed) > rows as u64 * 3 / 4
            }),
            world.back_up("only", tuning, |progress| progress.attachments.load(Relaxed) > 4),
            world.back_up("only", tuning, |_| false),
        ];
        let [(None, first), (None, second), (Some(manifest), third)] = &attempts else {
            panic!("{attempts:?}");
        };
        // The largest chunk has 228 rows.
        assert!(first.rows.load(Relaxed) + second.rows.load(Relaxed) <= manifest.rows + 228);
        assert_eq!(
            (third.rows.load(Relaxed), third.attachments.load(Relaxed)),
            (0, 2)
        );
        world.get().check("only", None);
    }
}

/// Lets each attempt record only a few steps in each database, so a restore that repeats its steps never
/// ends.
fn restore_ends_although_every_attempt_fails(rows: usize, server: Option<&Server>) {
    let world = Shared::new(10, 1, None);
    world.get().change(rows, 0, 0);
    world.get().change_files(2, 0);
    world.complete("only", chunks_of(rows as u64 * 24));
    let world = world.get();
    let place = world.place("only");
    let mut target = site("new", 2, server);
    target.cluster.tuning.checkpoint_interval = Duration::ZERO;
    run(async {
        let (snapshot, settings) = backup::snapshot(&world.site.open().await).await.unwrap();
        snapshot.close().await;
        let first = target.target(&place, Duration::ZERO);
        let lease = first.databases.inspect().await.unwrap().unwrap();
        let writer = first.databases.claim(lease, &first.map, &settings).await;
        writer.unwrap().unwrap().release().await;
    });
    let everywhere = |text: &str| Vec::from_iter(target.dsns().iter().flat_map(|(_, dsn)| sql(dsn, text)));
    everywhere("CREATE TABLE budget (steps INT CHECK (steps >= 0)); INSERT INTO budget VALUES (0)");
    let trigger = "CREATE TRIGGER spend BEFORE INSERT ON tim_copy FOR EACH ROW";
    let is_step = "NEW.operation LIKE '/restore/%'";
    let spend = "UPDATE budget SET steps = steps - 1";
    everywhere(&match target.dsns()[0].1.split_once(':').unwrap().0 {
        "postgres" => format!(
            "CREATE FUNCTION spend() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {spend}; RETURN NEW; END'; \
             {trigger} WHEN ({is_step}) EXECUTE FUNCTION spend()"
        ),
        _ => format!("{trigger} BEGIN {spend} WHERE {is_step}; END"),
    });
    for attempt in 0.. {
        // Two steps confirm a finished check, and two record one batch that has been read back.
        everywhere("UPDATE budget SET steps = 5");
        let Err(report) = run(tim_backup::restore(
            &target.target(&place, Duration::ZERO),
            &place,
        )) else {
            assert!(attempt > 4, "{attempt}");
            break;
        };
        println!("{attempt}: {}", report.observed());
        assert!(attempt < 40, "{report}");
    }
    world.compare("only", &target);
    assert_eq!(
        everywhere("SELECT count(*), count(*) FROM tim_copy"),
        [(1, 1); 2],
        "only the leases remain"
    );
}

#[test]
fn interrupted_restore_continues_in_every_phase() {
    restore_ends_although_every_attempt_fails(4_400, None);
}

#[test]
#[ignore = "needs a database server"]
fn interrupted_restore_continues_on_postgres() {
    restore_ends_although_every_attempt_fails(10_000, Some(&Server::start(Kind::Postgres).unwrap()));
}

#[test]
#[ignore = "slow"]
fn full_interrupted_restore_continues_on_mariadb() {
    restore_ends_although_every_attempt_fails(4_400, Some(&Server::start(Kind::MariaDb).unwrap()));
}

#[test]
fn aborted_backup_keeps_its_files_if_the_next_one_can_continue_from_them() {
    for is_incremental in [true, false] {
        let world = Shared::new(8, 1, None);
        let tuning = Tuning {
            checkpoint_interval: Duration::ZERO,
            ..chunks_of(1 << 40)
        };
        world.get().is_incremental = is_incremental;
        world.get().change(10, 0, 0);
        world.back_up("late", tuning, |progress| progress.checkpoints.load(Relaxed) > 0);
        let config = world.get().config();
        run(async {
            let store = Store::new(world.get().site.config());
            let jobs = Jobs::new(world.get().site.cluster.clone(), store, config.clone());
            jobs.abort("late").await.unwrap();
            assert!(matches!(ended(&jobs, "late").await, Status::Absent));
        });
        assert_eq!(files(&config.directory).is_empty(), !is_incremental);
        let copied = world.complete("next", tuning).1.rows.into_inner();
        assert_eq!(copied, if is_incremental { 0 } else { 10 });
        world.get().check("next", None);
    }
}

#[test]
fn only_base_may_expire_while_a_backup_builds_on_it() {
    let world = Shared::new(7, 1, None);
    world.get().change(10, 0, 0);
    world.complete("base", Tuning::default());
    world.get().expiring = Some("base".to_owned());
    let (_, progress) = world.complete("next", Tuning::default());
    assert_eq!(progress.rows.into_inner(), 0);
    world.get().check("next", None);
}

#[test]
fn backup_starts_over_after_a_lost_segment_or_a_key_rotation() {
    let world = Shared::new(5, 1, None);
    let copied = |name| world.complete(name, Tuning::default()).1.rows.into_inner();
    world.get().change(10, 0, 0);
    assert_eq!([copied("a"), copied("b")], [10, 0]);
    let pool = files(&world.get().config().directory.join(".shared"));
    std::fs::remove_file(
        pool.iter()
            .max_by_key(|file| file.metadata().unwrap().len())
            .unwrap(),
    )
    .unwrap();
    assert_eq!([copied("c"), copied("d")], [10, 0]);
    {
        let site = &mut world.get().site;
        site.keys.push([2; 32]);
        run(async {
            rotation::rotate(&site.database(&site.open().await), 2)
                .await
                .unwrap()
        });
    }
    assert_eq!([copied("e"), copied("f")], [10, 0]);
}

#[test]
fn unreadable_manifest_stops_the_sweep_and_an_abandoned_checkpoint_does_not() {
    let world = Shared::new(6, 1, None);
    let tuning = Tuning {
        checkpoint_interval: Duration::ZERO,
        ..Tuning::default()
    };
    let root = world.get().config().directory;
    world.get().change(1, 0, 0);
    world.back_up("killed", tuning, |progress| {
        progress.checkpoints.load(Relaxed) > 0
    });
    world.get().change(1, 0, 1);
    let keeps_erased_row = |name| {
        world.complete(name, tuning);
        world.get().pool().0.contains(&row_key(1))
    };
    assert!(keeps_erased_row("a"));
    let checkpoint = &files(&root.join("killed"))[0];
    let text = std::fs::read_to_string(checkpoint).unwrap();
    std::fs::write(checkpoint, format!("1000\n{}", text.split_once('\n').unwrap().1)).unwrap();
    std::fs::write(root.join("a/manifest.jsonl"), "{").unwrap();
    assert!(keeps_erased_row("b"));
    std::fs::remove_dir_all(root.join("a")).unwrap();
    assert!(!keeps_erased_row("c"));
}

/// Every later version must restore this backup, which has two layers. `TIM_WRITE_BACKUP_FIXTURE=1` creates
/// it if it is missing.
#[test]
fn backup_of_format_2_is_restored() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-2");
    let config = Backup {
        directory,
        incremental: true,
        ..Backup::default()
    };
    let place = |name| Place::open(&config.named(name).unwrap()).unwrap();
    if std::env::var_os("TIM_WRITE_BACKUP_FIXTURE").is_some() && !config.directory.exists() {
        let mut world = World::new(0, 1, None);
        run(world.site.fill(&[100]));
        for name in ["first", "second"] {
            world.change(2, 0, 0);
            run(async {
                world
                    .site
                    .back_up(&world.site.open().await, &place(name))
                    .await
                    .unwrap()
            });
            sql(
                &world.site.dsns()[0].1,
                "DELETE FROM tim_trimmed WHERE version = 1",
            );
        }
    }
    let target = Site::new("new", 1);
    run(verify(&place("second"), None)).unwrap();
    assert_eq!(run(target.restore(&place("second"))).unwrap().unwrap().format, 2);
    run(target.check(&[Some(100)]));
    let rows = sql(
        &target.dsns()[0].1,
        "SELECT version, up_to FROM tim_trimmed ORDER BY 1",
    );
    assert_eq!(rows, [(2, 0), (3, 0), (4, 0)]);
}
