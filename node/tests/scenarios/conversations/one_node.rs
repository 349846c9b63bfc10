//! The client protocol on one node, where it needs its own configuration or virtual time, and the HTTP ports.

use crate::support::{self, TestCluster, http, raw};
use std::time::Duration;
use tim_client::SendError;
use tim_wire::frame::{client_frame, confirmation_frame, empty_client_frame};
use tim_wire::structs::operation;
use tim_wire::{Command, Encoding, TimAck, TimMessage, TimReq, WireStruct};

#[tim_macros::scenario]
async fn backlog_is_pushed_if_the_client_does_not_request_it() {
    let cluster = TestCluster::start_with(1, &["d0"], "[sessions]\noffline_grace_millis = 300\n").await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    sender.say(&bob, "are you there?").await;
    sender.message().await;
    let mut receiver = cluster.login(0, "bob").await;
    let pushed = receiver.message().await;
    assert_eq!(pushed.data_string.as_deref(), Some("are you there?"));
}

#[tim_macros::scenario]
async fn redelivery_follows_the_configured_timeout_until_confirmed() {
    let cluster = TestCluster::start_with(1, &["d0"], "[sessions]\nconfirm_timeout_millis = 300\n").await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut receiver = cluster.login(0, "bob").await;
    receiver.offline().await;
    sender.say(&bob, "hello").await;
    let (first, first_sync) = receiver.unconfirmed_message().await;
    let (second, second_sync) = receiver.unconfirmed_message().await;
    assert_eq!((first.id, first.mid), (second.id, second.mid));
    assert_ne!(first_sync, second_sync);
    receiver.confirm(second_sync.unwrap()).await;
    receiver.ping().await;
    // On a busy machine, another copy may have been sent before the confirmation.
    receiver.forget(Command::Message);
    assert!(
        receiver
            .silent(Command::Message, Duration::from_millis(900))
            .await
    );
    assert!(receiver.offline().await.is_empty());
}

#[tim_macros::scenario]
async fn burst_of_confirmations_is_handled_whole() {
    /// More than a batch of the node.
    const BURST: usize = 70;
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut receiver = cluster.login(0, "bob").await;
    receiver.offline().await;
    let mut frames = Vec::new();
    for number in 0..2 * BURST {
        sender.say(&bob, "hello").await;
        sender.message().await;
        let sync_id = receiver.unconfirmed_message().await.1.unwrap();
        // The first confirmations widen the window.
        if number < BURST {
            receiver.confirm(sync_id).await;
        } else {
            frames.push(confirmation_frame(sync_id, Encoding::Thrift));
        }
    }
    frames.push(empty_client_frame(Command::Ping, Encoding::Thrift));
    receiver.send_together(frames).await;
    receiver.frame(Command::Ping).await;
    // Redelivery would happen after ten seconds.
    assert!(receiver.silent(Command::Message, Duration::from_secs(12)).await);
}

#[tim_macros::scenario]
async fn revoked_message_is_not_redelivered() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut receiver = cluster.login(0, "bob").await;
    receiver.offline().await;
    sender.say(&bob, "a word too much").await;
    let mid = sender.message().await.mid;
    receiver.unconfirmed_message().await;
    let revoke = TimMessage {
        mid,
        ..TimMessage::direct(&bob, operation::REVOKE)
    };
    sender.send_struct(Command::RevokeMessage, &revoke).await;
    assert_eq!(receiver.message().await.od_type, operation::REVOKE);
    // Redelivery would happen after ten seconds.
    assert!(receiver.silent(Command::Message, Duration::from_secs(12)).await);
}

#[tim_macros::scenario]
async fn client_retry_is_deduplicated() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut receiver = cluster.login(0, "bob").await;
    receiver.offline().await;
    sender.say_with_id(&bob, "once", Some(77)).await;
    let first = sender.message().await;
    sender.close().await;
    let mut sender = cluster.login(0, "alice").await;
    sender.say_with_id(&bob, "once", Some(77)).await;
    let again = sender.message().await;
    assert_eq!((first.id, first.mid), (Some(77), again.mid));
    sender.say(&bob, "next").await;
    assert_eq!(receiver.text().await, "once");
    assert_eq!(receiver.text().await, "next");
}

#[tim_macros::scenario]
#[allow(clippy::too_many_lines, reason = "a table of cases")]
async fn invalid_frames_get_specific_errors_and_keep_the_connection() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut client = cluster.login(0, "alice").await;
    let message = |ms_type, od_type, to: &str| TimMessage {
        ms_type,
        od_type,
        ..TimMessage::direct(to, 1)
    };
    let expected = [
        (message(1, 1, &bob), 4104, "TIM-P104 message.msType"),
        (message(2, 9, &bob), 4104, "TIM-P104 message.odType"),
        (message(2, 2, &bob), 4104, "TIM-P104 message.mid: missing"),
        (message(2, 4, &bob), 4104, "TIM-P104 message.odType: 4"),
        (message(3, 1, &bob), 4105, "TIM-P104 message.roomTid: missing"),
        (message(2, 1, ""), 4104, "TIM-P104 message.to: empty"),
        (message(2, 1, "no id"), 4106, "TIM-P104 message.to"),
        (message(2, 5, &alice), 4105, "TIM-P109 an account cannot"),
        (
            message(2, 1, "QdH6CCms5EU"),
            4106,
            "TIM-P110 no account has this ID",
        ),
    ];
    for (number, (mut message, code, info)) in (1..).zip(expected) {
        message.id = Some(number);
        let ack = client.ack_of(Command::Message, &message).await;
        assert_eq!(ack.t2, Some(number), "the message that is refused");
        let error = ack.error.unwrap();
        assert_eq!(error.code, Some(code), "{info}");
        assert!(error.info.clone().unwrap().starts_with(info), "{error:?}");
    }
    // The payload of command 95 starts with the recipient.
    for (number, first, code) in [
        (20_u8, 0x19, 4104),
        (22, 0x19, 4104),
        (94, 0x19, 4104),
        (95, b'n', 4106),
        (77, 0x19, 4104),
    ] {
        client
            .send(vec![number, first, 0, 0, 0, 0, 0, b'|', b'x'].into())
            .await;
        let frame = client.frame(Command::Ack).await;
        let ack = TimAck::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
        assert_eq!((ack.ok, ack.tim_type), (false, number.cast_signed()));
        assert_eq!(ack.error.unwrap().code, Some(code));
    }
    client
        .send(client_frame(Command::Message, Encoding::Json, b"{broken"))
        .await;
    assert_eq!(client.error_code(Command::Message).await, 4113);
    for rtype in [1, 2, 18, 19, 20] {
        let request = TimReq {
            rtype: Some(rtype),
            ..TimReq::default()
        };
        client.send_struct(Command::Business, &request).await;
    }
    let nobody = client
        .ack_of(Command::Presence, &tim_wire::TimPresence::default())
        .await
        .error
        .unwrap();
    assert_eq!(nobody.code, Some(4106), "a presence needs a recipient");
    client
        .send_struct(Command::BroadcastPresence, &tim_wire::TimPresence::default())
        .await;
    let ack = client.ack_of(Command::Auth, &raw::auth("alice", "secret")).await;
    assert!(ack.ok && ack.n.is_none(), "logged in already");
    client.ping().await;
}

#[tim_macros::scenario]
async fn refusals_name_their_message_and_an_oversized_one_blocks_no_other() {
    let cluster = TestCluster::start_with(1, &["d0"], "[limits]\nframe_bytes_max = 16777216\n").await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let stranger = cluster.register(0, "carol").await;
    let (client, mut events) = support::load::client(&cluster, "alice", 0).await;
    tokio::spawn(async move { while events.next().await.is_some() {} });
    let large = "x".repeat(9 << 20);
    let wanted = [
        (TimMessage::direct(&bob, 1), "hello", None),
        (TimMessage::direct(&stranger, 1), "hello", Some(4105)),
        (TimMessage::direct(&bob, 1), large.as_str(), Some(4104)),
        (TimMessage::direct("QdH6CCms5EU", 1), "hello", Some(4106)),
        (TimMessage::direct(&bob, 2), "hello", Some(4104)),
        (TimMessage::direct(&stranger, 5), "hello", Some(4105)),
        (TimMessage::direct(&bob, 1), "goodbye", None),
    ];
    // The messages are pipelined, so a refusal at the edge overtakes results that need the database.
    let mut receipts = Vec::new();
    for (mut message, text, code) in wanted {
        message.data_string = Some(text.to_owned());
        receipts.push((client.submit(message).await.unwrap(), code));
    }
    for (place, (receipt, code)) in receipts.into_iter().enumerate() {
        let refused = receipt.await.err().map(|error| match error {
            SendError::Rejected(rejection) => rejection,
            other => panic!("message {place}: {other}"),
        });
        assert_eq!(
            refused.as_ref().map(|rejection| rejection.number),
            code,
            "message {place}"
        );
        if place == 2 {
            assert!(refused.unwrap().info.starts_with("TIM-S117"));
        }
    }
}

#[tim_macros::scenario]
async fn ports_serve_their_index_and_status_pages() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let node = &cluster.nodes[0];
    for (port, path, code, words) in [
        (node.client_port, "/", 200, "clients connect"),
        (node.client_port, "/tim", 426, "ws://"),
        (node.client_port, "/nothing", 404, "clients connect"),
        (node.admin_port, "/", 200, "/status"),
        (node.admin_port, "/healthz", 200, "ok"),
        (node.admin_port, "/readyz", 200, "\"ready\":true"),
        (node.admin_port, "/metrics", 200, "tim_session_count"),
        (node.admin_port, "/nothing", 404, "/status"),
    ] {
        let (answered, body) = http::get(port, path).await.unwrap();
        assert_eq!(answered, code, "{path}");
        assert!(body.contains(words), "{path}: {body}");
    }
    let from_elsewhere = [("origin", "https://example.org")];
    let told = http::exchange(node.client_port, "POST", "/tim2", &from_elsewhere).await;
    assert_eq!(
        told.unwrap().headers["access-control-allow-origin"],
        "*",
        "pages of others read it"
    );
    let (_, empty) = http::request(node.client_port, "POST", "/tim2", &[])
        .await
        .unwrap();
    assert!(empty.is_empty());
    let status = cluster.status(0).await;
    assert_eq!(status["schemaVersion"], 1);
    assert_eq!(status["state"], "serving");
    assert_eq!(status["partitions"]["ranges"][0]["database"], "d0");
    let path = "/drain?id=test&limit_seconds=5";
    let (code, body) = http::request(node.admin_port, "POST", path, &[]).await.unwrap();
    let body = String::from_utf8_lossy(&body).into_owned();
    assert_eq!(code, 200, "a local caller may drain: {body}");
    assert!(body.contains("sessionsRemaining"), "{body}");
}
