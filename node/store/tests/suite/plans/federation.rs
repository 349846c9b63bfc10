//! Conversations between addresses.

use tim_core::conversation::{ConversationOutcome, Operation};
use tim_core::id::Version;
use tim_federation::Address;
use tim_store::{Removal, append, erase};

use crate::federation::cluster::{Cluster, Request, user};
use crate::replication::site::now_ns;
use crate::support::{EPOCH, Engine, Fresh};

const EVENTS: usize = 8;

pub(crate) fn address(number: usize) -> Address {
    let mut address = Address([0; 32]);
    address.0[..8].copy_from_slice(&(number as u64).to_be_bytes());
    address
}

/// Returns a cluster whose user has sent several friend requests to each of many addresses.
pub(crate) async fn fill(fresh: &Fresh) -> Cluster {
    let own = Cluster::open(fresh, 1).await;
    let alice = user(11, 1, &[1]);
    let batch = |number| {
        let request = Request::direct(&alice, address(number));
        let submissions = (0..EVENTS).map(|_| request.submission(Operation::AddFriend, b"", 1));
        own.site.batch_at(Version(0), submissions.collect())
    };
    let batches: Vec<_> = (0..super::PAIRS).map(batch).collect();
    // Few at once: they are signed within the server's limit for idle transactions.
    for some in batches.chunks(5) {
        for outcome in append::commit(&own.site.database, some, now_ns()).await.unwrap() {
            assert!(matches!(outcome, ConversationOutcome::Done { .. }), "{outcome:?}");
        }
    }
    own
}

pub(crate) async fn chat(own: &Cluster) {
    let empty = Fresh::new(Engine::Sqlite).await;
    let other = Cluster::open(&empty, 2).await;
    let alice = user(11, 1, &[1]);
    let bob = user(12, 1, &[2]);
    let chat = own.befriend(&alice, &other, &bob).await;
    let both = [&alice, &bob];
    let request = Request::direct(&alice, bob.address);
    let mid = own.send(&request, Operation::Message, b"text").await.mid();
    own.ship(&other, chat, &both).await;
    let reply = Request::direct(&bob, alice.address);
    other.send(&reply, Operation::React(mid), b"reaction").await;
    let resent = Request {
        client_id: Some(1),
        ..reply
    };
    other.send(&resent, Operation::Message, b"may have a twin").await;
    own.send(&request, Operation::Revoke(mid), b"").await;
    other.ship(own, chat, &both).await;
    while erase::remove_conversation(&own.site.database, EPOCH, &chat.id())
        .await
        .unwrap()
        != Removal::Done
    {}
}
