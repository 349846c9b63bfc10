//! Account deletion, step by step: only the rows that the policy keeps remain.

use tim_core::border::account::Provenance;
use tim_core::conversation::{
    EntryKind, Operation, Relations, RoomBody, RoomMute, RoomOperation, SentMessages, Standing,
};
use tim_core::id::{AccountId, ConversationId, DeviceClass, Seq, Slot};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_store::{
    Account, AccountPosition, AccountRow, Admitted, Block, Created, CursorAdvance, Database, DeletedId,
    Deletion, Detached, EntriesAfter, EventBody, HistoryQuery, ListEntry, Listed, ListedConversation,
    Listing, Recipient, Removal, RoomEvent, ScannedAccount, account, block, cursor, deletion, erase, history,
    live, load, outbox, room, roster,
};

use crate::outbox::announcing;
use crate::repartition::{HALF, Split};
use crate::room::Room;
use crate::support::{
    EPOCH, Engine, Fresh, NOW_NS, Pair, account, append_one, on_every_engine, state_of, stored, submission,
};

on_every_engine!(
    nothing_is_left_of_a_deleted_account,
    sent_messages_are_kept_on_request,
    messages_to_a_deleted_account_are_erased_with_their_sender,
    room_passes_to_its_longest_standing_member,
    successor_of_a_deleted_founder_can_send,
    erased_entries_and_cancelled_rooms_are_not_live,
    only_active_blocks_are_found,
    domain_is_read_scanned_and_outlives_its_account,
    deletion_task_is_shared_between_nodes_and_begins_once,
    deletion_finishes_during_a_copy,
    older_database_gets_the_deletion_tables,
);

pub(crate) fn made(id: &AccountId) -> Account {
    Account {
        id: id.clone(),
        password_hash: "$argon2id$v=19$abc".to_owned(),
        created_ns: 42,
        profile: b"what alice says of herself".to_vec(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    }
}

fn wanted(id: &AccountId, sent: SentMessages) -> Deletion {
    Deletion {
        account: id.clone(),
        begun_ms: 1_000,
        sent,
        foreign: false,
        is_lost: false,
    }
}

async fn list(database: &Database, owner: &AccountId, conversation: ConversationId, what: Listed) -> Listing {
    let entry = ListEntry {
        account: owner.clone(),
        epoch: EPOCH,
        listed: ListedConversation { conversation, what },
    };
    let listed = roster::list_conversations(database, &[entry]).await.unwrap();
    listed[0].clone().unwrap()
}

async fn confirm(database: &Database, conversation: ConversationId, of: &AccountId) {
    let advance = CursorAdvance {
        conversation,
        epoch: EPOCH,
        account: of.clone(),
        class: DeviceClass(1),
        from: Seq(0),
        to: Seq(1),
    };
    cursor::advance(database, &[advance]).await.unwrap();
}

/// Creates two friends with messages, each with an account, a list and cursors.
async fn friends(database: &Database) -> Pair {
    let pair = Pair::new("alice", "bob");
    for (own, peer) in [(&pair.one, &pair.other), (&pair.other, &pair.one)] {
        assert_eq!(
            account::create(database, EPOCH, &made(own)).await.unwrap(),
            Created::New
        );
        list(database, own, pair.id, Listed::Direct(peer.clone())).await;
    }
    pair.befriend(database).await;
    let mut said = pair.message(b"a secret of alice");
    said.client_id = Some(7);
    let answer = submission(
        &pair,
        &pair.other,
        &pair.one,
        Operation::Message,
        b"an answer of bob",
    );
    stored(&append_one(database, pair.batch(2, vec![said, answer])).await);
    for own in [&pair.one, &pair.other] {
        confirm(database, pair.id, own).await;
    }
    pair
}

/// Creates a room whose members have joined in the given order.
async fn room_of(database: &Database, founder: &str, members: &[&str]) -> Room {
    let mut room = Room::named(&format!("room of {founder}"));
    room.ask(database, founder, founder, RoomOperation::Create)
        .await
        .unwrap();
    for member in members {
        room.ask(database, founder, member, RoomOperation::Pull)
            .await
            .unwrap();
    }
    for member in members.iter().chain([&founder]) {
        let what = Listed::Room(room.id.clone());
        list(database, &account(member), room.conversation, what).await;
        room.ask(database, member, member, RoomOperation::Message)
            .await
            .unwrap();
        confirm(database, room.conversation, &account(member)).await;
    }
    room
}

/// Runs all steps of a deletion, like a node.
async fn delete(database: &Database, deletion: &Deletion) {
    let account = &deletion.account;
    let lists = roster::conversations_of(database, &[(account.clone(), EPOCH)])
        .await
        .unwrap();
    for listed in lists[0].clone().unwrap() {
        match &listed.what {
            Listed::Direct(_) => {
                erase::detach_from_chat(database, EPOCH, &listed.conversation)
                    .await
                    .unwrap();
            }
            Listed::Room(room) => {
                let done = erase::detach_from_room(database, EPOCH, room, account, NOW_NS, true)
                    .await
                    .unwrap();
                assert_eq!(done, Detached::Done);
            }
        }
        let mut behind = Seq(0);
        while let Some(last) = erase::entries(database, EPOCH, &listed.conversation, deletion, behind)
            .await
            .unwrap()
            .next
        {
            behind = last;
        }
        let removed = erase::remove_traces(database, EPOCH, &listed.conversation, account).await;
        assert_eq!(removed.unwrap(), Removal::Done);
        let removed = erase::remove_listing(database, EPOCH, account, &listed.conversation).await;
        assert_eq!(removed.unwrap(), Removal::Done);
    }
    let system = placement::system_conversation(account);
    while erase::remove_conversation(database, EPOCH, &system)
        .await
        .unwrap()
        == Removal::Some
    {}
    assert_eq!(
        erase::finish_deletion(database, EPOCH, account, DeletedId::Taken)
            .await
            .unwrap(),
        Removal::Done
    );
}

async fn entries(database: &Database, conversation: ConversationId) -> Vec<tim_core::conversation::Entry> {
    let query = EntriesAfter {
        conversation,
        epoch: EPOCH,
        after: Seq(0),
        limit: 100,
        max_bytes: usize::MAX,
    };
    load::entries_after(database, query).await.unwrap()
}

/// Counts the rows with the key of a deleted account, in all tables except `tim_account`.
async fn rows_that_name_it(fresh: &Fresh) -> String {
    let key = "(SELECT account FROM tim_account WHERE LENGTH(credential) = 0)";
    let tables = [
        "account_conversation",
        "member",
        "room_member",
        "account_block",
        "account_deletion",
    ];
    let counts = tables.map(|table| format!("(SELECT COUNT(*) FROM tim_{table} WHERE account IN {key})"));
    fresh.sql(&format!("SELECT {}", counts.join(" + "))).await
}

/// Stores system messages for an account.
async fn told_by_the_system(database: &Database, id: &AccountId) {
    let conversation = placement::system_conversation(id);
    let pair = Pair {
        one: AccountId::system(),
        other: id.clone(),
        id: conversation,
    };
    for version in 0..3 {
        let told = submission(&pair, &pair.one, &pair.other, Operation::System, b"you have won");
        stored(&append_one(database, pair.batch(version, vec![told])).await);
    }
    confirm(database, conversation, id).await;
}

async fn nothing_is_left_of_a_deleted_account(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = friends(&database).await;
    let alice = &pair.one;
    let bob = &pair.other;
    let mut room = room_of(&database, "bob", &["alice", "carol"]).await;
    room.ask(&database, "dora", "dora", RoomOperation::Join)
        .await
        .unwrap();
    told_by_the_system(&database, alice).await;
    let block = Block {
        account: alice.clone(),
        until_ms: i64::MAX,
    };
    account::block(&database, EPOCH, &block, 1).await.unwrap();
    let rows_before = fresh.sql("SELECT COUNT(*) FROM tim_message").await;

    let deletion = wanted(alice, SentMessages::Erased);
    let begun = account::begin_deletion(&database, EPOCH, &deletion, false)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(begun, deletion);
    // From here on the account cannot log in, be registered again or start a conversation.
    assert_eq!(account::find(&database, EPOCH, alice).await.unwrap(), None);
    assert_eq!(
        account::create(&database, EPOCH, &made(alice)).await.unwrap(),
        Created::Exists
    );
    let change = |account: &mut Account| {
        account.profile = vec![1];
        true
    };
    assert_eq!(
        account::change(&database, EPOCH, alice, &change).await.unwrap(),
        None
    );
    let found = account::find_many(&database, &[(alice.clone(), EPOCH), (bob.clone(), EPOCH)])
        .await
        .unwrap();
    assert_eq!(found, [Ok(AccountRow::Deleted), Ok(AccountRow::There(made(bob)))]);
    let other = Pair::new("alice", "erin");
    assert_eq!(
        list(&database, alice, other.id, Listed::Direct(account("erin"))).await,
        Listing::Deleted
    );
    assert_eq!(
        list(
            &database,
            &account("erin"),
            other.id,
            Listed::Direct(alice.clone())
        )
        .await,
        Listing::Listed
    );

    // Runs every step twice, as after an interrupted attempt.
    delete(&database, &begun).await;
    delete(&database, &begun).await;

    assert_eq!(rows_that_name_it(&fresh).await, "0");
    assert_eq!(
        fresh.sql("SELECT COUNT(*) FROM tim_account").await,
        "2",
        "the ID stays reserved"
    );
    let emptied = "SELECT COUNT(*) FROM tim_account WHERE LENGTH(credential) = 0 AND LENGTH(profile) = 0";
    assert_eq!(fresh.sql(emptied).await, "1");
    let system = placement::system_conversation(alice);
    assert_eq!(entries(&database, system).await, []);
    assert_eq!(
        fresh.sql("SELECT COUNT(*) FROM tim_message").await,
        (rows_before.parse::<u32>().unwrap() - 3).to_string(),
        "other places stay"
    );
    // In the direct conversation, bob's messages stay.
    let chat = entries(&database, pair.id).await;
    assert!(
        chat.iter()
            .all(|entry| entry.sender != *alice && !entry.audience.contains(alice)),
        "{chat:#?}"
    );
    let left: Vec<_> = chat.iter().filter(|entry| !entry.body.is_empty()).collect();
    assert_eq!((left.len(), &left[0].body[..]), (1, &b"an answer of bob"[..]));
    assert_eq!(state_of(&database, &pair).await.relations, Relations::default());
    let of_bob = roster::conversations_of(&database, &[(bob.clone(), EPOCH)])
        .await
        .unwrap();
    assert_eq!(
        of_bob[0].as_ref().unwrap().len(),
        2,
        "the room, and the chat with what he has said"
    );
    // In the room, the other members' messages stay.
    let said = entries(&database, room.conversation).await;
    assert!(
        said.iter()
            .all(|entry| entry.sender != *alice && !entry.audience.contains(alice)),
        "{said:#?}"
    );
    assert_eq!(
        said.iter()
            .filter(|entry| entry.kind == EntryKind::RoomMessage)
            .count(),
        2
    );
    let state = load::open_conversations(&database, &[(room.conversation, EPOCH)])
        .await
        .unwrap();
    let left = state[0].clone().unwrap().room.unwrap();
    assert_eq!((left.members, &left.founder, left.cancelled), (2, bob, false));
    let members = room::accounts(&database, &room.conversation, EPOCH, &[Standing::MEMBER])
        .await
        .unwrap();
    assert!(!members.contains(alice) && members.len() == 2);
    assert_eq!(
        account::begin_deletion(&database, EPOCH, &deletion, false)
            .await
            .unwrap(),
        None,
        "it is done"
    );
}

async fn domain_is_read_scanned_and_outlives_its_account(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let [alice, bob, nobody] = ["alice", "bob", "nobody"].map(account);
    let in_shop = Account {
        domain: Some("shop".to_owned()),
        ..made(&alice)
    };
    account::create(&database, EPOCH, &in_shop).await.unwrap();
    account::create(&database, EPOCH, &made(&bob)).await.unwrap();
    assert_eq!(
        account::find(&database, EPOCH, &alice).await.unwrap(),
        Some(in_shop)
    );

    let end = Slot(placement::SLOT_COUNT);
    let scan = async |after: AccountPosition, limit: usize| {
        account::scan(&database, EPOCH, after, end, limit).await.unwrap()
    };
    let all = scan(AccountPosition::default(), 3).await;
    let is_alice = |one: &ScannedAccount| one.id.as_ref() == Some(&alice);
    assert!(all.len() == 2 && all.iter().all(|one| is_alice(one) == one.domain.is_some()));
    assert_eq!(scan(AccountPosition::default(), 1).await, all[..1]);
    assert_eq!(scan(all[0].position, 3).await, all[1..]);

    let wanted_ids = [alice.clone(), bob, nobody].map(|id| (id, EPOCH));
    let expected: [Admitted<Option<Tenant>>; 3] = [
        Ok(Some(Tenant::new("shop"))),
        Ok(Some(Tenant::default())),
        Ok(None),
    ];
    assert_eq!(account::tenants(&database, &wanted_ids).await.unwrap(), expected);
    let deletion = wanted(&alice, SentMessages::Erased);
    account::begin_deletion(&database, EPOCH, &deletion, false)
        .await
        .unwrap();
    delete(&database, &deletion).await;
    assert_eq!(account::tenants(&database, &wanted_ids).await.unwrap(), expected);
}

async fn sent_messages_are_kept_on_request(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = friends(&database).await;
    let deletion = wanted(&pair.one, SentMessages::Kept);
    account::begin_deletion(&database, EPOCH, &deletion, false)
        .await
        .unwrap();
    delete(&database, &deletion).await;
    let query = HistoryQuery {
        conversation: pair.id,
        epoch: EPOCH,
        up_to: None,
        not_after_ns: None,
        limit: 10,
        max_bytes: 1 << 20,
    };
    let history = history::page(&database, query).await.unwrap();
    let said: Vec<_> = history.iter().map(|entry| &entry.body[..]).collect();
    assert_eq!(said, [&b"an answer of bob"[..], b"a secret of alice"]);
    assert_eq!(rows_that_name_it(&fresh).await, "0");
}

async fn messages_to_a_deleted_account_are_erased_with_their_sender(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = friends(&database).await;
    for (account, left) in [(&pair.one, vec![&b"an answer of bob"[..]]), (&pair.other, vec![])] {
        let deletion = wanted(account, SentMessages::Erased);
        account::begin_deletion(&database, EPOCH, &deletion, false)
            .await
            .unwrap();
        delete(&database, &deletion).await;
        let chat = entries(&database, pair.id).await;
        let bodies = chat.iter().map(|entry| &entry.body[..]);
        let readable: Vec<_> = bodies.filter(|body| !body.is_empty()).collect();
        assert_eq!(readable, left, "{chat:#?}");
    }
    assert_eq!(rows_that_name_it(&fresh).await, "0");
}

/// Returns the webhook events about departures, oldest first.
async fn departures(database: &Database) -> Vec<(RoomEvent, AccountId)> {
    let events = outbox::waiting_events(database, Recipient::Webhook, 100)
        .await
        .unwrap();
    let told = events.into_iter().filter_map(|event| match event.happened {
        Some(EventBody::RoomChanged { change, by, .. }) => Some((change, by)),
        _ => None,
    });
    told.filter(|(change, _)| !matches!(change, RoomEvent::Created | RoomEvent::Joined(_)))
        .collect()
}

async fn room_passes_to_its_longest_standing_member(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = announcing(&fresh).await;
    let alice = account("alice");
    let carol = account("carol");
    let room = room_of(&database, "alice", &["carol", "bob"]).await;
    let of = |id: &Room| {
        let asked = [(id.conversation, EPOCH)];
        let database = database.clone();
        async move {
            let states = load::open_conversations(&database, &asked).await.unwrap();
            states[0].clone().unwrap().room.unwrap()
        }
    };
    let later = NOW_NS + 1_000;
    for _ in 0..2 {
        let done = erase::detach_from_room(&database, EPOCH, &room.id, &alice, later, true)
            .await
            .unwrap();
        assert_eq!(done, Detached::Done);
        let left = of(&room).await;
        assert_eq!(
            (&left.founder, left.members),
            (&carol, 2),
            "carol came before bob"
        );
    }
    for (leaving, founder, now_ns) in [
        ("carol", account("bob"), later + 10),
        ("bob", AccountId::system(), later + 20),
    ] {
        let done = erase::detach_from_room(&database, EPOCH, &room.id, &account(leaving), now_ns, true)
            .await
            .unwrap();
        assert_eq!(done, Detached::Done);
        assert_eq!(of(&room).await.founder, founder);
    }
    assert!(of(&room).await.cancelled, "no member is left");
    let told = [
        (RoomEvent::Modified, alice.clone()),
        (RoomEvent::Left(alice.clone()), alice),
        (RoomEvent::Modified, carol.clone()),
        (RoomEvent::Left(carol.clone()), carol),
        (RoomEvent::Cancelled, account("bob")),
    ];
    assert_eq!(departures(&database).await, told, "each once");
}

async fn successor_of_a_deleted_founder_can_send(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    for (founder, muted, successor) in [("f1", &["carol"][..], "bob"), ("f2", &["carol", "bob"], "carol")] {
        let mut room = room_of(&database, founder, &["carol", "bob"]).await;
        let founder = account(founder);
        let successor = account(successor);
        let body = RoomMute { until_ms: i64::MAX }.to_body();
        let mute = |name: &&str| room.submission(&founder, &account(name), RoomOperation::Mute, body.clone());
        let mutes = muted.iter().map(mute).collect();
        room.run(&database, mutes).await;
        let done = erase::detach_from_room(&database, EPOCH, &room.id, &founder, NOW_NS, false);
        assert_eq!(done.await.unwrap(), Detached::Done);
        let mut states = load::open_conversations(&database, &[(room.conversation, EPOCH)])
            .await
            .unwrap();
        let left = states.remove(0).unwrap().room.unwrap();
        assert_eq!(left.founder, successor);
        let mut speakers = room::members(&database, &room.conversation, EPOCH).await.unwrap();
        speakers.retain(|member| left.may_speak(member, NOW_NS / 1_000_000).is_ok());
        let speakers: Vec<_> = speakers.into_iter().map(|member| member.account).collect();
        assert_eq!(speakers, [successor]);
    }
}

async fn erased_entries_and_cancelled_rooms_are_not_live(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let mut room = room_of(&database, "f", &[]).await;
    let kept = room
        .ask(&database, "f", "f", RoomOperation::Message)
        .await
        .unwrap();
    let revoked = room
        .ask(&database, "f", "f", RoomOperation::Message)
        .await
        .unwrap();
    let revoke = RoomOperation::Revoke(revoked.into());
    room.ask(&database, "f", "f", revoke).await.unwrap();
    let wanted = [revoked, kept, Seq(99)].map(|seq| ((room.conversation, seq), EPOCH));
    let live = async || {
        let entries = live::entries(&database, &wanted).await.unwrap().into_iter();
        let entries: Vec<_> = entries
            .map(|entry| entry.unwrap().map(|entry| entry.seq))
            .collect();
        let are_live: Vec<_> = entries.iter().map(|entry| Ok(entry.is_some())).collect();
        assert_eq!(live::are_live(&database, &wanted).await.unwrap(), are_live);
        entries
    };
    assert_eq!(live().await, [None, Some(kept), None]);
    room.ask(&database, "f", "f", RoomOperation::Cancel)
        .await
        .unwrap();
    assert_eq!(live().await, [None; 3]);
}

async fn only_active_blocks_are_found(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    for (name, until_ms) in [("ended", 10), ("blocked", 11)] {
        let account = account(name);
        let block = Block { account, until_ms };
        account::block(&database, EPOCH, &block, 1).await.unwrap();
    }
    let accounts = ["ended", "blocked", "never"].map(|name| (account(name), EPOCH));
    assert_eq!(
        block::are_blocked(&database, &accounts, 10).await.unwrap(),
        [false, true, false].map(Ok)
    );
}

async fn deletion_task_is_shared_between_nodes_and_begins_once(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let other = fresh.node().await;
    let alice = account("alice");
    let kept = wanted(&alice, SentMessages::Kept);
    assert_eq!(
        account::begin_deletion(&database, EPOCH, &kept, false)
            .await
            .unwrap(),
        None
    );
    account::create(&database, EPOCH, &made(&alice)).await.unwrap();
    account::begin_deletion(&database, EPOCH, &kept, false)
        .await
        .unwrap();
    assert_eq!(deletion::list(&other).await.unwrap(), std::slice::from_ref(&kept));
    let later = Deletion {
        begun_ms: 5_000,
        sent: SentMessages::Erased,
        ..kept.clone()
    };
    let begun = account::begin_deletion(&other, EPOCH, &later, false)
        .await
        .unwrap()
        .unwrap();
    assert_eq!((begun.begun_ms, begun.sent), (1_000, SentMessages::Erased));
    let again = account::begin_deletion(&other, EPOCH, &kept, false)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(again, begun, "who has asked for less does not get less");
    assert_eq!(deletion::list(&database).await.unwrap(), [begun]);
    erase::finish_deletion(&database, EPOCH, &alice, DeletedId::Taken)
        .await
        .unwrap();
    assert_eq!(deletion::list(&other).await.unwrap(), []);
    // An external user has no account row, but may still have data to delete.
    let stranger = wanted(&account("stranger"), SentMessages::Erased);
    assert!(
        account::begin_deletion(&database, EPOCH, &stranger, true)
            .await
            .unwrap()
            .is_some()
    );
    let stranger = stranger.account;
    assert!(account::is_deleted(&database, EPOCH, &stranger).await.unwrap());
    // An external ID can return as a new account, which the rest of the old deletion must not affect.
    for id in [&stranger, &alice] {
        let begun = account::begin_deletion(&database, EPOCH, &wanted(id, SentMessages::Erased), true).await;
        assert!(begun.unwrap().is_some());
        let finished = erase::finish_deletion(&database, EPOCH, id, DeletedId::Free).await;
        assert_eq!(finished.unwrap(), Removal::Done);
        assert!(!account::is_deleted(&database, EPOCH, id).await.unwrap());
        assert_eq!(
            account::create(&database, EPOCH, &made(id)).await.unwrap(),
            Created::New
        );
        let finished = erase::finish_deletion(&database, EPOCH, id, DeletedId::Free).await;
        assert_eq!(finished.unwrap(), Removal::Done);
        assert_eq!(account::find(&database, EPOCH, id).await.unwrap(), Some(made(id)));
    }
}

async fn deletion_finishes_during_a_copy(engine: Engine) {
    let split = Split::new(engine, Engine::Sqlite).await;
    let store = split.node().await;
    let database = store.database(&crate::support::database_name("d0")).unwrap();
    let moves = |id: &AccountId| placement::slot(id.as_bytes()) >= HALF;
    let alice = (0..)
        .map(|number| account(&format!("alice-{number}")))
        .find(moves)
        .unwrap();
    account::create(&database, EPOCH, &made(&alice)).await.unwrap();
    split.copied(&store).await;
    let deletion = wanted(&alice, SentMessages::Erased);
    account::begin_deletion(&database, EPOCH, &deletion, false)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        erase::finish_deletion(&database, EPOCH, &alice, DeletedId::Taken)
            .await
            .unwrap(),
        Removal::Done
    );
    split.drain_all(&store).await;
    assert!(
        split.is_equal(&store).await,
        "what was written meanwhile is carried over"
    );
    split.finish(&store).await;
    let target = store.database(&crate::support::database_name("d1")).unwrap();
    assert_eq!(deletion::list(&target).await.unwrap(), []);
    let epoch = tim_core::id::Epoch(2);
    assert_eq!(account::find(&target, epoch, &alice).await.unwrap(), None);
    assert!(account::is_deleted(&target, epoch, &alice).await.unwrap());
}

async fn older_database_gets_the_deletion_tables(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    drop(fresh.node().await);
    let mut raw = crate::support::Raw::open(&fresh).await;
    raw.run("DROP TABLE tim_account_deletion").await;
    raw.run("DROP TABLE tim_trimmed").await;
    raw.run("DELETE FROM tim_migration WHERE version = 'm0003_deletion'")
        .await;
    let database = fresh.node().await;
    assert_eq!(deletion::list(&database).await.unwrap(), []);
}
