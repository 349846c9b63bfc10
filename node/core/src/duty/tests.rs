use super::*;
use crate::fixture::{node, view};
use crate::homes::Homes;
use crate::id::{ConversationId, ShardId};
use crate::map::{HomePlacement, PartitionMap};

const NODES: [&str; 7] = ["n0", "n1", "n2", "n3", "n4", "n5", "n6"];

fn database(name: &str) -> DatabaseName {
    DatabaseName::new(name).unwrap()
}

fn cut(view: &View, nodes: impl IntoIterator<Item = NodeName>, from: &Dependency) -> View {
    let standings = |node| (node, [(from.clone(), Standing::CutOff)].into());
    view.clone()
        .with_cutoffs(nodes.into_iter().map(standings).collect())
}

#[test]
fn duty_has_its_released_owner_until_that_is_cut_off_from_what_it_needs() {
    let d0 = &database("d0");
    let alice = &AccountId::new("alice").unwrap();
    let west = DataCenterNumber(2);
    let hook = Dependency::new(Kind::Webhook, "webhooks.url");
    let dependencies = [
        ("d0", Dependency::database(d0)),
        ("d1", Dependency::database(&database("d1"))),
        ("files", Dependency::new(Kind::AttachmentStore, "")),
        ("hook", hook.clone()),
        (
            "states",
            Dependency::new(Kind::Webhook, "webhooks.login_states_url"),
        ),
        ("bot", Dependency::new(Kind::BotWebhook, "https://bot.test")),
        ("push", Dependency::new(Kind::PushService, "apns")),
        ("west", Dependency::data_center(west)),
        ("north", Dependency::data_center(DataCenterNumber(3))),
        ("cluster", Dependency::new(Kind::FederatedCluster, "other")),
    ];
    for (duty, released_key, needs) in [
        (Duty::Retention(d0), "retention\0d0", "d0 d1"),
        (Duty::SegmentIndex(d0), "segments\0d0", "d0"),
        (Duty::Packing(d0), "packing\0d0", "d0"),
        (Duty::JournalTrimming(d0), "journal\0d0", "d0"),
        (Duty::TokenExpiry(d0), "sweep\0d0", "d0"),
        (Duty::MailboxExpiry(d0), "mailboxes\0d0", "d0"),
        (Duty::DuplicateCount(d0), "duplicate accounts\0d0", "d0"),
        (Duty::FileCollection(d0), "attachments\0d0", "d0 d1 files"),
        (Duty::KeyEpochs(d0), "rekey\0d0", "d0 d1"),
        (Duty::StalePresence(d0), "webhook\0d0", "d0 d1"),
        (Duty::AccountDeletion(alice), "deletion\0alice", "d0 d1"),
        (Duty::RewindRepair, "rewind repair", "d0 d1"),
        (Duty::LostAccounts, "lost accounts", "d0 d1"),
        (Duty::AccountIndex, "directory", "d0 d1"),
        (Duty::TenantCrossings, "tenant crossings", "d0 d1"),
        (Duty::RemoteStorageCount, "remote storage", "d0 d1"),
        (Duty::CeilingSum("mailboxes"), "mailboxes", "d0 d1"),
        (Duty::Outbox(d0, None), "webhook\0d0", "d0 d1"),
        (Duty::Outbox(d0, Some(&hook)), "webhook\0d0", "d0 d1 hook"),
        (Duty::BotWebhook(alice), "bot\0alice", "d0 d1 bot"),
        (Duty::Push(d0), "webhook\0d0", "d0 d1 push"),
        (Duty::BorderGateway(d0, west), "border\0\x02d0", "d0 d1 west"),
        (
            Duty::BorderAccounts(d0, west),
            "border accounts\0\x02d0",
            "d0 d1 west",
        ),
        (Duty::BorderSweep(west), "sweep\0\x02", "d0 d1 west"),
        (Duty::BorderSessions, "border sessions", "west north"),
        (
            Duty::AttachmentCopies,
            "attachment copies",
            "d0 d1 files west north",
        ),
        (Duty::FederationGateway(d0), "federation\0d0", "d0 d1 cluster"),
        (Duty::Hosting(d0), "hosting\0d0", "d0 d1 files cluster"),
        (Duty::Rebalancing, "rebalance", ""),
    ] {
        let view = view(&NODES);
        assert_eq!(duty.declaration().0, released_key.as_bytes());
        let owner = &placement::best(released_key.as_bytes(), &view).unwrap().name;
        assert_eq!(duty.owner(&view), Some(owner));
        for (name, dependency) in &dependencies {
            let has_moved = duty.owner(&cut(&view, [owner.clone()], dependency)) != Some(owner);
            assert_eq!(has_moved, needs.contains(name), "{duty:?} without {name}");
            assert_eq!(duty.owner(&cut(&view, NODES.map(node), dependency)), Some(owner));
        }
    }
}

#[test]
fn duty_follows_its_own_database_if_no_node_reaches_all() {
    let d0 = database("d0");
    let d1 = database("d1");
    for [first, second] in [["a", "b"], ["b", "a"]] {
        let lacks = |name, database| {
            (
                node(name),
                [(Dependency::database(database), Standing::CutOff)].into(),
            )
        };
        let view =
            View::clone(&view(&["a", "b"])).with_cutoffs([lacks(first, &d0), lacks(second, &d1)].into());
        assert_eq!(Duty::Push(&d0).owner(&view), Some(&node(second)));
        assert_eq!(Duty::Push(&d1).owner(&view), Some(&node(first)));
    }
}

#[test]
fn only_the_homes_that_cannot_commit_move() {
    let d0 = database("d0");
    for kind in [HomePlacement::PerConversation, HomePlacement::PerDatabase] {
        let map = PartitionMap::even(&[(d0.clone(), kind), (database("d1"), kind)]).unwrap();
        let view = View::clone(&view(&NODES[..3]));
        let before = Homes::new(&map, &view);
        for lost in NODES[..3].iter().map(|name| node(name)) {
            let after = Homes::new(&map, &cut(&view, [lost.clone()], &Dependency::database(&d0)));
            let mut writers = std::collections::BTreeSet::new();
            for id in (0..200_u128).map(|number| ConversationId(number.to_be_bytes())) {
                let is_in_d0 = map.range_of_id(&id.0).database == d0;
                assert_eq!(
                    after.of(&id) != before.of(&id),
                    is_in_d0 && before.of(&id) == Some(&lost)
                );
                writers.extend(is_in_d0.then(|| after.of(&id).unwrap()));
            }
            assert!(
                kind == HomePlacement::PerConversation || writers.len() == 1,
                "a file keeps one writer"
            );
        }
    }
}

#[test]
fn node_without_a_database_keeps_its_sessions_but_no_presence_shard() {
    let view = view(&["a", "b"]);
    let lost = node("b");
    let without = cut(&view, [lost.clone()], &Dependency::database(&database("d0")));
    assert_eq!(without.owners(ShardId(7)), [Some(&node("a")), None]);
    assert!(without.may_have_sessions(&lost) && without.hash() != view.hash());
    assert_eq!(
        cut(&view, [lost], &Dependency::new(Kind::PushService, "apns")).hash(),
        view.hash()
    );
}
