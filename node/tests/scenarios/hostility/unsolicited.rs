//! The limits on rate and count of what a non-friend can cause. The reference model checks those on size.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::messenger::request;
use crate::support::people::{OPEN, People};
use crate::support::raw::Raw;
use std::time::Duration;
use tim_wire::extension::op;
use tim_wire::structs::business::{
    ADD_ROOM, ADD_ROSTER, BLOCK_ROOM, BLOCK_ROOM_MEMBER, BLOCK_ROSTER, BLOCK_ROSTER_LIST, FRIEND, KICK_ROOM,
    LEAVE_ROOM, PULL_ROOM, REMOVE_ROSTER,
};
use tim_wire::{Command, Encoding, TimPresence};

/// Starts a node on which Alice and Bob are friends, and Eve has no friends.
async fn people(limits: &str) -> People {
    let extra = format!("[limits]\n{limits}\n");
    let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut people = People::online_at(cluster, &["eve"]).await;
    for (name, id) in [("alice", alice), ("bob", bob)] {
        people.ids.insert(name, id);
        people.log_in(name).await;
    }
    people
}

/// Sends a room request that must fail with `code` and name the limit.
async fn exceeds(
    people: &mut People,
    (who, rtype, room, other): (&str, i32, &str, Option<&str>),
    (code, key): (i32, &str),
) {
    people.ask(who, rtype, room, other).await;
    // A rejected command 41 gets two responses.
    for _ in 0..2 {
        let error = people.at(who).ack(Command::Business).await.error.unwrap();
        assert_eq!(error.code, Some(code), "{error:?}");
        assert!(error.info.unwrap().contains(key));
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn relationship_changes_are_rate_limited_per_addressee() {
    let mut people = people("relationship_changes_per_minute = 2").await;
    let rooms = [people.room("alice", OPEN).await, people.room("alice", OPEN).await];
    for _ in 0..2 {
        people.done("eve", BLOCK_ROOM, &rooms[0], None).await;
    }
    exceeds(
        &mut people,
        ("eve", ADD_ROOM, &rooms[0], None),
        (5104, "relationship_changes_per_minute"),
    )
    .await;
    people.join("eve", &rooms[1]).await;
    people.join("bob", &rooms[0]).await;
    people.cluster.advance(Duration::from_secs(30)).await;
    people.join("eve", &rooms[0]).await;
}

#[tim_macros::scenario]
async fn rooms_are_limited_per_account_and_from_non_friends() {
    let mut people = people("rooms_per_account_max = 3\nrooms_from_non_friends_max = 1").await;
    let of_eve = [people.room("eve", OPEN).await, people.room("eve", OPEN).await];
    let of_alice = [people.room("alice", OPEN).await, people.room("alice", OPEN).await];
    people.done("eve", PULL_ROOM, &of_eve[0], Some("bob")).await;
    exceeds(
        &mut people,
        ("eve", PULL_ROOM, &of_eve[1], Some("bob")),
        (4111, "rooms_from_non_friends_max"),
    )
    .await;
    people.done("alice", PULL_ROOM, &of_alice[0], Some("bob")).await;
    people.join("bob", &of_eve[1]).await;
    for request in [
        ("bob", ADD_ROOM, &*of_alice[1], None),
        ("alice", PULL_ROOM, &*of_alice[1], Some("bob")),
    ] {
        exceeds(&mut people, request, (4111, "rooms_per_account_max")).await;
    }
    people.done("bob", LEAVE_ROOM, &of_alice[0], None).await;
    people.join("bob", &of_alice[1]).await;
    people
        .done("eve", BLOCK_ROOM_MEMBER, &of_eve[0], Some("bob"))
        .await;
}

#[tim_macros::scenario]
async fn non_friend_uses_up_only_its_own_allowance_of_rooms() {
    let limits = "rooms_from_non_friends_max = 1\n[rooms]\ninvitations_need_consent = true";
    let mut people = people(limits).await;
    for rtypes in [&[BLOCK_ROOM_MEMBER][..], &[PULL_ROOM, KICK_ROOM]].repeat(8) {
        let room = people.room("alice", OPEN).await;
        for rtype in rtypes {
            people.done("alice", *rtype, &room, Some("eve")).await;
        }
    }
    let limit = (4111, "rooms_from_non_friends_max");
    let of_alice = people.room("alice", OPEN).await;
    for rtype in [PULL_ROOM, BLOCK_ROOM_MEMBER] {
        exceeds(&mut people, ("alice", rtype, &of_alice, Some("eve")), limit).await;
    }
    let of_bob = [people.room("bob", OPEN).await, people.room("bob", OPEN).await];
    people.done("bob", PULL_ROOM, &of_bob[0], Some("eve")).await;
    exceeds(&mut people, ("bob", PULL_ROOM, &of_bob[1], Some("eve")), limit).await;
    people.done("eve", LEAVE_ROOM, &of_bob[0], None).await;
    people.done("bob", PULL_ROOM, &of_bob[1], Some("eve")).await;
}

#[tim_macros::scenario]
async fn refused_or_withdrawn_friend_request_takes_no_place() {
    let mut people = people("friend_requests_max = 1").await;
    let alice = people.id("alice");
    let eve = people.id("eve");
    people.done("eve", BLOCK_ROSTER, &alice, None).await;
    people.ask("alice", ADD_ROSTER, &eve, None).await;
    assert_eq!(people.at("alice").error_code(Command::Business).await, 4110);
    people.ask("bob", ADD_ROSTER, &eve, None).await;
    people.at("eve").notice(ADD_ROSTER).await;
    people.done("bob", REMOVE_ROSTER, &eve, None).await;
    people.done("eve", REMOVE_ROSTER, &alice, None).await;
    people.ask("alice", ADD_ROSTER, &eve, None).await;
    people.at("eve").notice(ADD_ROSTER).await;
}

#[tim_macros::scenario]
async fn open_friend_requests_are_limited_per_addressee() {
    let mut people = people("friend_requests_max = 1").await;
    let alice = people.id("alice");
    let eve = people.id("eve");
    people.ask("alice", ADD_ROSTER, &eve, None).await;
    people.at("eve").notice(ADD_ROSTER).await;
    people.ask("bob", ADD_ROSTER, &eve, None).await;
    let error = people.at("bob").ack(Command::Business).await.error.unwrap();
    assert_eq!(error.code, Some(4111), "{error:?}");
    assert!(error.info.unwrap().contains("friend_requests_max"));
    people.done("eve", REMOVE_ROSTER, &alice, None).await;
    people.ask("bob", ADD_ROSTER, &eve, None).await;
    people.at("eve").notice(ADD_ROSTER).await;

    // Eve is at the limit again, and her own request can still be accepted.
    people.ask("eve", ADD_ROSTER, &alice, None).await;
    people.at("alice").notice(ADD_ROSTER).await;
    people.ask("alice", ADD_ROSTER, &eve, None).await;
    people.at("eve").notice(FRIEND).await;
}

#[tim_macros::scenario]
async fn friend_request_to_an_unknown_id_is_not_counted() {
    let mut people = people("friend_requests_max = 1\n[accounts]\nids = \"names\"").await;
    let mut errors = Vec::new();
    for sender in ["alice", "bob"] {
        people.ask(sender, ADD_ROSTER, "nobody", None).await;
        errors.push(people.at(sender).ack(Command::Business).await.error.unwrap().code);
    }
    assert!(errors[0] == errors[1] && errors[1] != Some(4111), "{errors:?}");
}

#[tim_macros::scenario]
async fn block_beyond_the_limit_takes_effect_without_reaching_its_target() {
    let mut people = people("blocks_from_non_friends_max = 1").await;
    let alice = people.id("alice");
    let bob = people.id("bob");
    let eve = people.id("eve");
    // Eve has no conversation yet, and Bob has one.
    people.done("alice", BLOCK_ROSTER, &eve, None).await;
    people.at("eve").notice(BLOCK_ROSTER).await;
    for rtype in [BLOCK_ROSTER, REMOVE_ROSTER, BLOCK_ROSTER] {
        people.done("eve", rtype, &bob, None).await;
    }
    people.cluster.advance(Duration::from_secs(1)).await;
    people.hears_nothing("bob").await;
    let blocked = people.list("eve", BLOCK_ROSTER_LIST, None).await.unwrap();
    assert_eq!(blocked.nodelist.unwrap(), [bob]);

    people.log_out("bob").await;
    let port = people.cluster.port(0);
    let mut client = Raw::messenger(port, "bob", None, Encoding::Json).await;
    let list = client
        .call(request(op::CONVERSATIONS))
        .await
        .conversations
        .unwrap();
    assert_eq!(
        Vec::from_iter(list.into_iter().map(|item| item.peer)),
        [Some(alice)]
    );
    client.add_friend(&eve).await;
    let error = client.ack(Command::Business).await.error.unwrap();
    assert_eq!(error.code, Some(4110), "{error:?}");
}

#[tim_macros::scenario]
async fn large_presence_reaches_only_friends() {
    let mut people = people("").await;
    let to_list = Some(vec![people.id("bob")]);
    for (sender, bytes, arrives) in [("eve", 9_000, false), ("eve", 100, true), ("alice", 9_000, true)] {
        let to_list = to_list.clone();
        let status = Some("x".repeat(bytes));
        let presence = TimPresence {
            to_list,
            status,
            ..TimPresence::default()
        };
        people.at(sender).send_struct(Command::Presence, &presence).await;
        let is_silent = people
            .at("bob")
            .silent(Command::Presence, Duration::from_secs(1))
            .await;
        assert_eq!(!is_silent, arrives, "{bytes} bytes from {sender}");
    }
}
