//! Rotation of the cluster key.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::federation::users::{Master, Owner, User, befriend, ciphertext, join};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA, NETWORK};
use crate::support::{eventually, replace_file};
use serde_json::Value;
use tim_catalogue::node::CLUSTER_KEY_OUTDATED;
use tim_federation::{ClusterId, ClusterRecord, Ed25519Key, KeyFile, Record as _, Signer as _};
use tim_node_network::Identity;
use tim_proto::federation::v1::HelloRequest;
use tim_proto::federation::v1::records_client::RecordsClient;
use tonic::transport::Channel;

const ROOT: [u8; 32] = [1; 32];
const THIEFS_ROOT: [u8; 32] = [2; 32];

fn rotated(net: &Federation, file: &str, root: [u8; 32], signing_key: u8, now_ms: u64) -> String {
    let file = KeyFile::parse(file).unwrap();
    let root = Ed25519Key::from_seed(&root);
    let text = file.rotate(net.scheme(), &root, &[signing_key; 32], now_ms);
    text.unwrap().as_str().to_owned()
}

async fn is_open(link: &Channel) -> bool {
    RecordsClient::new(link.clone())
        .hello(HelloRequest::default())
        .await
        .is_ok()
}

/// Connects as alpha with a copy of its key file. Returns the link if the cluster admits it.
async fn connect(net: &Federation, file: &str, site: usize) -> Option<Channel> {
    let path = net[ALPHA].directory.path().join("copy.key");
    replace_file(&path, file);
    let link = net
        .dial_as(&Identity::load(NETWORK, &path).unwrap(), site)
        .await
        .ok()?;
    is_open(&link).await.then_some(link)
}

async fn until_closed(link: &Channel) {
    eventually("the replaced key's link is closed", async || !is_open(link).await).await;
}

async fn chat(alice: &mut User, bob: &mut User, text: &str) {
    alice.send(&bob.id, text).await;
    bob.send(&alice.id, text).await;
    for user in [alice, bob] {
        user.message_where(|message| ciphertext(message) == text).await;
    }
}

/// Signs the highest possible version of alpha's record, with a border that the address guard refuses.
async fn redirect(net: &Federation, link: &Channel) {
    let record = ClusterRecord {
        cluster: net.id(ALPHA),
        version: u64::MAX,
        border: "0.0.0.0:1".to_owned(),
        directory: String::new(),
        client_url: String::new(),
        protocols: vec![1],
    };
    let hello = HelloRequest {
        cluster_record: record.sign(net.scheme(), &Ed25519Key::from_seed(&net.seed(ALPHA))),
        ..HelloRequest::default()
    };
    RecordsClient::new(link.clone()).hello(hello).await.unwrap();
}

/// Gamma has not met alpha, so only its administrator can tell the root keys apart.
async fn configured_root_key_overrides_a_pin(net: &mut Federation, genuine: &str, forged: &str) {
    let stolen = connect(net, forged, GAMMA).await.unwrap();
    let root = (
        net.id(ALPHA),
        ClusterId(Ed25519Key::from_seed(&ROOT).public_key()),
    );
    net.configure(GAMMA, |settings| settings.root_keys.push(root));
    let is_admitted = async || connect(net, genuine, GAMMA).await.is_some();
    eventually("the configured root key counts", is_admitted).await;
    until_closed(&stolen).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn rotation_locks_out_copies_of_the_key_and_loses_no_message() {
    let mut net = Federation::prepare(&[1, 1, 1]);
    for site in [ALPHA, BETA, GAMMA] {
        net.configure(site, |settings| {
            settings.uses_proxy = false;
            settings.bootstrap = vec![ALPHA, GAMMA];
        });
    }
    net.run_all().await;
    let (alices, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (bobs, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;
    let path = net[ALPHA].directory.path().join("federation.key");
    let original = std::fs::read_to_string(&path).unwrap();
    let first = rotated(&net, &original, ROOT, 11, 1);
    let second = rotated(&net, &first, ROOT, 12, 2);
    let forged = rotated(&net, &original, THIEFS_ROOT, 13, u64::MAX);

    let stolen = connect(&net, &original, BETA).await.unwrap();
    redirect(&net, &stolen).await;
    replace_file(&path, &first);
    chat(&mut alice, &mut bob, "during").await;
    until_closed(&stolen).await;
    chat(&mut alice, &mut bob, "after").await;
    assert!(connect(&net, &original, BETA).await.is_none());
    assert!(connect(&net, &forged, BETA).await.is_none());

    configured_root_key_overrides_a_pin(&mut net, &first, &forged).await;

    let backup = net.backup(BETA);
    let stolen = connect(&net, &first, BETA).await.unwrap();
    replace_file(&path, &second);
    until_closed(&stolen).await;
    let is_published = |status: &Value| status["unpublished"] == 0;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    net.until(ALPHA, "the certificate is published", is_published)
        .await;

    // A restored peer still has its pin, and finds the newer key in the directory while alpha is down.
    net.kill(ALPHA);
    net.restore(BETA, &backup);
    net.run(BETA).await;
    assert!(connect(&net, &original, BETA).await.is_none());
    let is_refused = async || connect(&net, &first, BETA).await.is_none();
    eventually("the restored peer refuses the replaced key", is_refused).await;

    // Alpha starts with an outdated file, reports it, and catches up once it has the newest.
    replace_file(&path, &first);
    net.run(ALPHA).await;
    let is_reported = |_, body: &str| body.contains(CLUSTER_KEY_OUTDATED.code);
    net[ALPHA]
        .until(0, "/status", "the outdated key is reported", is_reported)
        .await;
    let mut alice = Owner::log_in(&net, ALPHA, ("alice", &alices.id))
        .await
        .open("phone")
        .await;
    let mut bob = Owner::log_in(&net, BETA, ("bob", &bobs.id))
        .await
        .open("phone")
        .await;
    alice.send(&bob.id, "held").await;
    replace_file(&path, &second);
    chat(&mut alice, &mut bob, "again").await;
    let mut history = bob.history(&alice.id).await;
    history.retain(|text| !text.is_empty());
    history.sort();
    assert_eq!(history.join(" "), "after after again again during during held");
}
