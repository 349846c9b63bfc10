//! Pins the stored form of key epochs, grants, member lists and their events.

use tim_core::conversation::next_key_epoch;
use tim_core::feature::FeatureLevel;
use tim_store::level;

use super::*;
use crate::encryption::{encrypted_room, granted, key_epoch, member_list};
use crate::replication::site::Site;

/// Only this peer is owed the rows, so that those of earlier schemas stay apart.
const PEER: u8 = 4;

pub(super) async fn fill(fresh: &Fresh) {
    encrypted_room(&Site::open(fresh, 1).await.replicating(&[PEER])).await;
}

pub(super) async fn is_as_filled(fresh: &Fresh) {
    let site = Site::open(fresh, 1).await.replicating(&[PEER]);
    let empty = Fresh::new(Engine::Sqlite).await;
    let peer = Site::open(&empty, PEER).await.replicating(&[1]);
    let room = Room::named("encrypted");
    site.ship(&peer).await;
    let epoch = key_epoch(&site.database, room.conversation).await;
    assert_ne!(epoch, 0);
    // Below level 3, an epoch had no term for each member. The peer computes its own from the events.
    let mut replayed = epoch;
    if level::stored(&site.database).unwrap().active < FeatureLevel(3) {
        for member in ["bob", "carol"] {
            replayed = next_key_epoch(replayed, &[b"member:", account(member).as_bytes()].concat());
        }
    }
    for (site, epoch) in [(&site, epoch), (&peer, replayed)] {
        assert_eq!(key_epoch(&site.database, room.conversation).await, epoch);
        assert_eq!(member_list(site, &room).await.unwrap(), "first");
        assert_eq!(
            granted(&site.database, room.conversation, "bob", &["alice/one"]).await,
            ["alice header, alice bob"]
        );
    }
}
