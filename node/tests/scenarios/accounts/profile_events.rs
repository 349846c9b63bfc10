//! The `profile` event.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use std::time::Duration;
use tim_wire::extension::event;
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, Encoding, TimNodes, TimReq, TimUserBean};

async fn rename(client: &mut Raw, name: &str) {
    let profile = TimUserBean {
        nick_name: Some(name.to_owned()),
        ..TimUserBean::default()
    };
    let nodes = TimNodes {
        ntype: node_kind::MODIFY_USER,
        usermap: Some([(String::new(), profile)].into()),
        ..TimNodes::default()
    };
    client.send_struct(Command::Nodes, &nodes).await;
    assert!(client.ack(Command::Nodes).await.ok);
}

async fn room_request(client: &mut Raw, rtype: i32, node: &str) {
    let request = TimReq {
        rtype: Some(rtype),
        node: Some(node.to_owned()),
        req_int: Some(OPEN),
        req_str: Some(String::new()),
        ..TimReq::default()
    };
    client.send_struct(Command::Business, &request).await;
}

#[tokio::test(start_paused = true)]
async fn change_reaches_the_account_its_friends_and_its_rooms_once_in_every_data_center() {
    let sites = Deployment::start(&[1, 1]).await;
    let (alice_id, _) = sites[EAST].friends("alice", "friend").await;
    for name in ["member", "stranger"] {
        sites[EAST].register(0, name).await;
    }
    let session =
        |site: usize, name| Raw::messenger(sites[site].nodes[0].client_port, name, None, Encoding::Json);
    let (mut alice, mut member) = (session(EAST, "alice").await, session(EAST, "member").await);
    member.offline().await;
    room_request(&mut alice, business::NEW_ROOM, "topic").await;
    let room = alice.ack(Command::Business).await.n.unwrap();
    room_request(&mut member, business::ADD_ROOM, &room).await;
    member.notice(business::PASS_ROOM).await;
    sites.in_sync().await;
    let (mut friend, mut stranger) = (session(WEST, "friend").await, session(EAST, "stranger").await);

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
