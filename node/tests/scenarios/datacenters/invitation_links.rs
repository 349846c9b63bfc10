//! Invitation links between data centres whose storage keys differ.

use crate::support::authority::base64_key;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{in_room, request};
use crate::support::people::PRIVATE;
use crate::support::raw::{Raw, register};
use crate::support::{Wait, replace_file};
use serde_json::Value;
use std::time::Duration;
use tim_wire::Encoding;
use tim_wire::extension::{TimRequest, op};
use tokio::time::sleep;

#[tim_macros::scenario]
async fn link_works_in_another_data_center_after_a_storage_key_rotation() {
    let sites = Deployment::start(&[1, 1]).await;
    let ring = [7, 8].map(base64_key).join("\n");
    replace_file(&sites[EAST].directory.path().join("storage.key"), &ring);
    let is_rotated = |_, body: &str| {
        serde_json::from_str::<Value>(body).is_ok_and(|status| status["storageKey"]["completed"] == 2)
    };
    sites[EAST].until(0, "/status", "the rotation", is_rotated).await;

    let log_in = async |site: usize, name: &str| {
        let port = sites[site].port(0);
        register(port, name, "secret").await;
        Raw::messenger(port, name, None, Encoding::Json).await
    };
    let mut alice = log_in(EAST, "alice").await;
    let mut bob = log_in(WEST, "bob").await;
    let room = alice.new_room(PRIVATE, &[]).await;
    let create = TimRequest {
        seconds: Some(3_600),
        ..in_room(op::CREATE_LINK, &room)
    };
    let join = TimRequest {
        token: alice.call(create).await.token,
        ..request(op::JOIN_BY_LINK)
    };
    // The link is refused until the room has been replicated.
    let mut wait = Wait::start();
    while let Some(error) = bob.try_call(join.clone()).await.error {
        assert!(wait.continues(), "{error:?}");
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(bob.call(join).await.room, Some(room));
}
