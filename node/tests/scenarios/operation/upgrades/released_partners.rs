//! Each cluster of each release's archive `partners`, while the other one is down.
//! `e2e/fixtures/generator/partners.py` has the scenario.

use super::released_apps::{Facts, prepare_cluster};
use crate::support::TestCluster;
use crate::support::federation::users::{User, token_login};
use crate::support::messenger::{messenger_auth, request};
use crate::support::provider::{text, with_credential};
use crate::support::raw::Raw;
use serde_json::Value;
use std::path::Path;
use tim_test_support::fixture;
use tim_wire::TimAuth;
use tim_wire::extension::{op, standby};

/// Without `private_networks`, the cluster does not dial its partner's stored address.
#[tim_macros::boxed]
async fn start(release: &Path, name: &str, partner: &str) -> (TestCluster, Facts) {
    let (mut cluster, facts) = prepare_cluster(release, ("partners", name), &["sqlite"]);
    let key = cluster
        .directory
        .path()
        .join(format!(".tim/{name}/keys/cluster.key"));
    cluster.federation = format!(
        "[federation]\nnetwork = 'fixture'\nkey_file = {key:?}\npartners = [{{ id = '{}' }}]\n",
        facts[partner]
    );
    "[sessions]\nper_account_max = 10\n".clone_into(&mut cluster.extra);
    cluster.run_all().await;
    cluster
        .until_status(0, "the partner's guest is counted", |status| {
            status["federation"]["partners"][0]["guests"] == 1
        })
        .await;
    (cluster, facts)
}

/// The other device is that of `tim chat`. The lost phone has been removed.
async fn check_devices(client: &mut Raw) {
    let devices = client.call(request(op::DEVICES)).await.devices.unwrap();
    let (own, others): (Vec<_>, Vec<_>) = devices.iter().partition(|device| device.id == "tablet");
    assert_eq!(own[0].resource.as_deref(), Some("Kitchen tablet"));
    assert!(others.iter().all(|device| device.id != "lost"), "{devices:?}");
    assert!(!others.is_empty());
}

/// Checks Alice's account and address at her first host, and returns a new credential of her tablet.
#[tim_macros::boxed]
async fn check_first_host(release: &Path) -> String {
    let (alpha, facts) = start(release, "alpha", "beta").await;
    let accounts = std::fs::read(alpha.directory.path().join(".tim/alpha/chat-accounts.json")).unwrap();
    let accounts: Value = serde_json::from_slice(&accounts).unwrap();
    let login = TimAuth {
        domain: None,
        pwd: Some(text(&accounts["alice"], "password")),
        ..messenger_auth("alice", Some("new"))
    };
    let mut owner = Raw::logged_in(alpha.port(0), &login).await;
    check_devices(&mut owner).await;
    let network = owner.call(request(op::NETWORK)).await.network.unwrap();
    assert_eq!(network.standby.unwrap().id, facts["beta"]);
    // The standby is not running, so it could not take over.
    assert_eq!(network.standby_state.as_deref(), Some(standby::COPYING));
    assert_eq!(network.unreachable, Some(vec![facts["beta"].clone()]));

    let mut log_in_address = async |device| {
        let token = owner.call(request(op::ADDRESS_TOKEN)).await.token.unwrap();
        let (client, ack) = token_login(alpha.port(0), &token, device).await;
        assert_eq!(ack.n.as_ref(), Some(&facts["alice"]));
        client
    };
    // The tablet's own login would store its name again.
    check_devices(&mut log_in_address("new").await).await;
    let mut tablet = log_in_address("tablet").await;
    tablet.call(request(op::STANDBY_CREDENTIAL)).await.token.unwrap()
}

#[tim_macros::scenario]
async fn released_partner_serves_its_guest_and_accepts_old_and_new_credentials() {
    for release in fixture::releases_with("partners").unwrap() {
        let renewed = check_first_host(&release).await;
        let (beta, facts) = start(&release, "beta", "alpha").await;
        let lost = with_credential(&facts["lost_credential"], "lost");
        assert!(beta.try_login(0, &lost).await.is_err());
        for credential in [&facts["tablet_credential"], &renewed] {
            let (client, ack) = Raw::attempt(beta.port(0), &with_credential(credential, "tablet")).await;
            assert_eq!(ack.n.as_ref(), Some(&facts["alice"]), "{ack:?}");
            let mut guest = User {
                id: facts["alice"].clone(),
                invitation: String::new(),
                client,
                inbox: [].into(),
            };
            check_devices(&mut guest.client).await;
            // Later archives add the two messages of Bob's outboxes.
            let count = if fixture::level(&release) < 7 { 2 } else { 4 };
            assert_eq!(guest.history(&facts["bob"]).await.len(), count);
        }
    }
}
