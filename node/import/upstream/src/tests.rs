//! Reads the data that a real tim wrote. `e2e/fixtures/upstream-tim/README.md` describes it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tim_import_format::{Id, Item, Record};
use tim_test_support::database::{Kind, Server};
use tim_wire::IdScheme;

use crate::{Error, Options, open, scheme};

const ACCOUNTS: [&str; 10] = [
    "alice",
    "bob",
    "carol",
    "dave",
    "erin",
    "ivan",
    "alice@shop",
    "frank@shop",
    "grace@bank",
    "heidi@bank",
];

/// The records without the read positions, sorted by what precedes the colon.
const CONTENT: &str = r#"account alice: Some("")
account alice@shop: Some("shop")
account bob: Some("")
account carol: Some("")
account dave: Some("")
account erin: Some("")
account frank@shop: Some("shop")
account grace@bank: Some("bank")
account heidi@bank: Some("bank")
account ivan: None
block alice: dave
block dave: erin
block erin: dave
friendship alice bob: Friends
friendship alice carol: Requested by carol
friendship alice erin: None
friendship alice@shop frank@shop: Friends
friendship bob carol: None
friendship grace@bank heidi@bank: Friends
member Orders alice@shop: Member
member Team bob: Manager
member Team carol: Member
member Team dave: Banned
member Team erin: Applicant
member 大厅 alice: Member
member 大厅 carol: None
member 大厅 dave: Blocked
member 大厅 erin: None
message Orders: alice@shop one more
message Team: alice welcome
message Team: dave spam
message Team: alice meeting at ten
message alice bob: alice hello
message alice bob: bob 你好，世界 👋
message alice bob: alice with fields
message alice bob: bob [0, 159, 146, 150]
message alice bob: alice are you there?
message alice bob: alice call me
message alice erin: erin goodbye
message alice@shop frank@shop: frank@shop your order has shipped
message bob carol in Team: carol psst
message 大厅: erin just looking
room Orders: frank@shop open
room Team: alice private
room 大厅: bob open"#;

/// Both accounts of four direct conversations, and the members of three rooms.
const READERS: usize = 2 * 4 + 2 + 3 + 2;

fn fixture(file: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../e2e/fixtures/upstream-tim");
    fs::read_to_string(directory.join(file)).unwrap()
}

/// A tim's directory.
struct Tim {
    directory: TempDir,
    ids: IdScheme,
}

impl Tim {
    fn with_config(config: &str, ids: IdScheme) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let tim = Self { directory, ids };
        fs::write(tim.config(), config).unwrap();
        tim
    }

    fn on_sqlite() -> Self {
        let ids = IdScheme::with_mask_seed("fixture seed").with_salt(b"fixture salt");
        let tim = Self::with_config(&fixture("sqlite/tim.json"), ids);
        for name in ["low", "high"] {
            tim.execute_in(name, &fixture(&format!("sqlite/{name}.sql")));
        }
        tim
    }

    fn config(&self) -> PathBuf {
        self.directory.path().join("tim.json")
    }

    fn edit_config(&self, from: &str, to: &str) {
        let text = fs::read_to_string(self.config()).unwrap();
        fs::write(self.config(), text.replace(from, to)).unwrap();
    }

    fn execute_in(&self, name: &str, sql: &str) {
        let file = rusqlite::Connection::open(self.directory.path().join(format!("{name}.db"))).unwrap();
        file.execute_batch(&format!("PRAGMA synchronous = OFF; {sql}"))
            .unwrap();
    }

    fn execute(&self, sql: &str) {
        self.execute_in("low", sql);
        self.execute_in("high", sql);
    }

    fn options(&self, domains: &[&str]) -> Options {
        Options {
            config: self.config(),
            domains: domains.iter().map(|domain| (*domain).to_owned()).collect(),
        }
    }

    async fn read(&self, domains: &[&str]) -> Reading {
        let source = open(&self.options(domains)).await.unwrap();
        let rule = source.id_rule();
        assert_eq!(rule.sample_id, self.ids.account_id(&rule.sample_name, ""));
        let rows = source.count().await.unwrap();
        let (sender, mut receiver) = tokio::sync::mpsc::channel(64);
        let sending = tokio::spawn(source.send(sender));
        let mut reading = Reading {
            rows,
            ..Reading::default()
        };
        for account in ACCOUNTS {
            let (name, domain) = account.split_once('@').unwrap_or((account, ""));
            reading
                .names
                .insert(self.ids.account_id(name, domain), account.to_owned());
        }
        while let Some(Item { place, record }) = receiver.recv().await {
            match record {
                Ok(record) => reading.add(record),
                Err(problem) => reading.problems.push(format!("{place}: {problem}")),
            }
        }
        sending.await.unwrap().unwrap();
        reading
    }
}

/// The items of one run, with names in place of IDs.
#[derive(Default)]
struct Reading {
    rows: u64,
    records: Vec<Record>,
    problems: Vec<String>,
    lines: Vec<(String, String)>,
    unread: Vec<String>,
    readers: usize,
    /// The names of accounts, the topics of rooms and the texts of messages, by ID.
    names: BTreeMap<String, String>,
}

fn text(id: &Id) -> String {
    match id {
        Id::Text(text) => text.clone(),
        Id::Number(number) => scheme::text(*number),
        Id::Name { .. } => panic!("tim stores no names"),
    }
}

impl Reading {
    /// Panics if the record of a room has not come yet.
    fn name(&self, id: &Id) -> String {
        self.names[&text(id)].clone()
    }

    fn pair(&self, one: &Id, other: &Id) -> String {
        let mut names = [self.name(one), self.name(other)];
        names.sort();
        names.join(" ")
    }

    fn add(&mut self, record: Record) {
        let line = match &record {
            Record::Account(it) => (
                format!("account {}", self.name(&it.account)),
                format!("{:?}", it.domain),
            ),
            Record::Block(it) => (format!("block {}", self.name(&it.account)), self.name(&it.peer)),
            Record::Friendship(it) => {
                let state = format!("{:?}", it.state);
                let requested = format!("Requested by {}", self.name(&it.account));
                let pair = self.pair(&it.account, &it.peer);
                (
                    format!("friendship {pair}"),
                    state.replace("Requested", &requested),
                )
            }
            Record::Room(it) => {
                let topic = it.topic.clone().unwrap();
                self.names.insert(text(&it.room), topic.clone());
                let access = if it.private { "private" } else { "open" };
                (
                    format!("room {topic}"),
                    format!("{} {access}", self.name(it.founder.as_ref().unwrap())),
                )
            }
            Record::Member(it) => {
                let room = self.name(&it.room);
                let account = self.name(&it.account);
                (format!("member {room} {account}"), format!("{:?}", it.role))
            }
            Record::Message(it) => {
                let from = it.from.as_ref().unwrap();
                let pair = it.to.iter().map(|to| self.pair(from, to));
                let parts: Vec<_> = pair.chain(it.room.iter().map(|room| self.name(room))).collect();
                let data = it.data.as_ref().map(|data| format!("{data:?}"));
                let content = it.text.clone().or(data).unwrap_or_default();
                assert_eq!(self.names.insert(it.id.clone(), content.clone()), None);
                (
                    format!("message {}", parts.join(" in ")),
                    format!("{} {content}", self.name(from)),
                )
            }
            Record::Read(it) => {
                let account = self.name(&it.account);
                let other = self.name(it.peer.as_ref().xor(it.room.as_ref()).unwrap());
                if let Some(id) = &it.first_unread {
                    self.unread.push(format!("{account} {other}: {}", self.names[id]));
                    self.unread.sort();
                }
                self.readers += 1;
                return;
            }
        };
        self.lines.push(line);
        self.records.push(record);
    }

    fn content(&self) -> String {
        let mut lines: Vec<_> = self.lines.iter().collect();
        lines.sort_by(|one, other| one.0.cmp(&other.0));
        let lines: Vec<_> = lines
            .iter()
            .map(|(key, value)| format!("{key}: {value}"))
            .collect();
        lines.join("\n")
    }

    fn check_fixture(&self) {
        assert_eq!(self.problems, [""; 0]);
        assert_eq!(self.content(), CONTENT);
        assert_eq!((self.rows, self.readers), (10 + 17 + 4 + 15, READERS));
        let mut kinds: Vec<_> = self
            .lines
            .iter()
            .filter_map(|(key, _)| key.split(' ').next())
            .collect();
        kinds.retain(|kind| *kind != "block");
        kinds.dedup();
        assert_eq!(kinds, ["account", "friendship", "room", "member", "message"]);
        for record in &self.records {
            match record {
                Record::Account(it) => assert_eq!(it.password_hash.as_ref().unwrap().len(), 60),
                // December 2026.
                Record::Message(it) => assert_eq!(it.sent_at.0 / 1_000_000_000_000_000, 1798),
                _ => {}
            }
        }
        let all = format!("{:?}", self.records);
        for fields in [
            r#"name: Some("Alice Liddell"), nickname: Some("Al"), birthday: Some("1990-05-04"), gender: Some(2)"#,
            r#"cover: Some("alice.png"), area: Some("Oxford"), photos: Some(["1.png", "2.png"])"#,
            r#"extend: Some({"team": "red"}), extra: Some({"key": [0, 255]})"#,
            r#"cover: Some("team.png"), label: Some("work"), kind: Some(5), extend: Some({"floor": "2"})"#,
            r#"udtype: Some(7), udshow: Some(3), extend: Some({"colour": "blue"}), extra: Some({"raw": [1, 2, 255]})"#,
        ] {
            assert!(all.contains(fields), "{fields} in {all}");
        }
    }
}

#[tokio::test]
async fn sqlite_extents_are_read_and_a_repeat_marks_delivered_messages_as_read() {
    let tim = Tim::on_sqlite();
    let first = tim.read(&["bank"]).await;
    first.check_fixture();
    assert_eq!(
        first.unread,
        [
            "bob Team: meeting at ten",
            "bob alice: are you there?",
            "carol Team: meeting at ten"
        ]
    );

    tim.execute("DELETE FROM timoffline WHERE mid > 0");
    let second = tim.read(&["bank"]).await;
    assert_eq!((second.readers, second.unread.len()), (READERS, 0));
    assert_eq!(second.records, first.records);
}

/// tim stores no offline messages on these engines, because their `timoffline.chatid` is an integer.
async fn check_server(kind: Kind, name: &str, port: &str) {
    let server = Server::start(kind).unwrap();
    server.sql("CREATE DATABASE timdb").unwrap();
    server
        .sql_in("timdb", &fixture(&format!("{name}/timdb.sql")))
        .unwrap();
    let tim = Tim::with_config(&fixture(&format!("{name}/tim.json")), IdScheme::default());
    tim.edit_config(port, &server.port().to_string());
    tim.edit_config("tim:tim@", "root@");
    let reading = tim.read(&["bank"]).await;
    reading.check_fixture();
    assert_eq!(reading.unread, [""; 0]);
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn postgresql_is_read() {
    check_server(Kind::Postgres, "postgresql", "25432").await;
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn mariadb_is_read() {
    check_server(Kind::MariaDb, "mariadb", "23306").await;
}

#[tokio::test]
async fn damaged_rows_and_an_unknown_domain_are_reported_and_the_rest_is_read() {
    let tim = Tim::on_sqlite();
    tim.execute_in("low", "UPDATE timmessage SET stanza = X'CEDF1C' WHERE id = 1");
    tim.execute("UPDATE timuser SET ubean = substr(ubean, 1, 5) WHERE length(ubean) > 50");
    let reading = tim.read(&[]).await;
    let expected = [
        "pass its domain with --domain",
        "table timrelate: some rows were not read",
        "cannot decode the profile",
        "table timmessage of database 1, row 1: cannot decode the message",
    ];
    assert_eq!(reading.problems.len(), expected.len(), "{:?}", reading.problems);
    for (problem, part) in reading.problems.iter().zip(expected) {
        assert!(problem.contains(part), "{problem}");
    }
    // Only a friendship, a message and the four records that end a relation are missing.
    assert_eq!(reading.lines.len(), CONTENT.lines().count() - 6);
    let mut ended = reading.lines.iter().filter(|(_, value)| value == "None");
    assert!(ended.all(|(key, _)| key.starts_with("account")));
    assert!(reading.content().contains("account grace@bank: None"));
}

#[tokio::test]
async fn copies_outside_their_extent_are_left_out() {
    let tim = Tim::on_sqlite();
    let high = tim.directory.path().join("high.db");
    let copy = "INSERT INTO timuser SELECT id + 100, uuid, 'outdated', 0, NULL, 0 FROM high.timuser";
    tim.execute_in("low", &format!("ATTACH '{}' AS high; {copy}", high.display()));
    let reading = tim.read(&["bank"]).await;
    assert_eq!(reading.content(), CONTENT);
    assert_eq!(reading.problems.len(), 1);
    assert!(reading.problems[0].starts_with("table timuser: rows outside"));
}

#[tokio::test]
async fn pages_are_limited_by_rows_and_bytes_and_lose_no_message() {
    let tim = Tim::on_sqlite();
    // Thrift ignores the bytes after a struct.
    tim.execute_in(
        "high",
        "WITH RECURSIVE copy (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copy WHERE n < 1100)
        INSERT INTO timmessage
        SELECT 100 + 3 * n, chatid, fid, CAST(stanza || zeroblob(9000) AS BLOB), n FROM copy, timmessage WHERE id = 1",
    );
    let reading = tim.read(&["bank"]).await;
    assert_eq!(reading.problems, [""; 0]);
    assert_eq!(reading.lines.len(), CONTENT.lines().count() + 1100);

    let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
    let sending = tokio::spawn(open(&tim.options(&["bank"])).await.unwrap().send(sender));
    receiver.recv().await.unwrap();
    drop(receiver);
    sending.await.unwrap().unwrap();
}

#[tokio::test]
async fn another_seed_and_a_missing_database_are_refused() {
    let tim = Tim::on_sqlite();
    tim.edit_config("fixture seed", "another seed");
    assert!(matches!(open(&tim.options(&[])).await, Err(Error::OtherSeed)));
    tim.edit_config("high.db", "gone.db");
    let error = open(&tim.options(&[])).await.unwrap_err().to_string();
    assert!(
        error.contains("database 2") && error.contains("gone.db"),
        "{error}"
    );
    assert!(!tim.directory.path().join("gone.db").exists());
}
