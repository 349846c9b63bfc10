//! Rooms on one node and on three, with members on different nodes and in both encodings.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::people::{OPEN, PRIVATE, People, to_room};
use std::time::Duration;
use tim_wire::structs::{business, message_kind, operation};
use tim_wire::{Command, TimRoomBean};
use tokio::time::Instant;

on_one_node_and_on_three!(
    an_application_is_answered,
    who_is_removed_hears_nothing_more,
    members_who_were_away_get_everything_in_order,
    refusals_come_as_clients_know_them,
    what_is_told_about_a_room_changes_and_it_is_handed_over,
    member_that_does_not_confirm_delays_no_other,
);

async fn an_application_is_answered(nodes: usize) {
    let mut people = People::online(nodes, &["a", "b", "c", "d"]).await;
    let room = people.room("a", PRIVATE).await;
    people.done("a", business::PULL_ROOM, &room, Some("b")).await;
    people.at("b").notice(business::PULL_ROOM).await;
    let bean = TimRoomBean {
        managers: Some(vec![people.id("b")]),
        ..TimRoomBean::default()
    };
    assert!(people.modify("a", &room, bean).await.ok);
    people.ask("c", business::ADD_ROOM, &room, None).await;
    for leader in ["a", "b"] {
        let applied = people.at(leader).notice(business::ADD_ROOM).await;
        assert_eq!(applied.data_string.as_deref(), Some("please"));
        assert_eq!(applied.from_node(), Some(people.id("c").as_str()));
        assert_eq!(applied.to_node(), Some(people.id(leader).as_str()));
    }
    // The same words at once are no news to those who lead.
    people.ask("c", business::ADD_ROOM, &room, None).await;
    for answer in ["named", "bare"] {
        let refused = people.at("c").ack(Command::Business).await.error.unwrap();
        assert_eq!(refused.code, Some(4101), "{answer}");
        assert!(refused.info.unwrap().contains("after a minute"), "{answer}");
    }
    people.log_out("c").await;
    people.done("b", business::REFUSE_ROOM, &room, Some("c")).await;
    let missed = people.log_in("c").await;
    let kinds: Vec<Option<i32>> = missed.iter().map(|notice| notice.bn_type).collect();
    assert_eq!(
        kinds,
        [Some(business::REFUSE_ROOM)],
        "who was away is told, and that alone"
    );
    people.ask("c", business::ADD_ROOM, &room, None).await;
    for leader in ["a", "b"] {
        people.at(leader).notice(business::ADD_ROOM).await;
    }
    people.done("b", business::PULL_ROOM, &room, Some("c")).await;
    let passed = people.at("c").notice(business::PASS_ROOM).await;
    assert_eq!(passed.from_node(), Some(people.id("b").as_str()));
    people.say("c", &room, "here I am").await;
    people.all_hear(&["a", "b", "c"], "here I am").await;
    people
        .done("b", business::BLOCK_ROOM_MEMBER, &room, Some("d"))
        .await;
    let banned = people
        .list("b", business::BLOCK_ROOM_MEMBER_LIST, Some(&room))
        .await;
    assert_eq!(banned.unwrap().nodelist, Some(vec![people.id("d")]));
    assert_eq!(
        people
            .list("c", business::BLOCK_ROOM_MEMBER_LIST, Some(&room))
            .await,
        None
    );
}

async fn who_is_removed_hears_nothing_more(nodes: usize) {
    let mut people = People::online(nodes, &["a", "b", "c"]).await;
    let room = people.room("a", OPEN).await;
    people.join("b", &room).await;
    people.join("c", &room).await;
    people.say("b", &room, "before").await;
    people.all_hear(&["a", "b", "c"], "before").await;
    people.done("a", business::KICK_ROOM, &room, Some("c")).await;
    people.say("a", &room, "after").await;
    people.all_hear(&["a", "b"], "after").await;
    let kicked = people.at("c").notice(business::KICK_ROOM).await;
    assert_eq!(kicked.from_node(), Some(people.id("a").as_str()));
    people.hears_nothing("c").await;
    // At once, also for what it says itself.
    people.say("c", &room, "still here?").await;
    let refused = people.at("c").ack(Command::Message).await;
    assert_eq!(refused.error.unwrap().code, Some(4105));
    assert_eq!(people.list("c", business::USER_ROOMS, None).await, None);
    people.log_out("c").await;
    people.cluster.nothing_waits("c").await;
    people.log_in("c").await;
    // It comes back, and what was said meanwhile is not for it.
    people.join("c", &room).await;
    people.say("b", &room, "again").await;
    people.all_hear(&["a", "b", "c"], "again").await;
    people.done("c", business::LEAVE_ROOM, &room, None).await;
    people.say("b", &room, "without").await;
    people.all_hear(&["a", "b"], "without").await;
    people.hears_nothing("c").await;
    people.done("b", business::BLOCK_ROOM, &room, None).await;
    let blocked = people.list("b", business::BLOCK_ROOM_LIST, None).await.unwrap();
    assert_eq!((blocked.ntype, blocked.nodelist), (9, Some(vec![room.clone()])));
    people.done("a", business::CANCEL_ROOM, &room, None).await;
    assert_eq!(people.info("b", &room).await, None, "it has ended");
}

async fn members_who_were_away_get_everything_in_order(nodes: usize) {
    let mut people = People::online(nodes, &["a", "b", "c"]).await;
    let room = people.room("a", OPEN).await;
    people.join("b", &room).await;
    people.say("a", &room, "nobody else hears this").await;
    people.all_hear(&["a", "b"], "nobody else hears this").await;
    people.join("c", &room).await;
    people.log_out("c").await;
    for number in 0..25 {
        people
            .say(["a", "b"][number % 2], &room, &number.to_string())
            .await;
        people.all_hear(&["a", "b"], &number.to_string()).await;
    }
    people.done("a", business::KICK_ROOM, &room, Some("c")).await;
    people.say("b", &room, "not for who is gone").await;
    let missed = people.log_in("c").await;
    let texts: Vec<&str> = missed
        .iter()
        .filter(|message| message.ms_type == message_kind::ROOM)
        .filter_map(|message| message.data_string.as_deref())
        .collect();
    let expected: Vec<String> = (0..25).map(|number| number.to_string()).collect();
    assert_eq!(texts, expected);
    assert!(missed.iter().all(|message| message.is_offline == Some(true)));
    assert_eq!(missed.last().unwrap().bn_type, Some(business::KICK_ROOM));
    people.log_out("c").await;
    people.cluster.nothing_waits("c").await;
}

/// Who asks, what, of which room, about whom; the code, and whether it is said twice.
type Refused<'a> = (&'a str, i32, &'a str, Option<&'a str>, i32, bool);

async fn refusals_come_as_clients_know_them(nodes: usize) {
    let mut people = People::online(nodes, &["a", "b", "c"]).await;
    let (open, private) = (people.room("a", OPEN).await, people.room("a", PRIVATE).await);
    people.join("b", &open).await;
    people
        .done("a", business::BLOCK_ROOM_MEMBER, &private, Some("c"))
        .await;
    let elsewhere = tim_wire::IdScheme::default().room_id([7; 8], "");
    let b = Some("b");
    #[rustfmt::skip]
    let cases: &[Refused<'_>] = &[
        ("b", business::ADD_ROOM, &open, None, 4101, true),
        ("c", business::ADD_ROOM, &private, None, 4110, false),
        ("c", business::ADD_ROOM, &elsewhere, None, 4104, true),
        ("b", business::REFUSE_ROOM, &open, Some("c"), 4105, true),
        ("a", business::REFUSE_ROOM, &open, Some("c"), 4109, true),
        ("a", business::REFUSE_ROOM, &open, b, 4103, true),
        ("a", business::PULL_ROOM, &open, Some("a"), 4105, true),
        ("a", business::PULL_ROOM, &open, b, 4101, true),
        ("b", business::PULL_ROOM, &private, b, 4105, true),
        ("a", business::PULL_ROOM, &elsewhere, b, 4109, true),
        ("b", business::KICK_ROOM, &open, Some("a"), 4105, true),
        ("a", business::KICK_ROOM, &open, Some("a"), 4105, true),
        ("a", business::BLOCK_ROOM, &open, None, 4105, true),
        ("b", business::BLOCK_ROOM_MEMBER, &open, Some("a"), 4105, true),
        ("a", business::LEAVE_ROOM, &open, None, 4105, true),
        ("a", business::CANCEL_ROOM, &open, None, 4105, true),
        ("b", business::LEAVE_ROOM, "nonsense", None, 4104, true),
        ("c", business::ROOM_USERS, &open, None, 4104, false),
        ("c", business::ROOM_USERS, &elsewhere, None, 4106, false),
    ];
    for (who, rtype, room, other, code, twice) in cases {
        people.ask(who, *rtype, room, *other).await;
        let case = format!("{who} {rtype} {room}");
        let named = people.at(who).ack(Command::Business).await;
        assert_eq!(named.error.unwrap().code, Some(*code), "{case}");
        assert_eq!(named.t, Some(i64::from(*rtype)), "{case}");
        if *twice {
            assert_eq!(named.n.as_deref(), Some(*room), "{case}");
            let bare = people.at(who).ack(Command::Business).await;
            assert_eq!(bare.error.unwrap().code, Some(*code), "{case}");
            assert_eq!((bare.t, bare.n), (None, None), "{case}");
        }
        people.hears_nothing(who).await;
    }
    for (od_type, room, code) in [
        (operation::NORMAL, &private, 4105),
        (operation::NORMAL, &elsewhere, 4106),
        (operation::BURN, &open, 4104),
        (operation::BUSINESS, &open, 4104),
        (operation::APPLICATION_FIRST - 1, &open, 4104),
        (operation::STREAM, &private, 4105),
    ] {
        let message = to_room(room, od_type, "text");
        people.at("b").send_struct(Command::Message, &message).await;
        let refused = people.at("b").ack(Command::Message).await;
        assert_eq!(refused.error.unwrap().code, Some(code), "{od_type}");
    }
    let mut nowhere = to_room(&open, operation::NORMAL, "text");
    nowhere.room_tid = None;
    people.at("b").send_struct(Command::Message, &nowhere).await;
    let refused = people.at("b").ack(Command::Message).await;
    assert_eq!(refused.error.unwrap().code, Some(4105));
}

async fn what_is_told_about_a_room_changes_and_it_is_handed_over(nodes: usize) {
    let mut people = People::online(nodes, &["a", "b"]).await;
    let room = people.room("a", PRIVATE).await;
    people.done("a", business::PULL_ROOM, &room, Some("b")).await;
    people.at("b").notice(business::PULL_ROOM).await;
    let bean = people.info("b", &room).await.unwrap();
    assert_eq!(bean.founder, Some(people.id("a")));
    assert_eq!((bean.topic.as_deref(), bean.gtype), (Some("the topic"), Some(1)));
    assert!(bean.create_time.is_some_and(|time| time > 0));
    let label = |text: &str| TimRoomBean {
        label: Some(text.to_owned()),
        ..TimRoomBean::default()
    };
    let ack = people.modify("a", &room, label("new")).await;
    assert_eq!((ack.ok, ack.t), (true, Some(7)));
    let refused = people.modify("b", &room, label("mine")).await;
    assert_eq!(refused.error.unwrap().code, Some(4105));
    let changed = people.info("b", &room).await.unwrap();
    assert_eq!(
        (changed.label.as_deref(), changed.topic.as_deref()),
        (Some("new"), Some("the topic"))
    );
    let hand_over = TimRoomBean {
        founder: Some(people.id("b")),
        ..TimRoomBean::default()
    };
    assert!(people.modify("a", &room, hand_over).await.ok);
    let bean = people.info("a", &room).await.unwrap();
    assert_eq!(bean.founder, Some(people.id("b")));
    people.done("a", business::LEAVE_ROOM, &room, None).await;
    people.done("b", business::CANCEL_ROOM, &room, None).await;
}

async fn member_that_does_not_confirm_delays_no_other(nodes: usize) {
    let mut cluster = TestCluster::prepare(nodes, &["d0", "d1"]);
    cluster.extra = "[sessions]\nconfirm_timeout_millis = 60000\n".to_owned();
    cluster.run_all().await;
    let mut people = People::online_at(cluster, &["a", "b", "c"]).await;
    let room = people.room("a", OPEN).await;
    people.join("b", &room).await;
    people.join("c", &room).await;
    // Member `a`, who sorts first, stops reading and confirming.
    let began = Instant::now();
    for number in 0..20 {
        people.say("b", &room, &number.to_string()).await;
        people.all_hear(&["b", "c"], &number.to_string()).await;
    }
    // Waiting for one confirmation would take 60 seconds.
    assert!(began.elapsed() < Duration::from_secs(50), "{:?}", began.elapsed());
    for number in 0..20 {
        people.all_hear(&["a"], &number.to_string()).await;
    }
}
