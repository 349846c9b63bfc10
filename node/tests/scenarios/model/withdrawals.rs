//! Every way to withdraw access, against every kind of proof, with open and closed clients on both nodes,
//! sites or hosts.
//!
//! The rule is the pair of tables in docs/design/sign-on.md. Their columns follow from [`Proof::ALL`] through
//! exhaustive matches, so a new kind does not compile until it has a column and a client.

mod address;
mod client;
mod defaults;
mod grants;
mod lifetimes;
mod restores;
mod run;
mod table;
mod user;
mod ways;
mod world;

use crate::support::eventually;
use client::Answer;
use run::Run;
use table::Origins;
use tim_core::proof::Proof;
use user::{Group, User};
use ways::Way;
use world::World;

/// Checks the cells that need no address.
#[tim_macros::boxed]
async fn check_own_logins(world: World) {
    let is_checked = |way: Way, group| group == Group::Own && !way.needs_address();
    let mut run = Run::prepare(world, Origins::All, is_checked).await;
    run.check().await;
}

#[tim_macros::scenario]
async fn access_ends_on_every_node() {
    check_own_logins(World::cluster().await).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn access_ends_in_every_data_center() {
    check_own_logins(World::data_centers().await).await;
}

/// Checks a sample of the other cells: the ways that reach an address only through the owner's login.
#[tim_macros::scenario]
async fn access_ends_for_the_address_on_both_hosts() {
    let is_checked = |way, group| match way {
        Way::Removal | Way::Disabling | Way::Expiry => group != Group::Own,
        Way::RemovalAtStandby => group == Group::Standby,
        _ => false,
    };
    let mut run = Run::prepare(World::partners("").await, Origins::Main, is_checked).await;
    run.check().await;
}

/// Checks every way against every client of an address.
#[tim_macros::boxed]
async fn check_addresses(origins: Origins) {
    let is_checked = |way: Way, group| group != Group::Own || way.needs_address();
    let mut run = Run::prepare(World::partners("").await, origins, is_checked).await;
    run.check().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn every_way_ends_the_address() {
    check_addresses(Origins::Sample).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_every_way_ends_the_address_that_any_login_has_opened() {
    check_addresses(Origins::All).await;
}

/// Several devices may share the ID under which the owner logs in with the password.
#[tim_macros::scenario]
async fn removal_behind_a_password_spares_the_owners_device_with_another_id() {
    let world = World::partners("").await;
    let user = User::failed_over(&world, &[Proof::Password]).await;
    let [other_id, same_id] = &user.logins[0].derived[..] else {
        panic!("a login has two standby credentials");
    };
    let mut owner = user.logins[0].client.log_in(&world).await;
    owner
        .call(ways::removal(other_id.device.as_deref().unwrap()))
        .await;
    eventually("the removal reaches the standby", async || {
        other_id.attempt(&world, 1).await == Answer::Refused
    })
    .await;
    assert_eq!(same_id.attempt(&world, 1).await, Answer::Admitted);
    owner.ping().await;
}
