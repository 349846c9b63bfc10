//! The queue of work for hosted addresses.

use tim_federation::{Address, ClusterId};
use tim_store::Database;
use tim_store::hosting_task::{self, Kind, Next, Queued, Subject, Task, Work};

use crate::repartition::{HALF, Split};
use crate::support::{EPOCH, Engine, Fresh, database_name, on_every_engine};

on_every_engine!(
    task_that_is_queued_again_survives_its_earlier_attempt,
    tasks_finished_during_a_copy_stay_finished,
    waiting_mark_lasts_until_the_task_is_queued_again,
);

fn announce(address: Address, cluster: u8) -> Task {
    Work::Announce(ClusterId([cluster; 32])).of(address)
}

async fn read(database: &Database, task: &Task) -> Queued {
    let mut queue = hosting_task::next(database, 10).await.unwrap().into_iter();
    queue.find(|queued| queued.task.as_ref() == Some(task)).unwrap()
}

async fn tasks(database: &Database) -> Vec<Task> {
    let queue = hosting_task::next(database, 10).await.unwrap();
    queue.into_iter().filter_map(|queued| queued.task).collect()
}

async fn task_that_is_queued_again_survives_its_earlier_attempt(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let address = Address([1; 32]);
    let sync = Work::Sync.of(address);
    let follower = announce(address, 1);
    let done = Next::Done(vec![follower.clone()]);
    hosting_task::queue(&database, EPOCH, &sync).await.unwrap();
    let outdated = read(&database, &sync).await;
    hosting_task::queue(&database, EPOCH, &sync).await.unwrap();
    hosting_task::settle(&database, EPOCH, &outdated, &done)
        .await
        .unwrap();
    assert_eq!(tasks(&database).await, std::slice::from_ref(&sync));

    let current = read(&database, &sync).await;
    let later = Next::RetryAt(i64::MAX);
    hosting_task::settle(&database, EPOCH, &current, &later)
        .await
        .unwrap();
    let postponed = read(&database, &sync).await;
    assert_eq!(
        (postponed.since_ms, postponed.due_ms),
        (current.since_ms, i64::MAX)
    );
    hosting_task::queue(&database, EPOCH, &announce(address, 2))
        .await
        .unwrap();
    assert_eq!(tasks(&database).await, [announce(address, 2), sync.clone()]);

    hosting_task::settle(&database, EPOCH, &postponed, &done)
        .await
        .unwrap();
    let like = [sync, follower.clone()];
    assert_eq!(
        hosting_task::find_many(&database, EPOCH, &like).await.unwrap(),
        [follower]
    );
    for (of, kind, count) in [(1, Kind::Announce, 2), (1, Kind::Sync, 0), (2, Kind::Announce, 0)] {
        let subject = Subject::Address(Address([of; 32]));
        let found = hosting_task::list(&database, EPOCH, subject, &[kind], 10).await;
        assert_eq!(found.unwrap().len(), count);
    }
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_hosting_task").await, "2");
}

async fn waiting_mark_lasts_until_the_task_is_queued_again(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let task = announce(Address([1; 32]), 1);
    hosting_task::queue(&database, EPOCH, &task).await.unwrap();
    let since_ms = read(&database, &task).await.since_ms;
    for (next, expected) in [
        (Next::RetryAt(1), (1, false)),
        (Next::WaitUntil(2), (2, true)),
        (Next::RetryAt(3), (3, true)),
    ] {
        let before = read(&database, &task).await;
        hosting_task::settle(&database, EPOCH, &before, &next)
            .await
            .unwrap();
        let after = read(&database, &task).await;
        assert_eq!((after.due_ms, after.is_waiting), expected);
        assert_eq!(after.since_ms, since_ms);
    }
    hosting_task::queue(&database, EPOCH, &task).await.unwrap();
    assert!(!read(&database, &task).await.is_waiting);
}

async fn tasks_finished_during_a_copy_stay_finished(engine: Engine) {
    let split = Split::new(engine, Engine::Sqlite).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let mut addresses = (0..=u8::MAX).map(|byte| Address([byte; 32]));
    let address = addresses
        .find(|one| Subject::Address(*one).slot() >= HALF)
        .unwrap();
    let first = announce(address, 1);
    let follower = announce(address, 2);
    hosting_task::queue(&database, EPOCH, &first).await.unwrap();
    split.copied(&store).await;

    let queued = read(&database, &first).await;
    let done = Next::Done(vec![follower.clone()]);
    hosting_task::settle(&database, EPOCH, &queued, &done)
        .await
        .unwrap();
    split.finish(&store).await;

    let target = store.database(&database_name("d1")).unwrap();
    assert_eq!(tasks(&database).await, []);
    assert_eq!(tasks(&target).await, [follower]);
    assert_eq!(hosting_task::next(&target, 10).await.unwrap().len(), 1);
}
