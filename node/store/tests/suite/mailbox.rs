//! Mailboxes in the database. Their rules are tested in `tim_core::mailbox`.

use bytes::Bytes;
use tim_core::id::Epoch;
use tim_core::mailbox::{Context, Limits, MailboxId, Operation, PAGE_ENTRIES, Page, Position, Refusal};
use tim_core::placement;
use tim_store::{Database, mailbox};

use crate::repartition::{HALF, Split};
use crate::support::{EPOCH, Engine, Fresh, database_name, on_every_engine};

on_every_engine!(
    one_guest_wins_a_race_and_pages_hold_every_entry,
    entries_trimmed_during_a_copy_are_deleted_at_the_target,
);

pub(crate) const CONTEXT: Context = Context {
    origin: 0,
    today: 20_000,
    started_seconds: 0,
    limits: Limits {
        bytes: 1 << 20,
        entries: 1_000,
        entry_days: 10,
        idle_days: 20,
    },
};
pub(crate) const INVITATION: Operation = Operation::Create {
    key: [1; 32],
    last_day: Some(CONTEXT.today),
};
const ENTRY_ROWS: &str = "SELECT COUNT(*) FROM tim_mailbox_entry";

/// A put with the read key.
pub(crate) fn put(data: Vec<u8>) -> Operation {
    Operation::Put {
        key: None,
        new_key: None,
        data: data.into(),
    }
}

pub(crate) fn accept(guest: u8) -> Operation {
    Operation::Put {
        key: Some([1; 32]),
        new_key: Some([guest; 32]),
        data: vec![guest].into(),
    }
}

/// Applies the operations in one transaction, and returns the outcome of the last.
pub(crate) async fn change(
    (database, epoch): (&Database, Epoch),
    id: MailboxId,
    today: u32,
    operations: impl IntoIterator<Item = Operation>,
) -> Result<Position, Refusal> {
    let changes: Vec<_> = operations.into_iter().map(|one| ((id, one), epoch)).collect();
    let context = Context { today, ..CONTEXT };
    let outcomes = mailbox::change(database, &changes, &context, None).await;
    outcomes.unwrap().pop().unwrap().unwrap()
}

pub(crate) async fn read(
    (database, epoch): (&Database, Epoch),
    id: MailboxId,
    position: &Position,
) -> Result<Page, Refusal> {
    let pages = mailbox::read(database, &[((id, position.clone()), epoch)]).await;
    pages.unwrap().pop().unwrap().unwrap()
}

pub(crate) fn contents(page: &Page) -> Vec<Bytes> {
    page.entries.iter().map(|entry| entry.data.clone()).collect()
}

async fn one_guest_wins_a_race_and_pages_hold_every_entry(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let id = MailboxId([7; 32]);
    let today = CONTEXT.today;
    let one = fresh.node().await;
    let other = fresh.node().await;
    let at = (&one, EPOCH);
    let elsewhere = (&other, EPOCH);
    let (first, second) = tokio::join!(
        change(at, id, today, [INVITATION, accept(2)]),
        change(elsewhere, id, today, [INVITATION, accept(3)]),
    );
    assert_eq!(
        first.clone().err().xor(second.clone().err()),
        Some(Refusal::InvitationUsed)
    );

    let size = |number| {
        if number > 90 && number % 2 == 0 {
            16 << 10
        } else {
            10
        }
    };
    let entries: Vec<Vec<u8>> = (0..100).map(|number| vec![number; size(number)]).collect();
    change(at, id, today, entries.iter().cloned().map(put))
        .await
        .unwrap();
    let mut position = first.or(second).unwrap();
    let mut pages = Vec::new();
    while pages.last().is_none_or(|page: &Page| page.more) {
        pages.push(read(elsewhere, id, &position).await.unwrap());
        position = pages.last().unwrap().end.clone();
    }
    assert_eq!(
        Vec::from_iter(pages.iter().map(|page| page.entries.len())),
        [PAGE_ENTRIES, 34, 2]
    );
    assert_eq!(Vec::from_iter(pages.iter().flat_map(contents)), entries);

    fresh
        .sql("UPDATE tim_mailbox_entry SET sealed = mailbox WHERE size = 1")
        .await;
    let page = read(at, id, &Position::default()).await.unwrap();
    assert!(page.truncated && page.entries.len() == PAGE_ENTRIES - 1);

    change(at, id, today, [put(vec![0]), Operation::Delete])
        .await
        .unwrap();
    assert_eq!(fresh.sql(ENTRY_ROWS).await, "0");
    let scan = mailbox::scan(&one, None).await.unwrap();
    assert!(matches!(&scan.mailboxes[..], [(found, state)] if *found == id && state.is_deleted()));
    change(at, id, today + 100, [Operation::Expire]).await.unwrap();
    assert_eq!(read(at, id, &position).await, Err(Refusal::NotFound));
}

async fn entries_trimmed_during_a_copy_are_deleted_at_the_target(engine: Engine) {
    let split = Split::new(Engine::Sqlite, engine).await;
    let today = CONTEXT.today;
    let store = split.node().await;
    let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    let mut ids = (0..=u8::MAX).map(|byte| MailboxId([byte; 32]));
    let id = ids.find(|id| placement::slot(&id.0) >= HALF).unwrap();
    let old = change((&source, EPOCH), id, today, [INVITATION, put(vec![1])]).await;
    split.copied(&store).await;
    let during = [put(vec![2]), Operation::Trim(old.unwrap())];
    change((&source, EPOCH), id, today, during).await.unwrap();
    split.finish(&store).await;

    let at = (&target, Epoch(2));
    let page = read(at, id, &Position::default()).await.unwrap();
    assert_eq!(contents(&page), [vec![2]]);
    assert_eq!(page.mailbox.entries, 1);
    assert_eq!(split.target.sql(ENTRY_ROWS).await, "1");
    let refused = mailbox::read(&source, &[((id, Position::default()), EPOCH)]).await;
    assert!(refused.unwrap()[0].is_err());
}
