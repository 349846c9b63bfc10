//! Upgrades databases that older versions have written, without losing any row.
//!
//! `upgrade/NNNN.sql` holds the rows of a database of schema NNNN, recorded when that schema was new, and a
//! checksum of its migration steps.

mod account_keys;
mod derived_access;
mod federation;
mod level_3;
mod levels;
mod mailbox;
mod messenger;
mod packed;
mod partners;
mod privacy;
mod provenance;
mod push;
mod replicated;
mod report;
mod vote;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use futures::TryStreamExt as _;
use sqlx::{Connection as _, Row as _};
use tim_core::border::account::Provenance;
use tim_core::conversation::{Entry, RoomOperation, SentMessages, starting_cursor};
use tim_core::id::{ConversationId, DeviceClass, NodeName, Seq};
use tim_store::{
    Account, Block, Bootstrap, Created, CursorAdvance, Database, Deletion, EntriesAfter, Keep, ListEntry,
    Listed, ListedConversation, PositionQuery, Recipient, Retention, account, block, cursor, deletion,
    figures, load, migration, outbox, retention, roster, token,
};

use crate::outbox::announcing;
use crate::room::Room;
use crate::support::{
    EPOCH, Engine, Fresh, NOW_NS, Pair, Raw, account, append_one, on_every_engine, state_of, stored,
};

on_every_engine!(every_older_schema_is_upgraded);

const HOW_TO_FILL: &str =
    "run `cargo test -p tim-store --test suite -- --ignored fill_a_database` and commit what it writes";

/// The first schema with the outbox.
const SCHEMA_OF_EVENTS: usize = 2;

/// The first schema with account deletion and retention.
const SCHEMA_OF_DELETIONS: usize = 3;

/// The first schema with replication between data centres.
const SCHEMA_OF_REPLICATION: usize = 5;

/// The first schema with annotations and member states.
const SCHEMA_OF_MESSENGER: usize = 6;

/// The first schema with end-to-end encryption and push.
const SCHEMA_OF_PRIVACY: usize = 7;

/// The first schema with federation.
const SCHEMA_OF_FEDERATION: usize = 8;

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

fn filled(schema: usize) -> PathBuf {
    folder("tests/suite/upgrade").join(format!("{schema:04}.sql"))
}

/// Returns the names of all migration steps, in order.
fn steps() -> Vec<String> {
    let files = fs::read_dir(folder("src/system/migration/steps")).unwrap();
    let name = |file: io::Result<fs::DirEntry>| file.unwrap().file_name().into_string().unwrap();
    let mut names: Vec<String> = files
        .filter_map(|file| name(file).strip_suffix(".sqlite.sql").map(str::to_owned))
        .collect();
    names.sort();
    names
}

fn text_of(step: &str, engine: Engine) -> String {
    let engine = match engine {
        Engine::Sqlite => "sqlite",
        Engine::Postgres => "postgres",
        Engine::MariaDb => "mysql",
    };
    fs::read_to_string(folder("src/system/migration/steps").join(format!("{step}.{engine}.sql"))).unwrap()
}

/// Returns a line with the checksum of these steps' SQL.
fn mark_of(steps: &[String]) -> String {
    let mut all = String::new();
    for step in steps {
        for engine in [Engine::Sqlite, Engine::Postgres, Engine::MariaDb] {
            all += &text_of(step, engine);
        }
    }
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, all.as_bytes());
    let mut mark = "-- steps ".to_owned();
    for byte in &digest.as_ref()[..16] {
        write!(mark, "{byte:02x}").unwrap();
    }
    mark
}

/// Fills a database as a node of an older version would. Returns the number of rows.
async fn leave_filled(fresh: &Fresh, steps: &[String]) -> usize {
    let path = filled(steps.len());
    let text = fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{}: {error}: {HOW_TO_FILL}", path.display()));
    let (mark, rows) = text.split_once('\n').unwrap();
    assert_eq!(
        mark,
        mark_of(steps),
        "the text of a step to schema {} was changed, which databases that have taken it never see: write a new one",
        steps.len()
    );
    let mut raw = Raw::open(fresh).await;
    raw.run(
        "CREATE TABLE tim_migration (version VARCHAR(255) NOT NULL PRIMARY KEY, applied_at BIGINT NOT NULL)",
    )
    .await;
    for step in steps {
        for statement in text_of(step, fresh.engine)
            .split(';')
            .filter(|text| !text.trim().is_empty())
        {
            raw.run(statement).await;
        }
        raw.run(&format!(
            "INSERT INTO tim_migration (version, applied_at) VALUES ('{step}', 1)"
        ))
        .await;
    }
    for row in rows.lines() {
        let row = match fresh.engine {
            Engine::Postgres => row.replace(", X'", r", '\x"),
            Engine::Sqlite | Engine::MariaDb => row.to_owned(),
        };
        raw.run(&row).await;
    }
    rows.lines().count()
}

async fn every_older_schema_is_upgraded(engine: Engine) {
    let steps = steps();
    for schema in 1..=steps.len() {
        let fresh = Fresh::new(engine).await;
        let rows = leave_filled(&fresh, &steps[..schema]).await;
        let database = fresh.node().await;
        assert_eq!(
            figures::schema_number(&database, crate::figures::TIMEOUT)
                .await
                .unwrap(),
            steps.len() as u64
        );
        assert_eq!(count_rows(&fresh).await, rows, "schema {schema}");
        is_as_filled(&database, schema).await;
        if schema >= SCHEMA_OF_REPLICATION {
            replicated::is_as_filled(&fresh).await;
        }
        if schema >= SCHEMA_OF_MESSENGER {
            messenger::is_as_filled(&fresh).await;
        }
        if schema >= SCHEMA_OF_PRIVACY {
            privacy::is_as_filled(&fresh).await;
            push::is_as_filled(&fresh).await;
            account_keys::is_as_filled(&fresh).await;
        }
        if schema >= SCHEMA_OF_FEDERATION {
            federation::is_as_filled(&fresh).await;
        }
    }
}

/// Every table that may hold rows, except `tim_migration`.
const TABLES: [&str; 53] = [
    "binding",
    "bootstrap",
    "fence",
    "copy",
    "change",
    "account",
    "token",
    "account_conversation",
    "conversation",
    "member",
    "message",
    "account_block",
    "account_deletion",
    "trimmed",
    "room",
    "room_member",
    "outbox",
    "event",
    "replica",
    "owed",
    "annotation",
    "member_state",
    "attachment",
    "grant",
    "key_epoch",
    "account_keys",
    "push",
    "host",
    "peer",
    "hosting_task",
    "signed_event",
    "logged_record",
    "mailbox",
    "mailbox_entry",
    "remote_usage",
    "report",
    "directory",
    "bot_webhook",
    "invitation_code",
    "segment_account",
    "segment_progress",
    "job",
    "name_vote",
    "name_term",
    "name_scan",
    "linked_identity",
    "message_block",
    "expiring_record",
    "storage_budget",
    "file_usage",
    "search_filter",
    "reaction",
    "routing_table",
];

async fn count_rows(fresh: &Fresh) -> usize {
    let counts = TABLES.map(|table| format!("(SELECT COUNT(*) FROM tim_{table})"));
    let sum = fresh.sql(&format!("SELECT {}", counts.join(" + "))).await;
    sum.parse().unwrap()
}

fn person(name: &str) -> Account {
    Account {
        id: account(name),
        password_hash: format!("$argon2id$v=19${name}"),
        created_ns: NOW_NS,
        profile: name.as_bytes().to_vec(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    }
}

fn chat() -> Pair {
    Pair::new("alice", "bob")
}

fn long_chat() -> Pair {
    Pair::new("carol", "dave")
}

fn bootstrap() -> Bootstrap {
    Bootstrap {
        node: NodeName::new("node-0").unwrap(),
        raft_id: 7,
    }
}

fn listed() -> ListedConversation {
    ListedConversation {
        conversation: chat().id,
        what: Listed::Direct(account("bob")),
    }
}

/// Stores some of every kind of row that a schema has.
async fn fill(database: &Database, schema: usize) {
    for name in ["alice", "bob", "mallory"] {
        let created = account::create(database, EPOCH, &person(name)).await.unwrap();
        assert_eq!(created, Created::New);
    }
    migration::claim_bootstrap(database, &bootstrap()).await.unwrap();
    let chat = chat();
    chat.befriend(database).await;
    let mut with_an_id = chat.message(b"two");
    with_an_id.client_id = Some(4_711);
    append_one(database, chat.batch(2, vec![chat.message(b"one"), with_an_id])).await;
    let entry = ListEntry {
        account: account("alice"),
        epoch: EPOCH,
        listed: listed(),
    };
    roster::list_conversations(database, &[entry]).await.unwrap();
    let advance = CursorAdvance {
        conversation: chat.id,
        epoch: EPOCH,
        account: account("bob"),
        class: DeviceClass(1),
        from: Seq(0),
        to: Seq(3),
    };
    cursor::advance(database, &[advance]).await.unwrap();
    let token = token::put(database, EPOCH, b"token", b"alice", 1_000);
    token.await.unwrap();
    let block = Block {
        account: account("mallory"),
        until_ms: 9_000,
    };
    account::block(database, EPOCH, &block, 1_000).await.unwrap();
    let mut room = Room::named("room");
    for (sender, target, operation) in [
        ("alice", "alice", RoomOperation::Create),
        ("alice", "bob", RoomOperation::Pull),
        ("bob", "bob", RoomOperation::Message),
    ] {
        room.ask(database, sender, target, operation).await.unwrap();
    }
    let long_chat = long_chat();
    long_chat.befriend(database).await;
    let said = (0..4).map(|_| long_chat.message(b"word")).collect();
    append_one(database, long_chat.batch(2, said)).await;
    if schema >= SCHEMA_OF_DELETIONS {
        trim_and_delete(database).await;
    }
}

async fn trim_and_delete(database: &Database) {
    let direct = Keep {
        entries_max: Some(4),
        ..Keep::default()
    };
    let retention = Retention {
        direct,
        ..Retention::default()
    };
    let trimmed = retention::trim_page(database, &retention, None, NOW_NS)
        .await
        .unwrap();
    assert_eq!(trimmed.removed, 2);
    let deletion = Deletion {
        account: account("mallory"),
        begun_ms: 2_000,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    account::begin_deletion(database, EPOCH, &deletion, false)
        .await
        .unwrap();
}

/// Checks that the rows of [`fill`] can be read and extended.
async fn is_as_filled(database: &Database, schema: usize) {
    let found = account::find(database, EPOCH, &account("alice")).await.unwrap();
    assert_eq!(found, Some(person("alice")));
    assert_eq!(migration::bootstrap(database).await.unwrap(), Some(bootstrap()));
    let lists = roster::conversations_of(database, &[(account("alice"), EPOCH)])
        .await
        .unwrap();
    assert_eq!(lists, [Ok(vec![listed()])]);
    let found = token::find(database, EPOCH, b"token", 999).await.unwrap();
    assert_eq!(found.as_deref(), Some(&b"alice"[..]));
    assert!(token::take(database, EPOCH, b"token", 999).await.unwrap());
    let blocked = block::active_until(database, EPOCH, &account("mallory"), 8_999).await;
    assert_eq!(blocked.unwrap(), Some(9_000));
    let chat = chat();
    assert_eq!(texts(database, chat.id).await, ["hello", "hello", "one", "two"]);
    let query = PositionQuery {
        conversation: chat.id,
        epoch: EPOCH,
        account: account("bob"),
    };
    let position = load::positions(database, &[query])
        .await
        .unwrap()
        .remove(0)
        .unwrap();
    let cursor = starting_cursor(&position.cursors, &account("bob"), DeviceClass(1));
    assert_eq!((position.head, cursor), (Seq(4), Seq(3)));
    let version = state_of(database, &chat).await.version.0;
    let goes_on = append_one(database, chat.batch(version, vec![chat.message(b"three")])).await;
    assert_eq!(stored(&goes_on), [Seq(5)]);
    let room = Room::named("room");
    let said = texts(database, room.conversation).await;
    assert_eq!(said.last().unwrap(), "something said in the room");
    let events = outbox::count_waiting_events(database, Recipient::Webhook, 10)
        .await
        .unwrap();
    assert_eq!(events > 0, schema >= SCHEMA_OF_EVENTS);
    let deletions = deletion::list(database).await.unwrap().len();
    let left = texts(database, long_chat().id).await.len();
    let expected = if schema < SCHEMA_OF_DELETIONS {
        (0, 6)
    } else {
        (1, 4)
    };
    assert_eq!((deletions, left), expected);
}

/// Returns the texts of a conversation, oldest first.
async fn texts(database: &Database, conversation: ConversationId) -> Vec<String> {
    let query = EntriesAfter {
        conversation,
        epoch: EPOCH,
        after: Seq(0),
        limit: 100,
        max_bytes: usize::MAX,
    };
    let entries = load::entries_after(database, query).await.unwrap();
    let text = |entry: &Entry| String::from_utf8_lossy(&entry.body).into_owned();
    entries.iter().map(text).collect()
}

/// Writes only missing fixtures. An existing one records what a node wrote when its schema was new.
#[tokio::test]
#[ignore = "writes files of the sources, once for every new schema"]
async fn fill_a_database_of_each_new_schema() {
    let steps = steps();
    fs::create_dir_all(folder("tests/suite/upgrade")).unwrap();
    for schema in (1..=steps.len()).filter(|schema| !filled(*schema).exists()) {
        let steps = &steps[..schema];
        let fresh = Fresh::new(Engine::Sqlite).await;
        if schema >= SCHEMA_OF_REPLICATION {
            replicated::fill(&fresh).await;
        }
        fill(&announcing(&fresh).await, schema).await;
        if schema >= SCHEMA_OF_MESSENGER {
            messenger::fill(&fresh).await;
        }
        if schema >= SCHEMA_OF_PRIVACY {
            privacy::fill(&fresh).await;
            push::fill(&fresh).await;
            account_keys::fill(&fresh).await;
        }
        if schema >= SCHEMA_OF_FEDERATION {
            federation::fill(&fresh).await;
        }
        let mut text = format!("{}\n", mark_of(steps));
        for table in TABLES.into_iter().filter(|table| is_made_by(steps, table)) {
            for row in rows_as_statements(&fresh, table).await {
                writeln!(text, "{row}").unwrap();
            }
        }
        fs::write(filled(schema), text).unwrap();
    }
}

fn is_made_by(steps: &[String], table: &str) -> bool {
    let create = format!("CREATE TABLE IF NOT EXISTS tim_{table} (");
    steps
        .iter()
        .any(|step| text_of(step, Engine::Sqlite).contains(&create))
}

async fn rows_as_statements(fresh: &Fresh, table: &str) -> Vec<String> {
    let names = fresh
        .sql(&format!(
            "SELECT group_concat(name, ', ') FROM pragma_table_info('tim_{table}')"
        ))
        .await;
    let quoted: Vec<String> = names.split(", ").map(|name| format!("quote({name})")).collect();
    let query = format!(
        "SELECT 'INSERT INTO tim_{table} ({names}) VALUES (' || {} || ');' FROM tim_{table}",
        quoted.join(" || ', ' || ")
    );
    let mut connection = sqlx::SqliteConnection::connect(&fresh.dsn).await.unwrap();
    sqlx::query(sqlx::AssertSqlSafe(query))
        .fetch(&mut connection)
        .map_ok(|row| row.get::<String, _>(0))
        .try_collect()
        .await
        .unwrap()
}
