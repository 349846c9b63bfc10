//! The tables around a restore of either host.

use super::client::{Answer, Client};
use super::run::{Run, expected_answer};
use super::table::Origins;
use super::user::{Group, User};
use super::ways::Way;
use super::world::{CLOSING_SECONDS, HOME, POLL_INTERVAL, STANDBY, World};
use crate::support::federation::Backup;
use crate::support::raw::Raw;
use crate::support::{Wait, eventually};
use futures::future::join_all;
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::proof::Proof;
use tim_wire::Command;

/// Keeps a restarted host from comparing with its partner before the first logins arrive.
const LATENCY: Duration = Duration::from_millis(100);
/// A database's high-water mark rises within this time of a write, so that its loss counts as a rewind.
const MARK_SECONDS: u64 = 5;

#[tim_macros::boxed]
async fn prepare(origins: Origins, is_chosen: fn(Way, Group) -> bool) -> Run {
    Run::prepare(World::partners("").await, origins, is_chosen).await
}

fn involves_standby(way: Way, group: Group) -> bool {
    group == Group::Standby || way == Way::RemovalAtStandby
}

/// Returns the standby credentials, each with the answer that the tables demand.
fn standby_credentials(run: &Run) -> Vec<(&User, &Client, Answer)> {
    let mut all = Vec::new();
    for user in &run.users {
        for client in user.derived().filter(|client| client.proof == Proof::Standby) {
            all.push((user, client, expected_answer(run.cell(user, client))));
        }
    }
    all
}

#[tim_macros::boxed]
async fn attempt_if_listening(url: &str, client: &Client) -> Answer {
    match tokio_tungstenite::connect_async(url).await {
        Ok((socket, _)) => {
            let mut session = Raw::on(socket);
            session.send_struct(Command::Auth, client.auth()).await;
            Answer::of(&session.login_answer().await)
        }
        Err(error) => Answer::Failed(error.to_string()),
    }
}

/// Presents standby credentials all at once, as soon as the standby accepts connections, and again until none
/// gets a temporary error. Any other answer must be the right one.
#[tim_macros::boxed]
async fn assert_first_answers(world: &World, mut pending: Vec<(&User, &Client, Answer)>) {
    let url = world.net()[STANDBY].client_url(0);
    let mut wrong = Vec::new();
    let mut wait = Wait::start();
    while !pending.is_empty() {
        let mut attempts = Vec::new();
        for (_, client, _) in &pending {
            attempts.push(attempt_if_listening(&url, client));
        }
        let answers = join_all(attempts).await;
        for ((user, client, expected), answer) in std::mem::take(&mut pending).into_iter().zip(answers) {
            if let Answer::Failed(error) = answer {
                assert!(wait.continues(), "{:?}: {client}: {error}", user.way);
                pending.push((user, client, expected));
            } else if answer != expected {
                wrong.push(format!("{:?}: {client}: {answer:?} after the restore", user.way));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn restored_standby_admits_no_withdrawn_credential() {
    withdraw_and_restore_standby(Origins::Sample).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_restored_standby_admits_no_withdrawn_credential_of_any_origin() {
    withdraw_and_restore_standby(Origins::All).await;
}

#[tim_macros::boxed]
async fn withdraw_and_restore_standby(origins: Origins) {
    let mut run = prepare(origins, involves_standby).await;
    let backup = run.world.net().backup(STANDBY);
    run.withdraw().await;

    let net = run.world.net_mut();
    net.restore(STANDBY, &backup);
    net.delay(HOME, STANDBY, LATENCY);
    net.spawn(STANDBY);
    assert_first_answers(&run.world, standby_credentials(&run)).await;
    run.world.net().heal(HOME, STANDBY);
    // The restored copy must not bring anything back to the home either.
    run.world.await_deadlines().await;
    run.compare_logins().await;
    run.assert_no_differences();
}

/// Backs the home up while no refresh token is in use. The provider is down from then on, because a token
/// that it rotated would be lost in the restore. That ends its sign-on and with it all logins of the address,
/// whatever else the home does.
#[tim_macros::boxed]
async fn back_up_home(world: &World) -> Backup {
    world.provider.records().outage = Some(503);
    world.advance(1).await;
    world.net().backup(HOME)
}

/// Each way has one user, and the groups take turns.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn restored_home_withdraws_access_like_any_other() {
    let is_chosen = |way: Way, group: Group| way as usize % Group::all().len() == group as usize;
    restore_home_and_withdraw(Origins::Sample, is_chosen).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_restored_home_withdraws_access_in_every_cell() {
    restore_home_and_withdraw(Origins::All, |_, _| true).await;
}

#[tim_macros::boxed]
async fn restore_home_and_withdraw(origins: Origins, is_chosen: fn(Way, Group) -> bool) {
    let mut run = prepare(origins, is_chosen).await;
    let backup = back_up_home(&run.world).await;
    let lost = json!({"name": "lost", "password": "secret"});
    run.world.admin(0, "POST", "/accounts", lost).await;
    run.world.advance(MARK_SECONDS).await;

    run.world.net_mut().restore(HOME, &backup);
    run.world.net_mut().run(HOME).await;
    run.world.provider.records().outage = None;
    let clients = run.users.iter_mut().flat_map(User::clients_mut);
    for client in clients.filter(|client| client.is_open) {
        client.session = Some(client.until_admitted(&run.world).await);
    }
    run.check().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn restored_home_revives_no_standby_credential_or_removed_device() {
    Box::pin(withdraw_and_restore_home(Origins::Sample)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_restored_home_revives_no_standby_credential_or_removed_device_of_any_origin() {
    Box::pin(withdraw_and_restore_home(Origins::All)).await;
}

async fn withdraw_and_restore_home(origins: Origins) {
    let mut run = prepare(origins, involves_standby).await;
    let backup = back_up_home(&run.world).await;
    run.world.provider.records().outage = None;
    run.withdraw().await;
    run.assert_no_differences();

    // The provider must not be what ends the logins again.
    run.world.provider.records().outage = Some(503);
    run.world.net_mut().restore(HOME, &backup);
    run.world.net_mut().run(HOME).await;
    for seconds in [0, 2, 5, CLOSING_SECONDS] {
        run.world.advance(seconds).await;
        let mut ended = standby_credentials(&run);
        ended.retain(|(.., expected)| *expected == Answer::Refused);
        assert_first_answers(&run.world, ended).await;
    }
    for user in run.users.iter().filter(|user| user.way.removes_devices()) {
        assert_removed_again(&run, user).await;
    }

    // The withdrawal log has ended the home's own logins again.
    for user in &run.users {
        for client in user.logins.iter().map(|login| &login.client) {
            if expected_answer(run.cell(user, client)) == Answer::Refused && client.proof == Proof::Password {
                let answer = client.attempt(&run.world, 0).await;
                assert_eq!(answer, Answer::Refused, "{:?}: {client}", user.way);
            }
        }
    }

    // A new credential works until the next revocation.
    let is_logged_out = |user: &&User| user.way == Way::ForcedLogout;
    let user = run.users.iter().find(is_logged_out).unwrap();
    let login = user
        .logins
        .iter()
        .find(|login| login.client.proof == Proof::Password)
        .unwrap();
    let renewed = login.renew(&run.world, &login.derived[0]).await;
    user.withdraw(&run.world).await;
    eventually("the new credential ends", async || {
        renewed.attempt(&run.world, 1).await == Answer::Refused
    })
    .await;
}

/// Asserts that the account lists no device whose removal had reached the address, nor the owner's behind it.
#[tim_macros::boxed]
async fn assert_removed_again(run: &Run, user: &User) {
    let listed = user.admin(&run.world, "GET", "/devices", Value::Null).await;
    let listed = listed["devices"].as_array().unwrap();
    for login in &user.logins {
        let removed = login.derived.first();
        let Some(removed) = removed.filter(|client| !run.cell(user, client).admits_login()) else {
            continue;
        };
        for client in [removed, &login.client] {
            let is_listed = listed.iter().any(|device| device["id"] == json!(client.device));
            assert!(!is_listed, "{:?}: {client} is listed again", user.way);
        }
        let owner = &login.client;
        if !run.cell(user, owner).admits_login() {
            let answer = owner.attempt(&run.world, 1).await;
            assert_eq!(answer, Answer::Refused, "{:?}: {owner}", user.way);
        }
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn removal_at_the_standby_reaches_a_home_that_was_down() {
    let is_chosen = |way: Way, group: Group| way == Way::RemovalAtStandby && group != Group::OpenAddress;
    let mut run = prepare(Origins::All, is_chosen).await;
    run.world.net_mut().kill(HOME);
    // A removal in the second of a JWT would spare it.
    run.world.skip(2);
    for user in &run.users {
        user.withdraw(&run.world).await;
    }
    run.world.net_mut().run(HOME).await;
    run.world.await_deadlines().await;
    run.compare_logins().await;
    run.assert_no_differences();
}
