//! Invariant I8: the databases hold no readable message, name, profile or account ID.

use std::path::Path;

use tim_core::border::account::Provenance;
use tim_core::conversation::{Operation, RoomOperation};
use tim_core::id::{DeviceClass, Mid, Seq};
use tim_store::ids::CursorId;
use tim_store::{
    Account, Block, CursorAdvance, Keep, ListEntry, Listed, ListedConversation, Retention, account, cursor,
    retention, roster, token,
};

use crate::replication::site::Site;
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Pair, account, append_one, on_every_engine, submission};

on_every_engine!(full_mariadb: database_dump_contains_no_plaintext);

/// A SQLite page has 4 KiB, so the small message shares a page and the large one has overflow pages.
#[tokio::test]
async fn erased_ciphertext_is_not_left_in_a_sqlite_file() {
    let fresh = Fresh::new(Engine::Sqlite).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let texts = [vec![b'x'; 100], vec![b'y'; 20_000]];
    let said = texts.iter().map(|text| pair.message(text)).collect();
    append_one(&database, pair.batch(2, said)).await;
    let mut sealed = Vec::new();
    for seq in [3, 4] {
        let hex = fresh
            .sql(&format!("SELECT hex(sealed) FROM tim_message WHERE seq = {seq}"))
            .await;
        // Searches for the end of the value, because SQLite writes its own header over the start of a free
        // block.
        sealed.push(from_hex(&hex[hex.len() - 64..]));
    }
    assert_eq!(found_in_file(&fresh, &sealed).await, [true, true]);
    let revoke = submission(&pair, &pair.one, &pair.other, Operation::Revoke(Mid(3)), b"");
    append_one(&database, pair.batch(3, vec![revoke])).await;
    assert_eq!(found_in_file(&fresh, &sealed).await, [false, true]);
    let nothing = Keep {
        age_ns: Some(1),
        ..Keep::default()
    };
    let retention = Retention {
        direct: nothing,
        ..Retention::default()
    };
    let trimmed = retention::trim_page(&database, &retention, None, NOW_NS + 10)
        .await
        .unwrap();
    assert_eq!(trimmed.removed, 5);
    assert_eq!(found_in_file(&fresh, &sealed).await, [false, false]);
}

fn from_hex(digits: &str) -> Vec<u8> {
    let byte = |place| u8::from_str_radix(&digits[place..place + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// Returns whether the database file contains each byte string, after a checkpoint.
async fn found_in_file(fresh: &Fresh, sought: &[Vec<u8>]) -> Vec<bool> {
    fresh.sql("PRAGMA wal_checkpoint(TRUNCATE)").await;
    let file = std::fs::read(fresh.directory.path().join("d0.db")).unwrap();
    let holds = |bytes: &Vec<u8>| file.windows(bytes.len()).any(|window| window == bytes);
    sought.iter().map(holds).collect()
}

const CANARIES: [&str; 8] = [
    "canary-account-one",
    "canary-account-two",
    "canary-message-body",
    "canary-password-hash",
    "canary-profile",
    "canary-login-token",
    "canary-room",
    "the topic of the room",
];

async fn database_dump_contains_no_plaintext(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new(CANARIES[0], CANARIES[1]);
    pair.befriend(&database).await;
    let mut message = pair.message(CANARIES[2].as_bytes());
    message.client_id = Some(77);
    append_one(&database, pair.batch(2, vec![message])).await;
    let one = Account {
        id: account(CANARIES[0]),
        password_hash: CANARIES[3].to_owned(),
        created_ns: 1,
        profile: CANARIES[4].as_bytes().to_vec(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    account::create(&database, EPOCH, &one).await.unwrap();
    token::put(
        &database,
        EPOCH,
        CANARIES[5].as_bytes(),
        CANARIES[0].as_bytes(),
        1,
    )
    .await
    .unwrap();
    let block = Block {
        account: account(CANARIES[0]),
        until_ms: 1,
    };
    account::block(&database, EPOCH, &block, 1).await.unwrap();
    let listed = ListedConversation {
        conversation: pair.id,
        what: Listed::Direct(pair.other.clone()),
    };
    roster::list_conversations(
        &database,
        &[ListEntry {
            account: pair.one.clone(),
            epoch: EPOCH,
            listed,
        }],
    )
    .await
    .unwrap()
    .remove(0)
    .unwrap();
    let advance = CursorAdvance {
        conversation: pair.id,
        epoch: EPOCH,
        account: pair.other.clone(),
        class: DeviceClass(1),
        from: Seq(0),
        to: Seq(3),
    };
    cursor::advance(&database, &[advance]).await.unwrap();

    let site = Site::open(&fresh, 1).await.replicating(&[2]);
    let mid = site.send(pair.message(CANARIES[2].as_bytes())).await.mid();
    site.send(crate::annotations::reaction(
        &pair,
        &pair.other,
        mid,
        CANARIES[2].as_bytes(),
    ))
    .await;
    site.send(submission(
        &pair,
        &pair.one,
        &pair.other,
        Operation::RemoveFriend,
        b"",
    ))
    .await;
    let room = Room::named(CANARIES[6]);
    site.send(room.submission(&pair.one, &pair.one, RoomOperation::Create, room.creation()))
        .await;
    let cursor = CursorId {
        conversation: pair.id,
        account: pair.other.clone(),
        class: DeviceClass(1),
    };
    site.confirm(&cursor, 4).await;
    crate::member_state::read_up_to(&site, &pair, &pair.other, mid).await;
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_owed").await, "4");

    let bytes = dump(&fresh).await;
    // Checks the dump itself: it must contain a value that is stored unencrypted.
    assert!(
        contains(&bytes, b"cluster-1"),
        "the dump of {} bytes misses the binding",
        bytes.len()
    );
    let sealed: usize = fresh.sum("LENGTH(sealed)", "tim_message").await.parse().unwrap();
    assert!(bytes.len() > sealed);
    for canary in CANARIES {
        assert!(!contains(&bytes, canary.as_bytes()), "{canary} is readable");
    }
    assert!(!contains(&bytes, &pair.id.0), "the conversation's id is readable");
}

pub(crate) fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// Returns every byte of every file on SQLite, and every column of every table on a server.
pub(crate) async fn dump(fresh: &Fresh) -> Vec<u8> {
    use sqlx::{Connection as _, Row as _};
    match fresh.engine {
        Engine::Sqlite => files(fresh.directory.path()),
        Engine::Postgres => {
            let mut connection = sqlx::PgConnection::connect(&fresh.dsn).await.unwrap();
            let list = "SELECT table_name::text, column_name::text FROM information_schema.columns \
                        WHERE table_schema = 'public' ORDER BY 1, 2";
            let columns = sqlx::query(list).fetch_all(&mut connection).await.unwrap();
            let mut bytes = Vec::new();
            for column in columns {
                let table: String = column.get(0);
                let column: String = column.get(1);
                // The result is text. In its escape format, `bytea` shows printable bytes unchanged.
                let text = format!(
                    "SELECT convert_to(CASE WHEN pg_typeof({column})::text = 'bytea' \
                     THEN encode({column}::text::bytea, 'escape') ELSE {column}::text END, 'UTF8') FROM {table}"
                );
                sqlx::query("SET bytea_output = 'escape'")
                    .execute(&mut connection)
                    .await
                    .unwrap();
                for row in sqlx::query(sqlx::AssertSqlSafe(text))
                    .fetch_all(&mut connection)
                    .await
                    .unwrap()
                {
                    bytes.extend(row.get::<Option<Vec<u8>>, _>(0).unwrap_or_default());
                    bytes.push(b'\n');
                }
            }
            bytes
        }
        Engine::MariaDb => {
            let mut connection = sqlx::MySqlConnection::connect(&fresh.dsn).await.unwrap();
            let list = "SELECT CAST(table_name AS CHAR), CAST(column_name AS CHAR) FROM information_schema.columns \
                        WHERE table_schema = DATABASE() ORDER BY 1, 2";
            let columns = sqlx::query(list).fetch_all(&mut connection).await.unwrap();
            let mut bytes = Vec::new();
            for column in columns {
                let table: String = column.get(0);
                let column: String = column.get(1);
                let text = format!("SELECT CAST({column} AS BINARY) FROM {table}");
                for row in sqlx::query(sqlx::AssertSqlSafe(text))
                    .fetch_all(&mut connection)
                    .await
                    .unwrap()
                {
                    bytes.extend(row.get::<Option<Vec<u8>>, _>(0).unwrap_or_default());
                    bytes.push(b'\n');
                }
            }
            bytes
        }
    }
}

fn files(folder: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        bytes.extend(std::fs::read(entry.unwrap().path()).unwrap());
    }
    bytes
}
