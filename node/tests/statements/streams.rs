//! Big data, virtual rooms and streams (`docs/protocols/wire.md#big-data` and `#virtual-rooms`).

use super::stage::Stage;
use super::statements;
use crate::support::eventually;
use crate::support::person::{Person, refusal};
use crate::support::stream::big_frame;
use bytes::Bytes;
use tim_wire::structs::virtual_room;
use tim_wire::{Command, TimReq};

statements!(
    "streams":
    "big data reaches a friend, with or without a length prefix" => big_data,
    "big data may come in pieces" => pieces,
    "big data for an offline friend is dropped silently" => big_data_for_an_offline_friend,
    "big text may have a zero after its target, as timjs sends it" => texts_of_timjs,
    "a frame longer than its length prefix gets 4114" => too_long,
    "an overlong last piece gets 4114 and is read as a frame of its own" => overshooting,
    "a frame with an unterminated target gets 4114" => no_target,
    "a frame of fewer than six bytes is ignored" => too_short,
    "big data gets 4105 for a non-friend and 4106 for an unknown account" => non_friends,
    "virtual rooms are created, subscribed to, pushed to and removed" => a_room,
    "both push forms reach both subscription forms" => forms,
    "a push without permission gets 4105 with the room" => foreign_pushes,
    "a removal by a non-owner is acknowledged and has no effect" => foreign_removals,
    "an unknown subscription form gets 5101" => unknown_forms,
    "the permission to push is granted and withdrawn" => push_permission,
    "unsubscribing stops the frames of that room only" => unsubscribed,
    "a subscription ends with its connection" => ended_connections,
    "an idle virtual room is removed" => idle_rooms,
    "a request with missing fields gets 4104" => missing_fields,
);

async fn big_data(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut tablet = stage.login_in_other_encoding(stage.near(), "bob").await;
    for (command, separator) in [(Command::BigString, b'|'), (Command::BigBinary, 0x83)] {
        for data in [b"some|bytes\x00\x01".to_vec(), vec![9; 300_000]] {
            let short =
                |first: u8| Bytes::from([&[first][..], bob.id.as_bytes(), &[separator], &data].concat());
            for frame in [
                big_frame(command, &bob.id, &data),
                short(command.number()),
                short(command.number() | 0x80),
            ] {
                alice.send(frame).await;
                for device in [&mut *bob, &mut tablet] {
                    assert_eq!(device.big(command).await, (alice.id.clone(), data.clone()));
                }
            }
        }
    }
    alice.has_nothing_of(Command::Ack).await;
}

async fn pieces(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let data = vec![7; 10_000];
    let frame = big_frame(Command::BigBinary, &bob.id, &data);
    for piece in frame.chunks(3_000) {
        alice.send(Bytes::copy_from_slice(piece)).await;
    }
    assert_eq!(bob.big(Command::BigBinary).await.1, data);
    for command in [Command::BigString, Command::BigBinary] {
        // The third piece looks like a ping.
        let whole = big_frame(command, &bob.id, b"in \x0d pieces");
        let ping = whole.len() - 8;
        for range in [0..6, 6..ping, ping..ping + 1, ping + 1..whole.len()] {
            alice.send(whole.slice(range)).await;
        }
        assert_eq!(
            bob.big(command).await,
            (alice.id.clone(), b"in \x0d pieces".to_vec())
        );
    }
    alice.ping().await;
}

async fn big_data_for_an_offline_friend(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let id = bob.id.clone();
    bob.close().await;
    for command in [Command::BigString, Command::BigBinary] {
        alice.send(big_frame(command, &id, b"data")).await;
    }
    alice.has_nothing_of(Command::Ack).await;
    let mut raw = stage.returning(stage.far(), "bob").await;
    assert_eq!(raw.offline().await, []);
    let mut bob = Person { id, raw };
    for command in [Command::BigString, Command::BigBinary] {
        bob.has_nothing_of(command).await;
    }
}

async fn texts_of_timjs(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut frame = big_frame(Command::BigString, &bob.id, b"text").to_vec();
    frame[0] |= 0x80;
    frame[5 + bob.id.len()] = 0;
    alice.send(frame.into()).await;
    assert_eq!(
        bob.big(Command::BigString).await,
        (alice.id.clone(), b"text".to_vec())
    );
}

async fn too_long(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    let mut frame = big_frame(Command::BigString, &bob.id, b"data").to_vec();
    frame.extend_from_slice(b"more");
    alice.send(frame.into()).await;
    assert_eq!(refusal(&alice.ack(Command::BigBinary).await), 4114);
    alice.ping().await;
}

async fn overshooting(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let frame = big_frame(Command::BigString, &bob.id, b"data that is never complete");
    alice.send(frame.slice(..frame.len() - 1)).await;
    let request = TimReq {
        rtype: Some(virtual_room::CREATE),
        ..TimReq::default()
    };
    alice.send_struct(Command::VirtualRoom, &request).await;
    assert_eq!(alice.refusal(Command::BigBinary).await.0, 4114);
    assert!(alice.ack(Command::VirtualRoom).await.ok);
    alice.send(Bytes::from_static(b"\x60\0\0\0\x0eabcdef")).await;
    alice.send_big(Command::BigString, &bob.id, b"after").await;
    assert_eq!(alice.refusal(Command::BigBinary).await.0, 4114);
    assert_eq!(bob.big(Command::BigString).await.1, b"after");
}

async fn no_target(stage: &Stage) {
    let (mut alice, bob) = stage.friends().await;
    for (command, wrong) in [
        (Command::BigString, 0x83),
        (Command::BigBinary, b'|'),
        (Command::BigBinaryStream, b'|'),
    ] {
        let short = [&[command.number()][..], bob.id.as_bytes(), &[wrong], b"data"].concat();
        let mut long = big_frame(command, &bob.id, b"data").to_vec();
        long[5 + bob.id.len()] = wrong;
        for frame in [short, long] {
            alice.send(frame.into()).await;
            assert_eq!(alice.refusal(Command::BigBinary).await.0, 4114, "{command:?}");
        }
    }
    alice.ping().await;
}

async fn too_short(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    for command in [Command::BigString, Command::BigBinary, Command::BigBinaryStream] {
        for length in 1..6 {
            let mut frame = vec![command.number(), 0, 0, 0, 9];
            frame.truncate(length);
            alice.send(frame.into()).await;
        }
    }
    // The next frame is not taken as a continuation of any of them.
    alice.has_nothing_of(Command::Ack).await;
}

async fn non_friends(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let bob = stage.register("bob").await;
    let own = alice.id.clone();
    for (to, code) in [(&*bob, 4105), (&*own, 4105), ("9Du8P7srDKT", 4106), ("x", 4106)] {
        alice.send_big(Command::BigBinary, to, b"data").await;
        assert_eq!(alice.refusal(Command::BigBinary).await.0, code, "{to}");
    }
}

async fn a_room(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.create_room().await;
    let ack = bob.subscribe(&room, false).await;
    assert_eq!((ack.ok, ack.t, ack.n.as_deref()), (true, Some(5), Some(&*room)));
    alice.push(&room, b"frame").await;
    let heard = bob.stream().await;
    assert_eq!(
        (heard.room.as_str(), heard.body.as_slice()),
        (&*room, &b"frame"[..])
    );
    assert_eq!(
        heard.of_struct,
        Some((Some(7), alice.id.clone())),
        "its owner is the sender"
    );
    alice.done(virtual_room::REMOVE, &room, None).await;
    alice.push(&room, b"too late").await;
    assert_eq!(alice.refusal(Command::Stream).await.0, 4105);
}

async fn forms(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.create_room().await;
    for binary in [false, true, false] {
        assert!(
            bob.subscribe(&room, binary).await.ok,
            "once more changes the form"
        );
        alice.push(&room, b"\x01\x83|").await;
        alice.send_big(Command::BigBinaryStream, &room, b"raw").await;
        let short = [
            &[Command::BigBinaryStream.number()],
            room.as_bytes(),
            b"\x83short",
        ]
        .concat();
        alice.send(short.into()).await;
        for (body, dtype) in [(&b"\x01\x83|"[..], Some(7)), (b"raw", None), (b"short", None)] {
            let heard = bob.stream().await;
            assert_eq!((heard.room.as_str(), heard.body.as_slice()), (&*room, body));
            assert_eq!(heard.of_struct, (!binary).then(|| (dtype, alice.id.clone())));
        }
    }
    alice.has_nothing_of(Command::Stream).await;
}

async fn foreign_pushes(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.create_room().await;
    bob.push(&room, b"mine").await;
    let ack = bob.ack(Command::Stream).await;
    assert_eq!((refusal(&ack), ack.n), (4105, Some(room)));
}

async fn foreign_removals(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.create_room().await;
    bob.done(virtual_room::REMOVE, &room, None).await;
    assert!(bob.subscribe(&room, true).await.ok);
    alice.push(&room, b"still here").await;
    assert_eq!(bob.stream().await.body, b"still here");
}

async fn unknown_forms(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let room = alice.create_room().await;
    for form in [0, 2, -1] {
        let request = TimReq {
            rtype: Some(virtual_room::SUBSCRIBE),
            node: Some(room.clone()),
            req_int: Some(form),
            ..TimReq::default()
        };
        assert_eq!(
            alice.is_refused(Command::VirtualRoom, &request).await,
            5101,
            "{form}"
        );
    }
}

async fn push_permission(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.create_room().await;
    assert!(alice.subscribe(&room, false).await.ok);
    let id = bob.id.clone();
    assert_eq!(
        refusal(&bob.room_request(virtual_room::GRANT, &room, Some(&id)).await),
        4105
    );
    bob.push(&room, b"too early").await;
    assert_eq!(bob.refusal(Command::Stream).await.0, 4105);
    alice.done(virtual_room::GRANT, &room, Some(&bob.id)).await;
    bob.push(&room, b"with leave").await;
    let heard = alice.stream().await;
    assert_eq!(heard.body, b"with leave");
    assert_eq!(
        heard.of_struct,
        Some((Some(7), alice.id.clone())),
        "its owner is the sender"
    );
    alice.done(virtual_room::WITHDRAW, &room, Some(&bob.id)).await;
    bob.push(&room, b"without").await;
    assert_eq!(bob.refusal(Command::Stream).await.0, 4105);
}

async fn unsubscribed(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let one = alice.create_room().await;
    let other = alice.create_room().await;
    for room in [&one, &other] {
        assert!(bob.subscribe(room, false).await.ok);
    }
    bob.done(virtual_room::UNSUBSCRIBE, &one, None).await;
    alice.push(&one, b"unheard").await;
    alice.push(&other, b"heard").await;
    assert_eq!(bob.stream().await.room, other, "one room less leaves the others");
    bob.has_nothing_of(Command::Stream).await;
}

async fn ended_connections(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let room = alice.create_room().await;
    for person in [&mut bob, &mut carol] {
        assert!(person.subscribe(&room, false).await.ok);
    }
    alice.push(&room, b"heard").await;
    assert_eq!(bob.stream().await.body, b"heard");
    let id = bob.id.clone();
    bob.close().await;
    let mut bob = stage.online(stage.far(), "bob", id).await;
    alice.push(&room, b"unheard").await;
    // All subscribers on one node get a frame at the same time.
    for body in [&b"heard"[..], b"unheard"] {
        assert_eq!(carol.stream().await.body, body);
    }
    bob.has_nothing_of(Command::Stream).await;
}

async fn idle_rooms(stage: &Stage) {
    let mut bob = stage.person(stage.far(), "bob").await;
    let room = stage.idle_room();
    eventually("it is gone", async || !bob.subscribe(room, false).await.ok).await;
    assert_eq!(refusal(&bob.subscribe(room, false).await), 5101);
}

async fn missing_fields(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    for rtype in [None, Some(0), Some(7), Some(2), Some(3), Some(5), Some(6)] {
        let request = TimReq {
            rtype,
            ..TimReq::default()
        };
        assert_eq!(
            alice.is_refused(Command::VirtualRoom, &request).await,
            4104,
            "{rtype:?}"
        );
    }
}
