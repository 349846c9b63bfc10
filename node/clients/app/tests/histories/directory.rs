//! The people directory, on a cluster with the default room "General".

use std::time::Duration;

use super::device::{Device, becomes, listed};
use super::network::Network;

pub(crate) async fn colleagues_find_each_other(ports: &[u16]) {
    let directory = tempfile::tempdir().unwrap();
    let mut devices = Vec::new();
    for name in ["alice", "bob"] {
        let network = Network::start(ports, Duration::ZERO);
        let device = Box::pin(Device::new(name, &directory.path().join(name), network)).await;
        listed(&device.messenger, |entry| entry.title == "General").await;
        devices.push(device);
    }
    let alice = &*devices[0].messenger;
    let bob = &*devices[1].messenger;
    bob.set_name("Bob Ágh".into()).await.unwrap();
    let people = async || alice.search_people("agh".into(), None).await;
    becomes(&people, |page| !page.is_partial).await;
    let found = people().await.unwrap().people.remove(0);
    assert_eq!(
        (&found.account, found.name.as_str()),
        (&devices[1].account, "Bob Ágh")
    );
    let room = alice
        .search_rooms("gen".into(), None)
        .await
        .unwrap()
        .rooms
        .remove(0);
    assert_eq!((room.topic.as_str(), room.members), ("General", 2));

    bob.set_unlisted(true).await.unwrap();
    let settings = bob.directory().await.unwrap();
    assert!(settings.is_enabled && settings.is_unlisted && !settings.allows_non_friend_messages);
    assert!(people().await.unwrap().people.is_empty());
}
