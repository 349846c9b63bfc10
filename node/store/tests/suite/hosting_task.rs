//! The queue of work for hosted addresses.

use tim_core::id::Epoch;
use tim_federation::{Address, ClusterId};
use tim_store::Database;
use tim_store::hosting_task::{Kind, Next, Queued, Subject, Task, Work};

use crate::repartition::{HALF, Split};
use crate::support::{EPOCH, Engine, Fresh, database_name, on_every_engine};

on_every_engine!(
    task_that_is_queued_again_survives_its_earlier_attempt,
    tasks_finished_during_a_copy_stay_finished,
);

fn announce(address: Address, cluster: u8) -> Task {
    Work::Announce(ClusterId([cluster; 32])).of(address)
}

async fn read(database: &Database, task: &Task) -> Queued {
    let mut queue = database.next_hosting_tasks(10).await.unwrap().into_iter();
    queue.find(|queued| queued.task.as_ref() == Some(task)).unwrap()
}

async fn tasks(database: &Database) -> Vec<Task> {
    let queue = database.next_hosting_tasks(10).await.unwrap();
    queue.into_iter().filter_map(|queued| queued.task).collect()
}

async fn task_that_is_queued_again_survives_its_earlier_attempt(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let address = Address([1; 32]);
    let (sync, follower) = (Work::Sync.of(address), announce(address, 1));
    let done = Next::Done(vec![follower.clone()]);
    database.queue_hosting_task(EPOCH, &sync).await.unwrap();
    let outdated = read(&database, &sync).await;
    database.queue_hosting_task(EPOCH, &sync).await.unwrap();
    database
        .settle_hosting_task(EPOCH, &outdated, &done)
        .await
        .unwrap();
    assert_eq!(tasks(&database).await, std::slice::from_ref(&sync));

    let (current, later) = (read(&database, &sync).await, Next::RetryAt(i64::MAX));
    database
        .settle_hosting_task(EPOCH, &current, &later)
        .await
        .unwrap();
    let postponed = read(&database, &sync).await;
    assert_eq!(
        (postponed.since_ms, postponed.due_ms),
        (current.since_ms, i64::MAX)
    );
    database
        .queue_hosting_task(EPOCH, &announce(address, 2))
        .await
        .unwrap();
    assert_eq!(tasks(&database).await, [announce(address, 2), sync.clone()]);

    database
        .settle_hosting_task(EPOCH, &postponed, &done)
        .await
        .unwrap();
    let like = [sync, follower.clone()];
    assert_eq!(
        database.find_hosting_tasks(EPOCH, &like).await.unwrap(),
        [follower]
    );
    for (of, kind, count) in [(1, Kind::Announce, 2), (1, Kind::Sync, 0), (2, Kind::Announce, 0)] {
        let subject = Subject::Address(Address([of; 32]));
        let found = database.hosting_tasks(EPOCH, subject, &[kind], 10).await;
        assert_eq!(found.unwrap().len(), count);
    }
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_hosting_task").await, "2");
}

async fn tasks_finished_during_a_copy_stay_finished(engine: Engine) {
    let split = Split::new(engine, Engine::Sqlite).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let mut addresses = (0..=u8::MAX).map(|byte| Address([byte; 32]));
    let address = addresses
        .find(|one| Subject::Address(*one).slot() >= HALF)
        .unwrap();
    let (first, follower) = (announce(address, 1), announce(address, 2));
    database.queue_hosting_task(EPOCH, &first).await.unwrap();
    split.copied(&store).await;

    let (queued, done) = (read(&database, &first).await, Next::Done(vec![follower.clone()]));
    database.settle_hosting_task(EPOCH, &queued, &done).await.unwrap();
    split.finish(&store).await;

    let target = store.database(&database_name("d1")).unwrap();
    assert_eq!(tasks(&database).await, []);
    assert_eq!(tasks(&target).await, [follower]);
    let finished = target.next_hosting_tasks(10).await.unwrap().pop().unwrap();
    assert_eq!(finished.task, None);
    let done = Next::Done(Vec::new());
    target
        .settle_hosting_task(Epoch(2), &finished, &done)
        .await
        .unwrap();
    assert_eq!(target.next_hosting_tasks(10).await.unwrap().len(), 1);
}
