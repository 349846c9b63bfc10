//! The replay of register writes. West stands for a database that has lost east's event.

use tim_core::conversation::{Operation, RoomOperation, Submission};
use tim_core::withdrawal::ConversationWithdrawal;
use tim_store::withdrawals::{self, Withdrawal, replay_conversation};
use tokio::sync::mpsc;

use super::site::Site;
use super::{Two, in_room, members};
use crate::room::Room;
use crate::support::{EPOCH, Engine, on_every_engine, state_of, submission};

on_every_engine!(
    block_is_replayed_behind_a_later_message,
    removal_is_replayed_and_undoes_no_later_join,
);

/// Commits a withdrawal, and returns its record.
async fn logged(site: &Site, withdrawal: Submission) -> [ConversationWithdrawal; 1] {
    let (log, mut committed) = mpsc::channel(8);
    withdrawals::attach(&site.store, log, |_| None);
    site.send(withdrawal).await;
    match committed.recv().await.unwrap().withdrawals.remove(0) {
        Withdrawal::Conversation(record) => [*record],
        other => panic!("{other:?}"),
    }
}

async fn block_is_replayed_behind_a_later_message(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let Two { east, west, pair, .. } = &two;
    east.send(pair.message(b"earlier")).await;
    two.exchange().await;
    let block = submission(pair, &pair.one, &pair.other, Operation::BlockAccount, b"");
    let records = logged(east, block).await;
    west.send(pair.message(b"later")).await;
    let blocked = state_of(&east.database, pair).await.relations;
    assert_ne!(state_of(&west.database, pair).await.relations, blocked);
    replay_conversation(&west.database, EPOCH, &records)
        .await
        .unwrap();
    assert_eq!(state_of(&west.database, pair).await.relations, blocked);
}

async fn removal_is_replayed_and_undoes_no_later_join(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let Two { east, west, .. } = &two;
    let room = Room::named("room");
    east.send(in_room(&room, "alice", "alice", RoomOperation::Create))
        .await;
    east.send(in_room(&room, "alice", "bob", RoomOperation::Pull))
        .await;
    two.exchange().await;
    let records = logged(east, in_room(&room, "alice", "bob", RoomOperation::Kick)).await;
    west.send(in_room(&room, "bob", "bob", RoomOperation::Message))
        .await;
    replay_conversation(&west.database, EPOCH, &records)
        .await
        .unwrap();
    assert_eq!(members(west, &room).await, ["alice"]);
    west.send(in_room(&room, "alice", "bob", RoomOperation::Pull))
        .await;
    replay_conversation(&west.database, EPOCH, &records)
        .await
        .unwrap();
    assert_eq!(members(west, &room).await, ["alice", "bob"]);
}
