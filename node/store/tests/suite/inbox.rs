//! The queries of the conversation list.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tim_core::conversation::{MemberStateChange, Operation, RoomOperation, Submission};
use tim_core::id::{AccountId, DeviceClass, Epoch, Mid};
use tim_core::inbox::Summary;
use tim_store::{
    ClassEntry, Database, InboxDetails, InboxList, InboxQuery, ListEntry, Listed, ListedConversation,
    MemberStateId, erase, inbox, roster,
};

use crate::member_state::{self, ship_states};
use crate::replication::site::Site;
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, Pair, account, on_every_engine, submission};

on_every_engine!(
    cached_list_equals_the_stored_one,
    long_cached_list_reads_only_keys_and_missing_rows,
    previews_and_unread_counts_follow_the_log,
    shared_call_equals_one_call_per_account,
    replicated_conversation_is_scanned_by_mid,
    data_centers_show_the_same_list_after_a_cut,
    concurrent_messages_are_unread_until_the_reader_has_them
);

/// Each step adds and removes a few rows, so some steps change the list but not its length.
async fn cached_list_equals_the_stored_one(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let me = account("me");
    let mut random = StdRng::seed_from_u64(1);
    let mut list = inbox::list(&database, EPOCH, &me, None).await.unwrap();
    for _ in 0..25 {
        for _ in 0..2 {
            let pair = Pair::new(&format!("peer{}", random.random_range(0..4)), "me");
            let account = me.clone();
            let epoch = EPOCH;
            match random.random_range(0..7) {
                0..3 => {
                    let listed = ListedConversation {
                        conversation: pair.id,
                        what: Listed::Direct(pair.one),
                    };
                    roster::list_conversations(
                        &database,
                        &[ListEntry {
                            account,
                            epoch,
                            listed,
                        }],
                    )
                    .await
                    .unwrap();
                }
                3..6 => {
                    _ = erase::remove_listing(&database, epoch, &me, &pair.id)
                        .await
                        .unwrap()
                }
                _ => {
                    let class = DeviceClass(random.random_range(0..4));
                    roster::list_classes(
                        &database,
                        &[ClassEntry {
                            account,
                            epoch,
                            class,
                        }],
                    )
                    .await
                    .unwrap();
                }
            }
        }
        list = inbox::list(&database, EPOCH, &me, Some(&list)).await.unwrap();
        let mut found: Vec<_> = list
            .conversations()
            .iter()
            .map(|(_, listed)| listed.clone())
            .collect();
        found.sort();
        let stored = roster::lists_of(&database, &[(me.clone(), EPOCH)]).await;
        let stored = stored.unwrap().remove(0).unwrap();
        assert_eq!(
            inbox::to_list(&database, &stored).conversations(),
            list.conversations()
        );
        assert!(list.conversations().iter().all(|(key, _)| list.contains(key)));
        assert_eq!(stored.conversations, found);
        let classes = list.unpack().classes;
        assert_eq!(classes.len(), stored.classes.len());
        assert!(stored.classes.iter().all(|class| classes.contains(class)));
    }
    let unchanged = inbox::list(&database, EPOCH, &me, Some(&list)).await.unwrap();
    assert!(Arc::ptr_eq(&list, &unchanged));
    assert!(inbox::list(&database, Epoch(0), &me, Some(&list)).await.is_err());
}

async fn list_peers(database: &Database, me: &AccountId, numbers: Range<u32>) {
    let entries = Vec::from_iter(numbers.map(|number| {
        let pair = Pair::new(&format!("peer{number}"), me.as_str());
        ListEntry {
            account: me.clone(),
            epoch: EPOCH,
            listed: ListedConversation {
                conversation: pair.id,
                what: Listed::Direct(pair.one),
            },
        }
    }));
    roster::list_conversations(database, &entries).await.unwrap();
}

/// Updates a cached list, and compares it with the stored one. Returns how many more rows that has received
/// than the confirmation of an unchanged list.
async fn update(database: &Database, me: &AccountId, list: &mut Arc<InboxList>) -> u64 {
    let before = database.rows_received();
    let updated = inbox::list(database, EPOCH, me, Some(&*list)).await.unwrap();
    let between = database.rows_received();
    let confirmed = inbox::list(database, EPOCH, me, Some(&updated)).await.unwrap();
    let rows = (between - before) - (database.rows_received() - between);
    let stored = inbox::list(database, EPOCH, me, None).await.unwrap();
    assert_eq!(updated.unpack(), stored.unpack());
    assert_eq!(confirmed.unpack(), stored.unpack());
    *list = updated;
    rows
}

async fn long_cached_list_reads_only_keys_and_missing_rows(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let me = account("me");
    list_peers(&database, &me, 0..260).await;
    // A login caches its list without the hash of the keys.
    let stored = inbox::list(&database, EPOCH, &me, None).await.unwrap();
    let mut list = Arc::new(inbox::to_list(&database, &stored.unpack()));

    // On a server, a further statement also checks the fence again.
    list_peers(&database, &me, 260..261).await;
    let for_one = update(&database, &me, &mut list).await;
    list_peers(&database, &me, 261..263).await;
    assert_eq!(update(&database, &me, &mut list).await, for_one + 1);

    let removed = Pair::new("peer0", "me").id;
    erase::remove_listing(&database, EPOCH, &me, &removed)
        .await
        .unwrap();
    assert_eq!(update(&database, &me, &mut list).await, 0);
    assert_eq!(list.ids().len(), 262);

    list_peers(&database, &me, 0..1).await;
    let class = ClassEntry {
        account: me.clone(),
        epoch: EPOCH,
        class: DeviceClass(1),
    };
    roster::list_classes(&database, &[class]).await.unwrap();
    assert_eq!(update(&database, &me, &mut list).await, for_one + 1);
    // The count reads only keys, so it includes the device class.
    let lengths = roster::list_lengths(&database, &[(me.clone(), EPOCH)]).await;
    assert_eq!(lengths.unwrap(), [Ok(264)]);

    // These are too many to read by their keys.
    list_peers(&database, &me, 263..520).await;
    update(&database, &me, &mut list).await;
    assert_eq!(list.ids().len(), 520);
}

async fn summary(database: &Database, pair: &Pair) -> Summary {
    let summaries = inbox::summaries(database, &pair.other, &[(inbox::key(database, pair.id), EPOCH)]).await;
    summaries.unwrap().remove(0).unwrap().unwrap()
}

/// Returns the page as the pairs' second account sees it. A preview is the start of its body.
pub(crate) async fn details(database: &Database, pairs: &[&Pair]) -> Vec<Option<InboxDetails<String>>> {
    let mut queries = Vec::new();
    for pair in pairs {
        let query = InboxQuery {
            account: pair.other.clone(),
            conversation: pair.id,
            summary: summary(database, pair).await,
            peer: Some(pair.one.clone()),
            has_open_request: pair.one.as_str() == "requester",
            with_markers: false,
        };
        queries.push((query, EPOCH));
    }
    let details = inbox::details(
        database,
        &queries,
        |entry| Some(String::from_utf8_lossy(&entry.body[..entry.body.len().min(5)]).into_owned()),
        |_, _| false,
    );
    details.await.unwrap().into_iter().map(Result::unwrap).collect()
}

fn shown(details: &Option<InboxDetails<String>>) -> (&str, u32) {
    let details = details.as_ref().unwrap();
    let preview = details.preview.as_ref();
    (preview.map_or("", |preview| &preview.content), details.unread)
}

async fn change(database: &Database, pair: &Pair, account: &AccountId, read: Mid) {
    let id = MemberStateId {
        conversation: pair.id,
        account: account.clone(),
    };
    let change = MemberStateChange {
        read: Some(read),
        pinned: Some(true),
        ..MemberStateChange::default()
    };
    member_state::save(database, &[((id, change), EPOCH)], 1).await;
}

fn messages(pair: &Pair, count: usize, text: &[u8]) -> Vec<Submission> {
    (0..count).map(|_| pair.message(text)).collect()
}

async fn previews_and_unread_counts_follow_the_log(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let database = &site.database;
    let pairs = ["many", "read", "sparse", "large", "empty", "requester"].map(|peer| Pair::new(peer, "me"));
    let [many, read, sparse, large, _, requester] = &pairs;
    for pair in &pairs[..5] {
        pair.befriend(database).await;
    }
    let from =
        |pair: &Pair, operation, text: &[u8]| submission(pair, &pair.one, &pair.other, operation, text);
    site.submit(messages(many, 130, b"many")).await;
    site.submit(messages(read, 30, b"read")).await;
    let erased = site.send(read.message(b"gone")).await;
    site.send(from(read, Operation::Revoke(erased.mid()), b"")).await;
    site.submit(messages(sparse, 2, b"early")).await;
    site.submit(
        (0..130)
            .map(|_| from(sparse, Operation::Application, b"app"))
            .collect(),
    )
    .await;
    site.send(large.message(b"answered")).await;
    site.send(submission(
        large,
        &large.other,
        &large.one,
        Operation::Message,
        &[b'm'; 9_000],
    ))
    .await;
    site.submit(messages(large, 2, &[b'L'; 9_000])).await;
    site.send(from(requester, Operation::AddFriend, b"hello")).await;

    let initial = summary(database, read).await;
    change(database, read, &read.one, Mid(7)).await;
    let by_peer = summary(database, read).await;
    change(database, read, &read.other, Mid(12)).await;
    let by_self = summary(database, read).await;
    let states = [initial, by_peer, by_self]
        .map(|summary| (summary.member_versions.map(|one| one > 0), summary.pinned));
    assert_eq!(
        states,
        [
            ([false, false], false),
            ([false, true], false),
            ([true, true], true)
        ]
    );

    let page = details(database, &pairs.each_ref()).await;
    let expected = [
        ("many", 100),
        ("read", 20),
        ("early", 2),
        ("LLLLL", 2),
        ("", 0),
        ("hello", 0),
    ];
    assert_eq!(page.iter().map(shown).collect::<Vec<_>>(), expected);
    let positions = page[1]
        .as_ref()
        .map(|details| (details.own_read, details.peer_read));
    assert_eq!(positions, Some((Mid(12), Mid(7))));

    let others = [(Pair::new("unknown", "me").id, EPOCH), (many.id, Epoch(0))];
    let others = others.map(|(id, epoch)| (inbox::key(database, id), epoch));
    let summaries = inbox::summaries(database, &many.other, &others).await.unwrap();
    assert!(matches!(summaries[..], [Ok(None), Err(_)]), "{summaries:?}");
}

async fn shared_call_equals_one_call_per_account(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let database = &site.database;
    let pair = Pair::new("alice", "bob");
    let mut room = Room::named("room");
    pair.befriend(database).await;
    site.submit(messages(&pair, 3, b"text")).await;
    for (sender, target, operation) in [
        ("alice", "alice", RoomOperation::Create),
        ("alice", "bob", RoomOperation::Pull),
        ("alice", "alice", RoomOperation::Message),
        ("carol", "carol", RoomOperation::Join),
    ] {
        room.ask(database, sender, target, operation).await.unwrap();
    }
    change(database, &pair, &pair.other, Mid(4)).await;
    let pinned = member_state::id(room.conversation, &pair.one);
    member_state::change(&site, vec![(pinned, member_state::pin(true))]).await;

    let load = async |queries: &[(InboxQuery, Epoch)]| {
        let details = inbox::details(database, queries, |entry| Some(entry.seq), |_, _| false);
        Box::pin(details).await.unwrap()
    };
    let unknown = Pair::new("unknown", "bob").id;
    let keys = [
        (room.conversation, Epoch(0)),
        (pair.id, EPOCH),
        (unknown, EPOCH),
        (room.conversation, EPOCH),
    ]
    .map(|(id, epoch)| (inbox::key(database, id), epoch));
    let mut wanted = Vec::new();
    let mut summaries = Vec::new();
    let mut queries = Vec::new();
    let mut pages = Vec::new();
    for (name, peer) in [("alice", "bob"), ("bob", "alice"), ("carol", "alice")] {
        let owner = account(name);
        let start = queries.len();
        let found = inbox::summaries(database, &owner, &keys).await.unwrap();
        for ((key, epoch), summary) in keys.into_iter().zip(&found) {
            wanted.push(((owner.clone(), key), epoch));
            if let Ok(Some(summary)) = summary {
                let query = InboxQuery {
                    account: owner.clone(),
                    conversation: key.conversation,
                    summary: *summary,
                    peer: (key.conversation == pair.id).then(|| account(peer)),
                    has_open_request: false,
                    with_markers: true,
                };
                queries.push((query, epoch));
            }
        }
        summaries.push(found);
        pages.push(load(&queries[start..]).await);
    }
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        assert!(summaries[one] != summaries[other] && pages[one] != pages[other]);
    }
    let mixed = inbox::mixed_summaries(database, &wanted).await.unwrap();
    assert_eq!(mixed, summaries.concat());
    assert_eq!(load(&queries).await, pages.concat());
}

async fn replicated_conversation_is_scanned_by_mid(engine: Engine) {
    let fresh = [Fresh::new(engine).await, Fresh::new(Engine::Sqlite).await];
    let east = Site::open(&fresh[0], 1).await;
    let west = Site::open(&fresh[1], 2).await;
    let pair = Pair::new("peer", "me");
    for site in [&east, &west] {
        pair.befriend(&site.database).await;
        site.send(pair.message(b"old")).await;
    }
    let east = east.replicating(&[2]);
    let west = west.replicating(&[1]);
    let earlier = west.send(pair.message(b"west")).await;
    east.submit(messages(&pair, 5, b"east")).await;
    west.ship(&east).await;
    assert_eq!(shown(&details(&east.database, &[&pair]).await[0]), ("east", 7));
    change(&east.database, &pair, &pair.other, earlier.mid()).await;
    assert_eq!(shown(&details(&east.database, &[&pair]).await[0]), ("east", 5));
}

async fn data_centers_show_the_same_list_after_a_cut(engine: Engine) {
    let fresh = [Fresh::new(engine).await, Fresh::new(Engine::Sqlite).await];
    let east = Site::open(&fresh[0], 1).await;
    let west = Site::open(&fresh[1], 2).await;
    let mut pairs = ["reader", "requester", "friend", "founder"].map(|peer| Pair::new(peer, "me"));
    let room = Room::named("room");
    pairs[3].id = room.conversation;
    let [
        reader,
        requester,
        friend,
        Pair {
            one: founder,
            other: me,
            ..
        },
    ] = &pairs;
    for site in [&east, &west] {
        reader.befriend(&site.database).await;
    }
    let east = east.replicating(&[2]);
    let west = west.replicating(&[1]);
    let from =
        |pair: &Pair, operation, text: &[u8]| submission(pair, &pair.one, &pair.other, operation, text);
    east.send(room.submission(founder, founder, RoomOperation::Create, room.creation()))
        .await;
    east.ship(&west).await;

    // The east receives this message erased.
    let erased = west.send(reader.message(b"gone")).await.mid();
    west.send(from(reader, Operation::Revoke(erased), b"")).await;
    let read = east.send(reader.message(b"read")).await.mid();
    change(&east.database, reader, &reader.one, read).await;
    // The east has each of these pairs in the order opposite to their `mid`s.
    west.send(from(requester, Operation::AddFriend, b"first")).await;
    let repeated = east.send(from(requester, Operation::AddFriend, b"again")).await;
    let begun = west.send(from(friend, Operation::AddFriend, b"")).await;
    east.send(submission(friend, me, &friend.one, Operation::AddFriend, b""))
        .await;
    let early = west
        .send(room.submission(founder, founder, RoomOperation::Message, "early".into()))
        .await;
    east.send(room.submission(founder, me, RoomOperation::Pull, "".into()))
        .await;

    west.ship(&east).await;
    east.ship(&west).await;
    ship_states(&east, &west).await;
    let expected = [
        (("read", 1), read, read.timestamp_ns()),
        (("again", 0), Mid(0), repeated.timestamp_ns),
        (("", 0), Mid(0), begun.timestamp_ns),
        (("early", 0), Mid(0), early.timestamp_ns),
    ];
    for site in [&east, &west] {
        let page = details(&site.database, &pairs.each_ref()).await;
        let items = page.iter().map(|item| {
            let details = item.as_ref().unwrap();
            (shown(item), details.peer_read, details.timestamp_ns)
        });
        assert_eq!(items.collect::<Vec<_>>(), expected);
        let page = tim_store::member_state::receipts(&site.database, EPOCH, &reader.id, None, 2)
            .await
            .unwrap();
        assert_eq!(page.receipts, [(reader.one.clone(), read)]);
    }
}

/// The model's state of one data centre.
#[derive(Debug, Clone, Default)]
struct Known {
    /// Each message, and whether it is the reader's.
    messages: BTreeSet<(Mid, bool)>,
    /// The messages that the reader had when it sent one of those.
    answered: BTreeSet<Mid>,
    /// The messages that the reader had when it marked them as read.
    read: BTreeSet<Mid>,
}

impl Known {
    fn mids(&self) -> Vec<Mid> {
        self.messages.iter().map(|(mid, _)| *mid).collect()
    }

    async fn check(&self, site: &Site, pair: &Pair) {
        let is_unread = |(mid, is_own): &&(Mid, bool)| {
            !is_own && !self.answered.contains(mid) && !self.read.contains(mid)
        };
        let unread = self.messages.iter().filter(is_unread).count() as u32;
        let found = details(&site.database, &[pair]).await.remove(0).unwrap();
        let newest = self.mids().pop().map(Mid::timestamp_ns);
        assert_eq!(
            (found.unread, found.preview.map(|one| one.timestamp_ns)),
            (unread, newest),
            "{self:?}"
        );
        let receipts = tim_store::member_state::receipts(&site.database, EPOCH, &pair.id, None, 2)
            .await
            .unwrap()
            .receipts;
        let receipt = receipts.first().map(|(_, mid)| *mid).unwrap_or_default();
        let mut covered = self.mids();
        let mut read = self.mids();
        covered.retain(|mid| *mid <= receipt);
        read.truncate(read.iter().take_while(|mid| self.read.contains(mid)).count());
        assert_eq!(covered, read, "{self:?}");
    }
}

/// Two data centres take random messages and read positions, and exchange them at random.
async fn concurrent_messages_are_unread_until_the_reader_has_them(engine: Engine) {
    let fresh = [Fresh::new(engine).await, Fresh::new(Engine::Sqlite).await];
    let east = Site::open(&fresh[0], 1).await;
    let west = Site::open(&fresh[1], 2).await;
    let pairs = [0, 1, 2, 3, 4, 5].map(|seed| Pair::new(&format!("peer{seed}"), "me"));
    for pair in &pairs {
        pair.befriend(&east.database).await;
        pair.befriend(&west.database).await;
    }
    let sites = [east.replicating(&[2]), west.replicating(&[1])];
    for (seed, pair) in (0..).zip(&pairs) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut known = [Known::default(), Known::default()];
        for _ in 0..30 {
            let at = random.random_range(0..2);
            let site = &sites[at];
            let mids = known[at].mids();
            let own = |operation| submission(pair, &pair.other, &pair.one, operation, b"own");
            match random.random_range(0..10) {
                0..3 => {
                    _ = known[at]
                        .messages
                        .insert((site.send(pair.message(b"text")).await.mid(), false))
                }
                3 => _ = site.send(own(Operation::Application)).await,
                4 => {
                    known[at].answered.extend(mids);
                    known[at]
                        .messages
                        .insert((site.send(own(Operation::Message)).await.mid(), true));
                }
                5..8 if !mids.is_empty() => {
                    let last = mids.len() - 1 - random.random_range(0..mids.len().min(2));
                    change(&site.database, pair, &pair.other, mids[last]).await;
                    known[at].read.extend(&mids[..=last]);
                }
                _ => {
                    let other = known[1 - at].clone();
                    sites[1 - at].ship(site).await;
                    ship_states(&sites[1 - at], site).await;
                    known[at].messages.extend(other.messages);
                    known[at].answered.extend(other.answered);
                    known[at].read.extend(other.read);
                }
            }
            known[at].check(site, pair).await;
        }
    }
}

#[tokio::test]
async fn large_messages_end_the_page_after_its_first_conversation() {
    let fresh = Fresh::new(Engine::Sqlite).await;
    let site = Site::open(&fresh, 1).await;
    let pairs = ["first", "second"].map(|peer| Pair::new(peer, "me"));
    for pair in &pairs {
        pair.befriend(&site.database).await;
    }
    site.submit(messages(&pairs[0], 5, &vec![b'L'; 4 << 20])).await;
    let page = details(&site.database, &pairs.each_ref()).await;
    assert_eq!((shown(&page[0]), &page[1]), (("LLLLL", 4), &None));
}
