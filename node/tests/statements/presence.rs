//! Presence (`docs/protocols/wire.md#direct-messages-and-friends`).

use super::stage::Stage;
use super::statements;
use std::time::Duration;
use tim_wire::{Command, Tid, TimPresence};

statements!(
    "presence":
    "a presence reaches its named recipients, who need not be friends" => named_ones,
    "a presence without a known recipient gets 4106" => nobody_named,
    "an offline account misses a presence" => missed,
    "a broadcast presence reaches only friends" => all_friends,
    "friends are notified when the last session ends" => the_last_session [waits],
);

fn at_the_sea() -> TimPresence {
    TimPresence {
        offline: Some(true),
        sub_status: Some(1),
        show: Some(7),
        status: Some("at the sea".to_owned()),
        ..TimPresence::default()
    }
}

async fn named_ones(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let mut carol = stage.person(stage.near(), "carol").await;
    let to_one = TimPresence {
        to_tid: Some(Tid::of(bob.id.as_str())),
        ..at_the_sea()
    };
    let to_both = TimPresence {
        to_list: Some(vec![bob.id.clone(), carol.id.clone()]),
        ..at_the_sea()
    };
    // A broadcast presence with named recipients behaves like a directed one.
    for command in [Command::Presence, Command::BroadcastPresence] {
        alice.send_struct(command, &to_one).await;
        alice.send_struct(command, &to_both).await;
    }
    for (person, times) in [(&mut bob, 4), (&mut carol, 2)] {
        for _ in 0..times {
            let seen = person.presence().await;
            assert_eq!((seen.sub_status, seen.show), (Some(1), Some(7)));
            assert_eq!(seen.status.as_deref(), Some("at the sea"));
            assert_eq!(seen.from_tid.unwrap().node, alice.id);
            assert_eq!(seen.to_tid, Some(Tid::of(person.id.as_str())));
            assert_eq!((seen.offline, seen.to_list), (None, None));
            assert!(seen.id.is_some());
        }
    }
    alice.has_nothing_of(Command::Ack).await;
}

async fn nobody_named(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let to_nobody = TimPresence {
        to_tid: Some(Tid::of("9Du8P7srDKT")),
        ..at_the_sea()
    };
    let to_list = |id: &str| TimPresence {
        to_list: Some(vec![id.to_owned()]),
        ..at_the_sea()
    };
    let presences = [at_the_sea(), to_nobody, to_list(""), to_list("9Du8P7srDKT")];
    for (place, presence) in presences.iter().enumerate() {
        assert_eq!(
            alice.is_refused(Command::Presence, presence).await,
            4106,
            "presence {place}"
        );
    }
}

async fn missed(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let bob = stage.register("bob").await;
    let mut presence = TimPresence {
        to_list: Some(vec![bob.clone(), carol.id.clone()]),
        ..at_the_sea()
    };
    alice.send_struct(Command::Presence, &presence).await;
    // The node looked up both recipients before it sent to Carol.
    carol.presence().await;
    let mut bob = stage.online(stage.far(), "bob", bob).await;
    presence.status = Some("back".to_owned());
    alice.send_struct(Command::Presence, &presence).await;
    assert_eq!(bob.presence().await.status.as_deref(), Some("back"));
    alice.has_nothing_of(Command::Ack).await;
}

async fn all_friends(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let mut carol = stage.person(stage.far(), "carol").await;
    alice.send_struct(Command::BroadcastPresence, &at_the_sea()).await;
    let seen = bob.presence().await;
    assert_eq!(
        (seen.status.as_deref(), seen.sub_status),
        (Some("at the sea"), Some(1))
    );
    assert_eq!(seen.to_tid, Some(Tid::of(bob.id.as_str())));
    assert_eq!((seen.id, seen.offline, seen.to_list), (None, None, None));
    assert_eq!(seen.from_tid.unwrap().node, alice.id);
    carol.has_nothing_of(Command::Presence).await;
}

async fn the_last_session(stage: &Stage) {
    /// Longer than an account may be absent before it is reported offline.
    const ABSENT: Duration = Duration::from_secs(6);
    let (mut alice, mut bob) = stage.friends().await;
    let mut carol = stage.person(stage.far(), "carol").await;
    let to_carol = TimPresence {
        to_tid: Some(Tid::of(carol.id.as_str())),
        ..at_the_sea()
    };
    alice.send_struct(Command::Presence, &to_carol).await;
    carol.presence().await;
    let id = alice.id.clone();
    let second = stage.login(stage.near(), "alice").await;
    alice.close().await;
    assert!(
        bob.silent(Command::Presence, ABSENT).await,
        "she is still there with another device"
    );
    second.close().await;
    let told = bob.presence().await;
    assert_eq!((told.offline, told.from_tid.unwrap().node), (Some(true), id));
    assert_eq!(
        (told.id.is_some(), told.to_tid),
        (true, Some(Tid::of(bob.id.as_str())))
    );
    bob.has_nothing_of(Command::Presence).await;
    assert!(
        carol.silent(Command::Presence, Duration::from_millis(200)).await,
        "a non-friend"
    );
}
