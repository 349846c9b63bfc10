//! Messages between two accounts (`docs/protocols/wire.md#direct-messages-and-friends`).

use super::stage::Stage;
use super::statements;
use crate::support::person::{Person, direct};
use crate::support::raw::DOMAIN;
use std::collections::BTreeMap;
use tim_wire::structs::{business, message_kind, operation};
use tim_wire::{Command, Tid, TimMessage};

statements!(
    "messages":
    "a reserved msType or odType gets 4104" => reserved_numbers,
    "application messages are delivered offline but are not in history" => operations_of_applications,
    "the server sets sender, time and mid, and keeps the client's ID" => filled_in,
    "application fields pass unchanged" => passed_through,
    "a client's toList and isOffline are dropped" => dropped_fields,
    "a business notice from a client gets 4104" => foreign_notices,
    "a message to a non-friend gets 4105" => non_friends,
    "a message to an unknown account gets 4106" => unknown_accounts,
    "a stream message to oneself gets 4105" => oneself,
    "the end of a friendship applies at once" => the_end_of_a_friendship,
    "a revocation gets an ack and reaches both accounts" => revoked,
    "once the friendship has ended, only the author can erase a message" => erased_without_friendship,
    "a revocation without a mid, repeated, or of the peer's message is refused" => refused_revocations,
    "only the recipient can burn a message" => burnt,
    "a stream message reaches only online devices, and has no echo, mid or history" => stream_messages,
    "msType and odType 0 with binary data is a stream message" => stream_messages_of_atim,
    "system messages reach online and offline accounts, and are not in history" => the_system,
);

fn said(to: &str, text: &str) -> TimMessage {
    direct(to, operation::NORMAL, None, text)
}

async fn reserved_numbers(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let of_kinds = [(1, 1), (0, 1), (4, 1), (-1, 1)];
    // Upstream tim uses 6 and 7 internally for big data.
    let of_operations = [0, -5, 6, 7, 8, 20, 21, 30].map(|od_type| (2, od_type));
    for (ms_type, od_type) in of_kinds.into_iter().chain(of_operations) {
        let message = TimMessage {
            ms_type,
            od_type,
            ..said(&bob.id, "no")
        };
        assert_eq!(
            alice.is_refused(Command::Message, &message).await,
            4104,
            "{ms_type} {od_type}"
        );
    }
}

async fn operations_of_applications(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let id = bob.id.clone();
    bob.close().await;
    for od_type in [31, 127] {
        let message = TimMessage {
            od_type,
            ..said(&id, "poll")
        };
        alice.send_struct(Command::Message, &message).await;
        assert_eq!(alice.message().await.od_type, od_type);
    }
    let mut bob = stage.returning(stage.far(), "bob").await;
    let waited: Vec<i8> = bob
        .offline()
        .await
        .iter()
        .map(|message| message.od_type)
        .collect();
    assert_eq!(waited, [31, 127]);
    assert_eq!(alice.history_with(&id).await, [0; 0]);
}

async fn filled_in(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let message = TimMessage {
        id: Some(4_711),
        mid: Some(99),
        timestamp: Some(1),
        from_tid: Some(Tid::of("somebody else")),
        ..said(&bob.id, "who is it?")
    };
    alice.send_struct(Command::Message, &message).await;
    let echo = alice.message().await;
    let delivered = bob.message().await;
    for message in [&echo, &delivered] {
        let from = message.from_tid.as_ref().unwrap();
        assert_eq!(
            (from.node.as_str(), from.resource.as_deref()),
            (&*alice.id, Some("android"))
        );
        assert_eq!((from.termtyp, message.id), (Some(1), Some(4_711)));
        assert!(message.timestamp.unwrap() > 1_600_000_000_000_000_000);
        assert_eq!(message.to_node(), Some(&*bob.id));
        let to = message.to_tid.as_ref().unwrap();
        assert_eq!([&from.domain, &to.domain], [&Some(DOMAIN.to_owned()); 2]);
    }
    assert_eq!((echo.mid, echo.timestamp), (delivered.mid, delivered.timestamp));
    assert!((1..1 << 53).contains(&echo.mid.unwrap()));
}

async fn passed_through(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let message = TimMessage {
        data_binary: Some(bytes::Bytes::from_static(&[0, 1, 254, 255])),
        bn_type: Some(77),
        udtype: Some(-3),
        udshow: Some(300),
        extend: Some(BTreeMap::from([("key".to_owned(), "value 哈".to_owned())])),
        extra: Some(BTreeMap::from([(
            "raw".to_owned(),
            bytes::Bytes::from_static(&[0, 200]),
        )])),
        ..said(&bob.id, "line\nline \"quoted\" <b> 哈 \u{1F600}")
    };
    alice.send_struct(Command::Message, &message).await;
    let delivered = bob.message().await;
    assert_eq!(delivered.data_string, message.data_string);
    assert_eq!(delivered.data_binary, message.data_binary);
    assert_eq!((delivered.udtype, delivered.udshow), (Some(-3), Some(300)));
    assert_eq!(delivered.bn_type, Some(77));
    assert_eq!(
        (delivered.extend, delivered.extra),
        (message.extend, message.extra)
    );
}

async fn dropped_fields(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut carol = stage.person(stage.near(), "carol").await;
    let message = TimMessage {
        to_list: Some(vec![carol.id.clone()]),
        is_offline: Some(true),
        ..said(&bob.id, "to you alone")
    };
    alice.send_struct(Command::Message, &message).await;
    let delivered = bob.message().await;
    assert_eq!((delivered.to_list, delivered.is_offline), (None, None));
    carol.has_nothing_of(Command::Message).await;
}

async fn foreign_notices(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let notice = TimMessage {
        od_type: operation::BUSINESS,
        bn_type: Some(5),
        ..said(&bob.id, "we are friends")
    };
    assert_eq!(alice.is_refused(Command::Message, &notice).await, 4104);
}

async fn non_friends(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let bob = stage.person(stage.far(), "bob").await;
    for od_type in [operation::NORMAL, operation::STREAM] {
        let message = TimMessage {
            od_type,
            ..said(&bob.id, "hello?")
        };
        assert_eq!(
            alice.is_refused(Command::Message, &message).await,
            4105,
            "{od_type}"
        );
    }
}

async fn unknown_accounts(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    // The first ID has an invalid check byte. The second is valid but unregistered.
    for nobody in ["UHuS8PoK2Mi", "9Du8P7srDKT"] {
        assert_eq!(
            alice.is_refused(Command::Message, &said(nobody, "hello?")).await,
            4106,
            "{nobody}"
        );
    }
}

async fn oneself(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let message = TimMessage {
        od_type: operation::STREAM,
        ..said(&alice.id, "a note")
    };
    assert_eq!(alice.is_refused(Command::Message, &message).await, 4105);
}

async fn the_end_of_a_friendship(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    bob.asks(6, &alice.id).await;
    assert!(bob.ack(Command::Business).await.ok);
    assert_eq!(
        alice
            .is_refused(Command::Message, &said(&bob.id, "still there?"))
            .await,
        4105
    );
    assert_eq!(
        bob.is_refused(Command::Message, &said(&alice.id, "and you?"))
            .await,
        4105
    );
}

/// Asserts the ack to `who`, and the erasure notice to both.
async fn erased(who: &mut Person, other: &mut Person, command: Command, mid: i64) {
    let ack = who.ack(command).await;
    assert_eq!((ack.ok, ack.tim_type, ack.t), (true, command.tim_type(), Some(2)));
    assert_eq!((ack.n.as_deref(), ack.t2), (Some(&*other.id), Some(mid)));
    let by = who.id.clone();
    for client in [who, other] {
        let message = client.message().await;
        assert_eq!((message.ms_type, message.mid), (message_kind::DIRECT, Some(mid)));
        assert_eq!(message.od_type, command.tim_type() - 90);
        assert_eq!(message.from_node(), Some(&*by));
    }
}

async fn revoked(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let stays = alice.says(&bob.id, "well said").await;
    bob.message().await;
    // `odType` decides what a message does, whichever command carries it.
    for command in [Command::RevokeMessage, Command::Message] {
        let mid = alice.says(&bob.id, "a word too much").await;
        bob.message().await;
        let revoke = direct(&bob.id, operation::REVOKE, Some(mid), "");
        alice.send_struct(command, &revoke).await;
        erased(&mut alice, &mut bob, Command::RevokeMessage, mid).await;
        assert_eq!(bob.history_with(&alice.id).await, [stays]);
    }
}

async fn erased_without_friendship(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mid = alice.says(&bob.id, "for ever").await;
    bob.asks(business::REMOVE_ROSTER, &alice.id).await;
    assert!(bob.ack(Command::Business).await.ok);
    let burn = direct(&alice.id, operation::BURN, Some(mid), "");
    assert_eq!(bob.is_refused(Command::BurnMessage, &burn).await, 4105);
    assert_eq!(bob.history_with(&alice.id).await, [mid]);
    let revoke = direct(&bob.id, operation::REVOKE, Some(mid), "");
    alice.accepted(Command::RevokeMessage, &revoke).await;
    assert_eq!(bob.history_with(&alice.id).await, [0; 0]);
}

async fn refused_revocations(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mid = alice.says(&bob.id, "said").await;
    let revoke = |with: &str, mid| direct(with, operation::REVOKE, mid, "");
    for (number, code) in [(None, 4104), (Some(0), 4104), (Some(mid + 1_000), 4104)] {
        let refused = alice
            .is_refused(Command::RevokeMessage, &revoke(&bob.id, number))
            .await;
        assert_eq!(refused, code, "{number:?}");
    }
    let foreign = revoke(&alice.id, Some(mid));
    assert_eq!(bob.is_refused(Command::RevokeMessage, &foreign).await, 4105);
    let once = revoke(&bob.id, Some(mid));
    alice.accepted(Command::RevokeMessage, &once).await;
    assert_eq!(
        alice.is_refused(Command::RevokeMessage, &once).await,
        4104,
        "twice"
    );
}

async fn burnt(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mid = alice.says(&bob.id, "only for you").await;
    bob.message().await;
    let own = direct(&bob.id, operation::BURN, Some(mid), "");
    assert_eq!(alice.is_refused(Command::BurnMessage, &own).await, 4105);
    assert_eq!(alice.history_with(&bob.id).await, [mid]);
    bob.send_struct(
        Command::BurnMessage,
        &direct(&alice.id, operation::BURN, Some(mid), ""),
    )
    .await;
    erased(&mut bob, &mut alice, Command::BurnMessage, mid).await;
    assert_eq!(alice.history_with(&bob.id).await, [0; 0]);
    let again = direct(&alice.id, operation::BURN, Some(mid), "");
    assert_eq!(bob.is_refused(Command::BurnMessage, &again).await, 4104, "twice");
}

async fn stream_messages(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let message = TimMessage {
        od_type: operation::STREAM,
        ..said(&bob.id, "now or never")
    };
    alice.send_struct(Command::Message, &message).await;
    let (delivered, sync_id) = bob.unconfirmed_message().await;
    assert_eq!((delivered.mid, sync_id), (None, None));
    assert_eq!(delivered.data_string, message.data_string);
    let id = bob.id.clone();
    bob.close().await;
    alice.send_struct(Command::Message, &message).await;
    alice.has_nothing_of(Command::Message).await;
    assert_eq!(alice.history_with(&id).await, [0; 0]);
    let mut bob = stage.returning(stage.far(), "bob").await;
    assert_eq!(bob.offline().await, [], "it is not delivered offline");
}

async fn stream_messages_of_atim(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let message = TimMessage {
        ms_type: 0,
        od_type: 0,
        data_binary: Some(bytes::Bytes::from_static(b"bytes")),
        ..TimMessage::direct(&bob.id, 0)
    };
    alice.send_struct(Command::Message, &message).await;
    let delivered = bob.message().await;
    assert_eq!((delivered.ms_type, delivered.od_type), (2, operation::STREAM));
    assert_eq!(delivered.data_binary, message.data_binary);
}

async fn the_system(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let bob_id = stage.register("bob").await;
    stage.system_says(&alice.id, "maintenance at ten").await;
    stage.system_says(&bob_id, "maintenance at ten").await;
    let told = alice.message().await;
    let mut bob = stage.returning(stage.far(), "bob").await;
    let waited = bob.offline().await;
    assert_eq!(waited.len(), 1);
    // Some clients read the sender of every offline message.
    for (message, from) in [(&told, None), (&waited[0], Some(&*bob_id))] {
        assert_eq!(message.data_string.as_deref(), Some("maintenance at ten"));
        assert_eq!(
            (message.ms_type, message.od_type, message.from_node()),
            (message_kind::SYSTEM, operation::NORMAL, from)
        );
    }
    assert_eq!(told.to_node(), Some(&*alice.id));
    let own = alice.id.clone();
    assert_eq!(alice.history_with(&own).await, [0; 0]);
}
