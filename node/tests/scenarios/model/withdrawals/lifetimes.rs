//! How long a standby credential outlives the last confirmation of the owner's login.

use super::client::Answer;
use super::user::User;
use super::world::World;
use serde_json::{Value, json};
use tim_core::proof::Proof;

const DAY_SECONDS: u64 = 86_400;
const OUTAGE_SECONDS: u64 = 20;

/// Asserts that exactly the credentials from the origins `living` have their sessions and log in, and that no
/// device is removed.
#[tim_macros::boxed]
async fn assert_living(world: &World, user: &mut User, living: &[Proof]) {
    let listed = user.admin(world, "GET", "/devices", Value::Null).await;
    let listed = listed["devices"].as_array().unwrap();
    for client in user.clients_mut() {
        let is_listed = listed.iter().any(|device| device["id"] == json!(client.device));
        assert!(is_listed, "{client} is removed");
        let Some(origin) = client.origin else {
            continue;
        };
        let is_living = living.contains(&origin);
        if client.is_open {
            client.poll_session().await;
            assert_eq!(client.session.is_some(), is_living, "the session of {client}");
        } else {
            let expected = if is_living {
                Answer::Admitted
            } else {
                Answer::Refused
            };
            assert_eq!(client.attempt(world, 1).await, expected, "{client}");
        }
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn standby_credential_ends_while_the_provider_cannot_confirm_its_sign_on() {
    let world = World::partners(&format!("outage_seconds = {OUTAGE_SECONDS}")).await;
    let origins = [Proof::SignOn, Proof::Password];
    let mut user = User::failed_over(&world, &origins).await;
    // The home renews the confirmation, although it has no session.
    world.advance(OUTAGE_SECONDS).await;
    world.await_deadlines().await;
    assert_living(&world, &mut user, &origins).await;

    world.provider.records().outage = Some(503);
    world.advance(OUTAGE_SECONDS).await;
    world.await_deadlines().await;
    assert_living(&world, &mut user, &[Proof::Password]).await;

    world.provider.records().outage = None;
    let sign_on = &user.logins[0];
    sign_on.client.until_admitted(&world).await;
    sign_on.renew(&world, &sign_on.derived[0]).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn standby_credential_of_a_login_without_expiry_lasts_thirty_days() {
    let world = World::partners("").await;
    let origins = [Proof::Password, Proof::LoginToken, Proof::Jwt];
    let mut user = User::failed_over(&world, &origins).await;
    world.skip(29 * DAY_SECONDS);
    world.await_deadlines().await;
    assert_living(&world, &mut user, &origins).await;

    world.skip(2 * DAY_SECONDS);
    world.await_deadlines().await;
    assert_living(&world, &mut user, &[]).await;
    let password = &user.logins[0];
    password.renew(&world, &password.derived[0]).await;
}
