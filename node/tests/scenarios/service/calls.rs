//! The STUN and TURN servers that a node hands out.

use super::{start_with, user};
use serde_json::{Value, json};
use tim_wire::extension::{TimRequest, op};
use tim_wire::{Encoding, WireStruct as _};

#[tim_macros::scenario]
async fn turn_credential_is_short_lived_per_account_and_follows_the_secret_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("secret");
    let (service, _node) = start_with(|config| {
        config.calls.stun_urls = vec!["stun:127.0.0.1".to_owned()];
        config.calls.turn_urls = vec!["turn:127.0.0.1".to_owned()];
        config.calls.turn_secret_file = file.clone().into();
        config.calls.turn_credential_seconds = 600;
        config.calls.relay_only = true;
    })
    .await;
    let users = [user(&service, "alice").await, user(&service, "bob").await];
    let fetch = async |index: usize| {
        let request = TimRequest {
            op: op::ICE_SERVERS.to_owned(),
            ..TimRequest::default()
        };
        let response = service.extension(&users[index], request, usize::MAX).await;
        let ice = response.unwrap().ice.unwrap();
        serde_json::from_slice::<Value>(&ice.encode_payload(Encoding::Json)).unwrap()
    };

    let without_secret = fetch(0).await;
    assert_eq!(
        without_secret["iceServers"],
        json!([{"urls": ["stun:127.0.0.1"]}])
    );
    assert_eq!(without_secret["iceTransportPolicy"], "relay");

    std::fs::write(&file, "hush\n").unwrap();
    let mut pseudonyms = Vec::new();
    for index in [0, 0, 1] {
        let found = fetch(index).await;
        let turn = &found["iceServers"][1];
        assert_eq!(turn["urls"], json!(["turn:127.0.0.1"]));
        let (expiry, pseudonym) = turn["username"].as_str().unwrap().split_once(':').unwrap();
        let now_seconds = found["serverTime"].as_i64().unwrap() / 1_000;
        assert_eq!(expiry.parse::<i64>().unwrap(), now_seconds + 600);
        pseudonyms.push(pseudonym.to_owned());
        // An unusable file leaves the secret in use.
        std::fs::write(&file, "").unwrap();
    }
    assert!(pseudonyms[0] == pseudonyms[1] && pseudonyms[0] != pseudonyms[2]);
}
