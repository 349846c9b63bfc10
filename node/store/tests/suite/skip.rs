//! The runs of entries that delivery skips without fetching them.

use bytes::Bytes;
use tim_core::conversation::{MemberStateChange, Operation, RoomOperation};
use tim_core::id::{AccountId, ConversationId, Mid, Seq};
use tim_store::{Position, PositionQuery, load, skip};

use crate::annotations::{edit, reaction};
use crate::member_state::{change, id};
use crate::replication::site::Site;
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, Pair, account, append_one, on_every_engine, submission};

on_every_engine!(
    clearing_skips_no_notice_and_no_missing_entry,
    late_events_among_cleared_ones_are_not_skipped,
    room_skips_the_notices_of_others_and_once_cancelled_its_messages,
);

async fn clear(site: &Site, pair: &Pair, mid: Mid) {
    let clear = MemberStateChange {
        clear: Some(mid),
        ..MemberStateChange::default()
    };
    change(site, vec![(id(pair.id, &pair.other), clear)]).await;
}

async fn position(site: &Site, conversation: ConversationId, account: &AccountId) -> Position {
    let query = PositionQuery {
        conversation,
        epoch: EPOCH,
        account: account.clone(),
    };
    let positions = load::reading_positions(&site.database, &[query]).await;
    positions.unwrap().remove(0).unwrap()
}

/// Returns the entries that are in no run.
async fn kept(site: &Site, conversation: ConversationId, account: &AccountId) -> Vec<u64> {
    let position = position(site, conversation, account).await;
    let mut kept = Vec::new();
    let mut after = position.floor();
    loop {
        let end = skip::end_of_run(&site.database, EPOCH, &conversation, &position, after);
        after = end.await.unwrap().next();
        if after > position.head {
            return kept;
        }
        kept.push(after.0);
    }
}

async fn clearing_skips_no_notice_and_no_missing_entry(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&site.database).await;
    // Entries 3 to 1,100 take more than one statement.
    site.submit((3..=1_100).map(|_| pair.message(b"text")).collect())
        .await;
    let of_alice = |operation| submission(&pair, &pair.one, &pair.other, operation, b"text");
    let revocation = site.send(of_alice(Operation::Revoke(Mid(9)))).await;
    site.send(edit(&pair, Mid(5), b"edited")).await;
    site.send(reaction(&pair, &pair.one, Mid(6), b"+1")).await;
    let signal = site.send(of_alice(Operation::Application)).await;
    let cleared = site.send(pair.message(b"cleared")).await;
    let newer = site.send(pair.message(b"newer")).await;
    clear(&site, &pair, cleared.mid()).await;
    let expected = [1, 2, revocation.seq.0, signal.seq.0, newer.seq.0];
    assert_eq!(kept(&site, pair.id, &pair.other).await, expected);

    let end = async |account, after| {
        let position = position(&site, pair.id, account).await;
        let end = skip::end_of_run(&site.database, EPOCH, &pair.id, &position, Seq(after));
        end.await.unwrap().0
    };
    assert_eq!(end(&pair.one, 8).await, 9, "Alice skips only the revoked message");
    fresh.sql("DELETE FROM tim_message WHERE seq = 1050").await;
    assert!(end(&pair.other, 2).await < 1_050);
}

async fn late_events_among_cleared_ones_are_not_skipped(engine: Engine) {
    let databases = [Fresh::new(engine).await, Fresh::new(Engine::Sqlite).await];
    let pair = Pair::new("alice", "bob");
    let unreplicated = pair.message(b"3");
    let replicating = async |fresh, own, peer| {
        let site = Site::open(fresh, own).await;
        pair.befriend(&site.database).await;
        append_one(&site.database, pair.batch(2, vec![unreplicated.clone()])).await;
        site.replicating(&[peer])
    };
    let east = replicating(&databases[0], 1, 2).await;
    let west = replicating(&databases[1], 2, 1).await;
    west.send(pair.message(b"4")).await;
    west.ship(&east).await;
    clear(&east, &pair, Mid(4)).await;
    assert_eq!(
        kept(&east, pair.id, &pair.other).await,
        [1, 2, 4],
        "an event's position is not its mid"
    );

    let late = west.send(pair.message(b"6")).await.mid();
    let newest = east.send(pair.message(b"5")).await.mid();
    assert!(late < newest);
    clear(&east, &pair, newest).await;
    assert_eq!(kept(&east, pair.id, &pair.other).await, [1, 2]);
    west.ship(&east).await;
    east.send(pair.message(b"7")).await;
    assert_eq!(kept(&east, pair.id, &pair.other).await, [1, 2, 6, 7]);
}

async fn room_skips_the_notices_of_others_and_once_cancelled_its_messages(engine: Engine) {
    use RoomOperation::{Cancel, Create, Join, Kick, Message, Pull, Refuse};
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let room = Room::named("room");
    let [founder, bob, carol] = ["founder", "bob", "carol"].map(account);
    site.send(room.submission(&founder, &founder, Create, room.creation()))
        .await;
    let send = async |sender, operation, target| {
        let submission = room.submission(sender, target, operation, Bytes::from_static(b"text"));
        site.send(submission).await.seq.0
    };
    let added = send(&founder, Pull, &bob).await;
    let request = send(&carol, Join, &carol).await;
    for operation in [Refuse, Pull, Kick] {
        send(&founder, operation, &carol).await;
    }
    let message = send(&founder, Message, &founder).await;
    let removed = send(&founder, Kick, &bob).await;
    assert_eq!(
        kept(&site, room.conversation, &founder).await,
        [1, request, message]
    );
    assert_eq!(
        kept(&site, room.conversation, &bob).await,
        [added, request, message, removed]
    );
    send(&founder, Cancel, &founder).await;
    assert_eq!(
        kept(&site, room.conversation, &bob).await,
        [added, request, removed]
    );
}
