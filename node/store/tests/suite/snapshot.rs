//! The copy for a joining data centre, and the digests of the sweep.

use bytes::Bytes;
use tim_core::border::account::Provenance;
use tim_core::border::sweep::{BucketHashes, Digest, Kind, unmatched};
use tim_core::conversation::{ConversationBatch, Entry, Operation, RoomOperation, SentMessages};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, DeviceClass, Mid, Seq, Slot};
use tim_core::inbox::{Mentioned, Visibility};
use tim_core::map::{HomePlacement, PartitionMap, Range};
use tim_core::placement::{self, SLOT_COUNT};
use tim_store::owed::Subject;
use tim_store::replication::snapshot::{self, CopyToken, Page, Position, Stage};
use tim_store::replication::{Topology, digest};
use tim_store::{
    Account, Block, CursorAdvance, Database, Deletion, EntriesAfter, Keep, ListEntry, Listed,
    ListedConversation, Removal, Retention, StandingQuery, StorageKeys, Store, StoreConfig, account,
    annotation, append, cursor, deletion, load, migration, retention, room, roster, rotation,
};

use crate::annotations::edit;
use crate::member_state;
use crate::reactions::{self, FIRST};
use crate::room::Room;
use crate::support::{
    EPOCH, Engine, Fresh, KEY, NOW_NS, Pair, account, append_one, database_name, on_every_engine, submission,
};

on_every_engine!(
    #[ignore = "needs a database server"]
    copy_equals_the_source_under_another_map_engine_and_key,
    large_room_is_copied_at_one_version_while_it_changes,
    interrupted_copy_discards_its_partial_conversation,
    packed_history_is_copied_and_replicated_clusters_pack_nothing,
    digests_show_what_a_peer_lacks_until_it_has_arrived,
);

const END: Slot = Slot(SLOT_COUNT);

/// A data centre with one database.
struct Site {
    fresh: Fresh,
    store: Store,
    database: Database,
    map: PartitionMap,
}

impl Site {
    /// Each number has its own cluster ID, newest storage key and partition boundary.
    async fn new(engine: Engine, number: u8) -> Self {
        let fresh = Fresh::new(engine).await;
        let store = Store::new(StoreConfig {
            cluster: format!("cluster-{number}"),
            keys: StorageKeys::new(&[KEY.into(), [number; 32].into()]).unwrap(),
        });
        store.configure([(database_name("d0"), &fresh.dsn)]).unwrap();
        let database = store.database(&database_name("d0")).unwrap();
        let range = |from| Range {
            from: Slot(from),
            database: database_name("d0"),
            epoch: EPOCH,
            homes: HomePlacement::PerConversation,
        };
        let map = PartitionMap::new(vec![range(0), range(SLOT_COUNT / 4 * u32::from(number))], 1).unwrap();
        migration::prepare(&database).await.unwrap();
        migration::create_fences(&database, &map).await.unwrap();
        while rotation::key_state(&database).unwrap().active < 2 {
            rotation::rotate(&database, 2).await.unwrap();
        }
        Self {
            fresh,
            store,
            database,
            map,
        }
    }

    fn replicate(&self, own: u8) {
        self.store.set_topology(Topology {
            own: DataCenterNumber(own),
            peers: Vec::new(),
            is_active: true,
        });
    }

    async fn register(&self, name: &str) {
        let account = Account {
            id: account(name),
            password_hash: format!("hash of {name}"),
            created_ns: NOW_NS,
            profile: Vec::new(),
            revoked_ms: 0,
            provenance: Provenance::Unknown,
            name: None,
            domain: None,
        };
        account::create(&self.database, EPOCH, &account).await.unwrap();
    }

    async fn list(&self, pair: &Pair) {
        let entry = ListEntry {
            account: pair.one.clone(),
            epoch: EPOCH,
            listed: ListedConversation {
                conversation: pair.id,
                what: Listed::Direct(pair.other.clone()),
            },
        };
        roster::list_conversations(&self.database, &[entry])
            .await
            .unwrap();
    }

    async fn delete(&self, name: &str) {
        let deletion = Deletion {
            account: account(name),
            begun_ms: 1,
            sent: SentMessages::Kept,
            foreign: false,
            is_lost: false,
        };
        account::begin_deletion(&self.database, EPOCH, &deletion, false)
            .await
            .unwrap()
            .unwrap();
    }

    async fn say(&self, pair: &Pair, count: usize, text: &[u8]) {
        let version = crate::support::state_of(&self.database, pair).await.version.0;
        let messages = (0..count).map(|_| pair.message(text)).collect();
        append_one(&self.database, pair.batch(version, messages)).await;
    }

    async fn edit(&self, pair: &Pair, mid: Mid, text: &[u8]) {
        let version = crate::support::state_of(&self.database, pair).await.version.0;
        append_one(&self.database, pair.batch(version, vec![edit(pair, mid, text)])).await;
    }

    /// Enables encryption and stores sessions of three rows each.
    async fn encrypt(&self, pair: &Pair, sessions: usize) {
        let state = async || crate::support::state_of(&self.database, pair).await;
        let of_one = |operation, body: &[u8]| submission(pair, &pair.one, &pair.other, operation, body);
        let enable = vec![of_one(Operation::Encrypt, b"")];
        append_one(&self.database, pair.batch(state().await.version.0, enable)).await;
        let state = state().await;
        let names = [pair.one.as_str(), pair.other.as_str()];
        let grants = (0..sessions).map(|session| {
            let body = crate::encryption::grants(names[0], &session.to_string(), "key", &names);
            let mut grants = of_one(Operation::Grants, &body);
            grants.key_epoch = Some(state.key_epoch);
            grants
        });
        append_one(&self.database, pair.batch(state.version.0, grants.collect())).await;
    }

    async fn mark_read(&self, conversation: ConversationId, accounts: &[AccountId], mid: Mid) {
        let change = |account| {
            (
                (member_state::id(conversation, account), member_state::read(mid)),
                EPOCH,
            )
        };
        let changes: Vec<_> = accounts.iter().map(change).collect();
        member_state::save(&self.database, &changes, 1).await;
    }

    async fn keep_newest(&self, count: u64) {
        let direct = Keep {
            entries_max: Some(count),
            ..Keep::default()
        };
        let retention = Retention {
            direct,
            ..Retention::default()
        };
        assert!(
            retention::trim_page(&self.database, &retention, None, NOW_NS)
                .await
                .unwrap()
                .removed
                > 0
        );
    }

    async fn entries(&self, conversation: ConversationId) -> Vec<Entry> {
        let mut all: Vec<Entry> = Vec::new();
        loop {
            let query = EntriesAfter {
                conversation,
                epoch: EPOCH,
                after: all.last().map_or(Seq(0), |entry| entry.seq),
                limit: 500,
                max_bytes: usize::MAX,
            };
            let page = load::entries_after(&self.database, query).await.unwrap();
            if page.is_empty() {
                return all;
            }
            all.extend(page);
        }
    }

    /// The number of rows and the sum of their versions, for each table that is copied.
    async fn totals(&self) -> Vec<(&'static str, String)> {
        let tables = "account account_block account_deletion account_conversation conversation member message \
                      trimmed room room_member event replica annotation member_state grant key_epoch";
        let mut totals = Vec::new();
        for table in tables.split_whitespace() {
            let query =
                format!("SELECT COUNT(*) + 1000000 * COALESCE(SUM(version % 1000), 0) AS n FROM tim_{table}");
            totals.push((table, self.fresh.sum("n", &format!("({query}) t")).await));
        }
        totals
    }

    async fn digests(&self, kind: Kind, limit: usize) -> Vec<Digest> {
        let mut all = Vec::new();
        let mut from = Slot(0);
        while from < END {
            let page = digest::page(&self.database, EPOCH, kind, (from, END), limit)
                .await
                .unwrap();
            assert!(page.until > from && page.until <= self.map.end_of(from));
            from = page.until;
            all.extend(page.digests);
        }
        all
    }
}

/// One attempt to fill `target`.
struct Join<'a> {
    source: &'a Site,
    target: &'a Site,
    token: CopyToken,
    position: Position,
}

impl<'a> Join<'a> {
    async fn resume(source: &'a Site, target: &'a Site) -> Self {
        let token = CopyToken::random();
        let checkpoint = snapshot::claim_copy(&target.database, token).await.unwrap();
        let discard = || snapshot::discard_partial_copy(&target.database, EPOCH, token, checkpoint);
        while discard().await.unwrap().unwrap() != Removal::Done {}
        Self {
            source,
            target,
            token,
            position: checkpoint.position(),
        }
    }

    async fn read(&self) -> Option<Page> {
        let position = Position::decode(&self.position.encode()).unwrap();
        let until = self.target.map.end_of(position.slot);
        let page = snapshot::read(&self.source.database, EPOCH, &position, until)
            .await
            .unwrap()?;
        Some(Page::decode(&page.encode()).unwrap())
    }

    /// Copies one page and returns its size in bytes.
    async fn step(&mut self) -> usize {
        let page = self.read().await.unwrap();
        assert!(
            snapshot::write(&self.target.database, EPOCH, self.token, &page)
                .await
                .unwrap()
        );
        self.position = page.next().clone();
        page.encode().len()
    }

    async fn until_rows_in(&mut self, table: &str) {
        while self
            .target
            .fresh
            .sql(&format!("SELECT COUNT(*) FROM {table}"))
            .await
            == "0"
        {
            self.step().await;
        }
    }

    async fn finish(&mut self) -> Vec<usize> {
        let mut sizes = Vec::new();
        while self.position.stage != Stage::Done {
            sizes.push(self.step().await);
        }
        sizes
    }
}

fn cursor(conversation: ConversationId, account: &AccountId, class: i8, to: u64) -> CursorAdvance {
    CursorAdvance {
        conversation,
        epoch: EPOCH,
        account: account.clone(),
        class: DeviceClass(class),
        from: Seq(0),
        to: Seq(to),
    }
}

async fn copy_equals_the_source_under_another_map_engine_and_key(engine: Engine) {
    let other = match engine {
        Engine::Sqlite => Engine::Postgres,
        Engine::Postgres => Engine::MariaDb,
        Engine::MariaDb => Engine::Sqlite,
    };
    let source = Site::new(engine, 1).await;
    let target = Site::new(other, 2).await;
    let pair = Pair::new("alice", "bob");
    let heavy = Pair::new("alice", "carol");
    pair.befriend(&source.database).await;
    source.say(&pair, 8, b"older than replication").await;
    source.keep_newest(5).await;
    source.replicate(1);
    source.say(&pair, 2, b"an event").await;
    source.edit(&pair, Mid(9), b"edited").await;
    source
        .mark_read(pair.id, std::slice::from_ref(&pair.other), Mid(9))
        .await;
    heavy.befriend(&source.database).await;
    source.say(&heavy, 6, &vec![7; 1 << 20]).await;
    // A piece of 1,024 rows ends inside a session.
    source.encrypt(&heavy, 350).await;
    let request = |number| {
        let pair = Pair::new("alice", &format!("friend{number}"));
        pair.batch(
            0,
            vec![submission(
                &pair,
                &pair.one,
                &pair.other,
                Operation::AddFriend,
                b"hi",
            )],
        )
    };
    let requests: Vec<ConversationBatch> = (0..2_400).map(request).collect();
    for batch in requests.chunks(200) {
        append::commit(&source.database, batch, NOW_NS).await.unwrap();
    }
    let mut room = Room::named("room");
    room.ask(&source.database, "alice", "alice", RoomOperation::Create)
        .await
        .unwrap();
    for name in ["alice", "bob", "gone"] {
        source.register(name).await;
    }
    source.list(&pair).await;
    source.delete("gone").await;
    let block = Block {
        account: account("bob"),
        until_ms: i64::MAX,
    };
    account::block(&source.database, EPOCH, &block, 1).await.unwrap();
    // A device class may get a cursor before its conversation has a row.
    let unborn = placement::system_conversation(&pair.one);
    let cursors = [
        cursor(pair.id, &pair.other, 1, 9),
        cursor(unborn, &pair.one, 1, 0),
    ];
    cursor::advance(&source.database, &cursors).await.unwrap();

    let sizes = Join::resume(&source, &target).await.finish().await;
    assert!(
        sizes.len() < 40 && sizes.iter().all(|bytes| *bytes < 5 << 20),
        "{sizes:?}"
    );
    assert_eq!(Join::resume(&source, &target).await.position.stage, Stage::Done);

    target.replicate(2);
    let totals = source.totals().await;
    assert!(totals.iter().all(|(_, total)| total != "0"), "{totals:?}");
    assert_eq!(target.totals().await, totals);
    for conversation in [pair.id, heavy.id, room.conversation] {
        assert!(target.entries(conversation).await == source.entries(conversation).await);
    }
    for kind in [
        Kind::Accounts,
        Kind::Lists,
        Kind::Conversations,
        Kind::MemberStates,
    ] {
        let own = source.digests(kind, 500).await;
        let other = target.digests(kind, 4_096).await;
        assert_eq!(BucketHashes::of(&own), BucketHashes::of(&other));
    }
    let accounts = ["alice", "gone"].map(|name| (account(name), EPOCH));
    let found = account::find_many(&target.database, &accounts).await.unwrap();
    assert_eq!(
        found,
        account::find_many(&source.database, &accounts).await.unwrap()
    );
    assert_eq!(deletion::list(&target.database).await.unwrap().len(), 1);
    target.say(&pair, 1, b"continued").await;
    assert_eq!(target.entries(pair.id).await.last().unwrap().seq, Seq(14));
}

async fn large_room_is_copied_at_one_version_while_it_changes(engine: Engine) {
    let source = Site::new(engine, 1).await;
    let target = Site::new(engine, 2).await;
    source.replicate(1);
    let mut room = Room::named("room");
    let founder = account("founder");
    room.ask(&source.database, "founder", "founder", RoomOperation::Create)
        .await
        .unwrap();
    let members: Vec<AccountId> = (0..1_100).map(|number| account(&format!("m{number}"))).collect();
    let all = |room: &Room, operation, members: &[AccountId]| {
        let one = |member| room.submission(&founder, member, operation, Bytes::new());
        members.iter().map(one).collect::<Vec<_>>()
    };
    let pulls = all(&room, RoomOperation::Pull, &members);
    room.run(&source.database, pulls).await;
    let cursors = members
        .iter()
        .map(|member| cursor(room.conversation, member, 1, 1));
    cursor::advance(&source.database, &cursors.collect::<Vec<_>>())
        .await
        .unwrap();

    source.mark_read(room.conversation, &members, Mid(1)).await;

    let mut join = Join::resume(&source, &target).await;
    join.until_rows_in("tim_room_member").await;
    // Most of these rows have been copied already.
    let kicks = all(&room, RoomOperation::Kick, &members[..20]);
    room.run(&source.database, kicks).await;
    let totals = source.totals().await;
    let entries = source.entries(room.conversation).await;
    let heads = source.digests(Kind::Conversations, 10).await;
    join.until_rows_in("tim_message").await;
    assert_eq!(
        target.fresh.sql("SELECT COUNT(*) FROM tim_conversation").await,
        "0"
    );
    let later = all(&room, RoomOperation::Kick, &members[20..30]);
    room.run(&source.database, later).await;
    join.finish().await;

    target.replicate(2);
    assert_eq!(target.totals().await, totals);
    assert!(target.entries(room.conversation).await == entries);
    assert_eq!(target.digests(Kind::Conversations, 10).await, heads);
    let queries = members[..30].iter().map(|member| StandingQuery {
        conversation: room.conversation,
        epoch: EPOCH,
        account: member.clone(),
    });
    let found = room::standings(&target.database, &queries.collect::<Vec<_>>())
        .await
        .unwrap();
    let is_member = found
        .into_iter()
        .map(|row| row.unwrap().unwrap().standing.is_member());
    assert!(is_member.eq((0..30).map(|number| number >= 20)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edit_after_the_copied_head_is_left_to_replication() {
    let source = Site::new(Engine::Sqlite, 1).await;
    let target = Site::new(Engine::Sqlite, 2).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&source.database).await;
    source.say(&pair, 1_200, b"text").await;
    source.edit(&pair, Mid(1_100), b"copied").await;
    let mut join = Join::resume(&source, &target).await;
    join.until_rows_in("tim_message").await;
    source.edit(&pair, Mid(1_100), b"later").await;
    join.finish().await;
    let message = [((pair.id, Seq(1_100)), EPOCH)];
    let copy = annotation::read(&target.database, &message, 0)
        .await
        .unwrap()
        .remove(0);
    let edits = copy.unwrap().unwrap().annotations.edits;
    assert_eq!(Vec::from_iter(edits.into_values()), [Seq(1_203)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_of_reactions_are_copied_with_their_rows_up_to_the_head() {
    let source = Site::new(Engine::Sqlite, 1).await;
    let target = Site::new(Engine::Sqlite, 2).await;
    reactions::count_reactions(&source.store);
    reactions::count_reactions(&target.store);
    let mut room = reactions::crowded(&source.database).await;
    let copied = reactions::reactions(&room, 0..20, FIRST, "+");
    room.run(&source.database, copied).await;
    // These make the room too large for one page, and the copy reads its head before its log.
    let founder = account("f");
    let message = |_| room.submission(&founder, &founder, RoomOperation::Message, Bytes::new());
    let messages = (0..1_100).map(message).collect();
    room.run(&source.database, messages).await;
    let mut join = Join::resume(&source, &target).await;
    join.until_rows_in("tim_room").await;
    let later = reactions::reactions(&room, 19..30, FIRST, "!");
    room.run(&source.database, later).await;
    join.finish().await;
    let copy = reactions::first_row(&target.database, &room).await;
    assert_eq!(copy.unlisted.by_text(), [("+", 11)]);
    assert_eq!(target.fresh.sql("SELECT COUNT(*) FROM tim_reaction").await, "11");
}

async fn interrupted_copy_discards_its_partial_conversation(engine: Engine) {
    let source = Site::new(engine, 1).await;
    let target = Site::new(engine, 2).await;
    source.replicate(1);
    let pair = Pair::new("alice", "bob");
    pair.befriend(&source.database).await;
    source.say(&pair, 1_200, b"text").await;

    let mut first = Join::resume(&source, &target).await;
    first.until_rows_in("tim_message").await;
    let stale = first.read().await.unwrap();
    source.keep_newest(100).await;
    assert!(first.read().await.is_none(), "retention has passed the copy");

    let mut second = Join::resume(&source, &target).await;
    assert_eq!(second.position.stage, Stage::Conversations);
    assert!(
        !snapshot::write(&target.database, EPOCH, first.token, &stale)
            .await
            .unwrap()
    );
    let start = second.position.clone();
    second.finish().await;
    let totals = source.totals().await;
    assert_eq!(target.totals().await, totals);

    // A resumed copy passes complete conversations again, possibly at a source that has more.
    source.say(&pair, 1, b"later").await;
    second.position = start;
    second.finish().await;
    assert_eq!(target.totals().await, totals);
}

async fn digests_show_what_a_peer_lacks_until_it_has_arrived(engine: Engine) {
    let ahead = Site::new(engine, 1).await;
    let behind = Site::new(engine, 2).await;
    ahead.replicate(1);
    let pairs =
        [("alice", "bob"), ("alice", "carol"), ("gone", "bob")].map(|(one, other)| Pair::new(one, other));
    for name in ["alice", "gone"] {
        ahead.register(name).await;
    }
    for pair in &pairs {
        pair.befriend(&ahead.database).await;
    }
    Join::resume(&ahead, &behind).await.finish().await;
    behind.replicate(2);
    let earlier = ahead.digests(Kind::Conversations, 1).await;
    assert_eq!(earlier.len(), 3);
    ahead.say(&pairs[0], 1, b"new").await;
    behind.delete("gone").await;

    let arrived = async |site: &Site, kind, digest: &Digest| {
        digest::count_arrived(&site.database, EPOCH, kind, std::slice::from_ref(digest))
            .await
            .unwrap()
            == 1
    };
    let [newer] = &unmatched(&ahead.digests(Kind::Conversations, 1).await, &earlier)[..] else {
        panic!("one conversation has changed");
    };
    let page = digest::page(&ahead.database, EPOCH, Kind::Conversations, (newer.slot, END), 1)
        .await
        .unwrap();
    assert_eq!(
        page.subjects(std::slice::from_ref(newer)),
        [Subject::Conversation(pairs[0].id)]
    );
    assert!(!arrived(&behind, Kind::Conversations, newer).await);
    for digest in &earlier {
        assert!(
            arrived(&ahead, Kind::Conversations, digest).await,
            "also once it is no head"
        );
    }
    ahead.keep_newest(1).await;
    for digest in &earlier {
        assert!(
            arrived(&ahead, Kind::Conversations, digest).await,
            "also below the floor"
        );
    }

    let live = ahead.digests(Kind::Accounts, 1).await;
    let deleted = behind.digests(Kind::Accounts, 1).await;
    let ([live], [deleted]) = (&unmatched(&live, &deleted)[..], &unmatched(&deleted, &live)[..]) else {
        panic!("one account has changed");
    };
    assert!(arrived(&behind, Kind::Accounts, live).await && !arrived(&ahead, Kind::Accounts, deleted).await);

    for pair in &pairs {
        ahead.list(pair).await;
    }
    let mut position = Position::at(Stage::Lists, Slot(0));
    let mut added = 0;
    while position.stage == Stage::Lists {
        let page = snapshot::read(&ahead.database, EPOCH, &position, END)
            .await
            .unwrap()
            .unwrap();
        added += snapshot::merge_lists(&behind.database, EPOCH, &page)
            .await
            .unwrap();
        position = page.next().clone();
    }
    assert_eq!(added, 2, "nothing for the deleted account");
    let lacking = unmatched(
        &ahead.digests(Kind::Lists, 1).await,
        &behind.digests(Kind::Lists, 1).await,
    );
    assert_eq!(
        Vec::from_iter(lacking.iter().map(|digest| digest.key)),
        [deleted.key]
    );
}

async fn packed_history_is_copied_and_replicated_clusters_pack_nothing(engine: Engine) {
    let source = Site::new(engine, 1).await;
    let target = Site::new(engine, 2).await;
    for site in [&source, &target] {
        site.store.find_mentions_with(|entry| {
            let list = Mentioned::EVERYONE.to_owned();
            entry
                .kind
                .is_message()
                .then_some(Mentioned { list, edited: None })
        });
    }
    let pairs = [Pair::new("alice", "bob"), Pair::new("alice", "carol")];
    for (pair, count) in pairs.iter().zip([10, 1_100]) {
        pair.befriend(&source.database).await;
        source.say(pair, count, b"packed").await;
    }
    assert_eq!(crate::packing::pack(&source.database).await, 1_112);
    // These rows fill more than a page.
    source.say(&pairs[1], 1_100, b"row").await;
    source.replicate(1);
    assert_eq!(crate::packing::pack(&source.database).await, 0);

    Join::resume(&source, &target).await.finish().await;
    for pair in &pairs {
        assert!(target.entries(pair.id).await == source.entries(pair.id).await);
        // The first conversation ends in a block, and the second in rows. The copy has its own index.
        let query = tim_store::MentionQuery {
            account: &account("reader"),
            visibility: &Visibility::all(),
            is_replicated: false,
            after: Mid(0),
            up_to: Mid::MAX,
            limit: 10,
        };
        let mut pages = Vec::new();
        for site in [&source, &target] {
            let page = tim_store::history::mentions(&site.database, EPOCH, &pair.id, query);
            pages.push(page.await.unwrap().mentions);
        }
        assert_eq!((pages[0].len(), &pages[0]), (10, &pages[1]));
    }
}
