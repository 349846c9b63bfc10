//! Pins the stored form of annotations, member states, room settings and mutes.

use tim_core::conversation::RoomSettings;
use tim_core::id::DataCenterNumber;
use tim_store::owed::{self, OwedKind, Subject};

use super::*;
use crate::annotations::{annotations_of, configuration, edit, moderation, mute, reaction};
use crate::member_state::{change, id, pin, read, state};
use crate::replication::site::Site;

/// Only this peer is owed the rows, so that those of schema 5 stay apart.
const PEER: u8 = 3;

fn pair() -> Pair {
    Pair::new("grace", "heidi")
}

pub(super) async fn fill(fresh: &Fresh) {
    let site = Site::open(fresh, 1).await.replicating(&[PEER]);
    let pair = pair();
    let room = Room::named("moderated");
    pair.befriend(&site.database).await;
    let mid = site.send(pair.message(b"original")).await.mid();
    site.send(edit(&pair, mid, b"edited")).await;
    site.send(reaction(&pair, &pair.other, mid, b"yes")).await;
    let changes = [read(mid), pin(true)].map(|change| (id(pair.id, &pair.other), change));
    change(&site, changes.into()).await;
    for submission in [
        room.submission(&pair.one, &pair.one, RoomOperation::Create, room.creation()),
        room.submission(&pair.one, &pair.other, RoomOperation::Pull, "".into()),
        mute(&room, &pair.one, &pair.other, i64::MAX),
        configuration(&room, &pair.one, None, Some(true)),
    ] {
        site.send(submission).await;
    }
}

pub(super) async fn is_as_filled(fresh: &Fresh) {
    let site = Site::open(fresh, 1).await.replicating(&[PEER]);
    let empty = Fresh::new(Engine::Sqlite).await;
    let peer = Site::open(&empty, PEER).await.replicating(&[1]);
    let pair = pair();
    let room = Room::named("moderated");
    let heidi = id(pair.id, &pair.other);
    let owed = site.owed(PEER, OwedKind::MemberState).await;
    assert!(matches!(&owed[..], [owed] if owed.subject == Subject::MemberState(heidi.clone())));
    site.ship(&peer).await;
    crate::member_state::ship_states(&site, &peer).await;
    assert_eq!(
        owed::backlog(&site.database, DataCenterNumber(PEER))
            .await
            .unwrap()
            .rows,
        0
    );
    let settings = RoomSettings {
        closed: false,
        history_hidden: true,
        ..RoomSettings::default()
    };
    for site in [&site, &peer] {
        assert_eq!(
            annotations_of(&site.database, EPOCH, pair.id, 3).await,
            "edited heidi:yes"
        );
        let state = state(site, &heidi).await.unwrap();
        let newest = site.history(site.newest(pair.id)).await[0].0;
        assert_eq!(
            (state.read, state.pinned.is_set, state.muted.is_set),
            (newest, true, false)
        );
        assert_eq!(moderation(site, &room, &pair.other).await, (settings, i64::MAX));
    }
}
