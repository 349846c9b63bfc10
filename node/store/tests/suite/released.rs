//! Reads back every row that a released node has written. `e2e/fixtures/generator` has the scenarios.

mod backend;
mod company;
mod level_3;
mod level_4;
mod messenger;
mod partners;
mod replicated;
mod replicated_level_3;
mod staff;
mod tenants;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use tim_core::conversation::{ConversationState, Entry, MemberState, Room, RoomMember};
use tim_core::id::{AccountId, ConversationId, Epoch, RoomId, Seq, Slot};
use tim_core::placement;
use tim_store::attachment::{self, Attachment};
use tim_store::keys::StorageKey;
use tim_store::{
    BlockQuery, Database, EntriesAfter, EventBody, FenceState, MemberStateId, PositionQuery, Recipient,
    StandingQuery, Store, account, append, block, deletion, load, member_state, message, migration, outbox,
    push, rewind, room, roster, rotation, token,
};
use tim_test_support::fixture;

use crate::repartition::HALF;
use crate::support::{
    Engine, Fresh, NOW_NS, Pair, Raw, account, database_name, migrate_online, node_with, on_every_engine,
    stored,
};

on_every_engine!(released_data_is_read_whole);

const NAMES: [&str; 6] = ["alice", "bob", "carol", "dave", "erin", "mallory"];

/// The entries of each conversation, oldest first, as kind and sender. Repetitions are listed once.
const CONVERSATIONS: [(&str, &str); 7] = [
    (
        "alice bob",
        "FriendRequest/alice FriendAccepted/bob FriendRepeated/alice Message/alice Message/bob \
         Tombstone/alice Revoke/alice Tombstone/alice Burn/bob Application/alice Message/alice",
    ),
    (
        "alice carol",
        "FriendRequest/alice FriendAccepted/carol FriendRemoved/alice",
    ),
    ("alice mallory", "AccountBlocked/alice"),
    ("carol dave", "Message/carol"),
    (
        "carol erin",
        "FriendRequest/carol FriendAccepted/erin Message/carol",
    ),
    ("bob", "System/system"),
    (
        "room",
        "Unannounced/alice RoomApplied/carol RoomApplied/dave RoomPassed/alice RoomRefused/alice RoomPulled/alice \
         RoomKicked/alice Unannounced/alice RoomMessage/alice Tombstone/alice RoomRevoke/alice",
    ),
];

/// Conversation, entry number and text.
const TEXTS: [(&str, u64, &str); 7] = [
    ("alice bob", 4, "hello bob"),
    ("alice bob", 5, "hello alice"),
    ("alice bob", 10, "application data"),
    ("alice bob", 11, "undelivered"),
    ("carol dave", 18, "line 15"),
    ("bob", 1, "maintenance tonight"),
    ("room", 9, "hello room"),
];

/// Tables without user data. `prepare`, `migrate_online`, `check_cluster`, `tenants` and the node test in
/// `tim-cli` cover those that a cluster still reads.
const CONTROL_TABLES: &str = "'tim_migration', 'tim_online_migration', 'tim_binding', 'tim_bootstrap', 'tim_account_rule', 'tim_fence', 'tim_copy', 'tim_change', 'tim_storage_key', 'tim_timeline', 'tim_rewind', 'tim_writer', 'tim_journal', 'tim_job', 'tim_founding', 'tim_identity'";

/// The two databases of a fixture, and a count of the rows that have been read from them.
struct Released {
    sides: [Fresh; 2],
    stores: Vec<Store>,
    databases: Vec<Database>,
    /// The epoch of the upper half of the slots, which is in d1.
    upper_epoch: Epoch,
    facts: HashMap<String, String>,
    read: BTreeMap<&'static str, usize>,
    /// The tables of the release, before any migration. Listed only on SQLite.
    tables: Vec<String>,
    level: u8,
}

async fn released_data_is_read_whole(engine: Engine) {
    for release in fixture::releases_from(1).unwrap() {
        let mut released = Released::open(&release, "", engine).await;
        released.check_cluster().await;
        released.read_accounts().await;
        released.read_tokens().await;
        released.read_conversations().await;
        released.read_queues().await;
        if released.level >= 2 {
            released.read_messenger().await;
        }
        if released.level >= 3 {
            released.read_level_3().await;
        }
        if released.level >= 4 {
            released.read_level_4().await;
        }
        released.check_counts().await;
        released.check_no_table_is_unread();
        for database in &released.databases {
            migrate_online(database).await;
        }
        released.check_writes_continue().await;
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

fn with_text<'a>(entries: &'a [Entry], text: &str) -> &'a Entry {
    let found = entries.iter().find(|entry| contains(&entry.body, text));
    found.unwrap_or_else(|| panic!("no entry contains {text}"))
}

/// Parses a fact that lists keys in hexadecimal.
fn key_ring(fact: &str) -> Vec<StorageKey> {
    let byte = |key: &str, index: usize| u8::from_str_radix(&key[2 * index..][..2], 16).unwrap();
    fact.split(' ')
        .map(|key| StorageKey::new(std::array::from_fn(|index| byte(key, index))))
        .collect()
}

/// Copies a SQLite database of an extracted cluster.
fn copy_sqlite(directory: &Path, cluster: &str, name: &str, to: &Fresh) {
    for suffix in ["", "-wal"] {
        let file = directory.join(format!(".tim/{cluster}/data/{name}.db{suffix}"));
        if suffix.is_empty() || file.exists() {
            std::fs::copy(file, to.directory.path().join(format!("d0.db{suffix}"))).unwrap();
        }
    }
}

impl Released {
    /// Opens the archive whose name is `prefix` and the engine's name.
    async fn open(release: &Path, prefix: &str, engine: Engine) -> Self {
        let sides = [Fresh::new(engine).await, Fresh::new(engine).await];
        let directory = tempfile::tempdir().unwrap();
        let name = match engine {
            Engine::Sqlite => "sqlite",
            Engine::Postgres => "postgresql",
            Engine::MariaDb => "mariadb",
        };
        let facts = fixture::extract(release, &format!("{prefix}{name}"), directory.path()).unwrap();
        let ring = key_ring(&facts["storage_key"]);
        let mut stores = Vec::new();
        let mut databases = Vec::new();
        let mut tables = Vec::new();
        for (side, name) in sides.iter().zip(["d0", "d1"]) {
            if engine == Engine::Sqlite {
                copy_sqlite(directory.path(), "chat", name, side);
                let text = format!(
                    "SELECT group_concat(name, ' ') FROM sqlite_master \
                     WHERE type = 'table' AND name NOT IN ({CONTROL_TABLES})"
                );
                tables = side.sql(&text).await.split(' ').map(str::to_owned).collect();
            } else {
                let dump = std::fs::read_to_string(directory.path().join(format!("{name}.sql"))).unwrap();
                Raw::open(side).await.run(&dump).await;
            }
            let (store, database) = node_with("default.chat", *ring[0], name, &side.dsn);
            rotation::extend_keys(&store, &ring).unwrap();
            migration::prepare(&database).await.unwrap();
            // Since schema 10, PostgreSQL reveals a loaded dump. A node then declares a rewind in the same
            // way.
            let rewind = rewind::settle_timeline(&database, true).await.unwrap();
            assert!(rewind.is_none() || engine == Engine::Postgres, "{rewind:?}");
            assert_eq!(
                rotation::key_state(&database).unwrap().completed as usize,
                ring.len()
            );
            stores.push(store);
            databases.push(database);
        }
        Self {
            sides,
            stores,
            upper_epoch: databases[1].fences().await.unwrap()[0].epoch,
            databases,
            facts,
            read: BTreeMap::new(),
            tables,
            level: fixture::level(release),
        }
    }

    fn count(&mut self, table: &'static str, rows: usize) {
        *self.read.entry(table).or_default() += rows;
    }

    fn id(&self, name: &str) -> AccountId {
        account(&self.facts[name])
    }

    /// Returns each half of the slots with its first slot.
    fn ranges(&self) -> [(&Database, Epoch, Slot); 2] {
        [
            (&self.databases[0], Epoch(1), Slot(0)),
            (&self.databases[1], self.upper_epoch, HALF),
        ]
    }

    fn place(&self, id: &[u8]) -> (Database, Epoch) {
        let (database, epoch, _) = self.ranges()[usize::from(placement::slot(id) >= HALF)];
        (database.clone(), epoch)
    }

    fn conversation(&self, name: &str) -> ConversationId {
        match name.split_once(' ') {
            Some((one, other)) => placement::direct_conversation(&self.id(one), &self.id(other)),
            None if name.ends_with("room") => {
                placement::room_conversation(&RoomId::new(&self.facts[name]).unwrap())
            }
            None => placement::system_conversation(&self.id(name)),
        }
    }

    fn name_of(&self, id: &AccountId) -> &'static str {
        NAMES
            .into_iter()
            .chain(messenger::NAMES)
            .chain(level_3::NAMES)
            .find(|name| self.facts.get(*name).is_some_and(|fact| fact == id.as_str()))
            .unwrap_or("system")
    }

    /// Checks the completed split and the founder of the control group.
    async fn check_cluster(&self) {
        let mut fences = Vec::new();
        for database in &self.databases {
            let found = database.fences().await.unwrap();
            fences.extend(
                found
                    .into_iter()
                    .map(|fence| (fence.from, fence.epoch.0, fence.state)),
            );
        }
        let moved = FenceState::Moved(database_name("d1"));
        assert_eq!(
            fences,
            [
                (Slot(0), 1, FenceState::Open),
                (HALF, 2, moved),
                (HALF, 2, FenceState::Open)
            ]
        );
        let founder = migration::bootstrap(&self.databases[0]).await.unwrap().unwrap();
        assert_eq!(founder.node.as_str(), "chat-0");
    }

    async fn read_accounts(&mut self) {
        // A system conversation is in no list.
        let mut listed = BTreeSet::from([self.conversation("bob")]);
        for name in NAMES {
            let id = self.id(name);
            let (database, epoch) = self.place(id.as_bytes());
            match account::find(&database, epoch, &id).await.unwrap() {
                Some(found) => {
                    assert!(
                        found.id == id && found.password_hash.contains("argon2id"),
                        "{name}"
                    );
                    assert_eq!(contains(&found.profile, "Alice in Wonderland"), name == "alice");
                }
                None => assert!(
                    name == "erin" && account::is_deleted(&database, epoch, &id).await.unwrap(),
                    "{name}"
                ),
            }
            self.count("tim_account", 1);
            listed.extend(self.read_list(name).await);
        }
        assert_eq!(
            listed,
            CONVERSATIONS
                .iter()
                .map(|(name, _)| self.conversation(name))
                .collect()
        );
    }

    /// Returns an account's conversations.
    async fn read_list(&mut self, name: &str) -> Vec<ConversationId> {
        let id = self.id(name);
        let (database, epoch) = self.place(id.as_bytes());
        let mut lists = roster::lists_of(&database, &[(id, epoch)]).await.unwrap();
        let list = lists.remove(0).unwrap();
        self.count(
            "tim_account_conversation",
            list.conversations.len() + list.classes.len(),
        );
        list.conversations
            .iter()
            .map(|entry| entry.conversation)
            .collect()
    }

    async fn read_tokens(&mut self) {
        for name in ["unused_token", "used_token"] {
            let token = self.facts[name].parse::<i64>().unwrap().to_be_bytes();
            let (database, epoch) = self.place(&token);
            let owner = match name {
                "used_token" => token::find_used(&database, epoch, &token, 0).await,
                _ => token::find(&database, epoch, &token, 0).await,
            };
            assert!(contains(&owner.unwrap().unwrap(), &self.facts["alice"]), "{name}");
            self.count("tim_token", 1);
        }
    }

    async fn entries(&self, name: &str) -> Vec<Entry> {
        let conversation = self.conversation(name);
        let (database, epoch) = self.place(&conversation.0);
        let query = EntriesAfter {
            conversation,
            epoch,
            after: Seq(0),
            limit: 500,
            max_bytes: usize::MAX,
        };
        load::entries_after(&database, query).await.unwrap()
    }

    /// Returns the entries in the form of [`CONVERSATIONS`].
    fn outline<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) -> String {
        let show = |entry: &Entry| format!("{:?}/{}", entry.kind, self.name_of(&entry.sender));
        let mut shown: Vec<String> = entries.into_iter().map(show).collect();
        shown.dedup();
        shown.join(" ")
    }

    async fn read_conversation(&mut self, name: &str) -> (ConversationState, Vec<Entry>) {
        let entries = self.entries(name).await;
        let conversation = self.conversation(name);
        let (database, epoch) = self.place(&conversation.0);
        let states = load::open_conversations(&database, &[(conversation, epoch)]).await;
        let state = states.unwrap().remove(0).unwrap();
        let trimmed = message::trimmed_up_to(&database, epoch, &conversation)
            .await
            .unwrap()
            .0;
        assert_eq!(state.head.0, trimmed + entries.len() as u64, "{name}");
        self.count("tim_conversation", 1);
        self.count("tim_message", entries.len());
        self.count("tim_trimmed", usize::from(trimmed > 0));
        self.count("tim_room", usize::from(state.room.is_some()));
        (state, entries)
    }

    /// Returns the highest of a member's cursors.
    async fn read_cursors(&mut self, name: &str, member: &str) -> Option<u64> {
        let conversation = self.conversation(name);
        let account = self.id(member);
        let (database, epoch) = self.place(&conversation.0);
        let query = PositionQuery {
            conversation,
            epoch,
            account,
        };
        let position = load::positions(&database, &[query])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        self.count("tim_member", position.cursors.len());
        position.cursors.iter().map(|cursor| cursor.cursor.0).max()
    }

    async fn read_member(&mut self, room: &str, member: &str) -> Option<RoomMember> {
        let conversation = self.conversation(room);
        let account = self.id(member);
        let (database, epoch) = self.place(&conversation.0);
        let query = StandingQuery {
            conversation,
            epoch,
            account,
        };
        let member = room::standings(&database, &[query])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        self.count("tim_room_member", usize::from(member.is_some()));
        member
    }

    async fn read_state(&mut self, name: &str, member: &str) -> Option<MemberState> {
        let conversation = self.conversation(name);
        let account = self.id(member);
        let (database, epoch) = self.place(&conversation.0);
        let id = MemberStateId {
            conversation,
            account,
        };
        let state = member_state::find_many(&database, &[(id, epoch)])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        self.count("tim_member_state", usize::from(state.is_some()));
        state
    }

    /// Returns the only attachment with this file name.
    async fn attachment(&mut self, name: &str) -> Attachment {
        let mut found = Vec::new();
        for database in &self.databases {
            found.extend(attachment::scan(database, None).await.unwrap().0);
        }
        found.retain(|attachment| attachment.name == name);
        assert_eq!(found.len(), 1, "{name}");
        self.count("tim_attachment", 1);
        found.remove(0)
    }

    async fn read_conversations(&mut self) {
        let mut cursors = HashMap::new();
        for (name, expected) in CONVERSATIONS {
            let (state, entries) = self.read_conversation(name).await;
            assert_eq!(self.outline(&entries), expected, "{name}");
            assert!(
                !entries.iter().any(|entry| contains(&entry.body, "erased")),
                "{name}"
            );
            for member in NAMES {
                cursors.insert((name, member), self.read_cursors(name, member).await);
            }
            if name == "room" {
                self.read_room(&state.room.unwrap()).await;
            }
        }
        assert_eq!(
            cursors[&("alice bob", "bob")],
            Some(10),
            "one message is undelivered"
        );
        for (name, seq, text) in TEXTS {
            let entries = self.entries(name).await;
            let entry = entries.iter().find(|entry| entry.seq == Seq(seq));
            assert!(contains(&entry.unwrap().body, text), "{text}");
        }
    }

    async fn read_room(&mut self, room: &Room) {
        assert_eq!(room.profile.topic.as_deref(), Some("Tea party"));
        assert_eq!(
            (&room.founder, room.private, room.members),
            (&self.id("alice"), true, 2)
        );
        for name in NAMES {
            let member = self.read_member("room", name).await;
            let standing = member.map(|member| member.standing);
            assert_eq!(
                standing.is_some_and(|it| it.is_member()),
                ["alice", "bob"].contains(&name),
                "{name}"
            );
            assert_eq!(
                standing.is_some_and(|it| it.is_banned()),
                name == "mallory",
                "{name}"
            );
        }
    }

    /// Reads the blocks, the deletions and the outbox.
    async fn read_queues(&mut self) {
        let mut blocks = Vec::new();
        let mut deletions = Vec::new();
        let mut events = Vec::new();
        let mut push_notices = Vec::new();
        for database in &self.databases {
            push_notices.extend(
                push::notices(database, i64::MAX, 0, 500, &Default::default())
                    .await
                    .unwrap(),
            );
            let query = BlockQuery {
                now_ms: 0,
                set_after_ms: 0,
                after: None,
            };
            blocks.extend(block::list(database, query).await.unwrap().0);
            deletions.extend(deletion::list(database).await.unwrap());
            events.extend(
                outbox::waiting_events(database, Recipient::Webhook, 500)
                    .await
                    .unwrap(),
            );
            events.extend(outbox::reported_online(database, None, 500).await.unwrap());
        }
        let blocked: Vec<_> = blocks
            .iter()
            .map(|block| (self.name_of(&block.account), block.until_ms))
            .collect();
        assert_eq!(blocked, [("mallory", 7_258_118_400_000)]);
        let deleted: Vec<_> = deletions
            .iter()
            .map(|deletion| self.name_of(&deletion.account))
            .collect();
        assert_eq!(deleted, ["erin"]);
        let happened: Vec<&EventBody> = events
            .iter()
            .map(|event| event.happened.as_ref().unwrap())
            .collect();
        let kinds: std::collections::HashSet<_> =
            happened.iter().map(|it| std::mem::discriminant(*it)).collect();
        assert_eq!(
            kinds.len(),
            4 + usize::from(self.level >= 2),
            "messages, room messages, room changes and presence; edits and reactions"
        );
        // From level 3 on, an event refers to its message instead of holding a copy.
        let last = self.entries("alice bob").await.pop().unwrap();
        let queued = happened.iter().find_map(|it| match it {
            EventBody::Message { entry, .. } if entry.key == last.key => Some(entry),
            _ => None,
        });
        assert_eq!(contains(&queued.unwrap().body, "undelivered"), self.level < 3);
        self.count("tim_account_block", blocks.len());
        self.count("tim_account_deletion", deletions.len());
        assert!(push_notices.iter().all(|queued| queued.notice.is_some()));
        self.count("tim_outbox", events.len() + push_notices.len());
    }

    /// Counts the rows of a table in both databases. A condition can follow its name.
    async fn rows_in(&self, table: &str) -> usize {
        let mut rows = 0;
        for side in &self.sides {
            let count = side.sql(&format!("SELECT COUNT(*) FROM {table}")).await;
            rows += count.parse::<usize>().unwrap();
        }
        rows
    }

    /// Checks that each counted table has been read whole.
    async fn check_counts(&self) {
        for (table, read) in &self.read {
            // An account that is offline again leaves a spent marker in the outbox, which no version reads.
            let filter = if *table == "tim_outbox" {
                "WHERE sent = 0"
            } else {
                ""
            };
            let rows = self.rows_in(&format!("{table} {filter}")).await;
            assert!(
                rows > 0 && rows == *read,
                "{table}: {read} of {rows} rows were read"
            );
        }
    }

    fn check_no_table_is_unread(&self) {
        for table in self.tables.iter().map(String::as_str) {
            // It needs three data centres. `upgrade/level-7.sql` has its rows.
            let is_pinned = table == "tim_name_vote";
            assert!(
                self.read.contains_key(table)
                    || replicated::has_table(table)
                    || tenants::TABLES.contains(&table)
                    || company::TABLES.contains(&table)
                    || backend::TABLES.contains(&table)
                    || is_pinned,
                "no test reads {table}"
            );
        }
    }

    async fn check_writes_continue(&self) {
        let pair = Pair::new(&self.facts["alice"], &self.facts["bob"]);
        let (database, epoch) = self.place(&pair.id.0);
        let mut states = load::open_conversations(&database, &[(pair.id, epoch)])
            .await
            .unwrap();
        let mut batch = pair.batch(
            states.remove(0).unwrap().version.0,
            vec![pair.message(b"upgraded")],
        );
        batch.epoch = epoch;
        assert_eq!(
            stored(&append::commit(&database, &[batch], NOW_NS).await.unwrap()[0]),
            [Seq(12)]
        );
    }
}
