//! The storage budget of an account and the ceiling for files, on two nodes.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::messenger::with_peer;
use crate::support::people::OPEN;
use crate::support::person::{Person, direct};
use std::time::Duration;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::business::{BLOCK_ROSTER, BLOCK_ROSTER_LIST, LEAVE_ROOM};
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Command, TimMessage};

const BUDGET: usize = 100_000;
/// Three such messages fit.
const LARGE: usize = 30_000;
/// Longer than a count or a measurement is reused.
const STALE: Duration = Duration::from_secs(12);

/// Returns a message whose text differs for each ID from 0 to 9.
fn message(to: &str, id: i64, bytes: usize) -> TimMessage {
    TimMessage {
        id: Some(id),
        ..direct(to, NORMAL, None, &id.to_string().repeat(bytes))
    }
}

async fn is_over_budget(sender: &mut Person, message: &TimMessage) {
    let error = sender.ack_of(Command::Message, message).await.error.unwrap();
    let info = error.info.unwrap();
    assert_eq!(error.code, Some(4111), "{info}");
    assert!(info.starts_with("TIM-P152") && info.contains("limits.stored_bytes_per_account_max"));
}

async fn delivers(sender: &mut Person, receiver: &mut Person, id: i64, bytes: usize) -> i64 {
    let echo = sender.echo_of(&message(&receiver.id, id, bytes)).await;
    receiver.skip_to_text(&echo.data_string.unwrap()).await;
    echo.mid.unwrap()
}

async fn used_bytes(it: &Administered, account: &str) -> usize {
    it.cluster.advance(STALE).await;
    let (status, usage) = it.get(0, &format!("/accounts/{account}/storage")).await;
    assert!(status == 200 && usage["current"] == true, "{usage}");
    usage["usedBytes"].as_u64().unwrap() as usize
}

/// Returns the error's text.
async fn reserve_file(owner: &mut Person, size: i64) -> Option<String> {
    let upload = TimRequest {
        name: Some("notes.txt".to_owned()),
        media_type: Some("text/plain".to_owned()),
        size: Some(size),
        ..with_peer(op::UPLOAD, &owner.id)
    };
    owner.try_call(upload).await.error?.info
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn senders_pay_for_what_is_stored_and_files_stop_at_the_ceiling() {
    let cluster = TestCluster::prepare(2, &["d0", "d1"]).with_attachments("total_bytes_max = 1000");
    let limits = format!("[limits]\nstored_bytes_per_account_max = {BUDGET}");
    let it = Administered::start_on(cluster, &limits).await;
    let cluster = &it.cluster;
    cluster.see_each_other(2).await;
    let mut alice = cluster.person(0, "alice").await;
    let mut bob = cluster.person(1, "bob").await;
    let alice_id = alice.id.clone();
    let eve_id = cluster.register(0, "eve").await;
    let room = bob.new_room(OPEN, &[alice_id.as_str()]).await;
    alice.befriend(&mut bob).await;

    // Neither refused nor received messages count.
    for id in 1..=4 {
        let refused = alice
            .is_refused(Command::Message, &message(&eve_id, id, LARGE))
            .await;
        assert_eq!(refused, 4105);
    }
    delivers(&mut bob, &mut alice, 9, LARGE).await;
    let first = delivers(&mut alice, &mut bob, 1, LARGE).await;
    delivers(&mut alice, &mut bob, 2, LARGE).await;
    let third = delivers(&mut alice, &mut bob, 3, LARGE).await;
    is_over_budget(&mut alice, &message(&bob.id, 4, LARGE)).await;

    // The other node shares the budget, and a retry needs none.
    alice.close().await;
    let free = BUDGET - used_bytes(&it, &alice_id).await;
    let mut alice = cluster.person_with_id(1, "alice", &alice_id).await;
    is_over_budget(&mut alice, &message(&bob.id, 4, LARGE)).await;
    let retried = alice.echo_of(&message(&bob.id, 3, LARGE)).await;
    assert_eq!(retried.mid, Some(third));

    // This leaves less than the smallest message needs.
    delivers(&mut alice, &mut bob, 5, free - 1_100).await;
    is_over_budget(&mut alice, &message(&bob.id, 6, 1)).await;
    alice.performs(LEAVE_ROOM, &room, None).await;
    alice.performs(BLOCK_ROSTER, &eve_id, None).await;
    assert_eq!(alice.list(BLOCK_ROSTER_LIST, "").await, [eve_id]);
    alice.revoke(&bob.id, first).await;
    delivers(&mut alice, &mut bob, 7, LARGE / 2).await;
    assert!(used_bytes(&it, &alice_id).await < BUDGET);

    assert_eq!(reserve_file(&mut bob, 950).await, None);
    cluster.advance(STALE).await;
    let refused = reserve_file(&mut alice, 51).await.unwrap();
    assert!(refused.starts_with("TIM-P153") && refused.contains("attachments.total_bytes_max"));
    cluster.until_text(0, "/status", "TIM-N190").await;
    cluster
        .until_text(0, "/metrics", "tim_storage_ceiling_usage")
        .await;
}
