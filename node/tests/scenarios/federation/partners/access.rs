//! One list of devices, and the terms on which a standby serves a guest. The reference model's withdrawals
//! cover the other ways in which an address's access ends.

use super::{ALICE, BOB, Pass, remove_device};
use crate::support::eventually;
use crate::support::federation::users::{
    Owner, User, assert_error, befriend, join, join_with_standby, token_login,
};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::messenger::request;
use crate::support::person::direct;
use crate::support::provider::with_credential;
use crate::support::raw::Raw;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::protocol::GUEST_UNCONFIRMED;
use tim_wire::extension::{op, standby};
use tim_wire::structs::operation::BURN;
use tim_wire::{Command, Encoding, TimAuth};

const SESSIONS: &str = "[sessions]\nper_account_max = 10\n";
const OUTAGE_SECONDS: u32 = 60;

/// Returns each listed ID, and whether it is the caller's.
async fn listed(client: &mut Raw) -> BTreeMap<String, bool> {
    let devices = client.call(request(op::DEVICES)).await.devices.unwrap();
    let listed: BTreeMap<String, bool> = devices.iter().map(|one| (one.id.clone(), one.current)).collect();
    assert_eq!(listed.len(), devices.len(), "{devices:?}");
    listed
}

/// A device that has logged in as Alice with its credential, and then as her address.
struct Laptop {
    auth: TimAuth,
    local: Raw,
    address: Raw,
}

impl Laptop {
    async fn open(net: &Federation) -> Self {
        let port = net[ALPHA].port(0);
        let mut first = Raw::messenger(port, "alice", Some("laptop"), Encoding::Thrift).await;
        let credential = first.call(request(op::DEVICE_CREDENTIAL)).await.token.unwrap();
        first.close().await;
        let auth = with_credential(&credential, "laptop");
        let mut local = Raw::logged_in(port, &auth).await;
        let token = local.call(request(op::ADDRESS_TOKEN)).await.token.unwrap();
        let (address, ack) = token_login(port, &token, "laptop").await;
        assert!(ack.ok, "{ack:?}");
        Self { auth, local, address }
    }
}

async fn partners(outage_seconds: u32, home: &str) -> (Federation, Owner, User) {
    let mut net = Federation::prepare(&[1, 1]);
    net[ALPHA].extra = format!("{SESSIONS}{home}");
    net[BETA].extra = format!("{SESSIONS}[limits]\nfailed_logins_per_address_per_minute = 0\n");
    net.configure(ALPHA, |site| site.standby_outage_seconds = outage_seconds);
    net.pair(ALPHA, BETA);
    net.run_all().await;
    net.until_partner(ALPHA, BETA, "active").await;
    let (mut owner, alice) = join_with_standby(&net, (ALPHA, BETA), "alice", ALICE).await;
    owner.until_standby(standby::ACTIVE).await;
    (net, owner, alice)
}

#[tim_macros::scenario]
async fn account_and_address_have_one_list_of_devices() {
    let mut net = Federation::prepare(&[1]);
    net[ALPHA].extra = SESSIONS.to_owned();
    net.run_all().await;
    let (mut owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let _other = join(&net, ALPHA, "bob", BOB).await;
    for is_from_address in [true, false] {
        let mut laptop = Laptop::open(&net).await;
        let seen_by = |own| {
            ["laptop", "owner", "phone"]
                .map(|id| (id.to_owned(), id == own))
                .into()
        };
        assert_eq!(listed(&mut owner.client).await, seen_by("owner"));
        assert_eq!(listed(&mut alice.client).await, seen_by("phone"));
        assert_eq!(listed(&mut laptop.address).await, seen_by("laptop"));

        let remover = if is_from_address {
            &mut alice.client
        } else {
            &mut owner.client
        };
        remover.call(remove_device("laptop")).await;
        assert!(!listed(remover).await.contains_key("laptop"));
        laptop.local.logged_out().await;
        laptop.address.logged_out().await;
        assert!(!Raw::attempt(net[ALPHA].port(0), &laptop.auth).await.1.ok);
    }
}

#[tim_macros::scenario]
async fn removal_during_an_outage_ends_the_local_login_even_if_the_device_reaches_the_home_first() {
    let (mut net, mut owner, _alice) = partners(0, "").await;
    let tablet = Pass::issue(&net, &mut owner, "tablet").await;
    let laptop = Laptop::open(&net).await;
    let mut guest = tablet.log_in(&net, BETA).await.unwrap();
    eventually("the standby knows the laptop", async || {
        listed(&mut guest.client).await.contains_key("laptop")
    })
    .await;
    net.kill(ALPHA);
    guest.client.call(remove_device("laptop")).await;

    // After a day, a login would normally be recorded, and so be newer than the removal.
    net.isolate(ALPHA);
    net.run(ALPHA).await;
    advance_clocks(&net, 2);
    let port = net[ALPHA].port(0);
    let mut local = Raw::logged_in(port, &laptop.auth).await;
    let token = local.call(request(op::ADDRESS_TOKEN)).await.token.unwrap();
    let (mut address, ack) = token_login(port, &token, "laptop").await;
    assert!(ack.ok, "{ack:?}");

    net.reconnect(ALPHA);
    advance_clocks(&net, 1);
    local.logged_out().await;
    address.logged_out().await;
    assert!(!Raw::attempt(port, &laptop.auth).await.1.ok);
}

fn advance_clocks(net: &Federation, days: i64) {
    for site in [ALPHA, BETA] {
        let step = &net[site].nodes[0].clock_step;
        step.fetch_add(days * 86_400, Ordering::Relaxed);
    }
}

#[tim_macros::scenario]
async fn standby_serves_a_guest_for_as_long_as_its_home_allows() {
    let (net, mut owner, _alice) = partners(OUTAGE_SECONDS, "").await;
    let pass = Pass::issue(&net, &mut owner, "laptop").await;
    let outage = Duration::from_secs(OUTAGE_SECONDS.into());
    net[BETA].advance(outage + outage / 4).await;
    let mut guest = pass.log_in(&net, BETA).await.unwrap();

    net.isolate(ALPHA);
    net[BETA].advance(outage / 2).await;
    assert!(listed(&mut guest.client).await["laptop"]);
    net[BETA].advance(outage / 2).await;
    let (_, ack) = Raw::attempt(net[BETA].port(0), &with_credential(&pass.1, pass.0)).await;
    assert!(
        format!("{:?}", ack.error).contains(GUEST_UNCONFIRMED.code),
        "{ack:?}"
    );
    net[BETA].advance(Duration::from_secs(45)).await;
    while guest.client.next().await.is_some() {}

    net.reconnect(ALPHA);
    eventually("the credential works again", async || {
        pass.log_in(&net, BETA).await.is_some()
    })
    .await;
}

#[tim_macros::scenario]
async fn standby_refuses_an_erasure_that_the_home_forbids() {
    let (net, mut owner, mut alice) = partners(0, "[accounts]\nerase_others_messages = false\n").await;
    let (_, mut bob) = join(&net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    let from_bob = bob.send(&alice.id, "kept").await;
    let from_alice = alice.send(&bob.id, "erased").await;
    bob.message_where(|message| message.mid == Some(from_alice)).await;
    let pass = Pass::issue(&net, &mut owner, "laptop").await;
    let mut guest = pass.log_in(&net, BETA).await.unwrap();

    let burn = direct(&bob.id, BURN, Some(from_bob), "");
    let refused = guest.client.ack_of(Command::BurnMessage, &burn).await;
    assert_error(refused.error, "erase_others_messages");
    let burn = direct(&alice.id, BURN, Some(from_alice), "");
    assert!(bob.client.ack_of(Command::BurnMessage, &burn).await.ok);
}

#[tim_macros::scenario]
async fn connected_device_keeps_its_credential_beyond_30_days() {
    let (net, mut owner, mut alice) = partners(0, "").await;
    let away = Pass::issue(&net, &mut owner, "laptop").await;
    let credential = alice.client.call(request(op::STANDBY_CREDENTIAL)).await.token;
    let connected = Pass("phone", credential.unwrap());
    advance_clocks(&net, 31);
    eventually("the credential is refused", async || {
        away.log_in(&net, BETA).await.is_none()
    })
    .await;
    assert!(connected.log_in(&net, BETA).await.is_some());
}
