//! Backups of SQLite clusters with attachments, in directories and in a bucket.

#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout, reason = "tests")]

#[path = "backups/aws.rs"]
mod aws;
#[path = "backups/fit.rs"]
mod fit;
#[path = "backups/format_1.rs"]
mod format_1;
#[path = "backups/model.rs"]
mod model;
#[path = "backups/newest.rs"]
mod newest;
#[path = "backups/ownership.rs"]
mod ownership;
#[path = "backups/refill.rs"]
mod refill;
#[path = "backups/revoked.rs"]
mod revoked;

use futures::TryStreamExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tim_backup::{
    Cluster, Jobs, Loss, Manifest, Place, Progress, Status, Target, check_whole, create, list, restore,
    verify,
};
use tim_blobs::Blobs;
use tim_catalogue::Report;
use tim_config::{Attachments, Backup, S3, S3Checksum};
use tim_core::border::account::Provenance;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Epoch, MessageKey};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_store::attachment::{self, Attachment, AttachmentState, Quota, object_name};
use tim_store::backup::{self, Restore};
use tim_store::{
    Account, Announce, Database, Limits, StorageKeys, Store, StoreConfig, account, migration, rotation,
};
use tim_test_support::STALL_LIMIT;
use tim_test_support::database::Seaweed;

const KEY: [u8; 32] = *b"the storage key of the test 0123";
const EPOCH: Epoch = Epoch(1);
/// Spans three segments, and two parts of an upload.
const LARGE: usize = 9 << 20;

/// The files of one cluster.
struct Site {
    directory: TempDir,
    cluster: Cluster,
    keys: Vec<[u8; 32]>,
    rule: &'static [u8],
    map: PartitionMap,
    /// DSNs that replace the SQLite files.
    servers: Vec<String>,
}

fn alice() -> AccountId {
    AccountId::new("alice").unwrap()
}

fn content(size: usize) -> Vec<u8> {
    let mut content = b"plain text ".repeat(size / 11 + 1);
    content.truncate(size);
    content
}

impl Site {
    fn new(id: &str, databases: usize) -> Self {
        let directory = TempDir::new().unwrap();
        let name = |index| {
            (
                DatabaseName::new(format!("d{index}")).unwrap(),
                HomePlacement::PerDatabase,
            )
        };
        Self {
            cluster: Cluster {
                id: id.to_owned(),
                attachments: Attachments {
                    directory: directory.path().join("files"),
                    ..Attachments::default()
                },
                federation_id: Some("original".to_owned()),
                data_center: Arc::new(|_: &[String]| Ok(None)),
                keys: Arc::new(|_: &Store| {
                    Ok(tim_backup::KeyFiles {
                        storage: "storage".to_owned(),
                        federation: None,
                    })
                }),
                recovery_key: String::new(),
                tuning: tim_backup::Tuning {
                    checkpoint_interval: Duration::MAX,
                    ..Default::default()
                },
            },
            servers: Vec::new(),
            directory,
            keys: vec![KEY],
            rule: b"rule",
            map: PartitionMap::even(&(0..databases).map(name).collect::<Vec<_>>()).unwrap(),
        }
    }

    fn config(&self) -> StoreConfig {
        let keys: Vec<_> = self.keys.iter().map(|key| (*key).into()).collect();
        StoreConfig {
            cluster: self.cluster.id.clone(),
            keys: StorageKeys::new(&keys).unwrap(),
        }
    }

    fn dsns(&self) -> Vec<(DatabaseName, String)> {
        let dsn = |name: &DatabaseName| format!("sqlite:{}/{name}.db", self.directory.path().display());
        self.map
            .databases()
            .into_iter()
            .enumerate()
            .map(|(index, name)| {
                (
                    name.clone(),
                    self.servers.get(index).cloned().unwrap_or_else(|| dsn(name)),
                )
            })
            .collect()
    }

    /// Opens the databases as a node does, founding the cluster if they are new.
    async fn open(&self) -> Store {
        let store = Store::with_accounts(self.config(), Announce::default(), &[self.rule.to_vec()]);
        migration::choose_account_rule(&store, 0);
        store.configure(self.dsns()).unwrap();
        for name in store.databases() {
            let database = store.database(&name).unwrap();
            migration::prepare(&database).await.unwrap();
            migration::create_fences(&database, &self.map).await.unwrap();
        }
        store
    }

    fn database(&self, store: &Store) -> Database {
        self.database_of(store, &alice())
    }

    fn database_of(&self, store: &Store, account: &AccountId) -> Database {
        store
            .database(&self.map.range_of_id(account.as_bytes()).database)
            .unwrap()
    }

    /// Creates alice, with one attachment of each size.
    async fn fill(&self, sizes: &[usize]) -> Store {
        let store = self.open().await;
        self.register(&store, &alice()).await;
        for (index, size) in (0..).zip(sizes) {
            self.attach(&store, &alice(), MessageKey([index; 16]), *size)
                .await;
        }
        store
    }

    async fn register(&self, store: &Store, id: &AccountId) {
        let account = Account {
            id: id.clone(),
            password_hash: "hash".to_owned(),
            created_ns: 1,
            profile: content(20),
            revoked_ms: 0,
            provenance: Provenance::Unknown,
            name: None,
            domain: None,
        };
        account::create(&self.database_of(store, id), EPOCH, &account)
            .await
            .unwrap();
    }

    async fn attach(&self, store: &Store, owner: &AccountId, id: MessageKey, size: usize) {
        let blobs = Blobs::open(&self.cluster.attachments).unwrap();
        let mut file = blobs.create(&object_name(id), size as u64).await.unwrap();
        file.write(&content(size)).await.unwrap();
        let key = file.finish().await.unwrap();
        let carriers = Vec::new();
        let attachment = Attachment {
            owner: owner.clone(),
            id,
            conversation: ConversationId([1; 16]),
            name: "name".to_owned(),
            media_type: String::new(),
            size: size as u64,
            expires_ms: 0,
            state: AttachmentState::Stored { key, carriers },
            version: 0,
            evidence_of: None,
            replication: attachment::Replication::default(),
        };
        let bytes = u64::MAX;
        let files = 10;
        let pending = 10;
        let database = self.database_of(store, owner);
        let quota = Quota {
            bytes,
            files,
            pending,
        };
        attachment::reserve(&database, EPOCH, &attachment, quota)
            .await
            .unwrap()
            .unwrap();
    }

    /// Checks the data of [`Self::fill`]. `None` stands for an attachment whose file was lost.
    async fn check(&self, sizes: &[Option<usize>]) {
        let database = self.database(&self.open().await);
        assert_eq!(
            account::find(&database, EPOCH, &alice())
                .await
                .unwrap()
                .unwrap()
                .profile,
            content(20)
        );
        let blobs = Blobs::open(&self.cluster.attachments).unwrap();
        for (index, size) in (0..).zip(sizes) {
            let id = MessageKey([index; 16]);
            let found = attachment::find(&database, EPOCH, &alice(), id).await.unwrap();
            match (found.map(|found| found.state), *size) {
                (Some(_), None) => {}
                (Some(AttachmentState::Stored { key, .. }), Some(size)) => {
                    let file = blobs
                        .read(&object_name(id), &key, size as u64, 0..u64::MAX)
                        .await
                        .unwrap();
                    assert!(file.try_collect::<Vec<_>>().await.unwrap().concat() == content(size));
                }
                _ => panic!("attachment {index} should have the size {size:?}"),
            }
        }
    }

    async fn back_up(&self, store: &Store, place: &Place) -> Result<Manifest, Report> {
        create(&self.cluster, store, place, &Progress::default()).await
    }

    fn target(&self, place: &Place, lease_timeout: Duration) -> Target {
        let databases = Restore::new(
            self.config(),
            &[self.rule.to_vec()],
            self.dsns(),
            Limits::default(),
            &place.to_string(),
        );
        Target {
            cluster: self.cluster.clone(),
            databases: databases.unwrap(),
            map: self.map.clone(),
            capacities: tim_backup::Capacities::default(),
            lease_timeout,
            skip: tim_backup::Skip::Nothing,
        }
    }

    async fn restore(&self, place: &Place) -> Result<Option<Manifest>, Report> {
        restore(&self.target(place, STALL_LIMIT), place).await
    }

    /// Expects a refusal that leaves the site unused.
    async fn refusal(mut self, place: &Place) -> &'static str {
        let code = self.restore(place).await.unwrap_err().cause().code;
        assert!(!self.directory.path().join("files").exists(), "{code}");
        self.cluster.id = "any other".to_owned();
        assert!(
            !migration::holds_data(&self.database(&self.open().await))
                .await
                .unwrap(),
            "{code}"
        );
        code
    }
}

fn place(directory: &Path) -> Place {
    Place::open(&Backup::default().at(directory.to_str().unwrap()).unwrap()).unwrap()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten() {
        match entry.unwrap().path() {
            path if path.is_dir() => found.extend(files(&path)),
            path => found.push(path),
        }
    }
    found.sort();
    found
}

fn code<T>(result: Result<T, Report>) -> &'static str {
    result.err().map_or("no error", |report| report.cause().code)
}

async fn until(jobs: &Jobs, name: &str, wanted: impl Fn(&Status) -> bool) -> Status {
    let poll = async {
        loop {
            match jobs.status(name).await.unwrap().1 {
                status if wanted(&status) => return status,
                _ => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(STALL_LIMIT, poll).await.unwrap()
}

async fn ended(jobs: &Jobs, name: &str) -> Status {
    until(jobs, name, |status| {
        !matches!(status, Status::Running(_) | Status::Deleting)
    })
    .await
}

#[tokio::test]
async fn rows_and_attachments_are_restored_into_another_layout() {
    let source = Site::new("old", 2);
    let target = Site::new("new", 3);
    let store = source.fill(&[100, 0, 50, LARGE]).await;
    let lost = object_name(MessageKey([2; 16]));
    std::fs::remove_file(source.cluster.attachments.directory.join(lost)).unwrap();
    let place = place(&source.directory.path().join("files/../new dir#1/backup"));
    let manifest = source.back_up(&store, &place).await.unwrap();
    assert_eq!(
        (manifest.rows, manifest.attachments, manifest.attachments_missing),
        (6, 3, 1)
    );
    let written = files(&source.directory.path().join("new dir#1/backup"));
    assert_eq!(manifest.segments + 1, written.len() as u64);
    assert_eq!(verify(&place, None).await.unwrap(), manifest);
    assert_eq!(target.restore(&place).await.unwrap(), Some(manifest));
    target.check(&[Some(100), Some(0), None, Some(LARGE)]).await;
    assert_eq!(target.restore(&place).await.unwrap(), None);
}

#[tokio::test]
async fn attachment_store_without_any_of_the_files_fails_the_backup() {
    let mut source = Site::new("old", 1);
    let store = source.fill(&[100]).await;
    let directory = source.directory.path().join("backup");
    source.cluster.attachments.directory.push("unmounted");
    assert_eq!(code(source.back_up(&store, &place(&directory)).await), "TIM-S122");
    assert!(files(&directory).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attachment_deleted_after_the_snapshot_is_left_out() {
    let mut source = Site::new("old", 1);
    let store = source.fill(&[100]).await;
    let id = MessageKey([0; 16]);
    let database = source.database(&store);
    let file = source.cluster.attachments.directory.join(object_name(id));
    // The backup calls this between its snapshot and its first read.
    source.cluster.data_center = Arc::new(move |_: &[String]| {
        let runtime = tokio::runtime::Handle::current();
        let owner = alice();
        let delete = || runtime.block_on(attachment::delete(&database, EPOCH, &owner, id));
        tokio::task::block_in_place(delete).unwrap();
        std::fs::remove_file(&file).unwrap();
        Ok(None)
    });
    let place = place(&source.directory.path().join("backup"));
    let manifest = source.back_up(&store, &place).await.unwrap();
    assert_eq!(
        (manifest.rows, manifest.attachments, manifest.attachments_missing),
        (2, 0, 1)
    );
    assert_eq!(manifest.loss, Some(Loss::default()));
    assert_eq!(check_whole(&place, &manifest), Ok(()));
    let target = Site::new("new", 1);
    target.restore(&place).await.unwrap();
    let database = target.database(&target.open().await);
    assert!(
        attachment::find(&database, EPOCH, &alice(), id)
            .await
            .unwrap()
            .is_none()
    );
}

#[tokio::test]
async fn lost_and_damaged_data_is_counted_and_also_found_in_a_backup_of_format_1() {
    let source = Site::new("old", 1);
    let store = source.fill(&[300_000, 100, 100, 300_000]).await;
    let file = |index: u8| {
        source
            .cluster
            .attachments
            .directory
            .join(object_name(MessageKey([index; 16])))
    };
    std::fs::remove_file(file(1)).unwrap();
    std::fs::write(file(2), &std::fs::read(file(2)).unwrap()[..50]).unwrap();
    let mut flipped = std::fs::read(file(3)).unwrap();
    flipped[299_000] ^= 1;
    std::fs::write(file(3), flipped).unwrap();
    let pool = sqlx::SqlitePool::connect(&source.dsns()[0].1).await.unwrap();
    let damage = sqlx::query("UPDATE tim_account SET profile = credential");
    damage.execute(&pool).await.unwrap();
    pool.close().await;

    let directory = source.directory.path().join("backup");
    let place = place(&directory);
    let manifest = source.back_up(&store, &place).await.unwrap();
    let loss = Loss {
        lost_slots: 0,
        lost_attachments: 1,
        damaged_attachments: 2,
        damaged_rows: 1,
    };
    assert_eq!((manifest.loss, manifest.attachments), (Some(loss), 3));
    assert_eq!(
        code(check_whole(&place, &verify(&place, None).await.unwrap())),
        "TIM-S165"
    );
    assert_eq!(
        Site::new("new", 1).restore(&place).await,
        Ok(Some(manifest.clone()))
    );

    std::fs::remove_dir_all(&directory).unwrap();
    let released = format_1::back_up(&source, &store, &directory).await;
    assert_eq!(verify(&place, None).await, Ok(released));
    assert_eq!(verify(&place, Some(&store)).await.unwrap().loss, Some(loss));
}

#[tokio::test]
async fn list_tells_complete_backups_from_unfinished_and_damaged_ones() {
    let source = Site::new("old", 1);
    let store = source.fill(&[100]).await;
    let root = source.directory.path().join("backups");
    assert_eq!(code(list(&place(&root)).await), "TIM-S152");
    for name in ["a whole", "b unfinished", "c lost segment", "d bad manifest"] {
        source.back_up(&store, &place(&root.join(name))).await.unwrap();
    }
    std::fs::remove_file(root.join("b unfinished/manifest.jsonl")).unwrap();
    std::fs::remove_file(&files(&root.join("c lost segment"))[1]).unwrap();
    std::fs::write(root.join("d bad manifest/manifest.jsonl"), "{").unwrap();
    std::fs::create_dir(root.join("e other")).unwrap();

    let listed = list(&place(&root)).await.unwrap();
    let mut seen = Vec::new();
    for backup in &listed {
        let problem = backup.problem.as_ref().map(|report| report.cause().code);
        seen.push((backup.manifest.is_some(), backup.bytes > 0, problem));
    }
    let damaged = Some("TIM-S154");
    assert_eq!(
        seen,
        [
            (true, true, None),
            (false, true, None),
            (true, true, damaged),
            (false, true, damaged)
        ]
    );
    let whole = place(&root.join("a whole"));
    assert_eq!(listed[0].place.to_string(), whole.to_string());
    assert_eq!(list(&whole).await.unwrap().len(), 1);
}

#[tokio::test]
#[ignore = "needs a server"]
async fn bucket_holds_backups_and_attachments() {
    let server = Seaweed::start().unwrap();
    let mut source = Site::new("old", 1);
    let mut target = Site::new("new", 2);
    let file = |name: &str, text: &str| {
        let path = source.directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let s3 = S3 {
        bucket: Seaweed::BUCKET.to_owned(),
        endpoint: server.endpoint(),
        access_key_id_file: file("id", Seaweed::KEY_ID).into(),
        secret_access_key_file: file("secret", Seaweed::SECRET_KEY).into(),
        checksum: S3Checksum::Sha256,
        ..S3::default()
    };
    let under = |prefix: &str| S3 {
        prefix: prefix.to_owned(),
        ..s3.clone()
    };
    source.cluster.attachments.s3 = under("old/files");
    target.cluster.attachments.s3 = under("new");
    let config = Backup {
        s3: under("backups/"),
        incremental: true,
        ..Backup::default()
    };
    let root = Place::open(&config).unwrap();
    let jobs = Jobs::new(source.cluster.clone(), source.fill(&[100, LARGE]).await, config);
    let (place, _) = jobs.start("monday", "").await.unwrap();
    assert_eq!(place.to_string(), "s3://files/backups/monday");
    let status = ended(&jobs, "monday").await;
    let Status::Complete(manifest) = status else {
        panic!("{status:?}")
    };
    assert_eq!(
        server.contents().unwrap(),
        (2 + 1 + manifest.segments as usize, 0)
    );
    target.restore(&place).await.unwrap().unwrap();
    target.check(&[Some(100), Some(LARGE)]).await;
    assert!(server.has_directory(".shared").unwrap());
    jobs.delete("monday").await.unwrap();
    ended(&jobs, "monday").await;
    assert!(matches!(jobs.delete("monday").await.unwrap().1, Status::Absent));
    // Each store keeps its two files. The restore has also recorded the owner of the new one.
    assert_eq!(server.contents().unwrap(), (2 + 2 + 1, 0));
    let restored = Blobs::open(&target.cluster.attachments).unwrap();
    let ownership = restored.ownership(None).await.unwrap();
    assert!(matches!(ownership, tim_blobs::Ownership::Other(owner) if owner.is_copy));

    // In a locked bucket, a deletion succeeds and hides the backup.
    server.lock().unwrap();
    jobs.start("tuesday", "").await.unwrap();
    ended(&jobs, "tuesday").await;
    let listed = list(&root).await.unwrap();
    assert!(
        matches!(&listed[..], [only] if only.manifest.is_some() && only.problem.is_none()),
        "{listed:?}"
    );
    jobs.delete("tuesday").await.unwrap();
    ended(&jobs, "tuesday").await;
    assert!(matches!(jobs.delete("tuesday").await.unwrap().1, Status::Absent));
    assert!(list(&root).await.unwrap().is_empty());
}

#[tokio::test]
async fn damage_to_any_file_is_found_before_anything_is_written() {
    let source = Site::new("old", 1);
    let store = source.fill(&[100]).await;
    let directory = source.directory.path().join("backup");
    let place = place(&directory);
    let other = source.directory.path().join("other");
    source.back_up(&store, &place).await.unwrap();
    source.back_up(&store, &self::place(&other)).await.unwrap();
    let foreign = std::fs::read(&files(&other)[1]).unwrap();
    for (index, file) in files(&directory).iter().enumerate() {
        let if_missing = if index == 0 { "TIM-S159" } else { "TIM-S154" };
        let bytes = std::fs::read(file).unwrap();
        for secret in [&KEY[..], b"plain text", b"alice"] {
            assert!(!bytes.windows(secret.len()).any(|window| window == secret));
        }
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        for damaged in [&flipped[..], &bytes[..bytes.len() - 2], &[], &foreign[..]] {
            std::fs::write(file, damaged).unwrap();
            assert_eq!(code(verify(&place, None).await), "TIM-S154");
            assert_eq!(code(verify(&place, Some(&store)).await), "TIM-S154");
        }
        assert_eq!(Site::new("new", 1).refusal(&place).await, "TIM-S154");
        std::fs::remove_file(file).unwrap();
        assert_eq!(Site::new("new", 1).refusal(&place).await, if_missing);
        std::fs::write(file, bytes).unwrap();
    }
    verify(&place, Some(&store)).await.unwrap();
}

#[tokio::test]
async fn wrong_key_or_settings_and_a_used_target_are_refused() {
    let mut source = Site::new("old", 1);
    source.keys.push([2; 32]);
    let store = source.fill(&[100]).await;
    for _ in 0..2 {
        rotation::rotate(&source.database(&store), 2).await.unwrap();
    }
    let place = place(&source.directory.path().join("backup"));
    assert_eq!(
        source
            .back_up(&store, &place)
            .await
            .unwrap()
            .newest_key()
            .generation,
        2
    );
    type Mistake = fn(&mut Site);
    let mistakes: [(Mistake, &str); 6] = [
        (|site| site.keys[0] = [9; 32], "TIM-S155"),
        (|site| site.keys[1] = [9; 32], "TIM-S155"),
        (|site| site.keys.truncate(1), "TIM-S155"),
        (|site| site.rule = b"other", "TIM-S156"),
        (
            |site| site.cluster.attachments = Attachments::default(),
            "TIM-S156",
        ),
        (
            |site| site.cluster.federation_id = Some("other".to_owned()),
            "TIM-S156",
        ),
    ];
    for (index, (mistake, expected)) in mistakes.into_iter().enumerate() {
        let mut target = Site::new("new", 1);
        target.keys.clone_from(&source.keys);
        mistake(&mut target);
        assert_eq!(target.refusal(&place).await, expected, "mistake {index}");
    }
    assert_eq!(code(source.restore(&place).await), "TIM-S157");
    source.check(&[Some(100)]).await;
}

#[tokio::test]
async fn restored_cluster_has_the_founding_record_only_if_its_original_has() {
    for level in [7, 8] {
        let source = Site::new("old", 1);
        let store = source.fill(&[]).await;
        let founded_at = tim_core::feature::FeatureLevel(level);
        migration::record_founding(&source.database(&store), founded_at)
            .await
            .unwrap();
        let place = place(&source.directory.path().join("backup"));
        source.back_up(&store, &place).await.unwrap();
        let target = Site::new("new", 1);
        target.restore(&place).await.unwrap();
        let restored = target.open().await;
        let has_record = migration::has_founding_record(&target.database(&restored))
            .await
            .unwrap();
        assert_eq!(has_record, level == 8);
    }
}

#[tokio::test]
async fn backup_overwrites_nothing_and_replaces_only_incomplete_attempts() {
    let source = Site::new("old", 1);
    let store = source.fill(&[100]).await;
    let directory = source.directory.path().join("backup");
    assert_eq!(
        code(source.back_up(&store, &place(source.directory.path())).await),
        "TIM-S151"
    );
    let place = place(&directory);
    let (one, other) = tokio::join!(source.back_up(&store, &place), source.back_up(&store, &place));
    assert!(one.is_ok() != other.is_ok(), "{one:?} {other:?}");
    let complete = files(&directory);
    assert_eq!(code(source.back_up(&store, &place).await), "TIM-S151");
    let manifest = one.or(other).unwrap();
    assert_eq!(files(&directory), complete);
    assert_eq!(complete.len() as u64, manifest.segments + 1);
    assert_eq!(verify(&place, Some(&store)).await, Ok(manifest));
    // An attempt that was killed before its last write.
    std::fs::remove_file(&complete[0]).unwrap();
    assert_eq!(code(verify(&place, None).await), "TIM-S159");
    source.back_up(&store, &place).await.unwrap();
    assert!(!complete[1].exists());
    verify(&place, Some(&store)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_several_concurrent_restores_does_the_work() {
    let source = Site::new("old", 1);
    let target = Site::new("new", 2);
    let place = place(&source.directory.path().join("backup"));
    source.back_up(&source.fill(&[100]).await, &place).await.unwrap();
    let results = futures::future::try_join_all((0..3).map(|_| target.restore(&place))).await;
    assert_eq!(results.unwrap().into_iter().flatten().count(), 1);
    target.check(&[Some(100)]).await;
}

#[tokio::test]
async fn failed_restore_and_a_killed_one_can_be_repeated() {
    let source = Site::new("old", 1);
    let target = Site::new("new", 2);
    let store = source.fill(&[100]).await;
    let place = place(&source.directory.path().join("backup"));
    source.back_up(&store, &place).await.unwrap();
    let obstacle = target.cluster.attachments.directory.join("00");
    std::fs::create_dir_all(obstacle.parent().unwrap()).unwrap();
    std::fs::write(&obstacle, "not a directory").unwrap();
    assert_eq!(code(target.restore(&place).await), "TIM-S122");
    std::fs::remove_file(obstacle).unwrap();

    let killed = target.target(&place, Duration::from_millis(100));
    let lease = killed.databases.inspect().await.unwrap().unwrap();
    assert!(!lease.is_held());
    let (_, settings) = backup::snapshot(&store).await.unwrap();
    killed
        .databases
        .claim(lease, &killed.map, &settings)
        .await
        .unwrap()
        .unwrap();
    restore(&killed, &place).await.unwrap().unwrap();
    target.check(&[Some(100)]).await;
}

#[tokio::test]
async fn jobs_are_idempotent_and_leave_other_clusters_backups_alone() {
    let source = Site::new("old", 1);
    let store = source.fill(&[]).await;
    let directory = source.directory.path().join("backups");
    let jobs = Jobs::new(source.cluster.clone(), store.clone(), Backup::default());
    assert_eq!(code(jobs.start("a", "").await), "TIM-S150");
    let config = Backup::default().at(directory.to_str().unwrap()).unwrap();
    jobs.configure(&config);
    assert_eq!(code(jobs.delete("../files").await), "TIM-S150");
    assert!(matches!(jobs.status("a").await.unwrap().1, Status::Absent));

    std::fs::create_dir_all(directory.join("a")).unwrap();
    std::fs::write(directory.join("a/notes"), "").unwrap();
    jobs.start("a", "").await.unwrap();
    assert!(matches!(ended(&jobs, "a").await, Status::Failed(report) if report.cause().code == "TIM-S151"));
    std::fs::remove_file(directory.join("a/notes")).unwrap();
    assert!(matches!(jobs.start("a", "").await.unwrap().1, Status::Running(_)));
    assert!(matches!(ended(&jobs, "a").await, Status::Complete(_)));
    let complete = files(&directory);
    assert!(matches!(
        jobs.start("a", "").await.unwrap().1,
        Status::Complete(_)
    ));

    let foreign = Jobs::new(Site::new("other", 1).cluster, store, config);
    assert!(matches!(
        foreign.start("a", "").await.unwrap().1,
        Status::Failed(_)
    ));
    assert_eq!(code(foreign.delete("a").await), "TIM-S151");
    assert_eq!(files(&directory), complete);
    assert!(matches!(jobs.delete("a").await.unwrap().1, Status::Deleting));
    assert!(matches!(ended(&jobs, "a").await, Status::Absent));
    assert!(!directory.join("a").exists());
}

#[tokio::test(start_paused = true)]
async fn node_takes_one_backup_at_a_time_and_deleting_stops_it() {
    let site = Site::new("old", 1);
    // Without databases, the backup keeps trying to take its snapshot.
    let config = Backup::default()
        .at(site.directory.path().to_str().unwrap())
        .unwrap();
    let jobs = Jobs::new(site.cluster.clone(), Store::new(site.config()), config.clone());
    for _ in 0..2 {
        assert!(matches!(jobs.start("a", "").await.unwrap().1, Status::Running(_)));
    }
    assert_eq!(code(jobs.start("b", "").await), "TIM-S153");
    until(&jobs, "a", |_| {
        // A temporary file has a `#` in its name.
        files(&config.directory)
            .iter()
            .any(|file| !file.to_string_lossy().contains('#'))
    })
    .await;
    assert!(matches!(jobs.delete("a").await.unwrap().1, Status::Deleting));
    assert!(matches!(ended(&jobs, "a").await, Status::Absent));
    assert!(files(&config.directory).is_empty());
    jobs.configure(&Backup {
        incremental: true,
        ..config
    });
    assert!(matches!(jobs.start("b", "").await.unwrap().1, Status::Running(_)));
    assert!(matches!(jobs.abort("b").await.unwrap().1, Status::Absent));
    assert!(matches!(jobs.start("c", "").await.unwrap().1, Status::Running(_)));
}

/// Every later version must restore this backup.
#[tokio::test]
async fn backup_of_format_1_is_restored() {
    let place = place(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-1"));
    let target = Site::new("new", 1);
    assert_eq!(target.restore(&place).await.unwrap().unwrap().format, 1);
    target.check(&[Some(100)]).await;
}
