//! Creating, listing, changing and cancelling rooms, and the acks of failed operations
//! (`docs/protocols/wire.md#rooms`).

use super::room_requests::{asks, change, data_of, done, list, manage, refused, room_of_two, unknown_room};
use super::stage::Stage;
use super::statements;
use crate::support::people::{OPEN, PRIVATE};
use crate::support::person::refusal;
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, TimReq, TimRoomBean};

statements!(
    "rooms":
    "an account's rooms are listed, and an empty list gets no response" => own_rooms,
    "only members can list the members" => members,
    "creating a room needs topic and type, and returns its ID" => new_room,
    "a failed room operation gets an ack that names it, and most get a second, bare one" => failed_operations,
    "the founder can cancel a room that has no other members" => cancelling,
    "only members see a private room's details" => room_data,
    "leaders change a room's details, and only the founder its managers" => changing_room_data,
    "the founder can hand a room over and leave it" => handing_over,
);

async fn own_rooms(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    for member in [&mut alice, &mut bob] {
        let listed = list(member, business::USER_ROOMS, "").await;
        assert_eq!(listed, (node_kind::USER_ROOMS, vec![room.clone()]));
    }
    let mut carol = stage.person(stage.far(), "carol").await;
    carol.asks(business::USER_ROOMS, "").await;
    carol.has_nothing_of(Command::Nodes).await;
}

async fn members(stage: &Stage) {
    let (alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let mut expected = vec![alice.id.clone(), bob.id.clone()];
    expected.sort();
    let listed = list(&mut bob, business::ROOM_USERS, &room).await;
    assert_eq!(listed, (node_kind::ROOM_USERS, expected));
    let mut carol = stage.person(stage.far(), "carol").await;
    for (room, code) in [
        (room.as_str(), 4104),
        ("9Du8P7srDKT", 4106),
        ("UHuS8PoK2Mi", 4106),
    ] {
        carol.asks(business::ROOM_USERS, room).await;
        assert_eq!(refusal(&carol.ack(Command::Business).await), code, "{room}");
    }
}

async fn new_room(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let one = alice.new_room(OPEN, &[]).await;
    let other = alice.new_room(PRIVATE, &[]).await;
    assert_ne!(one, other);
    // Every type but 1 creates an open room.
    for kind in [0, 7] {
        let room = alice.new_room(kind, &[]).await;
        assert_eq!(
            data_of(&mut alice, &[&room]).await[&room].gtype,
            Some(2),
            "kind {kind}"
        );
    }
    for (topic, kind) in [(None, Some(OPEN)), (Some("topic"), None)] {
        let request = TimReq {
            rtype: Some(business::NEW_ROOM),
            node: topic.map(str::to_owned),
            req_int: kind,
            ..TimReq::default()
        };
        assert_eq!(alice.is_refused(Command::Business, &request).await, 4104);
    }
}

async fn cancelling(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    assert_eq!(
        refused(&mut bob, business::CANCEL_ROOM, &room, None).await,
        4105,
        "a member"
    );
    assert_eq!(
        refused(&mut alice, business::CANCEL_ROOM, &room, None).await,
        4105,
        "not alone"
    );
    done(&mut bob, business::LEAVE_ROOM, &room, None).await;
    done(&mut alice, business::CANCEL_ROOM, &room, None).await;
    assert_eq!(refused(&mut bob, business::ADD_ROOM, &room, None).await, 4108);
    assert_eq!(data_of(&mut bob, &[&room]).await.get(&room), None);
}

async fn room_data(stage: &Stage) {
    let (alice, mut bob, room) = room_of_two(stage, PRIVATE).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let only_type = TimRoomBean {
        gtype: Some(1),
        ..TimRoomBean::default()
    };
    assert_eq!(
        data_of(&mut carol, &[&room]).await[&room],
        only_type,
        "an outsider"
    );
    let found = data_of(&mut bob, &[&room, "9Du8P7srDKT"]).await;
    assert_eq!(
        found.keys().collect::<Vec<_>>(),
        [&room],
        "an unknown room is left out"
    );
    let bean = &found[&room];
    assert_eq!(
        (bean.founder.as_deref(), bean.topic.as_deref()),
        (Some(&*alice.id), Some("topic"))
    );
    assert_eq!(bean.gtype, Some(1));
    assert!(bean.create_time > Some(0));
}

async fn changing_room_data(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, OPEN).await;
    let id = bob.id.clone();
    let label = |text: &str| TimRoomBean {
        label: Some(text.to_owned()),
        founder: Some(id.clone()),
        gtype: Some(1),
        ..TimRoomBean::default()
    };
    assert_eq!(
        refusal(&change(&mut bob, &room, label("mine")).await),
        4105,
        "a member"
    );
    manage(&mut alice, &room, &[&id]).await;
    assert!(change(&mut bob, &room, label("ours")).await.ok);
    let managers = TimRoomBean {
        managers: Some(vec![]),
        ..TimRoomBean::default()
    };
    let before = data_of(&mut bob, &[&room]).await.remove(&room).unwrap();
    let _ = change(&mut bob, &room, managers).await;
    let bean = data_of(&mut bob, &[&room]).await.remove(&room).unwrap();
    assert_eq!(bean.managers, before.managers, "only the founder changes them");
    assert_eq!(
        (bean.label.as_deref(), bean.topic.as_deref()),
        (Some("ours"), Some("topic"))
    );
    assert_eq!(
        (bean.founder.as_deref(), bean.gtype),
        (Some(&*alice.id), Some(2)),
        "these stay"
    );
}

async fn handing_over(stage: &Stage) {
    let (mut alice, mut bob, room) = room_of_two(stage, PRIVATE).await;
    let bean = TimRoomBean {
        founder: Some(bob.id.clone()),
        label: Some("new".to_owned()),
        ..TimRoomBean::default()
    };
    let ack = change(&mut alice, &room, bean).await;
    assert_eq!((ack.ok, ack.t), (true, Some(7)));
    let bean = data_of(&mut alice, &[&room]).await.remove(&room).unwrap();
    assert_eq!(
        (bean.founder, bean.label.as_deref()),
        (Some(bob.id.clone()), Some("new"))
    );
    done(&mut alice, business::LEAVE_ROOM, &room, None).await;
    done(&mut bob, business::CANCEL_ROOM, &room, None).await;
}

/// The caller, operation, room and target, then the code and whether a bare ack follows.
type Failure<'a> = (usize, i32, &'a str, Option<usize>, i32, bool);

async fn failed_operations(stage: &Stage) {
    let (mut alice, bob, open) = room_of_two(stage, OPEN).await;
    let carol = stage.person(stage.far(), "carol").await;
    let private = alice.new_room(PRIVATE, &[]).await;
    let unknown = unknown_room();
    done(&mut alice, business::BLOCK_ROOM_MEMBER, &private, Some(&carol.id)).await;
    let mut people = [alice, bob, carol];
    let [a, b, c] = [0, 1, 2];
    #[rustfmt::skip]
    let cases: &[Failure<'_>] = &[
        (b, business::ADD_ROOM, &open, None, 4101, true),
        (c, business::ADD_ROOM, &private, None, 4110, false),
        (c, business::ADD_ROOM, &unknown, None, 4104, true),
        (b, business::REFUSE_ROOM, &open, Some(c), 4105, true),
        (a, business::REFUSE_ROOM, &open, Some(c), 4109, true),
        (a, business::REFUSE_ROOM, &open, Some(b), 4103, true),
        (a, business::PULL_ROOM, &open, Some(a), 4105, true),
        (a, business::PULL_ROOM, &open, Some(b), 4101, true),
        (b, business::PULL_ROOM, &private, Some(b), 4105, true),
        (a, business::PULL_ROOM, &unknown, Some(b), 4109, true),
        (b, business::KICK_ROOM, &open, Some(a), 4105, true),
        (a, business::KICK_ROOM, &open, Some(a), 4105, true),
        (a, business::BLOCK_ROOM, &open, None, 4105, true),
        (b, business::BLOCK_ROOM_MEMBER, &open, Some(a), 4105, true),
        (a, business::LEAVE_ROOM, &open, None, 4105, true),
        (a, business::CANCEL_ROOM, &open, None, 4105, true),
        (b, business::LEAVE_ROOM, "nonsense", None, 4104, true),
        (c, business::ROOM_USERS, &open, None, 4104, false),
        (c, business::ROOM_USERS, &unknown, None, 4106, false),
    ];
    for &(caller, rtype, room, target, code, twice) in cases {
        let case = format!("{caller} {rtype} {room}");
        let target = target.map(|target| people[target].id.clone());
        let person = &mut people[caller];
        asks(person, rtype, room, target.as_deref()).await;
        let named = person.ack(Command::Business).await;
        assert_eq!(
            (refusal(&named), named.t),
            (code, Some(i64::from(rtype))),
            "{case}"
        );
        if twice {
            assert_eq!(named.n.as_deref(), Some(room), "{case}");
            let bare = person.ack(Command::Business).await;
            assert_eq!((refusal(&bare), bare.t, bare.n), (code, None, None), "{case}");
        }
        person.has_nothing_of(Command::Ack).await;
        person.has_nothing_of(Command::Message).await;
    }
}
