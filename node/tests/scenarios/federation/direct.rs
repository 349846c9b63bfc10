//! Direct chat between addresses, and the rules that keep addresses and local accounts apart.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::make_token;
use crate::support::federation::users::{
    Master, Owner, User, assert_error, befriend, ciphertext, in_chat, join, token_login,
};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::messenger::{request, with_peer};
use crate::support::person::{direct, nodes_query};
use crate::support::raw::{DOMAIN, Raw, auth, post};
use crate::support::{TestCluster, eventually};
use bytes::Bytes;
use tim_wire::extension::message::{EDIT, REACTION};
use tim_wire::extension::{TimKeyBox, TimRequest, TimSessionName, op};
use tim_wire::structs::operation::{BURN, NORMAL, REVOKE, STREAM};
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, Encoding, TimMessage, TimNodes, TimReq, TimUserBean, WireStruct};

const MARKER: &str = "readable-marker";

fn contains(haystack: &[u8], needle: &str) -> bool {
    haystack
        .windows(needle.len())
        .any(|window| window == needle.as_bytes())
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn users_of_the_same_name_chat_across_clusters() {
    let mut net = Federation::start(&[1, 1]).await;
    let (owner, mut one) = join(&net, ALPHA, "alice", Master(1)).await;
    let (mut other_owner, mut other) = join(&net, BETA, "alice", Master(2)).await;
    assert_eq!(owner.id, other_owner.id);
    assert_ne!(one.id, other.id);

    request_friendship(&net, &mut one, &mut other).await;
    share_keys_and_profile(&mut one, &mut other).await;
    let first = one.send(&other.id, "first").await;
    let received = other.receive().await;
    assert_eq!(
        (received.mid, ciphertext(&received)),
        (Some(first), "first".to_owned())
    );
    assert_eq!(received.from_tid.unwrap().node, one.id);

    // The recipient's cluster is down, and then the recipient is offline.
    other.client.close().await;
    net.kill(BETA);
    let second = one.send(&other.id, "second").await;
    // The backlog is sampled, so `nothing_owed` could otherwise see a sample from before this message.
    net.until(ALPHA, "a row is owed", |status| status["owed"] != 0)
        .await;
    net.run(BETA).await;
    net.nothing_owed().await;
    other_owner = Owner::log_in(&net, BETA, ("alice", &owner.id)).await;
    let mut other = other_owner.open("phone").await;
    let is_second = |message: &TimMessage| ciphertext(message) == "second";
    assert!(other.inbox.iter().any(is_second), "{:?}", other.inbox);
    other.inbox.clear();

    annotate_and_erase(&mut one, &mut other, (first, second)).await;
    block(&mut one, &mut other).await;

    let traffic = [net.traffic(ALPHA, BETA), net.traffic(BETA, ALPHA)].concat();
    assert!(contains(&traffic, "second"), "the recording has the ciphertext");
    for private in [MARKER, &owner.id, DOMAIN, "android", "alice"] {
        assert!(!contains(&traffic, private), "{private}");
    }

    // With the contact's host down, its key record comes from the cache.
    assert_eq!(record_of(&mut other, &one.id).await, "rotated");
    net.kill(ALPHA);
    assert_eq!(record_of(&mut other, &one.id).await, "rotated");
}

async fn request_friendship(net: &Federation, one: &mut User, other: &mut User) {
    let found = one
        .client
        .call(with_peer(op::FIND_ADDRESS, &other.invitation))
        .await;
    let found = found.network.unwrap();
    assert_eq!(found.address.as_ref(), Some(&other.id));
    assert_eq!(found.hosts.unwrap()[0].id, net.id(BETA).to_string());
    let early = one.encrypt(&other.id, "early").await;
    assert_error(one.submit(&early).await.err(), "not friends");

    let add = TimReq {
        rtype: Some(business::ADD_ROSTER),
        node: Some(other.id.clone()),
        req_str: Some(MARKER.to_owned()),
        ..TimReq::default()
    };
    one.client.send_struct(Command::Business, &add).await;
    let notice = other.notice(business::ADD_ROSTER).await;
    assert_eq!(
        (notice.from_tid.unwrap().node, notice.data_string),
        (one.id.clone(), None)
    );
    other.client.add_friend(&one.id).await;
    other.notice(business::FRIEND).await;
    one.notice(business::FRIEND).await;

    let plain = TimMessage {
        data_string: Some(MARKER.to_owned()),
        ..one.encrypt(&other.id, "plain").await
    };
    assert_error(one.submit(&plain).await.err(), "TIM-P117");
    one.client.call(with_peer(op::ENCRYPT, &other.id)).await;
}

async fn record_of(user: &mut User, account: &str) -> Bytes {
    let records = TimRequest {
        accounts: Some(vec![account.to_owned()]),
        ..request(op::RECORDS)
    };
    user.client.call(records).await.records.unwrap().remove(0).record
}

async fn share_keys_and_profile(one: &mut User, other: &mut User) {
    assert_eq!(record_of(other, &one.id).await, format!("record of {}", one.id));
    let before = other.epoch(&one.id).await;
    one.put_keys("rotated", true).await;
    eventually("a new key epoch", async || other.epoch(&one.id).await != before).await;

    let key_box = TimKeyBox {
        account: other.id.clone(),
        data: "box".into(),
    };
    let grants = TimRequest {
        epoch: Some(one.epoch(&other.id).await),
        session: Some("session".to_owned()),
        header: Some("header".into()),
        boxes: Some(vec![key_box]),
        ..with_peer(op::PUT_GRANTS, &other.id)
    };
    one.client.call(grants).await;
    let sender = one.id.clone();
    let session = "session".to_owned();
    let wanted = TimRequest {
        sessions: Some(vec![TimSessionName { sender, session }]),
        ..with_peer(op::GRANTS, &one.id)
    };
    eventually("the grant, with its sender's current record", async || {
        let response = other.client.call(wanted.clone()).await;
        let is_granted = response
            .grants
            .unwrap()
            .first()
            .is_some_and(|grant| grant.data == "box");
        assert!(!is_granted || response.records.unwrap()[0].record == "rotated");
        is_granted
    })
    .await;

    let profile = TimUserBean {
        nick_name: Some("Ally".to_owned()),
        ..TimUserBean::default()
    };
    let change = TimNodes {
        ntype: node_kind::MODIFY_USER,
        usermap: Some([(one.id.clone(), profile)].into()),
        ..TimNodes::default()
    };
    one.client.accepted(Command::Nodes, &change).await;
    let query = nodes_query(node_kind::USER_INFO, &[&one.id]);
    other.client.send_struct(Command::Nodes, &query).await;
    let frame = other.client.frame(Command::Nodes).await;
    let profiles = TimNodes::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    assert_eq!(
        profiles.usermap.unwrap()[&one.id].nick_name.as_deref(),
        Some("Ally")
    );
}

/// `one` has sent both messages.
async fn annotate_and_erase(one: &mut User, other: &mut User, (first, second): (i64, i64)) {
    let kept = one.send(&other.id, "third").await;
    assert_eq!(other.receive().await.mid, Some(kept));
    let annotation = |message, od_type| TimMessage {
        od_type,
        mid: Some(kept),
        ..message
    };
    let edit = annotation(one.encrypt(&other.id, "edited").await, EDIT);
    one.submit(&edit).await.unwrap();
    other.message_where(|message| message.od_type == EDIT).await;
    let reaction = annotation(other.encrypt(&one.id, "reaction").await, REACTION);
    other.submit(&reaction).await.unwrap();
    let received = one.message_where(|message| message.od_type == REACTION).await;
    assert_eq!(ciphertext(&received), "reaction");

    erase(one, other, (Command::RevokeMessage, REVOKE), first).await;
    erase(other, one, (Command::BurnMessage, BURN), second).await;
    assert_eq!(one.history(&other.id).await, ["edited"]);
    assert_eq!(other.history(&one.id).await, ["edited"]);
}

async fn erase(sender: &mut User, recipient: &mut User, (command, od_type): (Command, i8), mid: i64) {
    let message = direct(&recipient.id, od_type, Some(mid), "");
    let ack = sender.client.ack_of(command, &message).await;
    assert!(ack.ok, "{ack:?}");
    let notice = recipient
        .message_where(|message| message.od_type == od_type)
        .await;
    assert_eq!(notice.mid, Some(mid));
}

async fn block(one: &mut User, other: &mut User) {
    assert!(other.business(business::BLOCK_ROSTER, &one.id, None).await.ok);
    // A friend gets no notice of a block. Its cluster accepts messages until the block arrives, and the other
    // voids them.
    eventually("the block reaches the sender's cluster", async || {
        let message = one.encrypt(&other.id, "blocked").await;
        let refusal = one.submit(&message).await.err();
        refusal
            .map(|error| assert_error(Some(error), "TIM-P109"))
            .is_some()
    })
    .await;
    assert_eq!(other.history(&one.id).await, ["edited"]);
    let again = one.business(business::ADD_ROSTER, &other.id, None).await;
    assert_error(again.error, "blocked");
}

#[tim_macros::scenario]
async fn addresses_are_kept_apart_from_local_accounts_and_end_with_their_owner() {
    let mut net = Federation::prepare(&[1]);
    let (token, lines) = make_token("admin", "admin");
    let file = net[ALPHA].directory.path().join("administrators.toml");
    std::fs::write(&file, lines).unwrap();
    // With this policy, local accounts need no friendship.
    net[ALPHA].extra = format!(
        "[accounts]\nids = \"names\"\nallow_non_friend_messages = true\n[admin]\ntokens_file = \"{}\"\n",
        file.display()
    );
    net.run_all().await;
    let (mut owner, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_bob_owner, mut bob) = join(&net, ALPHA, "bob", Master(2)).await;
    refuse_invalid_joins(&net, &mut owner).await;

    let cluster = &net[ALPHA];
    let port = cluster.port(0);
    let name = auth(&Master(9).address().to_string(), "secret");
    assert!(!post(port, Command::Register, Encoding::Thrift, &name).await.ok);
    let stranger = alice.encrypt(&bob.id, "stranger").await;
    assert_error(alice.submit(&stranger).await.err(), "not friends");
    let room = alice.create_room().await;
    let pulled = alice.business(business::PULL_ROOM, &room, Some(&bob.id)).await;
    assert_error(pulled.error, "not friends");

    befriend(&mut alice, &mut bob).await;
    alice.pull(&room, &mut bob).await;
    for chat in [bob.id.clone(), room.clone()] {
        alice.send(&chat, "same cluster").await;
        assert_eq!(ciphertext(&bob.receive().await), "same cluster");
    }
    refuse_mixed_and_unsupported(&mut owner.client, &mut alice, &bob.id, &room).await;

    let admin = async |method: &str, path: String, body: &str| {
        administer(cluster, &token, (method, &path), body).await
    };
    let password = format!("accounts/{}/password", alice.id);
    assert_eq!(admin("PUT", password, r#"{"password":"chosen"}"#).await, 409);
    let foreign = format!("accounts/{}/block", Master(9).address());
    assert_eq!(admin("PUT", foreign, r#"{"seconds":3600}"#).await, 400);
    let unused = owner.token().await;
    let blocked = admin("PUT", "accounts/alice/block".to_owned(), r#"{"seconds":3600}"#).await;
    assert!((200..300).contains(&blocked), "{blocked}");
    alice.client.closed().await;
    assert!(!token_login(port, &unused, "laptop").await.1.ok);
}

/// Returns the status of a call to the admin API.
async fn administer(cluster: &TestCluster, token: &str, (method, path): (&str, &str), body: &str) -> u16 {
    let path = format!("/{path}");
    cluster
        .admin_send(0, token, (method, &path), body.as_bytes())
        .await
        .0
}

/// `owner` has joined with `Master(1)`.
async fn refuse_invalid_joins(net: &Federation, owner: &mut Owner) {
    let own = [owner.cluster];
    let mut carol = Owner::register(net, ALPHA, "carol").await;
    assert_eq!(carol.network().await.address, None);
    let borrowed_proof = owner.join_request(Master(3), 1, &own);
    let elsewhere = carol.join_request(Master(3), 1, &[tim_federation::ClusterId([1; 32])]);
    for (refused, text) in [
        (request(op::ADDRESS_TOKEN), "hosts no address"),
        (borrowed_proof, "request.proof"),
        (elsewhere, "request.record"),
        (carol.join_request(Master(1), 2, &own), "another account"),
        (with_peer(op::FIND_ADDRESS, "tim1abc"), "request.peer"),
    ] {
        assert_error(carol.client.try_call(refused).await.error, text);
    }
    for (refused, text) in [
        (owner.join_request(Master(3), 1, &own), "another address"),
        (owner.join_request(Master(1), 0, &own), "newer host record"),
    ] {
        assert_error(owner.client.try_call(refused).await.error, text);
    }
    let before = owner.network().await;
    let repeated = owner.join_request(Master(1), 1, &own);
    assert_eq!(owner.client.call(repeated).await.network, Some(before));
}

async fn refuse_mixed_and_unsupported(local: &mut Raw, user: &mut User, friend: &str, room: &str) {
    const MIXED: &str = "cannot share a conversation";
    const UNSUPPORTED: &str = "not supported for addresses";
    local.say(friend, "hello").await;
    assert_error(local.ack(Command::Message).await.error, MIXED);
    for chat in [friend, room] {
        assert_error(local.try_call(in_chat(op::ENCRYPT, chat)).await.error, MIXED);
    }
    assert_error(
        user.business(business::ADD_ROSTER, "bob", None).await.error,
        MIXED,
    );

    let own = user.id.clone();
    for (to, od_type) in [(friend, STREAM), (own.as_str(), NORMAL)] {
        let message = TimMessage {
            od_type,
            ..user.encrypt(to, "unsupported").await
        };
        assert_error(user.submit(&message).await.err(), UNSUPPORTED);
    }
    for rtype in [business::ADD_ROOM, business::BLOCK_ROOM, business::CANCEL_ROOM] {
        assert_error(user.business(rtype, room, None).await.error, UNSUPPORTED);
    }
    let deletion = TimRequest {
        password: Some("secret".to_owned()),
        ..request(op::DELETE_ACCOUNT)
    };
    for refused in [request(op::ADDRESS_TOKEN), deletion] {
        assert_error(user.client.try_call(refused).await.error, UNSUPPORTED);
    }
}

#[tim_macros::scenario]
async fn account_named_like_an_address_works_locally_and_prevents_federation() {
    let mut cluster = TestCluster::start_with(1, &["d0"], "[accounts]\nids = \"names\"\n").await;
    let name = Master(1).address().to_string();
    cluster.friends(&name, "bob").await;
    let mut user = cluster.login(0, &name).await;
    assert_error(user.try_call(request(op::NETWORK)).await.error, "TIM-P124");
    user.say("bob", "plain").await;
    assert_eq!(user.text().await, "plain");

    cluster.kill(0);
    let mut net = Federation::default();
    net.adopt(cluster);
    net.spawn(ALPHA);
    assert_ne!(net[ALPHA].ended(0).await, Some(0));
    assert!(net[ALPHA].log(0).contains("TIM-N179"));
}
