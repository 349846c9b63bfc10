//! Partners: credentials at a standby, quotas, and the end of a partnership.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

mod access;
mod recovery;

use crate::support::administered::make_token;
use crate::support::eventually;
use crate::support::federation::users::{
    Master, Owner, User, assert_error, befriend, join, join_with_standby,
};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::messenger::{messenger_auth, request};
use crate::support::raw::Raw;
use futures::future::LocalBoxFuture;
use serde_json::json;
use std::time::Duration;
use tim_catalogue::node::{PARTNER_NOT_READY, REMOTE_STORAGE_FULL};
use tim_core::border::account::AccountRecord;
use tim_proto::federation::v1::hosting_client::HostingClient;
use tim_proto::federation::v1::sync_account_response::Refusal;
use tim_proto::federation::v1::{StandbyRequest, SyncAccountRequest, SyncAccountResponse};
use tim_wire::extension::{TimRequest, login, op, standby};

const ALICE: Master = Master(1);
const BOB: Master = Master(2);
const CAROL: Master = Master(3);

/// A device, and its credential for the standby.
pub(super) struct Pass(pub(super) &'static str, pub(super) String);

impl Pass {
    /// Logs in at the first host, and waits until the standby accepts the credential.
    pub(super) async fn issue(net: &Federation, owner: &mut Owner, device: &'static str) -> Self {
        let mut user = owner.open(device).await;
        let pass = Self(
            device,
            user.client
                .call(request(op::STANDBY_CREDENTIAL))
                .await
                .token
                .unwrap(),
        );
        user.client.close().await;
        eventually("the standby knows the device", async || {
            pass.log_in(net, BETA).await.is_some()
        })
        .await;
        pass
    }

    pub(super) async fn log_in(&self, net: &Federation, site: usize) -> Option<User> {
        let mut auth = messenger_auth("", Some(self.0));
        (auth.name, auth.pwd) = (None, None);
        auth.extend
            .get_or_insert_default()
            .insert(login::CREDENTIAL.to_owned(), self.1.clone());
        let (client, ack) = Raw::attempt(net[site].port(0), &auth).await;
        Some(User {
            id: ack.n.filter(|_| ack.ok)?,
            invitation: String::new(),
            inbox: [].into(),
            client,
        })
    }

    /// Checks that `revoke` ends the device's session at the standby, and its credential.
    fn assert_revoked_by<'a>(
        &'a self,
        net: &'a Federation,
        revoke: impl Future + 'a,
    ) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let mut session = self.log_in(net, BETA).await.unwrap();
            revoke.await;
            session.client.logged_out().await;
            eventually("the credential is refused", async || {
                self.log_in(net, BETA).await.is_none()
            })
            .await;
        })
    }
}

fn remove_device(id: &str) -> TimRequest {
    TimRequest {
        device: Some(id.to_owned()),
        ..request(op::REMOVE_DEVICE)
    }
}

pub(super) fn rows(net: &Federation, site: usize, table: &str) -> usize {
    let data = net[site].directory.path().join("data");
    crate::support::sqlite::sum(&data, &format!("SELECT COUNT(*) FROM {table}"))
}

/// Asks `callee` to be an address's standby, with the key of the cluster `caller`.
async fn send_standby_request(
    net: &Federation,
    caller: usize,
    callee: usize,
    master: Master,
    standby: StandbyRequest,
) -> Result<SyncAccountResponse, tonic::Status> {
    let account = AccountRecord::new(master.address().account(), 0, String::new(), Vec::new());
    let request = SyncAccountRequest {
        record: master.record(1, &[net.id(caller), net.id(callee)]),
        account: account.encode().into(),
        standby: Some(standby),
        is_guest: true,
        ..SyncAccountRequest::default()
    };
    let channel = net.dial(net.seed(caller), callee).await.unwrap();
    Ok(HostingClient::new(channel)
        .sync_account(request)
        .await?
        .into_inner())
}

async fn request_standby(
    net: &Federation,
    (caller, callee): (usize, usize),
    master: Master,
    is_deleted: bool,
) -> SyncAccountResponse {
    let standby = StandbyRequest {
        credential_key: vec![7; 32].into(),
        key_version: 1,
        is_deleted,
        ..StandbyRequest::default()
    };
    send_standby_request(net, caller, callee, master, standby)
        .await
        .unwrap()
}

#[tim_macros::scenario]
async fn standby_refuses_a_credential_key_without_a_version() {
    let mut net = Federation::prepare(&[1, 1]);
    net.pair(ALPHA, BETA);
    net.run_all().await;
    let standby = StandbyRequest {
        credential_key: vec![7; 32].into(),
        ..StandbyRequest::default()
    };
    let refusal = send_standby_request(&net, ALPHA, BETA, ALICE, standby)
        .await
        .unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::FailedPrecondition, "{refusal}");
    assert!(
        refusal.message().contains("upgrade the calling cluster"),
        "{refusal}"
    );
}

#[tim_macros::scenario]
async fn standby_accepts_a_credential_until_the_first_host_revokes_it() {
    let mut net = Federation::prepare(&[1, 1]);
    let (token, lines) = make_token("operator", "operate");
    let file = net[ALPHA].directory.path().join("administrators.toml");
    std::fs::write(&file, lines).unwrap();
    net[ALPHA].extra = format!("[admin]\ntokens_file = {file:?}\n[sessions]\nper_account_max = 2\n");
    net[BETA].extra = "[limits]\nfailed_logins_per_address_per_minute = 0\n".to_owned();
    net.pair(ALPHA, BETA);
    net.run_all().await;
    net.until_partner(ALPHA, BETA, "active").await;
    let (mut owner, mut alice) = join_with_standby(&net, (ALPHA, BETA), "alice", ALICE).await;
    owner.until_standby(standby::ACTIVE).await;
    let mut leave = request(op::LEAVE_NETWORK);
    leave.record = Some(ALICE.record(2, &[net.id(BETA)]));
    assert_error(
        owner.client.try_call(leave).await.error,
        "where you have no account",
    );

    let laptop = Pass::issue(&net, &mut owner, "laptop").await;
    assert!(Pass("phone", laptop.1.clone()).log_in(&net, BETA).await.is_none());
    // The partner has seen the credential, but can neither use it nor make the first host its own guest.
    for is_deleted in [false, true] {
        assert!(
            !request_standby(&net, (BETA, ALPHA), ALICE, is_deleted)
                .await
                .is_guest
        );
        assert!(laptop.log_in(&net, ALPHA).await.is_none());
    }
    laptop
        .assert_revoked_by(&net, alice.client.call(remove_device("laptop")))
        .await;
    let again = Pass::issue(&net, &mut owner, "laptop").await;
    assert!(laptop.log_in(&net, BETA).await.is_none(), "the ID has returned");
    again
        .assert_revoked_by(&net, owner.client.try_call(remove_device("laptop")))
        .await;

    let tablet = Pass::issue(&net, &mut owner, "tablet").await;
    let path = format!("/accounts/{}/block", owner.id);
    let block = net[ALPHA].admin_call(0, &token, ("PUT", &path), json!({"seconds": 600}));
    tablet.assert_revoked_by(&net, block).await;
    let (status, body) = net[ALPHA]
        .admin_call(0, &token, ("DELETE", &path), json!(null))
        .await;
    assert!(status < 300, "{body}");
    let mut owner = Owner::log_in(&net, ALPHA, ("alice", &owner.id)).await;
    let renewed = Pass::issue(&net, &mut owner, "tablet").await;
    assert!(tablet.log_in(&net, BETA).await.is_none());

    let mut deletion = request(op::DELETE_ACCOUNT);
    deletion.password = Some("secret".to_owned());
    renewed.assert_revoked_by(&net, owner.client.call(deletion)).await;
    net.until(BETA, "the guest is erased", |status| {
        status["partners"][0]["guests"] == 0
    })
    .await;
}

#[tim_macros::scenario]
async fn status_names_a_wrong_key_a_one_sided_partnership_and_a_full_quota() {
    let mut net = Federation::prepare(&[1, 1]);
    let border = format!("border = \"127.0.0.1:{}\"", net[BETA].nodes[0].border_port);
    net.list_partner(ALPHA, GAMMA, &border);
    net.list_partner(ALPHA, BETA, "");
    net.run_all().await;
    let code = PARTNER_NOT_READY.code;
    net.until_cause(ALPHA, code, "another cluster ID").await;
    net.until_cause(ALPHA, code, "does not list this cluster").await;
    assert_eq!(
        request_standby(&net, (ALPHA, BETA), CAROL, false).await.refusal(),
        Refusal::NotPartner
    );
    let (mut first, _alice) = join_with_standby(&net, (ALPHA, BETA), "alice", ALICE).await;
    assert_eq!(first.network().await.partners, None);
    first.until_standby(standby::ENDING).await;

    net.list_partner(BETA, ALPHA, "addresses_max = 1");
    first.until_standby(standby::ACTIVE).await;
    let (mut second, _bob) = join_with_standby(&net, (ALPHA, BETA), "bob", BOB).await;
    second.until_standby(standby::FULL).await;
    assert_eq!(
        request_standby(&net, (ALPHA, BETA), CAROL, false).await.refusal(),
        Refusal::Full
    );
    net.list_partner(BETA, ALPHA, "addresses_max = 2");
    second.until_standby(standby::ACTIVE).await;
    net.until_cause(ALPHA, code, "hosts 2 addresses of this cluster, and allows 2")
        .await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn guest_uses_its_partners_disk_quota_and_is_handed_back_after_the_partnership() {
    let mut net = Federation::prepare(&[1, 1, 1]);
    net.pair(ALPHA, BETA);
    net.configure(BETA, |site| {
        site.limits = "stored_bytes_per_peer = 400000".to_owned()
    });
    net.run_all().await;
    net.until_partner(ALPHA, BETA, "active").await;
    let (mut owner, mut alice) = join_with_standby(&net, (ALPHA, BETA), "alice", ALICE).await;
    let (_, mut bob) = join(&net, GAMMA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    alice.client.close().await;
    owner.until_standby(standby::ACTIVE).await;
    let pass = Pass::issue(&net, &mut owner, "laptop").await;
    let mut guest = pass.log_in(&net, BETA).await.unwrap();
    net.nothing_owed().await;

    let mut stored = 0;
    let refusal = loop {
        let message = guest.encrypt(&bob.id, &"x".repeat(5_000)).await;
        match guest.submit(&message).await {
            Ok(_) => stored += 1,
            Err(refusal) => break refusal,
        }
        assert!(stored < 40, "the quota does not apply");
    };
    assert_error(Some(refusal), REMOTE_STORAGE_FULL.code);
    assert!(stored > 10, "{stored}");
    guest.client.close().await;
    bob.client.close().await;
    owner.until_standby(standby::FULL).await;

    net.configure(BETA, |site| site.partners.clear());
    owner.until_standby(standby::ENDING).await;
    let advance = |net: &Federation, days: i64| {
        for site in [ALPHA, BETA, GAMMA] {
            let step = &net[site].nodes[0].clock_step;
            step.fetch_add(days * 86_400, std::sync::atomic::Ordering::Relaxed);
        }
    };
    advance(&net, 1);
    net[BETA].advance(Duration::from_secs(5)).await;
    net.isolate(ALPHA);
    advance(&net, 31);
    net[BETA].advance(Duration::from_secs(10)).await;
    assert!(pass.log_in(&net, BETA).await.is_some(), "the last copy stays");
    net.reconnect(ALPHA);
    eventually("the standby erases its copy", async || {
        advance(&net, 1);
        net[BETA].advance(Duration::from_secs(3)).await;
        rows(&net, BETA, "tim_signed_event") == 0
    })
    .await;
    let mut alice = Owner::log_in(&net, ALPHA, ("alice", &owner.id))
        .await
        .open("phone")
        .await;
    assert_eq!(alice.history(&bob.id).await.len(), stored);
}
