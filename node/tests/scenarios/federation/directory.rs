//! Finding addresses, and the rules for links between clusters.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::make_token;
use crate::support::federation::users::{Master, Owner, befriend, ciphertext, join};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::messenger::with_peer;
use crate::support::raw::Raw;
use crate::support::{TestCluster, eventually, http};
use bytes::Bytes;
use serde_json::Value;
use std::time::Duration;
use tim_federation::ClusterId;
use tim_proto::federation::v1::records_client::RecordsClient;
use tim_proto::federation::v1::{AnnounceRequest, LookupRequest};
use tim_wire::Encoding;
use tim_wire::extension::op;
use tonic::transport::Channel;

/// Returns the host record, or the text of the error.
async fn find(client: &mut Raw, address: &str) -> Result<Bytes, String> {
    let reply = client.try_call(with_peer(op::FIND_ADDRESS, address)).await;
    match reply.error {
        Some(error) => Err(error.info.unwrap()),
        None => Ok(reply.network.unwrap().record.unwrap()),
    }
}

/// Joins with one host, without logging in as the address. Returns the invitation.
async fn host(net: &Federation, site: usize, master: Master) -> String {
    let mut owner = Owner::register(net, site, &format!("user{}", master.0)).await;
    let request = owner.join_request(master, 1, &[net.id(site)]);
    owner.client.call(request).await;
    owner.network().await.invitation.unwrap()
}

async fn until_found(client: &mut Raw, master: Master, host: ClusterId) {
    let address = master.address().to_string();
    let expected = Ok(master.record(1, &[host]));
    eventually("the address is found", async || {
        find(client, &address).await == expected
    })
    .await;
}

async fn lookup(channel: &Channel, master: Master) -> Result<Bytes, tonic::Status> {
    let address = master.address().0.to_vec().into();
    let reply = RecordsClient::new(channel.clone())
        .lookup(LookupRequest { address })
        .await;
    Ok(reply?.into_inner().host_record)
}

#[tim_macros::scenario]
async fn bare_addresses_are_found_after_the_bootstrap_peer_stops_and_the_others_restart() {
    let mut net = Federation::start(&[1, 2, 1]).await;
    // Beta's second node forwards its lookups and publications to the first.
    let id = net[BETA].register(1, "bob").await;
    let request = Owner::log_in(&net, BETA, ("bob", &id))
        .await
        .join_request(Master(1), 1, &[net.id(BETA)]);
    let mut bob = Raw::messenger(net[BETA].port(1), "bob", None, Encoding::Thrift).await;
    bob.call(request).await;
    host(&net, GAMMA, Master(2)).await;
    let mut carol = Owner::register(&net, GAMMA, "carol").await;
    until_found(&mut carol.client, Master(1), net.id(BETA)).await;
    until_found(&mut bob, Master(2), net.id(GAMMA)).await;
    let missing = carol
        .client
        .try_call(with_peer(op::FIND_ADDRESS, &Master(9).address().to_string()))
        .await;
    assert_eq!(missing.error.unwrap().code, Some(4109));

    // Neither cluster has stored the other's second address.
    host(&net, BETA, Master(3)).await;
    host(&net, GAMMA, Master(4)).await;
    let is_settled =
        |status: &Value| status["peers"] == 2 && status["hosted"] == 2 && status["unpublished"] == 0;
    for site in [BETA, GAMMA] {
        net.until(site, "published to both peers", is_settled).await;
        let has_stored = async || net[site].log(0).contains("stored the directory's peers count=2");
        eventually("both peers are stored", has_stored).await;
    }
    for site in [ALPHA, BETA, GAMMA] {
        net.kill(site);
    }
    net.spawn(GAMMA);
    net.run(BETA).await;
    net.ready(GAMMA).await;
    let mut bob = Owner::log_in(&net, BETA, ("bob", &id)).await;
    let mut carol = Owner::log_in(&net, GAMMA, ("carol", &carol.id)).await;
    until_found(&mut carol.client, Master(3), net.id(BETA)).await;
    until_found(&mut bob.client, Master(4), net.id(GAMMA)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn lookups_and_publications_continue_without_node_0() {
    let mut net = Federation::prepare(&[1]);
    net.adopt(TestCluster::prepare(3, &["d0"]));
    net.run_all().await;
    let until_serving = async |net: &Federation, node, wanted: bool| {
        let fits = |_, body: &str| body.contains(&format!("\"servesDirectory\":{wanted}"));
        net[BETA]
            .until(node, "/status", "the directory has moved", fits)
            .await;
    };
    host(&net, BETA, Master(1)).await;
    let join = Owner::register(&net, BETA, "bob")
        .await
        .join_request(Master(2), 1, &[net.id(BETA)]);
    let mut bob = Raw::messenger(net[BETA].port(1), "bob", None, Encoding::Thrift).await;
    let mut alice = Owner::register(&net, ALPHA, "alice").await;

    net[BETA].kill(0);
    let killed = tokio::time::Instant::now();
    until_serving(&net, 2, true).await;
    assert!(
        killed.elapsed() < Duration::from_secs(10),
        "{:?} of virtual time",
        killed.elapsed()
    );
    // Node 1 forwards to node 2.
    bob.call(join).await;
    until_found(&mut alice.client, Master(2), net.id(BETA)).await;
    host(&net, ALPHA, Master(3)).await;
    until_found(&mut bob, Master(3), net.id(ALPHA)).await;

    // A new cluster joins through node 2, which also republishes what node 0 had published.
    net.kill(ALPHA);
    let gamma = net.add(1);
    let old = net[BETA].nodes[0].directory_port;
    let new = net[BETA].nodes[2].directory_port;
    net.configure(gamma, |settings| settings.bootstrap = vec![BETA]);
    net[gamma].federation = net[gamma]
        .federation
        .replace(&format!("/{old}/"), &format!("/{new}/"));
    net[gamma].write_configs();
    net.run(gamma).await;
    let mut carol = Owner::register(&net, gamma, "carol").await;
    until_found(&mut carol.client, Master(1), net.id(BETA)).await;
    let has_stored = async || net[BETA].log(2).contains("stored the directory's peers");
    eventually("the new peer is stored", has_stored).await;

    net.run(BETA).await;
    until_serving(&net, 0, true).await;
    until_serving(&net, 2, false).await;
    let is_back = |status: &Value| {
        status["bootstrapAddress"]
            .as_str()
            .unwrap()
            .contains(&format!("/{old}/"))
    };
    net.until(BETA, "the record names node 0", is_back).await;
    host(&net, gamma, Master(4)).await;
    until_found(&mut bob, Master(4), net.id(gamma)).await;
}

#[tim_macros::scenario]
async fn checksummed_address_is_accepted_and_a_typo_is_named() {
    let net = Federation::start(&[1]).await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_other_owner, mut bob) = join(&net, ALPHA, "bob", Master(2)).await;
    let shown = tim_client::network::display_address(&bob.id);
    assert_eq!(
        find(&mut alice.client, &shown).await,
        Ok(Master(2).record(1, &[net.id(ALPHA)]))
    );
    befriend(&mut alice, &mut bob).await;
    let mut message = alice.encrypt(&bob.id, "hello").await;
    message.to_tid = Some(tim_wire::Tid::of(shown.as_str()));
    alice.submit(&message).await.unwrap();
    assert_eq!(bob.receive().await.to_node(), Some(bob.id.as_str()));
    for op in [op::FIND_ADDRESS, op::HISTORY] {
        let reply = alice.client.try_call(with_peer(op, &shown[..62])).await;
        let error = reply.error.unwrap().info.unwrap();
        assert!(error.contains("its checksum does not match"), "{error}");
    }
}

#[tim_macros::scenario]
async fn admin_api_reads_a_checksummed_address_as_its_account_id() {
    let mut net = Federation::prepare(&[1]);
    let (token, lines) = make_token("admin", "admin");
    let file = net[ALPHA].directory.path().join("administrators.toml");
    std::fs::write(&file, lines).unwrap();
    net[ALPHA].extra = format!("[admin]\ntokens_file = \"{}\"\n", file.display());
    net.run_all().await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_other_owner, mut bob) = join(&net, ALPHA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;
    alice.send(&bob.id, "hello").await;
    let shown = tim_client::network::display_address(&bob.id);
    let bearer = format!("Bearer {token}");
    let headers = [
        ("Authorization", bearer.as_str()),
        ("Content-Type", "application/json"),
    ];

    for (method, path, body, status) in [
        ("GET", "BOB/roster", "", 200),
        ("GET", "ALICE/history/BOB", "", 200),
        (
            "POST",
            "BOB/messages",
            r#"{"id":1,"peer":"ALICE","text":"plain"}"#,
            409,
        ),
    ] {
        let call = async |address: &str| {
            let fill = |text: &str| text.replace("ALICE", &alice.id).replace("BOB", address);
            let path = format!("/api/v1/accounts/{}", fill(path));
            let body = fill(body);
            let port = net[ALPHA].nodes[0].admin_port;
            let response = http::request_with(port, (method, &path), &headers, body.as_bytes()).await;
            let (status, body) = response.unwrap();
            (status, String::from_utf8(body).unwrap())
        };
        let response = call(&shown).await;
        assert_eq!(response.0, status, "{path}: {response:?}");
        assert_eq!(response, call(&bob.id).await, "{path}");
        let (status, error) = call(&shown[..62]).await;
        assert!(
            status == 400 && error.contains("its checksum does not match"),
            "{path}: {error}"
        );
    }
    let log = net[ALPHA].log(0);
    let is_audited =
        |text: &str| log.contains(&format!("{:016x}", tim_core::placement::hash(text.as_bytes())));
    assert_eq!((is_audited(&bob.id), is_audited(&shown)), (true, false));
}

#[tim_macros::scenario]
async fn chat_needs_no_directory_and_guard_bootstrap_and_deny_reload() {
    let mut net = Federation::prepare(&[1, 1]);
    net.configure(BETA, |settings| {
        settings.bootstrap.clear();
        settings.private_networks.clear();
    });
    net.spawn(BETA);
    net.run(ALPHA).await;
    net.ready(BETA).await;
    let (owner, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_other_owner, mut bob) = join(&net, BETA, "bob", Master(2)).await;

    find(&mut bob.client, &alice.invitation).await.unwrap_err();
    assert!(net.traffic(BETA, ALPHA).is_empty());
    net.configure(BETA, |settings| settings.private_networks.push("127.0.0.1/32"));
    let is_found = async || find(&mut bob.client, &alice.invitation).await.is_ok();
    eventually("the invitation works without a directory", is_found).await;
    // The directory hides both addresses, as if an attacker had surrounded their keys.
    befriend(&mut bob, &mut alice).await;
    net.restart(ALPHA).await;
    let mut owner = Owner::log_in(&net, ALPHA, ("alice", &owner.id)).await;
    owner
        .open("phone")
        .await
        .send(&bob.id, "from stored records")
        .await;
    assert_eq!(ciphertext(&bob.receive().await), "from stored records");
    assert_eq!(net.status(BETA).await["peers"], 0);

    net.configure(BETA, |settings| settings.bootstrap.push(ALPHA));
    net.until(ALPHA, "connected to beta", |status| status["peers"] == 1)
        .await;

    let beta = net.id(BETA);
    let open = net.dial(net.seed(BETA), ALPHA).await.unwrap();
    lookup(&open, Master(1)).await.unwrap();
    net.configure(ALPHA, |settings| settings.deny.push(beta));
    eventually("the open link is closed", async || {
        lookup(&open, Master(1)).await.is_err()
    })
    .await;
    net.until(ALPHA, "without beta", |status| status["peers"] == 0)
        .await;
    if let Ok(new) = net.dial(net.seed(BETA), ALPHA).await {
        lookup(&new, Master(1)).await.unwrap_err();
    }
    lookup(&net.dial([1; 32], ALPHA).await.unwrap(), Master(1))
        .await
        .unwrap();
}

#[tim_macros::scenario]
async fn clusters_reach_each_other_by_host_name() {
    let mut net = Federation::prepare(&[1, 1]);
    for site in [ALPHA, BETA] {
        net.configure(site, |settings| settings.uses_dns = true);
    }
    net.run_all().await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_other_owner, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    until_found(&mut bob.client, Master(1), net.id(ALPHA)).await;
    befriend(&mut alice, &mut bob).await;
}

#[tim_macros::scenario]
async fn peers_update_only_known_records_and_read_only_those_of_hosts() {
    let net = Federation::start(&[1, 1]).await;
    let invitation = host(&net, BETA, Master(1)).await;
    let mut alice = Owner::register(&net, ALPHA, "alice").await;
    find(&mut alice.client, &invitation).await.unwrap();
    let beta = net.id(BETA);
    let gamma = net.id(GAMMA);
    let peer = net.dial(net.seed(GAMMA), ALPHA).await.unwrap();
    assert_eq!(
        lookup(&peer, Master(1)).await.unwrap(),
        "",
        "a third cluster learns no contact"
    );

    let announce = async |host_records: Vec<Bytes>| {
        let mut client = RecordsClient::new(peer.clone());
        client.announce(AnnounceRequest { host_records }).await
    };
    let newer = Master(1).record(3, &[beta, gamma]);
    let offered = vec![
        newer.clone(),
        Master(1).record(2, &[gamma]),
        Master(2).record(1, &[gamma]),
    ];
    announce(offered).await.unwrap();
    let mut forged = Master(1).record(4, &[gamma]).to_vec();
    forged[0] ^= 1;
    let refusal = announce(vec![forged.into()]).await.unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::InvalidArgument);
    assert_eq!(lookup(&peer, Master(1)).await.unwrap(), newer);
    assert_eq!(lookup(&peer, Master(2)).await.unwrap(), "");
}

#[tim_macros::scenario]
async fn ports_are_closed_without_the_section() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let ports = [cluster.nodes[0].border_port, cluster.nodes[0].directory_port];
    cluster.listeners = format!(
        "border = \"127.0.0.1:{}\"\ndirectory = \"127.0.0.1:{}\"\n",
        ports[0], ports[1]
    );
    cluster.run_all().await;
    for port in ports {
        std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
    }
    assert_eq!(cluster.status(0).await["federation"], Value::Null);
}
