//! Kills databases, and kills or stops nodes, during writes. No acknowledged message is lost, duplicated or
//! reordered (invariant I1).

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tim_core::conversation::{ConversationOutcome, KnownEntry, Verdict};
use tim_core::id::{Seq, Version};
use tim_store::{Database, EntriesAfter, append, load, migration};

use crate::database::{Kind, Server};
use crate::support::{CLUSTER, EPOCH, KEY, NOW_NS, Pair, node_with, whole};

/// Messages between two crashes.
const BETWEEN: u32 = 15;

/// Sends numbered messages one by one, like a session's node and its home. Calls `acknowledged` with the
/// number and position of each message that is known to be stored.
async fn send(
    database: &Database,
    pair: &Pair,
    numbers: std::ops::Range<u32>,
    mut acknowledged: impl FnMut(u32, Seq),
) {
    let mut version: Option<Version> = None;
    for number in numbers {
        let mut message = pair.message(&number.to_be_bytes());
        let seq = loop {
            let expected = match version {
                Some(version) => version,
                None => match load::open_conversations(database, &[(pair.id, EPOCH)]).await {
                    Ok(states) => states[0].as_ref().unwrap().version,
                    Err(_) => {
                        tokio::time::sleep(Duration::from_millis(20)).await;
                        continue;
                    }
                },
            };
            version = Some(expected);
            // While the outcome of a commit is unknown, the batch is retried with the same expected version.
            let Ok(mut outcomes) =
                append::commit(database, &[pair.batch(expected.0, vec![message.clone()])], NOW_NS).await
            else {
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            };
            let known: Option<KnownEntry> = match outcomes.remove(0) {
                ConversationOutcome::Done {
                    mut verdicts,
                    version: after,
                    ..
                } => {
                    version = Some(after);
                    match verdicts.remove(0) {
                        Verdict::Store { entry, .. } => break entry.seq,
                        Verdict::Known(known) => Some(known),
                        Verdict::Refuse(refusal) => panic!("{refusal:?}"),
                    }
                }
                ConversationOutcome::Conflict { mut known } => {
                    version = None;
                    known.remove(0)
                }
                ConversationOutcome::Fenced(refusal) => panic!("{refusal:?}"),
            };
            if let Some(known) = known {
                break known.seq;
            }
            message.attempt += 1;
        };
        acknowledged(number, seq);
    }
}

/// Returns the stored numbers in order, and checks that each acknowledged one is stored once, at its
/// position.
async fn check(database: &Database, pair: &Pair, acknowledged: &[(u32, Seq)]) -> Vec<u32> {
    let query = EntriesAfter {
        conversation: pair.id,
        epoch: EPOCH,
        after: Seq(2),
        limit: 500,
        max_bytes: usize::MAX,
    };
    let entries = load::entries_after(database, query).await.unwrap();
    let stored: Vec<(u32, Seq)> = entries
        .iter()
        .map(|entry| {
            (
                u32::from_be_bytes(entry.body.as_ref().try_into().unwrap()),
                entry.seq,
            )
        })
        .collect();
    for (place, (_, seq)) in stored.iter().enumerate() {
        assert_eq!(seq.0, place as u64 + 3);
    }
    for told in acknowledged {
        assert!(
            stored.contains(told),
            "{told:?} was acknowledged and is not in {stored:?}"
        );
    }
    stored.into_iter().map(|(number, _)| number).collect()
}

async fn the_server_is_killed(kind: Kind) {
    let server = tokio::task::spawn_blocking(move || Server::start_on_disk(kind).unwrap())
        .await
        .unwrap();
    let dsn = server.dsn(&server.create_database().unwrap());
    let server = Arc::new(Mutex::new(server));
    let (store, database) = node_with(CLUSTER, KEY, "d0", &dsn);
    migration::prepare(&database).await.unwrap();
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let acknowledged = Arc::new(Mutex::new(Vec::new()));
    for round in 0..3 {
        let (events, mut event) = tokio::sync::mpsc::unbounded_channel();
        let sender = {
            let database = database.clone();
            let pair = pair.clone();
            let acknowledged = acknowledged.clone();
            tokio::spawn(async move {
                send(
                    &database,
                    &pair,
                    round * BETWEEN..(round + 1) * BETWEEN,
                    |number, seq| {
                        acknowledged.lock().unwrap().push((number, seq));
                        let _ = events.send(number);
                    },
                )
                .await;
            })
        };
        // Crashes the server while the next message is in flight.
        while event.recv().await != Some(round * BETWEEN + 5) {}
        let server = server.clone();
        tokio::task::spawn_blocking(move || {
            let mut server = server.lock().unwrap();
            server.crash().unwrap();
            server.restart().unwrap();
        })
        .await
        .unwrap();
        sender.await.unwrap();
        let told = acknowledged.lock().unwrap().clone();
        let stored = check(&database, &pair, &told).await;
        assert_eq!(stored, (0..(round + 1) * BETWEEN).collect::<Vec<_>>());
    }
    let is_cached = store.cached_batches() > u64::from(BETWEEN);
    assert_eq!(is_cached, matches!(kind, Kind::Postgres));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn postgres_crash_loses_no_acknowledged_message() {
    the_server_is_killed(Kind::Postgres).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn mariadb_crash_loses_no_acknowledged_message() {
    the_server_is_killed(Kind::MariaDb).await;
}

/// The environment variable that passes the DSN to [`writer_process`].
const WRITER_DSN: &str = "TIM_STORE_TEST_WRITER_DSN";

/// The child process that the tests below kill or stop. Without [`WRITER_DSN`] it does nothing.
#[tokio::test]
#[ignore = "runs only as a child of other tests"]
async fn writer_process() {
    let Ok(dsn) = std::env::var(WRITER_DSN) else {
        return;
    };
    let (store, database) = node_with(CLUSTER, KEY, "d0", &dsn);
    migration::prepare(&database).await.unwrap();
    let pair = Pair::new("alice", "bob");
    let start: u32 = std::env::var("TIM_STORE_TEST_WRITER_START")
        .unwrap()
        .parse()
        .unwrap();
    send(&database, &pair, start..u32::MAX, |number, seq| {
        let must_be_cached = dsn.starts_with("postgres") && number > start + 5;
        assert!(!must_be_cached || store.cached_batches() > 0);
        println!("acknowledged {number} {}", seq.0)
    })
    .await;
}

struct Writer {
    process: Child,
    lines: std::io::Lines<BufReader<std::process::ChildStdout>>,
}

impl Writer {
    fn start(dsn: &str, start: u32) -> Self {
        let mut process = Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "--exact", "--nocapture", "crash::writer_process"])
            .env(WRITER_DSN, dsn)
            .env("TIM_STORE_TEST_WRITER_START", start.to_string())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, lines }
    }

    fn next(&mut self) -> Option<(u32, Seq)> {
        for line in self.lines.by_ref() {
            let line = line.unwrap();
            if let Some((_, rest)) = line.split_once("acknowledged ") {
                let (number, seq) = rest.split_once(' ').unwrap();
                return Some((number.parse().unwrap(), Seq(seq.parse().unwrap())));
            }
        }
        None
    }

    fn signal(&self, signal: &str) {
        assert!(tim_test_support::send_signal(self.process.id(), signal).unwrap());
    }

    /// Kills the process, and returns the acknowledgements that it had already printed.
    fn kill(mut self) -> Vec<(u32, Seq)> {
        self.process.kill().unwrap();
        let mut said = Vec::new();
        while let Some(told) = self.next() {
            said.push(told);
        }
        self.process.wait().unwrap();
        said
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn killed_postgres_writer_loses_no_acknowledged_message() {
    writer_is_killed(crate::support::Fresh::new(crate::support::Engine::Postgres).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_sqlite_writer_loses_no_acknowledged_message() {
    let directory = tempfile::tempdir_in(tim_test_support::DISK_DIRECTORY).unwrap();
    let fresh = crate::support::Fresh::in_directory(crate::support::Engine::Sqlite, directory).await;
    writer_is_killed(fresh).await;
}

async fn writer_is_killed(fresh: crate::support::Fresh) {
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let mut start = 0;
    for round in 0..4 {
        let dsn = fresh.dsn.clone();
        let told = tokio::task::spawn_blocking(move || {
            let mut writer = Writer::start(&dsn, start);
            let mut told: Vec<_> = (0..20 + round).map(|_| writer.next().unwrap()).collect();
            told.extend(writer.kill());
            told
        })
        .await
        .unwrap();
        // Only the message in flight may be stored without an acknowledgement.
        let stored = check(&database, &pair, &told).await;
        let last = told.last().unwrap().0;
        assert!(
            stored.last() == Some(&last) || stored.last() == Some(&(last + 1)),
            "{last}: {stored:?}"
        );
        start = last + 2;
    }
}

/// A node that is stopped inside a transaction holds its locks, until the server ends the transaction a few
/// seconds later.
async fn stopped_node_loses_its_locks(engine: crate::support::Engine) {
    let fresh = crate::support::Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let dsn = fresh.dsn.clone();
    let (mut writer, mut told) = tokio::task::spawn_blocking(move || {
        let mut writer = Writer::start(&dsn, 0);
        let told: Vec<_> = (0..10).map(|_| writer.next().unwrap()).collect();
        writer.signal("STOP");
        (writer, told)
    })
    .await
    .unwrap();
    let mut own = Vec::new();
    send(&database, &pair, 1_000_000..1_000_003, |number, seq| {
        own.push((number, seq))
    })
    .await;
    // The writer resumes, gets a conflict, reloads the conversation and continues.
    let more = tokio::task::spawn_blocking(move || {
        writer.signal("CONT");
        let mut more: Vec<_> = (0..5).map(|_| writer.next().unwrap()).collect();
        more.extend(writer.kill());
        more
    })
    .await
    .unwrap();
    told.extend(more);
    told.extend(own);
    let stored = check(&database, &pair, &told).await;
    let mut of_writer: Vec<u32> = stored
        .iter()
        .copied()
        .filter(|number| *number < 1_000_000)
        .collect();
    let sorted = of_writer.clone();
    of_writer.sort_unstable();
    of_writer.dedup();
    assert_eq!(of_writer, sorted, "each number once, in the order sent");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn stopped_node_loses_its_locks_on_postgres() {
    stopped_node_loses_its_locks(crate::support::Engine::Postgres).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a database server"]
async fn stopped_node_loses_its_locks_on_mariadb() {
    stopped_node_loses_its_locks(crate::support::Engine::MariaDb).await;
}
