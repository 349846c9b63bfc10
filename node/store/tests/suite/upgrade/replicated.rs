//! Pins the stored form of events, replicas, member registers and owed rows.

use tim_core::conversation::{Operation, Standing};
use tim_store::ids::CursorId;
use tim_store::owed::{OwedKind, Subject};
use tim_store::{account, replication, retention, room};

use super::*;
use crate::replication::site::{Site, now_ns};
use crate::support::submission;

fn pair() -> Pair {
    Pair::new("erin", "frank")
}

fn cursor() -> CursorId {
    CursorId {
        conversation: pair().id,
        account: pair().other,
        class: DeviceClass(1),
    }
}

/// Leaves a direct conversation with a floor, a room, and rows of each owed kind. Call it first, because it
/// applies retention.
pub(super) async fn fill(fresh: &Fresh) {
    let site = Site::open(fresh, 1).await.replicating(&[2]);
    let pair = pair();
    let room = Room::named("replicated");
    for (sender, peer) in [(&pair.one, &pair.other), (&pair.other, &pair.one)] {
        site.send(submission(&pair, sender, peer, Operation::AddFriend, b""))
            .await;
    }
    site.send(pair.message(b"kept")).await;
    let revoked = site.send(pair.message(b"revoked")).await.mid();
    site.send(submission(
        &pair,
        &pair.one,
        &pair.other,
        Operation::Revoke(revoked),
        b"",
    ))
    .await;
    site.confirm(&cursor(), 3).await;
    site.settle(2, pair.id, 1, 1).await;
    let direct = Keep {
        entries_max: Some(1),
        ..Keep::default()
    };
    let retention = Retention {
        direct,
        ..Retention::default()
    };
    assert_eq!(
        retention::trim_page(&site.database, &retention, None, now_ns())
            .await
            .unwrap()
            .removed,
        1
    );
    site.send(room.submission(&pair.one, &pair.one, RoomOperation::Create, room.creation()))
        .await;
    site.send(room.submission(&pair.one, &pair.other, RoomOperation::Pull, "".into()))
        .await;
    account::create(&site.database, EPOCH, &person("erin"))
        .await
        .unwrap();
}

/// Another data centre can be filled from those rows.
pub(super) async fn is_as_filled(fresh: &Fresh) {
    let site = Site::open(fresh, 1).await.replicating(&[2]);
    let empty = Fresh::new(Engine::Sqlite).await;
    let peer = Site::open(&empty, 2).await.replicating(&[1]);
    let pair = pair();
    let room = Room::named("replicated");
    assert_eq!(site.owed_entries(2).await, [(2, 5), (1, 2)]);
    let accounts = site.owed(2, OwedKind::Account).await;
    assert!(matches!(&accounts[..], [owed] if matches!(owed.subject, Subject::Account { .. })));
    let baseline = replication::baseline(&site.database, EPOCH, &pair.id, None)
        .await
        .unwrap();
    assert!(peer.receive(baseline.parts).await);
    site.send(pair.message(b"new")).await;
    site.send(room.submission(&pair.one, &pair.other, RoomOperation::Kick, "".into()))
        .await;
    site.ship(&peer).await;
    assert_eq!(site.ship_cursors(&peer).await, 0);
    assert!(peer.cursor(&cursor()).await > Some(0));
    for site in [&site, &peer] {
        assert_eq!(site.texts(pair.id).await, ["new", "kept"]);
        assert!(state_of(&site.database, &pair).await.relations.are_friends());
        let members = room::accounts(&site.database, &room.conversation, EPOCH, &[Standing::MEMBER]);
        assert_eq!(members.await.unwrap(), [account("erin")]);
    }
    assert_eq!(
        account::find(&site.database, EPOCH, &pair.one).await.unwrap(),
        Some(person("erin"))
    );
}
