//! Logins with an address's recovery key.

use super::{ALICE, BOB, CAROL, Pass, remove_device};
use crate::support::administered::make_token;
use crate::support::federation::NETWORK;
use crate::support::federation::users::{Master, Owner, assert_error, befriend, join, join_with_standby};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::messenger::{messenger_auth, request};
use crate::support::provider::with_credential;
use crate::support::raw::{Raw, post};
use crate::support::{eventually, http};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tim_catalogue::protocol::{HOME_REPLACED, KEY_LOGIN_REFUSED, NOT_JOINED};
use tim_federation::{Ed25519, JoinProof, Network};
use tim_wire::extension::login::KEY_LOGIN;
use tim_wire::extension::{COMMAND, hosting, op, standby};
use tim_wire::{Command, Encoding, TimError, WireStruct as _};

const CONFIG: &str = "[sessions]\nper_account_max = 10\n[limits]\nfailed_logins_per_address_per_minute = 0\n";

async fn exchange(net: &Federation, site: usize, device: &str, answer: String) -> Result<String, TimError> {
    let mut auth = messenger_auth("", Some(device));
    (auth.name, auth.pwd) = (None, None);
    auth.extend
        .get_or_insert_default()
        .insert(KEY_LOGIN.to_owned(), answer);
    let ack = post(net[site].port(0), Command::Token, Encoding::Json, &auth).await;
    ack.n.filter(|_| ack.ok).ok_or_else(|| ack.error.unwrap())
}

/// Returns the answer to a site's challenge of `age_ms` ago.
async fn answer(net: &Federation, site: usize, master: Master, device: &str, age_ms: i64) -> String {
    let challenge = exchange(net, site, device, String::new()).await.unwrap();
    let time_ms = serde_json::from_str::<Value>(&challenge).unwrap()["time"]
        .as_i64()
        .unwrap()
        - age_ms;
    let scheme = Network {
        name: NETWORK,
        verifier: &Ed25519,
    };
    let statement = format!("key login\n{time_ms}\n{device}");
    let proof = JoinProof::sign(scheme, net.id(site), &statement, &master.key());
    format!("{} {time_ms} {}", master.address(), STANDARD.encode(proof))
}

async fn enrol(
    net: &Federation,
    site: usize,
    master: Master,
    device: &'static str,
) -> Result<Pass, TimError> {
    let answer = answer(net, site, master, device, 0).await;
    Ok(Pass(device, exchange(net, site, device, answer).await?))
}

/// Returns the standby's response to a request that opens no session.
#[tim_macros::boxed]
async fn fetch(net: &Federation, pass: &Pass) -> Value {
    let auth = with_credential(&pass.1, pass.0).encode_payload(Encoding::Json);
    let auth: Value = serde_json::from_slice(&auth).unwrap();
    let payload = json!({"auth": auth, "request": {"id": 1, "op": op::CONVERSATIONS}});
    // The highest bit selects JSON.
    let mut frame = vec![COMMAND | 0x80];
    frame.extend(payload.to_string().into_bytes());
    let response = http::request(net[BETA].port(0), "POST", "/tim2", &frame).await;
    serde_json::from_slice(&response.unwrap().1[1..]).unwrap()
}

/// Returns the network, and a token for alpha's admin API.
async fn partners(sites: &[usize]) -> (Federation, String) {
    let mut net = Federation::prepare(sites);
    let (token, lines) = make_token("operator", "operate");
    let file = net[ALPHA].directory.path().join("administrators.toml");
    std::fs::write(&file, lines).unwrap();
    net[ALPHA].extra = format!("{CONFIG}[admin]\ntokens_file = {file:?}\n");
    net[BETA].extra = CONFIG.to_owned();
    net.pair(ALPHA, BETA);
    net.run_all().await;
    net.until_partner(ALPHA, BETA, "active").await;
    (net, token)
}

#[tim_macros::scenario]
async fn key_logs_a_device_in_at_the_standby_of_a_lost_home_until_that_is_replaced() {
    let (mut net, _) = partners(&[1, 1, 1]).await;
    let (mut owner, mut alice) = join_with_standby(&net, (ALPHA, BETA), "alice", ALICE).await;
    owner.until_standby(standby::ACTIVE).await;
    let (_, mut bob) = join(&net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    alice.send(&bob.id, "before").await;
    bob.receive().await;
    let earlier = Pass::issue(&net, &mut owner, "tablet").await;
    net.wipe(ALPHA);

    let pass = enrol(&net, BETA, ALICE, "laptop").await.unwrap();
    let mut guest = pass.log_in(&net, BETA).await.unwrap();
    assert_eq!(guest.id, alice.id);
    assert_eq!(guest.history(&bob.id).await, ["before"]);
    guest.send(&bob.id, "after").await;
    bob.receive().await;
    assert!(Pass("tablet", pass.1.clone()).log_in(&net, BETA).await.is_none());

    let mut successor = Owner::register(&net, GAMMA, "alice").await;
    let replace = successor.join_request(ALICE, 2, &[net.id(BETA), net.id(GAMMA)]);
    successor.client.call(replace).await;
    successor.until_state(Some(hosting::ACTIVE)).await;
    let home = successor.network().await.cluster;
    let name = home.client_url.unwrap_or(home.id);
    for ended in [&earlier, &pass] {
        eventually("the refusal names the new home", async || {
            let (_, ack) = Raw::attempt(net[BETA].port(0), &with_credential(&ended.1, ended.0)).await;
            let info = ack.error.and_then(|error| error.info).unwrap_or_default();
            info.starts_with(HOME_REPLACED.code) && info.ends_with(&name)
        })
        .await;
        let refusal = fetch(&net, ended).await;
        let info = refusal["error"]["info"].as_str().unwrap();
        assert!(info.starts_with(HOME_REPLACED.code), "{info}");
    }
    eventually("the key works again", async || {
        enrol(&net, BETA, ALICE, "laptop").await.is_ok()
    })
    .await;
}

#[tim_macros::scenario]
async fn key_needs_a_fresh_proof_and_a_hosted_address_and_undoes_no_ban() {
    let (mut net, token) = partners(&[1, 1]).await;
    let (mut owner, mut alice) = join_with_standby(&net, (ALPHA, BETA), "alice", ALICE).await;
    owner.until_standby(standby::ACTIVE).await;
    let forged = answer(&net, BETA, CAROL, "laptop", 0).await;
    for wrong in [
        answer(&net, ALPHA, ALICE, "laptop", 0).await,
        answer(&net, BETA, ALICE, "tablet", 0).await,
        answer(&net, BETA, ALICE, "laptop", 121_000).await,
        forged.replace(&CAROL.address().to_string(), &alice.id),
    ] {
        assert_error(exchange(&net, BETA, "laptop", wrong).await.err(), "not a proof");
    }
    assert_error(enrol(&net, BETA, CAROL, "laptop").await.err(), NOT_JOINED.code);

    let removed = enrol(&net, ALPHA, ALICE, "watch").await.unwrap();
    let mut session = removed.log_in(&net, ALPHA).await.unwrap();
    assert!(
        session
            .client
            .call(request(op::STANDBY_CREDENTIAL))
            .await
            .token
            .is_some()
    );
    assert!(removed.log_in(&net, BETA).await.is_none());
    alice.client.call(remove_device("watch")).await;
    session.client.logged_out().await;
    assert!(removed.log_in(&net, ALPHA).await.is_none());

    let at_home = enrol(&net, ALPHA, ALICE, "tablet").await.unwrap();
    eventually("the standby knows the tablet", async || {
        let guest = enrol(&net, BETA, ALICE, "laptop").await.unwrap();
        let Some(mut guest) = guest.log_in(&net, BETA).await else {
            return false;
        };
        let devices = guest.client.call(request(op::DEVICES)).await.devices.unwrap();
        devices.iter().any(|device| device.id == "tablet")
    })
    .await;
    let at_standby = enrol(&net, BETA, ALICE, "laptop").await.unwrap();
    let path = format!("/accounts/{}/block", owner.id);
    let ban = || net[ALPHA].admin_call(0, &token, ("PUT", &path), json!({"seconds": 600}));
    at_standby.assert_revoked_by(&net, ban()).await;
    for site in [ALPHA, BETA] {
        eventually("the key is refused", async || {
            let refusal = enrol(&net, site, ALICE, "laptop").await.err();
            format!("{refusal:?}").contains(KEY_LOGIN_REFUSED.code)
        })
        .await;
    }
    net[ALPHA]
        .admin_call(0, &token, ("DELETE", &path), json!(null))
        .await;
    assert!(at_home.log_in(&net, ALPHA).await.is_none());
    eventually("the key works again", async || {
        enrol(&net, BETA, ALICE, "laptop").await.is_ok()
    })
    .await;

    ban().await;
    eventually("the standby knows the ban", async || {
        enrol(&net, BETA, ALICE, "laptop").await.is_err()
    })
    .await;
    net.wipe(ALPHA);
    assert_error(
        enrol(&net, BETA, ALICE, "laptop").await.err(),
        KEY_LOGIN_REFUSED.code,
    );
}

#[tim_macros::scenario]
async fn key_is_refused_at_both_hosts_once_the_password_would_be() {
    let (mut net, _) = partners(&[1, 1]).await;
    let (mut owner, _alice) = join_with_standby(&net, (ALPHA, BETA), "alice", ALICE).await;
    owner.until_standby(standby::ACTIVE).await;
    let passes = [
        (ALPHA, enrol(&net, ALPHA, ALICE, "tablet").await.unwrap()),
        (BETA, enrol(&net, BETA, ALICE, "laptop").await.unwrap()),
    ];
    net.kill(ALPHA);
    net[ALPHA].extra.push_str("[accounts]\npassword_login = false\n");
    net.run(ALPHA).await;
    for (site, pass) in passes {
        eventually("the key is refused", async || {
            let refusal = enrol(&net, site, ALICE, "watch").await.err();
            format!("{refusal:?}").contains(KEY_LOGIN_REFUSED.code)
        })
        .await;
        assert!(pass.log_in(&net, site).await.is_none());
    }
}
