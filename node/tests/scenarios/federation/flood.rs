//! A peer that sends faster than its quota.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

use crate::support::eventually;
use crate::support::federation::test_peer::{TestPeer, shipment};
use crate::support::federation::users::{Master, join};
use crate::support::federation::{ALPHA, Federation};
use crate::support::raw::Raw;
use futures::{Stream, StreamExt as _, stream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_core::conversation::EventRef;
use tim_federation::{Conversation, Scope};
use tim_proto::border::v1::shipment_result::Status;
use tim_proto::federation::v1::ShipRequest;
use tim_proto::federation::v1::events_client::EventsClient;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

const ALICE: Master = Master(1);
/// A user of the peer.
const MALLORY: Master = Master(3);

/// Returns consecutive messages to Alice, one per request.
fn messages(peer: &TestPeer, mut heads: Vec<EventRef>, count: u64) -> Vec<ShipRequest> {
    let request = |id| {
        let mut message = peer
            .draft(MALLORY, Scope::Direct(ALICE.address()), &heads)
            .message("flood");
        message.header.record = None;
        message.header.client_id = Some(message.header.mid.0.cast_signed());
        let message = peer.sign(message);
        heads = vec![message.id];
        let shipments = vec![shipment(&[&message])];
        ShipRequest { id, shipments }
    };
    (0..count).map(request).collect()
}

/// Sends the requests as fast as the cluster reads, and counts the answered ones.
fn send(
    peer: &TestPeer,
    requests: impl Stream<Item = ShipRequest> + Send + 'static,
) -> (Arc<AtomicU64>, AbortOnDropHandle<()>) {
    let (answered, mut client) = (
        Arc::new(AtomicU64::new(0)),
        EventsClient::new(peer.channel.clone()),
    );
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
    let (mut bob, mut dave) = (
        net[ALPHA].login(0, "bob").await,
        net[ALPHA].login(0, "dave").await,
    );
    bob.offline().await;
    dave.offline().await;
    (bob, dave, id)
}

/// Sends a local message, and returns the time until it is delivered.
async fn deliver((bob, dave, id): &mut (Raw, Raw, String)) -> Duration {
    let begun = Instant::now();
    bob.say(id, "local").await;
    assert_eq!(dave.text().await, "local");
    let latency = begun.elapsed();
    bob.message().await;
    latency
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
    let (answered, _task) = send(&peer, stream::repeat(messages(&peer, heads, 1).remove(0)));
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

/// Prints the local delivery latency while a peer is silent, sends new messages at its quota, and sends them 100 times as fast.
/// The three cases alternate. `TIM_TEST_QUOTA` sets the events per second (default 500).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement, which needs an idle machine"]
async fn full_measure_local_latency_during_a_flood() {
    const ROUNDS: usize = 5;
    const PHASE: Duration = Duration::from_secs(6);
    /// More requests than fit the connection's flow-control window.
    const BUFFERED: u64 = 5_000;
    let quota = std::env::var("TIM_TEST_QUOTA").map_or(500, |quota| quota.parse().unwrap());
    let net = start_with_quota(quota).await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let mut friends = local_friends(&net).await;
    let peer = TestPeer::connect(&net, ALPHA, 2).await;
    peer.befriend(MALLORY, &mut alice).await;
    alice.client.close().await;

    let mut cases = [0, 1, 100].map(|factor: u32| (factor, Vec::new(), 0));
    for _ in 0..ROUNDS {
        for (factor, latencies, stored) in &mut cases {
            let chat = Conversation::Direct(MALLORY.address(), ALICE.address());
            let heads = peer.heads_after(chat, &[]).await;
            let count = (quota * (PHASE.as_secs() + 3) * u64::from(*factor))
                .min(quota * (PHASE.as_secs() + 3) + BUFFERED);
            let requests = messages(&peer, heads, count);
            let (start, rate) = (Instant::now(), quota as f64 * f64::from(*factor));
            let paced = stream::iter(requests).then(move |request| async move {
                tokio::time::sleep_until(start + Duration::from_secs_f64(request.id as f64 / rate)).await;
                request
            });
            let (answered, task) = send(&peer, paced.take_until(tokio::time::sleep(PHASE)));
            while start.elapsed() < PHASE {
                latencies.push(deliver(&mut friends).await);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            *stored += answered.load(Ordering::Relaxed);
            // The buffered requests must not run into the next case. Then the quota refills.
            task.await.unwrap();
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
    for (factor, mut latencies, stored) in cases {
        latencies.sort_unstable();
        let [p50, p99] = [50, 99].map(|rank| latencies[latencies.len() * rank / 100].as_micros());
        let rate = stored / (ROUNDS as u64 * PHASE.as_secs());
        println!("peer at {factor} x {quota}/s: stored {rate}/s, local p50 {p50} us, p99 {p99} us");
    }
}
