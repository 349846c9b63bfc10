//! A vault that is written at each host during a cut.

use super::{Pass, partners, start};
use crate::support::eventually;
use crate::support::federation::users::User;
use crate::support::federation::{ALPHA, BETA};
use crate::support::messenger::request;
use bytes::Bytes;
use tim_wire::extension::{TimRequest, op};

async fn write(user: &mut User, vault: &'static str, merges: bool) {
    let keys = user.client.call(request(op::KEYS)).await;
    let update = TimRequest {
        token: keys.token,
        record: Some(keys.records.unwrap().remove(0).record),
        vault: Some(vault.into()),
        merged: keys.displaced.filter(|_| merges),
        ..request(op::PUT_KEYS)
    };
    user.client.call(update).await;
}

/// Returns the stored vault, followed by the displaced ones.
async fn vaults(user: &mut User) -> Vec<Bytes> {
    let keys = user.client.call(request(op::KEYS)).await;
    let mut all = Vec::from_iter(keys.vault);
    for token in keys.displaced.unwrap_or_default() {
        let mut read = request(op::KEYS);
        read.token = Some(token);
        all.extend(user.client.call(read).await.vault);
    }
    all
}

async fn await_vaults(users: &mut [User; 2], expected: &[&str]) {
    for user in users {
        eventually(&format!("the vaults are {expected:?}"), async || {
            vaults(user).await == expected
        })
        .await;
    }
}

#[tim_macros::scenario]
async fn both_hosts_keep_a_concurrent_vault_until_a_device_has_merged_it() {
    let mut net = partners(2);
    let (mut owner, home) = start(&mut net).await;
    let pass = Pass::issue(&net, &mut owner, "laptop").await;
    let mut users = [home, pass.log_in(&net, BETA).await.unwrap()];

    net.cut(ALPHA, BETA);
    write(&mut users[0], "home", true).await;
    write(&mut users[0], "home again", true).await;
    write(&mut users[1], "standby", true).await;
    net.heal(ALPHA, BETA);
    await_vaults(&mut users, &["home again", "standby"]).await;

    write(&mut users[1], "older client", false).await;
    await_vaults(&mut users, &["older client", "standby"]).await;
    write(&mut users[0], "both", true).await;
    await_vaults(&mut users, &["both"]).await;
}
