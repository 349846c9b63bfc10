//! A fixture's archive, extracted into a directory in which `tim` can run.

use crate::common::{Place, Running, await_that};
use serde_json::Value;
use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use tim_test_support::{fixture, free_port};
use tokio::net::TcpSocket;

/// Returns the releases that have the messenger extension, encryption, data centres and federation.
pub(super) fn releases_with_messenger() -> Vec<PathBuf> {
    fixture::releases_from(2).unwrap()
}

/// Separates the releases at the lowest and the highest feature level from those between.
pub(super) fn outer_and_inner(releases: Vec<PathBuf>) -> (Vec<PathBuf>, Vec<PathBuf>) {
    let levels = Vec::from_iter(releases.iter().map(|release| fixture::level(release)));
    let ends = [levels.iter().min().copied(), levels.iter().max().copied()];
    releases
        .into_iter()
        .partition(|release| ends.contains(&Some(fixture::level(release))))
}

pub(super) struct Extracted {
    pub(super) place: Place,
    pub(super) facts: HashMap<String, String>,
    /// Federated clusters dial each other's former ports. These sockets refuse the connections, and reserve
    /// the ports.
    _former_ports: Vec<TcpSocket>,
}

impl Extracted {
    /// Moves `.tim` to `lost`, and defines the DSN Secrets that the manifest needs without its SQLite files.
    pub(super) fn lose_cluster(&self) {
        std::fs::rename(self.path(".tim"), self.path("lost")).unwrap();
        let directory = tim_local::directory::LocalDirectory::of(self.place.folder.path());
        let store = tim_local::objects::ObjectStore::new(directory.objects());
        for name in ["d0", "d1"] {
            let mut secret = k8s_openapi::api::core::v1::Secret::default();
            secret.metadata.name = Some(name.into());
            secret.data = Some([("dsn".into(), k8s_openapi::ByteString(b"sqlite:".into()))].into());
            store.add(secret).unwrap();
        }
    }

    /// Admits clients to a restored cluster that is starting. No withdrawal log covers a release's backup.
    pub(super) fn accept_restore(&self) {
        self.place
            .await_status("a rewind that takes an acknowledgement", |status| {
                let rewind = &status["rewind"];
                let is_closed = rewind["message"]
                    .to_string()
                    .contains("wait for the withdrawal log");
                status["nodes"][0]["state"] == "serving" && (is_closed || rewind["lostAccounts"].is_number())
            });
        self.run("acknowledge chat --yes --timeout=1h");
    }

    /// Extracts an archive, and moves its clusters to ports that no other test uses.
    pub(super) fn new(release: &Path, archive: &str) -> Self {
        let place = Place::empty();
        let facts = fixture::extract(release, archive, place.folder.path()).unwrap();
        let root = place.folder.path().join(".tim");
        let mut moved = HashMap::new();
        let mut former_ports = Vec::new();
        let mut relocate = |ports: &mut Value| {
            for (listener, port) in ports.as_object_mut().unwrap() {
                let Some(former) = port.as_u64() else { continue };
                *port = (*moved.entry(former).or_insert_with(|| free_port().unwrap())).into();
                if listener == "border" || listener == "directory" {
                    former_ports.extend(occupy(former.try_into().unwrap()));
                }
            }
        };
        edit_json(&root.join("ports.json"), |clusters| {
            clusters
                .as_object_mut()
                .unwrap()
                .values_mut()
                .for_each(&mut relocate);
        });
        for entry in std::fs::read_dir(&root).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let record = root.join(format!("{name}/nodes/{name}-0/process.json"));
            edit_json(&record, |record| relocate(&mut record["ports"]));
        }
        Self {
            place,
            facts,
            _former_ports: former_ports,
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.place.folder.path().join(name)
    }

    /// Dates the writes in an address's outbox now. The fixture's clock was set back, so they have expired.
    pub(super) fn renew_outbox(&self, address: &str) {
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let file = self.path(&format!(".tim/addresses.d/{address}/device.json.outbox"));
        edit_json(&file, |outbox| {
            for entry in outbox["entries"].as_array_mut().unwrap() {
                entry["changedMs"] = now_ms.into();
            }
        });
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) fn run(&self, arguments: &str) -> String {
        let output = self.place.run(&Vec::from_iter(arguments.split(' ')));
        assert!(
            output.status.success(),
            "{arguments}: {output:?}\n{}",
            self.place.logs()
        );
        String::from_utf8(output.stdout).unwrap()
    }

    pub(super) fn start(&self, arguments: &str) -> Running {
        self.place.start(&Vec::from_iter(arguments.split(' ')))
    }
}

/// Binds a port without listening, unless it is taken.
fn occupy(port: u16) -> Option<TcpSocket> {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).ok()?;
    Some(socket)
}

/// Does nothing if the file does not exist.
fn edit_json(file: &Path, edit: impl FnOnce(&mut Value)) {
    if file.is_file() {
        let mut value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        edit(&mut value);
        std::fs::write(file, value.to_string()).unwrap();
    }
}

pub(super) fn enter_room(chat: &mut Running, room: &str) {
    chat.type_line(&format!("/room join {room}"));
    await_that("the chat is in the room", || {
        chat.errors().contains("now chatting in room")
    });
}

/// Ends a chat after `/history` in its current conversation, and returns the messages as `SENDER: TEXT`.
pub(super) fn history_at_exit(mut chat: Running) -> Vec<String> {
    chat.type_line("/history 100");
    assert!(chat.finish().success(), "{}", chat.errors());
    let output = chat.output();
    let lines = output
        .lines()
        .filter_map(|line| line.strip_suffix("   (history)"));
    // Each line has the message's number before the sender.
    let message = |line: &str| {
        line.split_once('#')
            .unwrap()
            .1
            .split_once(' ')
            .unwrap()
            .1
            .to_owned()
    };
    lines.map(message).collect()
}
