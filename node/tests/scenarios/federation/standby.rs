//! A standby is reported as ready only if it could take over, and then serves its guests as their home does.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

mod lost_home;
mod push;
mod restores;
mod vaults;

use super::files::{assert_downloads, send};
use super::partners::{Pass, rows};
use crate::support::eventually;
use crate::support::federation::users::{Master, Owner, User, befriend, join, join_with_standby};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::messenger::request;
use futures::future::LocalBoxFuture;
use std::time::Duration;
use tim_catalogue::node::PARTNER_NOT_READY;
use tim_wire::extension::{TimRequest, event, hosting, op, standby};
use tim_wire::{Command, TimPresence};

const ALICE: Master = Master(1);
const BOB: Master = Master(2);

/// Returns clusters that do not run yet. Alpha allows ten sessions, and its partner beta only one.
fn partners(count: usize) -> Federation {
    let mut net = Federation::prepare(&vec![1; count]);
    "[sessions]\nper_account_max = 10\n".clone_into(&mut net[ALPHA].extra);
    for site in BETA..count {
        "[limits]\nfailed_logins_per_address_per_minute = 0\n".clone_into(&mut net[site].extra);
    }
    net.pair(ALPHA, BETA);
    net
}

/// Starts the clusters. Alice uses alpha, and beta is her standby.
fn start(net: &mut Federation) -> LocalBoxFuture<'_, (Owner, User)> {
    Box::pin(async move {
        net.run_all().await;
        net.until_partner(ALPHA, BETA, "active").await;
        let (mut owner, alice) = join_with_standby(net, (ALPHA, BETA), "alice", ALICE).await;
        owner.until_standby(standby::ACTIVE).await;
        (owner, alice)
    })
}

/// Adds Bob as Alice's friend.
fn friend_at<'a>(net: &'a Federation, site: usize, alice: &'a mut User) -> LocalBoxFuture<'a, User> {
    Box::pin(async move {
        let (_, mut bob) = join(net, site, "bob", BOB).await;
        befriend(alice, &mut bob).await;
        bob
    })
}

#[tim_macros::scenario]
async fn standby_is_not_active_while_it_is_down() {
    let mut net = partners(2);
    let (mut owner, _alice) = start(&mut net).await;
    assert_eq!(owner.network().await.unreachable, None);
    net.kill(BETA);
    owner.until_standby(standby::COPYING).await;
    let unreachable = owner.network().await.unreachable;
    assert_eq!(unreachable, Some(vec![net.id(BETA).to_string()]));
    net.run(BETA).await;
    owner.until_standby(standby::ACTIVE).await;
}

#[tim_macros::scenario]
async fn user_and_administrator_learn_of_files_that_the_standby_refuses() {
    for (limit, remedy) in [
        (None, "attachment store"),
        (Some("file_bytes_max = 2000"), "file_bytes_max"),
    ] {
        let mut net = partners(2);
        net[ALPHA].enable_attachments("");
        limit.inspect(|limit| net[BETA].enable_attachments(limit));
        let (mut owner, mut alice) = start(&mut net).await;
        let bob = friend_at(&net, ALPHA, &mut alice).await;
        let pass = Pass::issue(&net, &mut owner, "laptop").await;
        let file = send(&net[ALPHA], &mut alice, &bob.id, vec![7; 3_000]).await;
        owner.until_standby(standby::FULL).await;
        let obstacle = owner.network().await.files_obstacle.unwrap();
        assert!(
            obstacle.contains(remedy) && obstacle.contains("failover"),
            "{obstacle}"
        );
        net.until_cause(ALPHA, PARTNER_NOT_READY.code, remedy).await;

        net.kill(BETA);
        net[BETA].enable_attachments("");
        net[BETA].write_configs();
        net.run(BETA).await;
        owner.until_standby(standby::ACTIVE).await;
        net.kill(ALPHA);
        let mut guest = pass.log_in(&net, BETA).await.unwrap();
        assert_downloads(&net[BETA], &mut guest, &bob.id, &file).await;
    }
}

#[tim_macros::scenario]
async fn guest_keeps_the_session_limit_of_its_home() {
    let mut net = partners(2);
    "[sessions]\nper_account_max = 2\nlogin_interval_seconds = 0\n".clone_into(&mut net[ALPHA].extra);
    net[BETA].extra += "[sessions]\nlogin_interval_seconds = 0\n";
    let (mut owner, _alice) = start(&mut net).await;
    let mut passes = Vec::new();
    for device in ["laptop", "tablet", "watch"] {
        passes.push(Pass::issue(&net, &mut owner, device).await);
    }
    net.kill(ALPHA);
    let mut first = passes[0].log_in(&net, BETA).await.unwrap();
    let mut second = passes[1].log_in(&net, BETA).await.unwrap();
    net[BETA].advance(Duration::from_secs(2)).await;
    first.client.call(request(op::DEVICES)).await;
    let _third = passes[2].log_in(&net, BETA).await.unwrap();
    while first.client.next().await.is_some() {}
    second.client.call(request(op::DEVICES)).await;
}

#[tim_macros::scenario]
async fn address_is_offline_only_once_it_has_left_both_hosts() {
    let mut net = partners(2);
    let (mut owner, mut alice) = start(&mut net).await;
    let mut bob = friend_at(&net, ALPHA, &mut alice).await;
    let credential = alice.client.call(request(op::STANDBY_CREDENTIAL)).await.token;
    let pass = Pass("phone", credential.unwrap());
    net.until_synced(ALPHA).await;
    net.nothing_owed().await;
    let mut guest = pass.log_in(&net, BETA).await.unwrap();
    alice.client.close().await;
    net[ALPHA].advance(Duration::from_secs(15)).await;
    let marker = TimPresence {
        show: Some(3),
        ..TimPresence::default()
    };
    guest
        .client
        .send_struct(Command::BroadcastPresence, &marker)
        .await;
    loop {
        let seen = bob.client.presence().await;
        assert_eq!(seen.offline, None);
        if seen.show == marker.show {
            break;
        }
    }
    guest.client.close().await;
    while bob.client.presence().await.offline.is_none() {}
    owner.until_standby(standby::ACTIVE).await;
}

/// Alice replaces beta with gamma, which alpha cannot reach.
fn change_standby() -> LocalBoxFuture<'static, (Federation, Owner, User, User)> {
    Box::pin(async move {
        let mut net = partners(3);
        net.pair(ALPHA, GAMMA);
        let (mut owner, mut alice) = start(&mut net).await;
        let bob = friend_at(&net, ALPHA, &mut alice).await;
        alice.send(&bob.id, "kept").await;
        let pass = Pass::issue(&net, &mut owner, "laptop").await;
        net[ALPHA].advance(Duration::from_secs(2)).await;
        let mut guest = pass.log_in(&net, BETA).await.unwrap();
        let mut tablet = owner.open("tablet").await;
        net.cut(ALPHA, GAMMA);
        choose_standby(&mut owner, 2, net.id(GAMMA)).await;
        let names_no_chat = |one: &tim_wire::extension::TimEvent| {
            one.kind == event::CHANGED && one.peer.is_none() && one.room.is_none()
        };
        tablet.client.event_where(names_no_chat).await;

        guest.client.logged_out().await;
        net[BETA].advance(Duration::from_secs(10)).await;
        assert!(pass.log_in(&net, BETA).await.is_none());
        assert_ne!(rows(&net, BETA, "tim_signed_event"), 0);
        (net, owner, alice, bob)
    })
}

async fn choose_standby(owner: &mut Owner, version: u64, partner: tim_federation::ClusterId) {
    let join = TimRequest {
        with_standby: Some(true),
        ..owner.join_request(ALICE, version, &[owner.cluster, partner])
    };
    owner.client.call(join).await;
}

#[tim_macros::scenario]
async fn former_standby_keeps_its_copy_until_the_new_one_has_it() {
    let (net, mut owner, _alice, _bob) = change_standby().await;
    net.heal(ALPHA, GAMMA);
    owner.until_standby(standby::ACTIVE).await;
    eventually("beta erases its copy", async || {
        rows(&net, BETA, "tim_signed_event") == 0
    })
    .await;
}

#[tim_macros::scenario]
async fn former_standby_that_is_chosen_again_copies_what_it_has_missed() {
    let (mut net, mut owner, mut alice, bob) = change_standby().await;
    alice.send(&bob.id, "missed").await;
    choose_standby(&mut owner, 3, net.id(BETA)).await;
    owner.until_standby(standby::ACTIVE).await;
    let pass = Pass::issue(&net, &mut owner, "laptop").await;
    net.kill(ALPHA);
    let mut guest = pass.log_in(&net, BETA).await.unwrap();
    assert_eq!(guest.history(&bob.id).await.len(), 2);
}

#[tim_macros::scenario]
async fn user_returns_to_the_former_standby_if_the_home_is_lost_during_a_change() {
    let (mut net, _owner, _alice, bob) = change_standby().await;
    net.kill(ALPHA);
    let mut owner = Owner::register(&net, BETA, "alice").await;
    let join = owner.join_request(ALICE, 3, &[owner.cluster]);
    owner.client.call(join).await;
    owner.until_state(Some(hosting::ACTIVE)).await;
    net[BETA].advance(Duration::from_secs(10)).await;
    let mut alice = owner.open("phone").await;
    assert!(alice.client.call(request(op::KEYS)).await.vault.is_some());
    assert_eq!(alice.history(&bob.id).await, ["kept"]);
}
