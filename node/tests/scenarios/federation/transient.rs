//! Typing, presence and attachments between clusters.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::federation::users::{Master, User, befriend, in_chat, join};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::{TestCluster, eventually, http};
use tim_wire::extension::message::{ATTACHMENT, ATTACHMENT_NAME};
use tim_wire::extension::{TimRequest, event, op};
use tim_wire::structs::operation::REVOKE;
use tim_wire::{Command, TimMessage, TimPresence};

/// Sends a file of two pieces, reads it on the other cluster, and revokes it.
async fn check_attachment(net: &Federation, alice: &mut User, bob: &mut User) {
    let [alpha, beta] = [ALPHA, BETA].map(|site| net[site].port(0));
    let content = (0..=250).collect::<Vec<u8>>().repeat(2_400);
    let reservation = TimRequest {
        name: Some("holiday.png".to_owned()),
        size: Some(content.len() as i64),
        ..in_chat(op::UPLOAD, &bob.id)
    };
    let upload = alice.client.call(reservation).await.attachment.unwrap();
    assert_eq!(
        http::request(alpha, "PUT", &upload.path, &content)
            .await
            .unwrap()
            .0,
        201
    );
    let mut message = alice.encrypt(&bob.id, "file key").await;
    message
        .extend
        .get_or_insert_default()
        .insert(ATTACHMENT.to_owned(), upload.id);
    let mid = Some(alice.submit(&message).await.unwrap());
    assert_eq!(bob.receive().await.extend.unwrap()[ATTACHMENT_NAME], "encrypted");

    let download = |chat: &str| TimRequest {
        mid,
        ..in_chat(op::DOWNLOAD, chat)
    };
    let own = alice
        .client
        .call(download(&bob.id))
        .await
        .attachment
        .unwrap()
        .path;
    let foreign = bob
        .client
        .call(download(&alice.id))
        .await
        .attachment
        .unwrap()
        .path;
    for (port, path) in [(alpha, &own), (beta, &foreign)] {
        assert!(http::request(port, "GET", path, &[]).await.unwrap() == (200, content.clone()));
    }
    let revoke = TimMessage {
        mid,
        ..TimMessage::direct(bob.id.as_str(), REVOKE)
    };
    alice.client.send_struct(Command::Message, &revoke).await;
    eventually("the file is deleted", async || {
        net[ALPHA].attachment_files().is_empty()
    })
    .await;
    assert_eq!(http::request(beta, "GET", &foreign, &[]).await.unwrap().0, 404);
}

#[tim_macros::scenario]
async fn typing_presence_and_attachments_reach_a_friend_on_another_cluster() {
    let mut net = Federation::default();
    net.adopt(TestCluster::prepare(1, &["d0"]).with_attachments(""));
    net.add(1);
    net.run_all().await;
    let (mut owner, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_bob, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;
    Box::pin(check_attachment(&net, &mut alice, &mut bob)).await;

    alice.client.call(in_chat(op::TYPING, &bob.id)).await;
    assert_eq!(
        bob.client.event(event::TYPING).await.peer.as_ref(),
        Some(&alice.id)
    );
    let room = alice.create_room().await;
    alice.pull(&room, &mut bob).await;
    bob.client.call(in_chat(op::TYPING, &room)).await;
    let typing = alice.client.event(event::TYPING).await;
    assert_eq!(
        (typing.room, typing.account.as_ref()),
        (Some(room), Some(&bob.id))
    );

    let online = TimPresence {
        show: Some(3),
        status: Some("readable status".to_owned()),
        ..TimPresence::default()
    };
    alice
        .client
        .send_struct(Command::BroadcastPresence, &online)
        .await;
    let seen = bob.client.presence().await;
    assert_eq!((seen.show, seen.status, seen.offline), (Some(3), None, None));
    alice.client.close().await;
    let seen = bob.client.presence().await;
    assert_eq!(
        (seen.from_tid.unwrap().node, seen.offline),
        (alice.id, Some(true))
    );

    let mut alice = owner.open("phone").await;
    alice
        .client
        .send_struct(Command::BroadcastPresence, &online)
        .await;
    while bob.client.presence().await.show.is_none() {}
    net.kill(ALPHA);
    assert_eq!(bob.client.presence().await.offline, Some(true));
}
