//! The job runner, and the rule that every job follows.

mod check;
mod table;
mod world;

use super::inbox::{list, post, text};
use super::mentions::mentioning;
use super::{direct, launch, roster, send, start, start_with, user};
use crate::support::database::{self, Server};
use crate::support::{TestCluster, Wait, eventually, sqlite};
use futures::future::join_all;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tim_catalogue::{Report, storage};
use tim_core::conversation::{EntryKind, Operation, SentMessages};
use tim_core::id::{DatabaseName, Slot};
use tim_node_runtime::clock;
use tim_node_runtime::jobs::{Job, Kind, Pass, Probe as _, Run, Stopped};
use tim_node_service::Service;
use tim_node_service::accounts::deletion;
use tim_node_service::messenger::Chat;

/// Has 30 items, of which each takes a second. It loses its duty after `budget` items.
struct Counting {
    budget: usize,
    /// Fails once.
    failing: Mutex<Option<u8>>,
    visited: Mutex<Vec<u8>>,
}

impl Job for Counting {
    fn kind(&self) -> Kind {
        Kind::Retention
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.visited.lock().unwrap().len() < self.budget
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        Box::pin(async move {
            for item in run.position().await?.pop().unwrap_or(0)..30 {
                self.visited.lock().unwrap().push(item);
                if self
                    .failing
                    .lock()
                    .unwrap()
                    .take_if(|failing| *failing == item)
                    .is_some()
                {
                    run.skip("an item", Slot(0), &Report::new(&storage::TIMEOUT, "slow"));
                }
                run.next_page(Slot(0), vec![item + 1], Duration::from_secs(1))
                    .await?;
            }
            Ok::<(), Stopped>(())
        })
    }
}

/// Has one batch of 1,024 items. All time out in the first pass, and the first ten in every later one.
#[derive(Default)]
struct TimingOut {
    /// The number of attempts in each pass.
    attempts: Mutex<Vec<usize>>,
    handled: Mutex<Vec<u16>>,
}

impl Job for TimingOut {
    fn kind(&self) -> Kind {
        Kind::Retention
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        !self.handled.lock().unwrap().contains(&1_023) && self.attempts.lock().unwrap().len() < 10
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.attempts.lock().unwrap().push(0);
        self.handle_all(run)
    }
}

impl TimingOut {
    #[tim_macros::boxed]
    async fn handle_all(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let items = Vec::from_iter(0..1_024_u16);
        run.batch("an item", &items, |_| Slot(0), &|part| {
            Box::pin(std::future::ready(self.handle(part)))
        })
        .await?;
        Ok(())
    }

    fn handle(&self, part: &[u16]) -> Result<(), Report> {
        let mut attempts = self.attempts.lock().unwrap();
        *attempts.last_mut().unwrap() += 1;
        if attempts.len() == 1 || part[0] < 10 {
            return Err(Report::new(&storage::TIMEOUT, "slow"));
        }
        self.handled.lock().unwrap().extend_from_slice(part);
        Ok(())
    }
}

fn sql(service: &Service, text: &str) -> Option<String> {
    let store = service.runtime.databases.store();
    let database = store.database(&store.databases()[0]).unwrap();
    let rows = sqlite::query(Path::new(database.place()), text);
    rows.first().map(|row| row[0].text().to_owned())
}

#[tim_macros::scenario]
async fn next_owner_inherits_the_position_the_age_and_the_skipped_items() {
    let (service, _node) = start().await;
    let runtime = &*service.runtime;
    let job = |budget, failing| Counting {
        budget,
        failing: Mutex::new(failing),
        visited: Mutex::default(),
    };
    let first = job(25, Some(3));
    let second = job(99, None);
    let run = |job| Run::new(runtime, job, runtime.databases.migrated().remove(0), &[]);
    let overdue = run(&first);
    overdue.set_due(clock::wall_ms() - 2 * 86_400_000);
    assert!(!overdue.finish(Duration::ZERO).await);
    assert_eq!(runtime.jobs.status(), []);

    let is_overdue = async || runtime.jobs.status().iter().any(|job| job.overdue);
    let (is_finished, ()) = tokio::join!(
        run(&second).finish(Duration::ZERO),
        eventually("overdue", is_overdue)
    );
    let visited = second.visited.lock().unwrap().clone();
    assert!(is_finished && (15..=25).contains(&visited[0]), "{visited:?}");
    assert_eq!(visited, Vec::from_iter((visited[0]..30).chain(0..30)));
    assert_eq!(sql(&service, "SELECT due_ms FROM tim_job"), None);
}

#[tim_macros::scenario]
async fn mention_in_a_message_from_before_the_index_counts_after_the_backfill() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    roster(&service, &alice, &bob, Operation::AddFriend).await;
    roster(&service, &bob, &alice, Operation::AddFriend).await;
    let chat = Chat::Peer(bob.account.clone());
    // The second mention is in the second batch of the scan.
    for _ in 0..2 {
        post(&service, &alice, mentioning(&chat, "*")).await.unwrap();
        join_all((0..300).map(|_| post(&service, &alice, text(&chat, "-")))).await;
    }
    sql(&service, "DELETE FROM tim_segment_account");
    assert_eq!(list(&service, &bob).await[0].mentions, None);

    let probe = Arc::new(check::Handover::never(Kind::MentionIndex));
    service.runtime.jobs.attach(probe as _);
    let databases = &service.runtime.databases;
    eventually("the backfill", async || {
        databases.has_all_mentions().await.unwrap()
    })
    .await;
    assert_eq!(list(&service, &bob).await[0].mentions, Some(2));
}

#[tim_macros::scenario]
async fn consecutive_timeouts_end_the_pass_but_do_not_stop_the_job() {
    let (service, _node) = start().await;
    let runtime = &*service.runtime;
    let job = TimingOut::default();
    let run = Run::new(runtime, &job, runtime.databases.migrated().remove(0), &[]);
    assert!(!run.finish(Duration::ZERO).await);

    let attempts = job.attempts.lock().unwrap().clone();
    assert!(attempts[0] < 20, "{attempts:?}");
    assert_eq!(*job.handled.lock().unwrap(), Vec::from_iter(10..1_024_u16));
}

#[tim_macros::scenario]
async fn deletion_and_retention_run_on_a_full_disk() {
    let (service, _node) = start_with(|config| {
        config.accounts.deletion.settle_seconds = 1;
        config.storage.retention.direct_seconds = 20;
        config.storage.retention.interval_seconds = 1;
    })
    .await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    let carol = user(&service, "carol").await;
    for friend in [&bob, &carol] {
        roster(&service, &alice, friend, Operation::AddFriend).await;
        roster(&service, friend, &alice, Operation::AddFriend).await;
        send(&service, friend, &alice, None).await.unwrap();
    }
    // SQLite reports a full disk when a table has used up its row IDs.
    let is_message = format!("kind = {}", EntryKind::Message.to_code());
    sql(
        &service,
        "CREATE TABLE disk (id INTEGER PRIMARY KEY AUTOINCREMENT)",
    );
    sql(&service, &format!("INSERT INTO disk VALUES ({})", i64::MAX));
    let trigger = format!(
        "CREATE TRIGGER disk_full AFTER INSERT ON tim_message WHEN NEW.{is_message} \
         BEGIN INSERT INTO disk VALUES (NULL); END"
    );
    sql(&service, &trigger);
    let message = direct(&bob, None, Operation::Message);
    assert!(service.send_path.submit(&alice, message).await.is_err());
    let messages = || {
        sql(
            &service,
            &format!("SELECT COUNT(*) FROM tim_message WHERE {is_message}"),
        )
        .unwrap()
    };

    deletion::begin(&service.accounts, &carol.account, SentMessages::Erased)
        .await
        .unwrap();
    eventually("the deletion", async || {
        deletion::list(&service.runtime).await.unwrap().is_empty()
    })
    .await;
    assert_eq!(messages(), "1");
    eventually("retention", async || messages() == "0").await;
    let databases = &service.runtime.databases;
    let error = databases.error_at(&databases.migrated()[0]).unwrap();
    assert_eq!(*error.cause(), storage::DISK_FULL);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_four_million_delivered_events_expire_on_postgresql() {
    let server = Server::start_on_disk(database::Kind::Postgres).unwrap();
    let cluster = TestCluster::prepare(1, &["d0"]);
    cluster.use_server(&server);
    let mut node = launch(&cluster, |_| {}).await;
    let service = node.ready().await.unwrap();
    // A pass during the insert would find nothing, and the next one would follow minutes later.
    let suspended = Arc::new(check::Handover::new(Kind::RowExpiry));
    service.runtime.jobs.attach(suspended as _);
    let name = server
        .sql("SELECT datname FROM pg_database ORDER BY oid DESC LIMIT 1")
        .unwrap();
    let sql = |text| server.sql_in(name.trim(), text).unwrap().trim().to_owned();
    sql(
        "INSERT INTO tim_outbox SELECT n % 1000 * 1000, int8send(n) || int8send(n), 1, 1, n, '', 2 \
         FROM generate_series(1, 4000000) n",
    );

    let probe = Arc::new(check::Handover::never(Kind::RowExpiry));
    service.runtime.jobs.attach(Arc::clone(&probe) as _);
    let began = tokio::time::Instant::now();
    let oldest = || sql("SELECT made_ns FROM tim_outbox ORDER BY target, sent, made_ns LIMIT 1");
    let mut wait = Wait::start();
    while !oldest().is_empty() {
        assert!(wait.progresses(oldest), "{:?}", service.runtime.jobs.status());
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    println!("deleted in {:?}", began.elapsed());
    assert_eq!(probe.meter().largest(), 1_024);
}
