//! A restore of either host is repaired at once, long before the hourly sync and sweep.

use super::{ALICE, Pass, friend_at, partners, start};
use crate::support::eventually;
use crate::support::federation::users::{Master, Owner, join_with_standby};
use crate::support::federation::{ALPHA, BETA, Backup, Federation, GAMMA};
use crate::support::messenger::request;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_core::border::account::AccountRecord;
use tim_proto::federation::v1::hosting_client::HostingClient;
use tim_proto::federation::v1::{StandbyRequest, SyncAccountRequest};
use tim_wire::extension::{op, standby};

/// The control group has a database's new high-water mark within this time, so that its loss is a rewind.
const MARK_SAVED: Duration = Duration::from_secs(15);

#[tim_macros::boxed]
async fn restore(net: &mut Federation, site: usize, backup: &Backup) {
    net[site].advance(MARK_SAVED).await;
    net.restore(site, backup);
    net.run(site).await;
}

#[tim_macros::scenario]
async fn restored_standby_gets_newer_users_and_conversations_before_it_is_active() {
    let mut net = partners(2);
    let (mut owner, mut alice) = start(&mut net).await;
    let of_alice = Pass::issue(&net, &mut owner, "laptop").await;
    let backup = net.backup(BETA);
    let bob = friend_at(&net, ALPHA, &mut alice).await;
    alice.send(&bob.id, "newer").await;
    let (mut later, _carol) = join_with_standby(&net, (ALPHA, BETA), "carol", Master(3)).await;
    let of_carol = Pass::issue(&net, &mut later, "laptop").await;
    net.nothing_owed().await;

    net[BETA].advance(MARK_SAVED).await;
    net.restore(BETA, &backup);
    owner.until_standby(standby::COPYING).await;
    net.run(BETA).await;
    owner.until_standby(standby::ACTIVE).await;
    later.until_standby(standby::ACTIVE).await;
    net.kill(ALPHA);
    assert!(of_carol.log_in(&net, BETA).await.is_some());
    let mut guest = of_alice.log_in(&net, BETA).await.unwrap();
    assert_eq!(guest.history(&bob.id).await, ["newer"]);
}

#[tim_macros::scenario]
async fn restored_home_gets_newer_friends_and_rooms_from_the_standby() {
    let mut net = partners(3);
    let (owner, mut alice) = start(&mut net).await;
    let backup = net.backup(ALPHA);
    let mut bob = friend_at(&net, GAMMA, &mut alice).await;
    let room = bob.create_room().await;
    bob.pull(&room, &mut alice).await;
    for chat in [&bob.id, &room] {
        alice.send(chat, "newer").await;
    }
    net[ALPHA].advance(Duration::from_secs(2)).await;
    net.nothing_owed().await;
    net.kill(GAMMA);

    restore(&mut net, ALPHA, &backup).await;
    let mut owner = Owner::log_in(&net, ALPHA, ("alice", &owner.id)).await;
    let mut alice = owner.open("phone").await;
    eventually("both conversations are listed", async || {
        let list = alice.client.call(request(op::CONVERSATIONS)).await.conversations;
        list.into_iter()
            .flatten()
            .filter(|one| one.unread == 0 && one.preview.is_some())
            .count()
            == 2
    })
    .await;
    for chat in [&bob.id, &room] {
        eventually("the message is back", async || {
            alice.history(chat).await == ["newer"]
        })
        .await;
    }
}

#[tim_macros::scenario]
async fn restored_home_revives_no_standby_credential_of_a_deleted_account() {
    let mut net = partners(2);
    let (mut owner, _alice) = start(&mut net).await;
    let revoked = Pass::issue(&net, &mut owner, "laptop").await;
    let backup = net.backup(ALPHA);
    let mut deletion = request(op::DELETE_ACCOUNT);
    deletion.password = Some("secret".to_owned());
    owner.client.call(deletion).await;
    let has_guests = |count: u64| move |status: &serde_json::Value| status["partners"][0]["guests"] == count;
    net.until(BETA, "the guest is erased", has_guests(0)).await;

    net[ALPHA].advance(MARK_SAVED).await;
    net.restore(ALPHA, &backup);
    // A replay would delete the account again.
    net[ALPHA].lose_withdrawal_log();
    net.run(ALPHA).await;
    net.until(BETA, "the address is a guest again", has_guests(1))
        .await;
    let mut owner = Owner::log_in(&net, ALPHA, ("alice", &owner.id)).await;
    Pass::issue(&net, &mut owner, "tablet").await;
    assert!(revoked.log_in(&net, BETA).await.is_none());
}

#[tim_macros::scenario]
async fn key_version_from_a_fast_clock_is_retried_with_backoff() {
    let mut net = partners(2);
    let (mut owner, _alice) = start(&mut net).await;
    Pass::issue(&net, &mut owner, "laptop").await;
    net.until_synced(ALPHA).await;
    let request = |key_version| SyncAccountRequest {
        record: ALICE.record(1, &[net.id(ALPHA), net.id(BETA)]),
        account: AccountRecord::new(ALICE.address().account(), 0, String::new(), Vec::new())
            .encode()
            .into(),
        standby: Some(StandbyRequest {
            credential_key: vec![7; 32].into(),
            key_version,
            ..Default::default()
        }),
        ..Default::default()
    };
    let tomorrow_ms = i64::try_from(tim_environment::clock::unix_time().as_millis()).unwrap() + 86_400_000;
    let channel = net.dial(net.seed(ALPHA), BETA).await.unwrap();
    let mut client = HostingClient::new(channel);
    client.sync_account(request(tomorrow_ms)).await.unwrap();

    // A new device queues a sync. Each one carries the address's record.
    let mut tablet = owner.open("tablet").await;
    let record = ALICE.record(1, &[net.id(ALPHA), net.id(BETA)]);
    let syncs = || {
        net.traffic(ALPHA, BETA)
            .windows(record.len())
            .filter(|bytes| *bytes == record)
            .count()
    };
    net[ALPHA].advance(Duration::from_secs(16)).await;
    let earlier = syncs();
    net[ALPHA].advance(Duration::from_secs(16)).await;
    assert!(
        (1..=10).contains(&(syncs() - earlier)),
        "{earlier}, then {}",
        syncs()
    );
    tablet.client.ping().await;

    for site in [ALPHA, BETA] {
        net[site].nodes[0].clock_step.fetch_add(86_401, Ordering::Relaxed);
    }
    net[ALPHA].advance(Duration::from_secs(5)).await;
    let mut owner = Owner::log_in(&net, ALPHA, ("alice", &owner.id)).await;
    Pass::issue(&net, &mut owner, "laptop").await;
}
