//! Choosing an address's hosts. The CLI's tests check the signed formats against real nodes.

use std::future::ready;
use std::sync::Mutex;

use serde_json::{Value, json};
use tim_e2ee::network::{self, Join, JoinMode};
use tim_e2ee::{Host, HostError, RecoveryKey, State};

use crate::addresses::address_user;
use crate::server::{Server, decode, encode, refusal, text};
use crate::user::{failure, peer, run};

/// The latest `joinNetwork` or `leaveNetwork` request, and the refusal of every lookup.
#[derive(Default)]
struct Directory {
    address: String,
    request: Mutex<Value>,
    lookup_error: Mutex<Option<i32>>,
    elapsed_ms: u64,
}

/// A cluster whose key is 32 times its number.
struct Cluster<'a>(&'a Directory, u8);

impl Directory {
    fn new(key: &RecoveryKey) -> Self {
        Self {
            address: key.address(),
            ..Self::default()
        }
    }

    fn record(&self) -> Vec<u8> {
        self.request
            .lock()
            .unwrap()
            .get("record")
            .map(decode)
            .unwrap_or_default()
    }

    /// Skips the signature, format, address, six bytes of version and the count.
    fn hosts(&self) -> Vec<u8> {
        self.record()
            .into_iter()
            .skip(64 + 1 + 32 + 6 + 1)
            .step_by(32)
            .collect()
    }

    fn version(&self) -> u64 {
        let digits = self.record().into_iter().skip(64 + 1 + 32).take(6).rev();
        digits.fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f))
    }

    fn join(&self, cluster: u8, key: &RecoveryKey, mode: JoinMode) -> Result<Vec<u8>, &'static str> {
        let options = Join {
            mode,
            ..Join::default()
        };
        let joined = run(network::join(&Cluster(self, cluster), "ALICE", key, options));
        joined.map(|_| self.hosts()).map_err(|error| error.code())
    }
}

impl Host for Cluster<'_> {
    fn call(&self, request: String) -> impl Future<Output = Result<String, HostError>> {
        let Self(directory, number) = self;
        let request = serde_json::from_str::<Value>(&request).unwrap();
        if request.get("record").is_some() {
            directory.request.lock().unwrap().clone_from(&request);
        }
        let cluster = json!({"id": number.to_string(), "key": encode(&[*number; 32])});
        let mut network = json!({"name": "test", "cluster": cluster});
        let hosts = directory.hosts();
        let is_lookup = text(&request["op"]) == "findAddress";
        if hosts.contains(number) || (is_lookup && !hosts.is_empty()) {
            network["address"] = directory.address.as_str().into();
            network["record"] = encode(&directory.record());
            network["state"] = json!(hosts.contains(number).then_some("active"));
        }
        let error = directory.lookup_error.lock().unwrap().filter(|_| is_lookup);
        let response = error.map_or_else(|| json!({"network": network}), |code| refusal(code, ""));
        ready(Ok(response.to_string()))
    }

    fn save(&self, _: Vec<u8>) -> impl Future<Output = Result<(), HostError>> {
        ready(Err("joining saves nothing".into()))
    }

    fn now_ms(&self) -> u64 {
        1_798_272_000_000 + self.0.elapsed_ms
    }
}

#[test]
fn address_keeps_one_or_two_hosts() {
    let key = RecoveryKey::generate();
    let directory = Directory::new(&key);
    let leave = |cluster| run(network::leave(&Cluster(&directory, cluster), &key));
    assert_eq!(failure(leave(1)), "notJoined");
    assert_eq!(directory.join(1, &key, JoinMode::New), Ok(vec![1]));
    let first = directory.record();
    assert_eq!(directory.join(1, &key, JoinMode::Add), Ok(vec![1]));
    assert_eq!(directory.record(), first, "a repetition signs nothing new");
    assert_eq!(
        directory.join(1, &RecoveryKey::generate(), JoinMode::New),
        Err("otherAddress")
    );
    assert_eq!(failure(leave(1)), "lastHost");

    assert_eq!(directory.join(2, &key, JoinMode::Add), Ok(vec![1, 2]));
    assert_eq!(
        directory.record()[97],
        first[97] + 1,
        "the version rises without the clock"
    );
    assert_eq!(directory.join(3, &key, JoinMode::Add), Err("tooManyHosts"));
    leave(1).unwrap();
    assert_eq!(directory.hosts(), [2]);

    // A host is not dropped because a lookup has failed or missed it.
    *directory.lookup_error.lock().unwrap() = Some(5104);
    assert_eq!(directory.join(3, &key, JoinMode::Add), Err("server"));
    *directory.lookup_error.lock().unwrap() = Some(4109);
    let options = Join {
        known: Some(&directory.address),
        ..Join::default()
    };
    let joined = run(network::join(&Cluster(&directory, 3), "ALICE", &key, options));
    assert_eq!(failure(joined), "hostsNotFound");
    assert_eq!(directory.join(3, &key, JoinMode::Only), Ok(vec![3]));
}

#[test]
fn only_a_forced_join_outranks_a_record_that_it_has_not_found() {
    let key = RecoveryKey::generate();
    let version = |mode, elapsed_ms| {
        let directory = Directory {
            elapsed_ms,
            ..Directory::new(&key)
        };
        assert_eq!(directory.join(1, &key, mode), Ok(vec![1]));
        directory.version()
    };
    for first in [JoinMode::New, JoinMode::Add, JoinMode::Only] {
        assert!(version(JoinMode::Add, 1_000) < version(first, 0), "{first:?}");
        assert!(version(JoinMode::Only, 1_000) > version(first, 0), "{first:?}");
    }
}

#[test]
fn provisional_record_becomes_final_only_by_force() {
    let key = RecoveryKey::generate();
    let directory = Directory::new(&key);
    for (cluster, mode, is_final) in [
        (1, JoinMode::Add, false),
        (2, JoinMode::Add, false),
        (2, JoinMode::Only, true),
    ] {
        directory.join(cluster, &key, mode).unwrap();
        assert_eq!(directory.version() > 1 << 40, is_final, "{cluster} {mode:?}");
    }
    let alone = Directory::new(&key);
    for mode in [JoinMode::Add, JoinMode::Only] {
        alone.join(1, &key, mode).unwrap();
    }
    assert!(alone.version() > 1 << 40);
}

#[test]
fn record_with_a_replaced_host_is_refused() {
    let key = RecoveryKey::generate();
    let directory = Directory::new(&key);
    directory.join(1, &key, JoinMode::New).unwrap();
    let mut record = directory.record();
    record[104..].fill(9);
    directory.request.lock().unwrap()["record"] = encode(&record);
    assert_eq!(directory.join(2, &key, JoinMode::Add), Err("invalidHostRecord"));
}

#[test]
fn forced_join_names_the_contacts_and_rooms_of_a_device() {
    let server = Server::default();
    let (mut alice, own) = address_user(&server);
    let (_bob, contact) = address_user(&server);
    let room = format!("{own}abcdefgh");
    run(alice.device.enable(&peer(&contact))).unwrap();
    run(alice.device.enable(&tim_e2ee::Chat::Room(room.clone()))).unwrap();
    let directory = Directory::new(&alice.key);
    let state = State::parse(&alice.saved_state()).unwrap();
    let options = Join {
        mode: JoinMode::Only,
        known: None,
        source: Some(&state),
    };
    run(network::join(
        &Cluster(&directory, 1),
        "ALICE",
        &alice.key,
        options,
    ))
    .unwrap();
    let request = directory.request.lock().unwrap();
    assert_eq!(
        [&request["accounts"], &request["rooms"]],
        [&json!([contact]), &json!([room])]
    );
}
