//! Friends, blocks, passwords and profiles (`docs/protocols/wire.md#direct-messages-and-friends`).

use super::stage::Stage;
use super::statements;
use crate::support::person::{Person, nodes_query, password_change, refusal};
use crate::support::raw;
use std::collections::BTreeMap;
use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{Command, TimNodes, TimReq, TimUserBean};

statements!(
    "roster":
    "a request with a missing or unknown type gets 4104" => unknown_requests,
    "the roster lists friends, and an empty one gets no response" => the_roster,
    "a friend request is delivered, and the reverse request makes both friends" => becoming_friends,
    "a request to a friend gets 4117 and repeats the notice" => friends_already,
    "a friend request gets 4110 if blocked, 4106 if unknown, 4105 to oneself, 4104 without text" => refused_requests,
    "removing a friend ends the friendship on both sides, with a notice" => removing,
    "removing a blocker leaves its block in place" => removing_a_blocker,
    "blocking a friend ends the friendship silently, and a blocked non-friend is notified" => blocking,
    "roster notices are delivered offline" => notices_wait,
    "blocked accounts are listed" => the_blocked,
    "changing a password needs the old one" => passwords,
    "any account can read the profiles of existing accounts" => profiles,
    "a profile is changed field by field, by its owner" => changing_profiles,
    "an empty list, two profiles or an unknown type gets 4104" => empty_lists,
);

async fn business_refusal(person: &mut Person, rtype: i32, node: &str) -> i32 {
    person.asks(rtype, node).await;
    refusal(&person.ack(Command::Business).await)
}

async fn unknown_requests(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    for rtype in [
        None,
        Some(0),
        Some(22),
        Some(-1),
        Some(business::FRIEND),
        Some(business::PASS_ROOM),
    ] {
        let request = TimReq {
            rtype,
            ..TimReq::default()
        };
        assert_eq!(
            alice.is_refused(Command::Business, &request).await,
            4104,
            "{rtype:?}"
        );
    }
}

async fn the_roster(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    let friends = [bob.id.clone(), alice.id.clone()];
    for (friend, person) in friends.into_iter().zip([&mut alice, &mut bob]) {
        person.asks(business::ROSTER, "").await;
        let list = person.nodes().await;
        assert_eq!(
            (list.ntype, list.nodelist),
            (node_kind::ROSTER, Some(vec![friend]))
        );
    }
    let mut carol = stage.person(stage.near(), "carol").await;
    carol.asks(business::ROSTER, "").await;
    carol.has_nothing_of(Command::Nodes).await;
}

async fn becoming_friends(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    alice.say(&bob.id, "too early").await;
    assert_eq!(refusal(&alice.ack(Command::Message).await), 4105);
    alice.add_friend(&bob.id).await;
    let request = bob.notice(business::ADD_ROSTER).await;
    assert_eq!(request.data_string.as_deref(), Some("hi"));
    assert_eq!((request.ms_type, request.od_type), (2, operation::BUSINESS));
    let from = request.from_tid.unwrap();
    assert_eq!(
        (from.node.as_str(), from.resource.as_deref()),
        (&*alice.id, Some("android"))
    );
    alice.has_nothing_of(Command::Ack).await;
    bob.add_friend(&alice.id).await;
    let friend = alice.notice(business::FRIEND).await;
    assert_eq!(friend.from_node(), Some(&*bob.id));
    // tim 2.0 clients learn of a new friend only from this notice, and read the other account from it.
    let (own, sync_id) = bob.unconfirmed_message().await;
    assert_eq!((own.bn_type, sync_id), (Some(business::FRIEND), None));
    assert_eq!(
        (own.from_node(), own.to_node()),
        (Some(&*bob.id), Some(&*alice.id))
    );
    bob.has_nothing_of(Command::Ack).await;
    alice.says(&bob.id, "now").await;
    assert_eq!(bob.text().await, "now");
}

async fn friends_already(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    alice.add_friend(&bob.id).await;
    assert_eq!(refusal(&alice.ack(Command::Business).await), 4117);
    alice.has_nothing_of(Command::Message).await;
    assert_eq!(bob.notice(business::FRIEND).await.from_node(), Some(&*alice.id));
}

async fn refused_requests(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    bob.asks(business::BLOCK_ROSTER, &alice.id).await;
    assert!(bob.ack(Command::Business).await.ok);
    let own = alice.id.clone();
    for (node, code) in [
        (&*bob.id, 4110),
        ("9Du8P7srDKT", 4106),
        ("UHuS8PoK2Mi", 4106),
        (&*own, 4105),
    ] {
        alice.add_friend(node).await;
        assert_eq!(refusal(&alice.ack(Command::Business).await), code, "{node}");
    }
    assert_eq!(
        business_refusal(&mut alice, business::ADD_ROSTER, &bob.id).await,
        4104
    );
}

async fn removing(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    alice.asks(business::REMOVE_ROSTER, &bob.id).await;
    let ack = alice.ack(Command::Business).await;
    assert_eq!((ack.ok, ack.t, ack.n.as_deref()), (true, Some(6), Some(&*bob.id)));
    let notice = bob.notice(business::REMOVE_ROSTER).await;
    assert_eq!(
        (notice.from_node(), notice.od_type),
        (Some(&*alice.id), operation::BUSINESS)
    );
    for person in [&mut alice, &mut bob] {
        person.asks(business::ROSTER, "").await;
        person.has_nothing_of(Command::Nodes).await;
    }
    bob.say(&alice.id, "still there?").await;
    assert_eq!(refusal(&bob.ack(Command::Message).await), 4105);
    alice.asks(business::REMOVE_ROSTER, &bob.id).await;
    let again = alice.ack(Command::Business).await;
    assert_eq!((refusal(&again), again.t), (4104, Some(6)));
}

async fn removing_a_blocker(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    bob.asks(business::BLOCK_ROSTER, &alice.id).await;
    assert!(bob.ack(Command::Business).await.ok);
    alice.asks(business::REMOVE_ROSTER, &bob.id).await;
    assert!(alice.ack(Command::Business).await.ok);
    alice.add_friend(&bob.id).await;
    assert_eq!(refusal(&alice.ack(Command::Business).await), 4110);
    bob.asks(business::BLOCK_ROSTER_LIST, "").await;
    assert_eq!(bob.nodes().await.nodelist, Some(vec![alice.id.clone()]));
}

async fn notices_wait(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let bob = stage.register("bob").await;
    alice.add_friend(&bob).await;
    alice.asks(business::REMOVE_ROSTER, &bob).await;
    assert!(alice.ack(Command::Business).await.ok);
    let mut bob = stage.returning(stage.far(), "bob").await;
    let waited = bob.offline().await;
    let kinds: Vec<Option<i32>> = waited.iter().map(|notice| notice.bn_type).collect();
    assert_eq!(kinds, [business::ADD_ROSTER, business::REMOVE_ROSTER].map(Some));
    assert_eq!(waited[0].data_string.as_deref(), Some("hi"));
    assert!(waited.iter().all(|notice| notice.from_node() == Some(&*alice.id)));
    assert!(waited.iter().all(|notice| notice.od_type == operation::BUSINESS));
}

async fn blocking(stage: &Stage) {
    let (mut alice, mut bob) = stage.friends().await;
    alice.asks(business::BLOCK_ROSTER, &bob.id).await;
    let ack = alice.ack(Command::Business).await;
    assert_eq!((ack.ok, ack.t, ack.n.as_deref()), (true, Some(7), Some(&*bob.id)));
    bob.asks(business::ROSTER, "").await;
    bob.has_nothing_of(Command::Nodes).await;
    let mut carol = stage.person(stage.far(), "carol").await;
    alice.asks(business::BLOCK_ROSTER, &carol.id).await;
    let ack = alice.ack(Command::Business).await;
    assert_eq!((ack.ok, ack.t), (true, Some(7)));
    assert_eq!(
        carol.notice(business::BLOCK_ROSTER).await.from_node(),
        Some(&*alice.id)
    );
    bob.has_nothing_of(Command::Message).await;
    let own = alice.id.clone();
    for (node, code) in [(&*own, 4105), ("9Du8P7srDKT", 4106), ("", 4104)] {
        let refused = business_refusal(&mut alice, business::BLOCK_ROSTER, node).await;
        assert_eq!(refused, code, "{node}");
    }
}

async fn the_blocked(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    alice.asks(business::BLOCK_ROSTER_LIST, "").await;
    alice.has_nothing_of(Command::Nodes).await;
    let bob = stage.register("bob").await;
    alice.asks(business::BLOCK_ROSTER, &bob).await;
    assert!(alice.ack(Command::Business).await.ok);
    alice.asks(business::BLOCK_ROSTER_LIST, "").await;
    let list = alice.nodes().await;
    assert_eq!(
        (list.ntype, list.nodelist),
        (node_kind::BLOCKED_ACCOUNTS, Some(vec![bob.clone()]))
    );
    alice.asks(business::REMOVE_ROSTER, &bob).await;
    assert!(alice.ack(Command::Business).await.ok, "it lifts the block");
    alice.asks(business::BLOCK_ROSTER_LIST, "").await;
    alice.has_nothing_of(Command::Nodes).await;
}

async fn passwords(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;

    for (old, new) in [(None, Some("better")), (Some("secret"), None)] {
        assert_eq!(
            alice
                .is_refused(Command::Business, &password_change(old, new))
                .await,
            4112
        );
    }
    let wrong = password_change(Some("guess"), Some("better"));
    assert_eq!(alice.is_refused(Command::Business, &wrong).await, 4105);
    let second = alice.ack(Command::Business).await;
    assert_eq!((refusal(&second), second.t), (4112, Some(21)), "a second ack");
    // Every node caches the old password.
    for port in stage.ports() {
        stage.login(port, "alice").await.close().await;
    }
    let ack = alice
        .ack_of(
            Command::Business,
            &password_change(Some("secret"), Some("better")),
        )
        .await;
    assert_eq!((ack.ok, ack.t, ack.n.as_ref()), (true, Some(21), Some(&alice.id)));
    for port in stage.ports() {
        let mut elsewhere = stage.connect(port).await;
        let old = raw::auth(&stage.name("alice"), "secret");
        elsewhere.send_struct(Command::Auth, &old).await;
        assert_eq!(refusal(&elsewhere.ack(Command::Auth).await), 4105);
        elsewhere.login(&stage.name("alice"), "better").await;
    }
}

fn query(ids: &[&str]) -> TimNodes {
    nodes_query(node_kind::USER_INFO, ids)
}

fn change(key: &str, profile: TimUserBean) -> TimNodes {
    TimNodes {
        ntype: node_kind::MODIFY_USER,
        usermap: Some(BTreeMap::from([(key.to_owned(), profile)])),
        ..TimNodes::default()
    }
}

async fn profiles(stage: &Stage) {
    let alice = stage.register("alice").await;
    let mut bob = stage.person(stage.far(), "bob").await;
    let answer = bob.query(&query(&[&alice, "9Du8P7srDKT"])).await;
    assert_eq!((answer.ntype, &answer.nodelist), (node_kind::USER_INFO, &None));
    let found = answer.usermap.unwrap();
    assert_eq!(
        found.keys().collect::<Vec<_>>(),
        [&alice],
        "an unknown account is left out"
    );
    let fresh = TimUserBean {
        create_time: found[&alice].create_time,
        ..TimUserBean::default()
    };
    assert_eq!(found[&alice], fresh);
    assert!(fresh.create_time.is_some());
}

async fn changing_profiles(stage: &Stage) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let text = |text: &str| Some(text.to_owned());
    let first = TimUserBean {
        nick_name: text("Ally 哈"),
        area: text("here"),
        ..TimUserBean::default()
    };
    let second = TimUserBean {
        area: text("there"),
        create_time: Some(1),
        ..TimUserBean::default()
    };
    // The key is ignored: a client can change only its own profile.
    for profile in [change("", first), change(&bob.id, second)] {
        let ack = alice.ack_of(Command::Nodes, &profile).await;
        assert_eq!((ack.ok, ack.t), (true, Some(6)));
    }
    let both = query(&[&alice.id, &bob.id]);
    bob.send_struct(Command::Nodes, &both).await;
    let found = bob.nodes().await.usermap.unwrap();
    let of_alice = &found[&alice.id];
    assert_eq!(
        (of_alice.nick_name.as_deref(), of_alice.area.as_deref()),
        (Some("Ally 哈"), Some("there"))
    );
    assert_eq!(found[&bob.id].area, None);
    assert!(of_alice.create_time > Some(1), "a client cannot set it");
    let large = TimUserBean {
        cover: Some("x".repeat(100_000)),
        ..TimUserBean::default()
    };
    alice.send_struct(Command::Nodes, &change("", large)).await;
    let (code, info) = alice.refusal(Command::Nodes).await;
    assert!(code == 4104 && info.contains("65536 bytes"), "{code} {info}");
}

async fn empty_lists(stage: &Stage) {
    let mut alice = stage.person(stage.near(), "alice").await;
    let unknown = nodes_query(99, &[&alice.id]);
    let nobody = TimNodes {
        ntype: node_kind::MODIFY_USER,
        usermap: Some(BTreeMap::new()),
        ..TimNodes::default()
    };
    let two = TimNodes {
        ntype: node_kind::MODIFY_USER,
        usermap: Some(
            ["", "other"]
                .map(|key| (key.to_owned(), TimUserBean::default()))
                .into(),
        ),
        ..TimNodes::default()
    };
    for (place, asked) in [query(&[]), unknown, nobody, two].iter().enumerate() {
        assert_eq!(
            alice.is_refused(Command::Nodes, asked).await,
            4104,
            "request {place}"
        );
    }
}
