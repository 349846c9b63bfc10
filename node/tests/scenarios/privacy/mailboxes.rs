//! Mailboxes through the raw protocol: across nodes and data centres, and at their limits.

#![allow(clippy::unwrap_used, reason = "tests")]

mod limits;
mod operation;

use crate::support::TestCluster;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::mailboxes::{Random, code, mailbox_id, with};
use crate::support::messenger::request;
use crate::support::raw::{Raw, auth};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use bytes::Bytes;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_wire::extension::mailbox::{
    ENTRY_BYTES_MAX, TimMailbox, TimMailboxInfo, TimMailboxRequest, proof_message,
};
use tim_wire::extension::{TimRequest, op};
use tim_wire::{Command, Encoding};
use tokio::time::Instant;
use voprf::{EvaluationElement, Group as _, Proof, Ristretto255, VoprfClient};

const DAY: i64 = 86_400;
/// The seeds of write keys. A mailbox is named by the seed of its read key.
const WRITER: u8 = 200;
const GUEST: u8 = 201;
const RIVAL: u8 = 202;

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn public(seed: u8) -> Bytes {
    Bytes::copy_from_slice(key(seed).public_key().as_ref())
}

fn id(mailbox: u8) -> Bytes {
    mailbox_id(&public(mailbox))
}

/// Returns the fields that create a mailbox, or the error's code.
pub(crate) async fn token(account: &mut Raw, mailbox: u8) -> Result<TimMailboxRequest, i32> {
    let blind = VoprfClient::<Ristretto255>::blind(&id(mailbox), &mut Random).unwrap();
    let fields = TimMailboxRequest {
        blinded: Some(vec![Bytes::copy_from_slice(&blind.message.serialize())]),
        ..TimMailboxRequest::default()
    };
    let response = account.try_call(with(op::MAILBOX_TOKENS, fields)).await;
    let tokens = response.mailbox_tokens.as_ref().ok_or_else(|| code(&response))?;
    let token = blind.state.finalize(
        &id(mailbox),
        &EvaluationElement::deserialize(&tokens.evaluated[0]).unwrap(),
        &Proof::deserialize(&tokens.proof).unwrap(),
        Ristretto255::deserialize_elem(&tokens.key).unwrap(),
    );
    Ok(TimMailboxRequest {
        token: Some(Bytes::copy_from_slice(&token.unwrap())),
        period: Some(tokens.period),
        write_key: Some(public(WRITER)),
        ..TimMailboxRequest::default()
    })
}

async fn account(cluster: &TestCluster) -> Raw {
    cluster.register(0, "alice").await;
    Raw::messenger(cluster.port(0), "alice", None, Encoding::Json).await
}

fn data(data: &[u8]) -> TimMailboxRequest {
    TimMailboxRequest {
        data: Some(Bytes::copy_from_slice(data)),
        ..TimMailboxRequest::default()
    }
}

pub(crate) fn after(position: &Bytes, subscribe: Option<bool>) -> TimMailboxRequest {
    TimMailboxRequest {
        position: Some(position.clone()),
        subscribe,
        ..TimMailboxRequest::default()
    }
}

/// A connection without a login.
pub(crate) struct Visitor {
    raw: Raw,
    info: TimMailboxInfo,
    /// Of the last entry that it has received.
    position: Bytes,
}

impl Visitor {
    async fn connect(cluster: &TestCluster, node: usize) -> Self {
        let mut raw = Raw::connect(cluster.port(node)).await;
        raw.encoding = [Encoding::Json, Encoding::Thrift][node];
        Self::on(raw).await
    }

    pub(crate) async fn on(mut raw: Raw) -> Self {
        let info = raw.call(request(op::MAILBOX_INFO)).await.mailbox_info.unwrap();
        let position = Bytes::new();
        Self { raw, info, position }
    }

    fn sign(&self, op: &str, (mailbox, signer): (u8, u8), fields: TimMailboxRequest) -> TimRequest {
        let signature = key(signer).sign(&proof_message(&self.info.nonce, &id(mailbox)));
        let fields = TimMailboxRequest {
            id: Some(id(mailbox)),
            key: Some(public(signer)),
            signature: Some(Bytes::copy_from_slice(signature.as_ref())),
            ..fields
        };
        with(op, fields)
    }

    /// Returns the error's code, or 0.
    pub(crate) async fn run(&mut self, op: &str, keys: (u8, u8), fields: TimMailboxRequest) -> i32 {
        code(&self.raw.try_call(self.sign(op, keys, fields)).await)
    }

    async fn create(&mut self, account: &mut Raw, mailbox: u8, invitation_seconds: Option<i64>) {
        let fields = TimMailboxRequest {
            invitation_seconds,
            ..token(account, mailbox).await.unwrap()
        };
        assert_eq!(self.run(op::CREATE_MAILBOX, (mailbox, mailbox), fields).await, 0);
    }

    pub(crate) async fn put(&mut self, mailbox: u8, entry: &[u8]) -> i32 {
        self.run(op::PUT, (mailbox, WRITER), data(entry)).await
    }

    /// Sends all puts before it waits for their responses.
    async fn put_all(&mut self, mailbox: u8, entries: &[Vec<u8>]) {
        let mut ids = Vec::new();
        for entry in entries {
            let request = self.sign(op::PUT, (mailbox, WRITER), data(entry));
            ids.push(self.raw.send_request(request).await);
        }
        for id in ids {
            assert_eq!(
                self.raw
                    .response_where(|response| response.id == Some(id))
                    .await
                    .error,
                None
            );
        }
    }

    async fn accept(&mut self, mailbox: u8, guest: u8) -> i32 {
        let fields = TimMailboxRequest {
            write_key: Some(public(guest)),
            ..data(&[guest])
        };
        self.run(op::PUT, (mailbox, WRITER), fields).await
    }

    pub(crate) async fn fetch(&mut self, mailbox: u8, subscribe: Option<bool>) -> TimMailbox {
        let request = self.sign(op::FETCH, (mailbox, mailbox), after(&self.position, subscribe));
        self.raw.call(request).await.mailbox.unwrap()
    }

    async fn event(&mut self) -> TimMailbox {
        let response = self.raw.response_where(|response| response.event.is_some());
        response.await.mailbox.unwrap()
    }

    /// Subscribes, and returns the next `count` entries.
    async fn subscribe(&mut self, mailbox: u8, count: usize) -> Vec<Bytes> {
        let mut entries = self.fetch(mailbox, Some(true)).await.entries;
        while entries.len() < count {
            entries.extend(self.event().await.entries);
        }
        if let Some(last) = entries.last() {
            self.position = last.position.clone();
        }
        entries.into_iter().map(|entry| entry.data).collect()
    }
}

/// Mailbox 1 has a write key, and mailbox 2 an invitation.
async fn only_the_right_keys_are_accepted(reader: &Visitor, writer: &mut Visitor) {
    for op in [op::FETCH, op::TRIM, op::DELETE_MAILBOX] {
        assert_eq!(writer.run(op, (1, WRITER), data(b"")).await, 4105);
    }
    assert_eq!(writer.run(op::PUT, (1, RIVAL), data(b"a")).await, 4105);
    let replayed = reader.sign(op::DELETE_MAILBOX, (1, 1), data(b""));
    assert_eq!(code(&writer.raw.try_call(replayed).await), 4104);
    assert_eq!(writer.put(1, &[0; ENTRY_BYTES_MAX + 1]).await, 4104);
    for (guest, expected) in [(GUEST, 0), (RIVAL, 4117), (GUEST, 0)] {
        assert_eq!(writer.accept(2, guest).await, expected);
    }
}

#[tim_macros::scenario]
async fn keys_and_tokens_authorise_and_entries_reach_other_nodes_in_order() {
    let cluster = TestCluster::start_with(
        2,
        &["d0", "d1"],
        "[mailboxes]\ntokens_per_day = 3\nentries_max = 100\n",
    )
    .await;
    cluster.see_each_other(2).await;
    let mut alice = account(&cluster).await;
    let mut reader = Visitor::connect(&cluster, 1).await;
    let mut writer = Visitor::connect(&cluster, 0).await;
    assert_eq!(reader.info.token_key, writer.info.token_key);
    assert_eq!(code(&alice.try_call(request(op::MAILBOX_INFO)).await), 4105);

    let first = token(&mut alice, 1).await.unwrap();
    assert_eq!(reader.run(op::CREATE_MAILBOX, (2, 2), first.clone()).await, 4115);
    assert_eq!(writer.put(1, b"early").await, 4109);
    assert_eq!(reader.run(op::CREATE_MAILBOX, (1, 1), first.clone()).await, 0);
    reader.create(&mut alice, 2, Some(60)).await;
    token(&mut alice, 3).await.unwrap();
    assert_eq!(token(&mut alice, 4).await.unwrap_err(), 4111);

    only_the_right_keys_are_accepted(&reader, &mut writer).await;

    let size = |number| {
        if number % 10 == 0 { ENTRY_BYTES_MAX } else { 1_024 }
    };
    let entries: Vec<Vec<u8>> = (0..100).map(|number| vec![number; size(number)]).collect();
    writer.put_all(1, &entries[..99]).await;
    assert_eq!(reader.subscribe(1, 99).await, entries[..99]);
    let begun = Instant::now();
    assert_eq!(
        (
            writer.put(1, &entries[99]).await,
            writer.put(1, &entries[99]).await
        ),
        (0, 0)
    );
    let event = reader.event().await;
    assert_eq!(
        (event.entries.len(), &event.entries[0].data[..]),
        (1, &entries[99][..])
    );
    assert!(
        begun.elapsed() < Duration::from_secs(5),
        "found by the periodic check"
    );
    assert_eq!(writer.put(1, b"more").await, 4111);

    assert_eq!(
        reader.run(op::TRIM, (1, 1), after(&reader.position, None)).await,
        0
    );
    let page = writer.fetch(1, None).await;
    assert_eq!(
        (page.truncated, page.used_entries, page.used_bytes),
        (true, 1, 1_024)
    );
    assert_eq!(writer.run(op::DELETE_MAILBOX, (1, 1), data(b"")).await, 0);
    assert_eq!(reader.event().await.deleted, Some(true));
    assert_eq!(reader.run(op::CREATE_MAILBOX, (1, 1), first).await, 4108);

    writer
        .raw
        .send_struct(Command::Auth, &auth("alice", "secret"))
        .await;
    assert_eq!(writer.raw.closed().await, Some(1008));
    cluster.drain(1);
    assert_eq!(reader.raw.closed().await, Some(1012));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn connections_are_limited_apart_from_logins_and_mailboxes_expire() {
    let cluster = TestCluster::start_with(
        1,
        &["d0"],
        "[mailboxes]\nconnections_max = 2\nsubscriptions_per_node_max = 1\nrequests_per_second = 10\n\
        entry_days = 1\nidle_days = 3\n[storage.retention]\nclock_grace_seconds = 0\n",
    )
    .await;
    let mut alice = account(&cluster).await;
    let mut reader = Visitor::connect(&cluster, 0).await;
    let mut writer = Visitor::connect(&cluster, 0).await;
    let mut third = Raw::connect(cluster.port(0)).await;
    assert_eq!(code(&third.try_call(request(op::MAILBOX_INFO)).await), 5104);
    assert_eq!(third.closed().await, Some(1013));
    reader.create(&mut alice, 1, None).await;
    reader.create(&mut alice, 2, Some(60)).await;
    let unspent = token(&mut alice, 3).await.unwrap();
    let begun = Instant::now();
    writer
        .put_all(1, &Vec::from_iter((0..30).map(|number| vec![number])))
        .await;
    assert!(begun.elapsed() >= Duration::from_secs(2));

    let skip_to = |day| cluster.nodes[0].clock_step.store(day * DAY, Ordering::Relaxed);
    skip_to(2);
    assert_eq!(writer.accept(2, GUEST).await, 4103);
    assert_eq!(reader.subscribe(1, 30).await.len(), 30);
    assert_eq!(
        writer
            .run(op::FETCH, (1, 1), after(&Bytes::new(), Some(true)))
            .await,
        5104
    );
    writer.raw.send(vec![98; 40 << 10].into()).await;
    assert_eq!(writer.raw.closed().await, Some(1009));
    cluster.advance(Duration::from_secs(1)).await;
    let mut writer = Visitor::connect(&cluster, 0).await;

    // The first scan is due, and the login timeout passes.
    skip_to(4);
    cluster.advance(Duration::from_secs(91)).await;
    let page = writer.fetch(1, None).await;
    assert_eq!((page.truncated, page.used_entries), (true, 0));
    assert_eq!(writer.accept(2, GUEST).await, 4108);
    assert_eq!(writer.put(1, b"late").await, 0);
    assert_eq!(reader.event().await.entries[0].data, "late");
    reader.raw.ping().await;
    skip_to(61);
    assert_eq!(reader.run(op::CREATE_MAILBOX, (3, 3), unspent).await, 4115);
}

#[tim_macros::scenario]
async fn disabled_mailboxes_refuse_connections_and_tokens_with_the_cause() {
    let cluster = TestCluster::start_with(1, &["d0"], "[mailboxes]\nenabled = false\n").await;
    let mut alice = account(&cluster).await;
    let mut raw = Raw::connect(cluster.port(0)).await;
    for (client, op) in [(&mut alice, op::MAILBOX_TOKENS), (&mut raw, op::MAILBOX_INFO)] {
        let error = client.try_call(request(op)).await.error.unwrap();
        let info = error.info.unwrap();
        assert_eq!(error.code, Some(4107), "{info}");
        assert!(
            info.starts_with("TIM-P133") && info.contains("mailboxes.enabled"),
            "{info}"
        );
    }
    assert_eq!(raw.closed().await, Some(1008));
}

#[tim_macros::scenario]
async fn new_data_center_gets_mailboxes_and_a_cut_skips_no_entry() {
    let mut sites = Deployment::default();
    sites.adopt(TestCluster::start(1, &["d0"]).await);
    let mut alice = account(&sites[EAST]).await;
    let mut east = Visitor::connect(&sites[EAST], 0).await;
    east.create(&mut alice, 1, None).await;
    let from_east = token(&mut alice, 2).await.unwrap();
    let old: Vec<Vec<u8>> = (0..70).map(|number| vec![number]).collect();
    east.put_all(1, &old).await;
    sites.add(1);
    sites.restart(EAST).await;
    sites.run(WEST).await;
    sites.in_sync().await;
    sites[EAST].advance(Duration::from_secs(3)).await;

    let mut east = Visitor::connect(&sites[EAST], 0).await;
    let mut west = Visitor::connect(&sites[WEST], 0).await;
    assert_eq!(west.subscribe(1, 70).await, old);
    assert_eq!(west.run(op::CREATE_MAILBOX, (2, 2), from_east).await, 0);
    assert_eq!(east.put(1, b"live").await, 0);
    assert_eq!(west.event().await.entries[0].data, "live");

    sites.cut(EAST, WEST);
    assert_eq!(east.put(1, b"east").await, 0);
    west.put_all(1, &[b"west 1".to_vec(), b"west 2".to_vec()]).await;
    let mut reader = Visitor::connect(&sites[WEST], 0).await;
    reader.position = west.position.clone();
    assert_eq!(reader.subscribe(1, 3).await, ["live", "west 1", "west 2"]);
    east.position = reader.position.clone();
    assert_eq!(east.subscribe(1, 1).await, ["east"]);
    sites.heal(EAST, WEST);
    assert_eq!(reader.event().await.entries[0].data, "east");

    assert_eq!(reader.run(op::DELETE_MAILBOX, (1, 1), data(b"")).await, 0);
    assert_eq!(east.event().await.deleted, Some(true), "no entry is repeated");
    assert_eq!(east.put(2, b"created in the west").await, 0);
}
