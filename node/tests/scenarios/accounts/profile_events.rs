//! The `profile` event.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::people::OPEN;
use crate::support::person::{business_request, profile_change};
use crate::support::raw::Raw;
use std::time::Duration;
use tim_wire::extension::event;
use tim_wire::structs::business;
use tim_wire::{Command, Encoding, TimReq, TimUserBean};

async fn rename(client: &mut Raw, name: &str) {
    let profile = TimUserBean {
        nick_name: Some(name.to_owned()),
        ..TimUserBean::default()
    };
    client.accepted(Command::Nodes, &profile_change(profile)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn change_reaches_the_account_its_friends_and_its_rooms_once_in_every_data_center() {
    let sites = Deployment::start(&[1, 1]).await;
    let (alice_id, _) = sites[EAST].friends("alice", "friend").await;
    for name in ["member", "stranger"] {
        sites[EAST].register(0, name).await;
    }
    let session = |site: usize, name| Raw::messenger(sites[site].port(0), name, None, Encoding::Json);
    let mut alice = session(EAST, "alice").await;
    let mut member = session(EAST, "member").await;
    member.offline().await;
    let room = alice.new_room(OPEN, &[]).await;
    let join = TimReq {
        req_str: Some(String::new()),
        ..business_request(business::ADD_ROOM, &room, None)
    };
    member.send_struct(Command::Business, &join).await;
    member.notice(business::PASS_ROOM).await;
    sites.in_sync().await;
    let mut friend = session(WEST, "friend").await;
    let mut stranger = session(EAST, "stranger").await;

    rename(&mut alice, "Alice").await;
    for client in [&mut alice, &mut member, &mut friend] {
        assert_eq!(
            client.event(event::PROFILE).await.account.as_ref(),
            Some(&alice_id)
        );
    }
    rename(&mut alice, "Alice").await;
    for client in [&mut alice, &mut member, &mut friend, &mut stranger] {
        let next = tokio::time::timeout(Duration::from_secs(2), client.event(event::PROFILE));
        assert!(next.await.is_err());
    }
}
