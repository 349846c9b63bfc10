//! Kills the working process in each phase of a backup and of a restore, on PostgreSQL and S3. A proxy stalls
//! it at a request of that phase.

use super::{fails, manifest, succeeds};
use crate::common::probe::Probe;
use crate::common::{Place, await_moment, await_that, ensure_node_program};
use std::process::Command;
use tim_client::messenger::Chat;
use tim_client::wire::Encoding;
use tim_client::{Client, Credentials, Options, Server, register};
use tim_test_support::database::{self, Kind, Seaweed};
use tim_test_support::{Proxy, send_signal};

/// The server that receives a request.
#[derive(Debug, Clone, Copy)]
enum To {
    Bucket,
    AnyDatabase,
    LastDatabase,
}

/// Begins the last snapshot, while the first database's writes are paused.
const PAUSE: &str = "REPEATABLE READ";
const EXCLUSIVE_FENCES: &str =
    "SELECT count(*) FROM pg_locks WHERE classid = 1414090054 AND mode = 'ExclusiveLock' AND granted";
const ATTACHMENT: &[u8] = b"the content of a file";

struct Servers {
    postgres: database::Server,
    seaweed: Seaweed,
}

/// A cluster's directory, with proxies to its two databases and to the bucket.
struct Site {
    place: Place,
    databases: [Proxy; 2],
    bucket: Proxy,
}

impl Servers {
    fn start() -> Self {
        ensure_node_program();
        Self {
            postgres: database::Server::start(Kind::Postgres).unwrap(),
            seaweed: Seaweed::start().unwrap(),
        }
    }

    fn site(&self) -> Site {
        let place = Place::with_example();
        place.edit("replicas: 3", "replicas: 1");
        let write = |name: &str, text: &str| std::fs::write(place.folder.path().join(name), text).unwrap();
        write("id", Seaweed::KEY_ID);
        write("secret", Seaweed::SECRET_KEY);
        let databases = ["d0", "d1"].map(|name| {
            let proxy = Proxy::start(self.postgres.port()).unwrap();
            let port = proxy.port();
            let database = self.postgres.create_database().unwrap();
            place.set_dsn(name, &format!("postgres://postgres@127.0.0.1:{port}/{database}"));
            proxy
        });
        let bucket = Proxy::start(self.seaweed.port()).unwrap();
        Site {
            place,
            databases,
            bucket,
        }
    }
}

impl Site {
    /// Returns the place and flags for the backup `name`.
    fn s3(&self, name: &str) -> String {
        let bucket = Seaweed::BUCKET;
        let port = self.bucket.port();
        format!(
            "s3://{bucket}/{name} --s3-endpoint http://127.0.0.1:{port} --s3-region us-east-1 \
             --s3-access-key-id-file id --s3-secret-access-key-file secret"
        )
    }

    fn key(&self) -> String {
        let root = self.place.folder.path().display();
        format!("--storage-key-file {root}/.tim/chat/keys/storage.key")
    }

    /// Starts the cluster, and returns its client URL.
    fn up(&self) -> String {
        succeeds(&self.place, "up chat.yaml --detach");
        let status = self.place.await_healthy(1);
        status["nodes"][0]["clientUrl"].as_str().unwrap().to_owned()
    }

    /// Runs `tim`, and kills its `tim-node` once that has sent `request` and `is_due` holds.
    fn kill_at(&self, line: &str, (to, request): (To, &str), is_due: impl Fn() -> bool) {
        let proxies = match to {
            To::Bucket => std::slice::from_ref(&self.bucket),
            To::AnyDatabase => &self.databases[..],
            To::LastDatabase => &self.databases[1..],
        };
        proxies.iter().for_each(|proxy| proxy.block(Some(request)));
        let mut tim = self.place.start(&line.split_whitespace().collect::<Vec<_>>());
        await_moment(request, || {
            assert!(!tim.errors().contains("try:"), "{request}: {}", tim.errors());
            proxies.iter().any(|proxy| proxy.has_blocked())
        });
        let children = Command::new("pgrep")
            .args(["-P", &tim.child.id().to_string()])
            .output();
        let worker: u32 = String::from_utf8(children.unwrap().stdout)
            .unwrap()
            .trim()
            .parse()
            .unwrap();
        await_moment("the moment of the kill", || {
            assert!(
                send_signal(worker, "STOP").unwrap(),
                "{request}: {}",
                tim.errors()
            );
            let is_due = is_due();
            send_signal(worker, if is_due { "KILL" } else { "CONT" }).unwrap();
            is_due
        });
        assert_eq!(tim.await_end().code(), Some(1), "{request}: {}", tim.errors());
        assert!(tim.errors().contains("TIM-L140"), "{request}: {}", tim.errors());
        proxies.iter().for_each(|proxy| proxy.block(None));
    }
}

/// Logs in, and passes the client with its own conversation.
fn as_author<T>(url: &str, is_new: bool, work: impl AsyncFnOnce(&Client, &Chat) -> T) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let server = Server::at([url.parse().unwrap()]);
        let credentials = Credentials::password("author", "my-secret", "");
        if is_new {
            register(&server, &credentials, Encoding::Thrift).await.unwrap();
        }
        let (client, _events) = Client::connect(Options::new(server, credentials)).await.unwrap();
        work(&client, &Chat::Peer(client.node().to_owned())).await
    })
}

/// Returns the number of the message. `is_new` registers the author first.
pub(super) fn send_attachment(url: &str, is_new: bool) -> i64 {
    as_author(url, is_new, async |client, chat| {
        let size = ATTACHMENT.len() as u64;
        let file = client
            .upload(chat, "file", "text/plain", size, ATTACHMENT)
            .await
            .unwrap();
        client
            .send_attachment(chat, &file, "")
            .await
            .unwrap()
            .mid
            .unwrap()
    })
}

#[test]
#[ignore = "slow"]
fn killed_backup_is_complete_or_can_be_repeated_and_chat_continues() {
    let servers = Servers::start();
    let site = servers.site();
    let place = &site.place;
    let key = site.key();
    let url = site.up();
    send_attachment(&url, true);
    let probe = Probe::start(&[url]);
    let backup = |name| format!("backup --to {}", site.s3(name));
    let verify = |name| format!("backup verify {} {key}", site.s3(name));
    for phase in [
        (To::LastDatabase, PAUSE),
        // Reads rows. The running node does not use this table.
        (To::LastDatabase, "FROM tim_signed_event WHERE"),
        (To::Bucket, "PUT /files/monday/segments-"),
        // Reads the attachments' rows back.
        (To::Bucket, "GET /files/monday/segments-"),
        (To::Bucket, "PUT /files/monday/manifest"),
    ] {
        let is_paused = || servers.postgres.sql(EXCLUSIVE_FENCES).unwrap() != "0";
        site.kill_at(&backup("monday"), phase, || phase.1 != PAUSE || is_paused());
        await_that("the end of the pause", || !is_paused());
        probe.await_success();
        fails(place, &verify("monday"), 1, "TIM-S159");
    }
    let taken = manifest(place, &backup("monday"));
    assert_eq!(manifest(place, &verify("monday")), taken);
    assert_eq!(taken["attachments"], 1);
    let (objects, _) = servers.seaweed.contents().unwrap();
    assert_eq!(
        taken["segments"],
        objects - 1,
        "only the manifest and its segments remain"
    );

    // Deletes the checkpoint, after the manifest has been written.
    site.kill_at(&backup("tuesday"), (To::Bucket, "DELETE /files/tuesday/"), || {
        true
    });
    assert_eq!(manifest(place, &verify("tuesday"))["attachments"], 1);
    fails(place, &backup("tuesday"), 5, "TIM-S151");
    probe.await_success();
    let wrong_key = verify("monday").replace("file secret", "file id");
    fails(place, &wrong_key, 1, "the bucket refuses the access key");
}

#[test]
#[ignore = "slow"]
fn full_killed_restore_is_not_served_and_can_be_repeated() {
    let servers = Servers::start();
    let source = servers.site();
    let mid = send_attachment(&source.up(), true);
    let taken = manifest(&source.place, &format!("backup --to {}", source.s3("monday")));
    succeeds(&source.place, "down");
    let interrupt_and_repeat = |phase: (To, &str)| {
        let site = servers.site();
        let restore = format!("restore {} {}", site.s3("monday"), source.key());
        site.kill_at(&restore, phase, || true);
        fails(&site.place, "up chat.yaml --detach", 5, "TIM-S158");
        assert_eq!(manifest(&site.place, &restore), taken, "{phase:?}");
        fails(&site.place, &restore, 5, "TIM-S157");
        let again = manifest(&site.place, "backup --to again");
        assert_eq!(again["rows"], taken["rows"], "{phase:?}");
        // The other sites have restored the same backup, and this one lacks their withdrawals.
        let _up = site.place.start(&["up", "chat.yaml"]);
        site.place
            .await_status("a rewind that takes an acknowledgement", |status| {
                let rewind = &status["rewind"];
                let is_closed = rewind["message"]
                    .to_string()
                    .contains("wait for the withdrawal log");
                status["nodes"][0]["state"] == "serving" && (is_closed || rewind["lostAccounts"].is_number())
            });
        succeeds(&site.place, "acknowledge chat --yes --timeout=1h");
        let status = site.place.await_healthy(1);
        let url = status["nodes"][0]["clientUrl"].as_str().unwrap();
        let mut content = Vec::new();
        as_author(url, false, async |client, chat| {
            client.download(chat, mid, .., &mut content).await.unwrap();
            client
                .send_text(client.node(), "after the restore")
                .await
                .unwrap();
        });
        assert_eq!(content, ATTACHMENT, "{phase:?}");
    };
    // In parallel, because most wait 30 s for the lease of the killed process.
    std::thread::scope(|scope| {
        for phase in [
            // Checks the backup.
            (To::Bucket, "GET /files/monday/segments-"),
            (To::LastDatabase, "CREATE TABLE IF NOT EXISTS tim_message"),
            (To::AnyDatabase, "INSERT INTO tim_message"),
            (To::AnyDatabase, "INSERT INTO tim_attachment"),
            // Follows the comparison of the rows.
            (To::LastDatabase, "INSERT INTO tim_fence"),
            // Follows the commit in the first database.
            (To::LastDatabase, "UPDATE tim_binding SET cluster"),
        ] {
            scope.spawn(move || interrupt_and_repeat(phase));
        }
    });
}
