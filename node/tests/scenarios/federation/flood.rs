//! A peer that sends faster than its quota.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::eventually;
use crate::support::federation::test_peer::{TestPeer, shipment};
use crate::support::federation::users::{Master, join};
use crate::support::federation::{ALPHA, Federation};
use crate::support::raw::Raw;
use futures::{Stream, stream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tim_core::conversation::EventRef;
use tim_federation::Scope;
use tim_proto::border::v1::shipment_result::Status;
use tim_proto::federation::v1::ShipRequest;
use tim_proto::federation::v1::events_client::EventsClient;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

const ALICE: Master = Master(1);
/// A user of the peer.
const MALLORY: Master = Master(3);

/// Returns a request with one message to Alice.
fn request(peer: &TestPeer, heads: &[EventRef]) -> ShipRequest {
    let mut message = peer
        .draft(MALLORY, Scope::Direct(ALICE.address()), heads)
        .message("flood");
    message.header.record = None;
    message.header.client_id = Some(message.header.mid.0.cast_signed());
    let message = peer.sign(message);
    let shipments = vec![shipment(&[&message])];
    ShipRequest { id: 0, shipments }
}

/// Sends the requests as fast as the cluster reads, and counts the answered ones.
fn send(
    peer: &TestPeer,
    requests: impl Stream<Item = ShipRequest> + Send + 'static,
) -> (Arc<AtomicU64>, AbortOnDropHandle<()>) {
    let answered = Arc::new(AtomicU64::new(0));
    let mut client = EventsClient::new(peer.channel.clone());
    let count = Arc::clone(&answered);
    let task = tokio::spawn(async move {
        let mut responses = Box::pin(client.ship(requests)).await.unwrap().into_inner();
        while let Some(response) = responses.message().await.unwrap() {
            assert_eq!(response.results[0].status(), Status::Present);
            count.fetch_add(1, Ordering::Relaxed);
        }
    });
    (answered, AbortOnDropHandle::new(task))
}

/// Two local friends who are logged in, and the second one's ID.
async fn local_friends(net: &Federation) -> (Raw, Raw, String) {
    let (_, id) = net[ALPHA].friends("bob", "dave").await;
    let mut bob = net[ALPHA].login(0, "bob").await;
    let mut dave = net[ALPHA].login(0, "dave").await;
    bob.offline().await;
    dave.offline().await;
    (bob, dave, id)
}

/// Sends a local message, and waits for its delivery and its echo.
async fn deliver((bob, dave, id): &mut (Raw, Raw, String)) {
    bob.say(id, "local").await;
    assert_eq!(dave.text().await, "local");
    bob.message().await;
}

async fn start_with_quota(events_per_second: u64) -> Federation {
    let mut net = Federation::prepare(&[1]);
    net.configure(ALPHA, |site| {
        site.limits = format!("events_per_second = {events_per_second}")
    });
    net.run_all().await;
    net
}

#[tim_macros::scenario]
async fn flooding_peer_is_held_to_its_quota_while_local_chat_continues() {
    const QUOTA: u64 = 20;
    let net = start_with_quota(QUOTA).await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let mut friends = local_friends(&net).await;
    let begun = Instant::now();
    let peer = TestPeer::connect(&net, ALPHA, 2).await;
    let heads = peer.befriend(MALLORY, &mut alice).await;
    let (answered, _task) = send(&peer, stream::repeat(request(&peer, &heads)));
    eventually("the flood outlasts its burst", async || {
        deliver(&mut friends).await;
        answered.load(Ordering::Relaxed) >= 3 * QUOTA
    })
    .await;
    // A slow machine only loosens this bound: the burst, and the quota for each second begun.
    let answered = answered.load(Ordering::Relaxed);
    assert!(answered <= QUOTA * (begun.elapsed().as_secs() + 2), "{answered}");
    assert_eq!(alice.history(&MALLORY.address().to_string()).await, ["flood"]);
}
