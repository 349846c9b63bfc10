//! Pins the stored form of signed events, logged records, hosts, peers and hosting tasks.

use tim_core::conversation::Operation;
use tim_federation::{Body, ClusterRecord, Conversation, Record as _, Signed};
use tim_store::{Host, Hosting, HostingState, Peer, host, hosting_task, peer};

use super::*;
use crate::federation::cluster::{Cluster, NETWORK, Request, User, cluster_id, key, user};
use crate::jobs::items;

const OWN: u8 = 1;
const OTHER: u8 = 2;

fn users() -> (User, User) {
    (user(11, 1, &[OWN]), user(12, 1, &[OTHER]))
}

fn host() -> Host {
    Host {
        record: users().0,
        hosting: Some(Hosting::owned(account("alice"), HostingState::Active)),
    }
}

fn peer() -> Peer {
    let record = ClusterRecord {
        cluster: cluster_id(OTHER),
        version: 1,
        border: "192.0.2.9:5084".to_owned(),
        directory: "192.0.2.9:5085".to_owned(),
        client_url: String::new(),
        protocols: vec![1],
    };
    Peer {
        record: Some(Signed::verify(NETWORK, &record.sign(NETWORK, &key(OTHER))).unwrap()),
        is_known: true,
        key: None,
    }
}

pub(super) async fn fill(fresh: &Fresh) {
    let empty = Fresh::new(Engine::Sqlite).await;
    let own = Cluster::open(fresh, OWN).await;
    let other = Cluster::open(&empty, OTHER).await;
    let (alice, bob) = users();
    own.befriend(&alice, &other, &bob).await;
    let request = Request::direct(&alice, bob.address);
    own.send(&request, Operation::Message, b"kept").await;
    let mid = own.send(&request, Operation::Message, b"revoked").await.mid();
    own.send(&request, Operation::Revoke(mid), b"").await;
    let database = &own.site.database;
    let hosted = |row: &mut Option<Host>| *row = Some(host());
    host::change(database, EPOCH, &alice.address, &hosted)
        .await
        .unwrap();
    peer::merge(database, EPOCH, &other.id, &peer()).await.unwrap();
}

pub(super) async fn is_as_filled(fresh: &Fresh) {
    let empty = Fresh::new(Engine::Sqlite).await;
    let own = Cluster::open(fresh, OWN).await;
    let other = Cluster::open(&empty, OTHER).await;
    let (alice, bob) = users();
    let chat = Conversation::Direct(alice.address, bob.address);
    own.send(&Request::direct(&alice, bob.address), Operation::Message, b"new")
        .await;
    let log = own.log(chat).await;
    assert!(matches!(log[3].transfer().body, Body::Erased(_)));
    assert!(log[5].record().is_none(), "the log has the sender's record");
    own.ship(&other, chat, &[&alice, &bob]).await;
    assert_eq!(other.site.texts(chat.id()).await, ["new", "kept"]);
    let database = &own.site.database;
    assert_eq!(items(host::hosted_addresses(database, None).await), [host()]);
    assert_eq!(peer::find(database, EPOCH, &other.id).await.unwrap(), peer());
    let tasks = hosting_task::next(database, 10).await.unwrap();
    assert!(!tasks.is_empty() && tasks.iter().all(|queued| queued.task.is_some()));
}
