//! The session registry as Redis transactions on one connection.

use super::keys::Keys;
use super::server::{Link, within};
use redis::{FromRedisValue, Pipeline, RedisResult, Value};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::node::REDIS_UNAVAILABLE;
use tim_core::engine::PeerMessage;
use tim_core::id::{AccountId, NodeName, SessionId};
use tim_core::presence::{Config, Registration, SessionEntry, StoreEvent, Written};
use tim_telemetry::{Histogram, Kind, Span, attribute, histogram, names};
use tokio::time::Instant;

/// Sessions per step of a sweep or scan.
const PAGE: usize = 1_000;
/// Interval between sweeps of a registry.
pub(super) const SWEEP_INTERVAL_MS: u64 = 1_000;

/// A request that takes one round trip.
#[derive(Debug)]
pub(super) enum Operation {
    /// A [registry request](PeerMessage::is_registry_request) from this node.
    Message(NodeName, PeerMessage),
    /// A read for [`StoreEvent::Checked`].
    Check(Vec<AccountId>),
}

impl Operation {
    /// The number of sessions or accounts in it.
    pub(super) fn size(&self) -> usize {
        use PeerMessage::{Heartbeat, Lookup, Register, Unregister};
        match self {
            Self::Check(accounts) | Self::Message(_, Lookup(_, _, accounts)) => accounts.len(),
            Self::Message(_, Register(_, sessions) | Unregister(sessions)) => sessions.len(),
            Self::Message(_, Heartbeat { sessions, .. }) => sessions.len(),
            Self::Message(..) => 0,
        }
    }
}

/// The responses of a transaction, except the ignored ones.
struct Responses(std::vec::IntoIter<Value>);

impl Responses {
    fn take<T: FromRedisValue>(&mut self) -> RedisResult<T> {
        Ok(redis::from_redis_value(self.0.next().unwrap_or(Value::Nil))?)
    }
}

/// One connection's access to the registry. After an error it must be dropped.
pub(super) struct Registry {
    link: Link,
    keys: Arc<Keys>,
    timeout: Duration,
    duration: Histogram,
    /// A key that every transaction increments, so that a flush or a rollback shows as an unexpected value.
    /// It has no expiry, so that no `volatile-*` policy evicts it. A visitor has none, because it never
    /// concludes that an account is offline.
    counter: Option<String>,
    transactions: u64,
    has_lost_data: bool,
    /// The server's time in Unix milliseconds, and when it was read. Expiry does not depend on the nodes'
    /// clocks.
    clock: (u64, Instant),
}

impl Registry {
    /// Tries every command, so that a restrictive ACL fails here and not after the node has switched to
    /// Redis.
    pub(super) async fn open(
        link: Link,
        keys: Arc<Keys>,
        node: &str,
        timeout: Duration,
    ) -> RedisResult<Self> {
        let mut registry = Self {
            link,
            counter: Some(keys.counter(node)),
            keys,
            timeout,
            duration: histogram(&names::PRESENCE_REDIS_DURATION),
            transactions: 0,
            has_lost_data: false,
            clock: (0, Instant::now()),
        };
        let key = registry.keys.scratch();
        let mut pipe = redis::pipe();
        pipe.cmd("SET").arg(registry.keys.counter(node)).arg(0);
        // In this order, each type's key is empty again before the next type uses it.
        for line in [
            "HSET 0 0",
            "HVALS",
            "HMGET 0",
            "HSCAN 0",
            "HDEL 0",
            "ZADD 0 0",
            "ZMSCORE 0",
            "ZRANGEBYSCORE 0 0",
            "ZREM 0",
            "SMEMBERS",
            "SADD 0",
            "SET 0 PX 1",
        ] {
            let mut words = line.split(' ');
            pipe.cmd(words.next().unwrap_or_default()).arg(&key);
            pipe.arg(Vec::from_iter(words));
        }
        registry.commit(pipe, 0).await?;
        Ok(registry)
    }

    /// Returns access to the keys of another slot on the same connection.
    pub(super) fn visit(&self, keys: Arc<Keys>) -> Self {
        Self {
            link: self.link.clone(),
            keys,
            timeout: self.timeout,
            duration: self.duration.clone(),
            counter: None,
            transactions: 0,
            has_lost_data: false,
            clock: (0, Instant::now()),
        }
    }

    /// Adds a node to [`Keys::owners`], and returns them all.
    pub(super) async fn join_owners(&mut self, node: &str) -> RedisResult<Vec<String>> {
        let mut pipe = redis::pipe();
        pipe.cmd("SADD").arg(self.keys.owners()).arg(node).ignore();
        pipe.cmd("SMEMBERS").arg(self.keys.owners());
        self.commit(pipe, 0).await?.take()
    }

    /// Whether the server has lost writes since the last call.
    pub(super) fn take_data_loss(&mut self) -> bool {
        std::mem::take(&mut self.has_lost_data)
    }

    /// Runs the operations in order, in one transaction, and returns one result for each.
    pub(super) async fn execute(
        &mut self,
        operations: &[&Operation],
    ) -> RedisResult<Vec<Option<StoreEvent>>> {
        let mut pipe = redis::pipe();
        for operation in operations {
            self.encode(&mut pipe, operation);
        }
        let size = operations.iter().map(|operation| operation.size()).sum();
        let mut responses = self.commit(pipe, size).await?;
        let events = operations.iter();
        events
            .map(|operation| self.decode(&mut responses, operation))
            .collect()
    }

    fn encode(&self, pipe: &mut Pipeline, operation: &Operation) {
        use PeerMessage::{Heartbeat, Lookup, Register, Unregister};
        let expires = self.now_ms() + Config::default().expiry_ms();
        match operation {
            Operation::Check(accounts) | Operation::Message(_, Lookup(_, _, accounts)) => {
                for account in accounts {
                    pipe.cmd("HVALS").arg(self.keys.account(account));
                }
            }
            Operation::Message(_, Register(_, sessions)) => {
                for registration in sessions {
                    self.insert(pipe, registration, expires);
                }
            }
            Operation::Message(_, Unregister(sessions)) => {
                for registration in sessions {
                    self.remove(pipe, registration);
                }
            }
            Operation::Message(from, Heartbeat { sessions, .. }) if !sessions.is_empty() => {
                let key = self.keys.expiry(from.as_str());
                let ids: Vec<u64> = sessions.iter().map(|session| session.0).collect();
                pipe.cmd("ZMSCORE").arg(&key).arg(&ids);
                pipe.cmd("ZADD").arg(&key).arg("XX");
                for id in ids {
                    pipe.arg(expires).arg(id);
                }
                pipe.ignore();
            }
            Operation::Message(..) => {}
        }
    }

    fn decode(&self, responses: &mut Responses, operation: &Operation) -> RedisResult<Option<StoreEvent>> {
        let (from, message) = match operation {
            Operation::Check(accounts) => {
                return Ok(Some(StoreEvent::Checked(self.with_entries(responses, accounts)?)));
            }
            Operation::Message(from, message) => (from.clone(), message),
        };
        Ok(Some(match message {
            PeerMessage::Lookup(request, _, accounts) => StoreEvent::Found {
                from,
                request: *request,
                accounts: self.with_entries(responses, accounts)?,
            },
            PeerMessage::Register(request, sessions) => StoreEvent::Registered {
                from,
                request: *request,
                sessions: self.with_entries(responses, sessions)?,
            },
            PeerMessage::Unregister(sessions) => StoreEvent::Removed(self.with_entries(responses, sessions)?),
            PeerMessage::Heartbeat {
                request,
                view,
                whole,
                sessions,
            } => StoreEvent::Renewed {
                from,
                request: *request,
                view: *view,
                whole: *whole,
                missing: missing(responses, sessions)?,
            },
            _ => return Ok(None),
        }))
    }

    /// Pairs each item with the entries in the next `HVALS` response.
    fn with_entries<T: Clone>(
        &self,
        responses: &mut Responses,
        items: &[T],
    ) -> RedisResult<Vec<(T, Vec<SessionEntry>)>> {
        let pair = |item: &T| {
            let values: Vec<Vec<u8>> = responses.take()?;
            let records = values.into_iter().filter_map(|value| self.keys.decrypt(value));
            let mut entries: Vec<SessionEntry> = records.map(|record| record.entry).collect();
            // Oldest first, like the embedded store.
            entries.sort_unstable_by_key(|entry| (entry.logged_in_ms, entry.session));
            Ok((item.clone(), entries))
        };
        items.iter().map(pair).collect()
    }

    fn insert(&self, pipe: &mut Pipeline, registration: &Registration, expires: u64) {
        let keys = &self.keys;
        let entry = &registration.entry;
        let account = keys.account(&registration.account);
        let node = entry.node.as_str();
        let id = entry.session.0;
        // Without a record, the next heartbeat finds the session missing.
        if let Some(record) = keys.encrypt(registration) {
            pipe.cmd("HSET").arg(&account).arg(id).arg(&record).ignore();
            pipe.cmd("HSET")
                .arg(keys.sessions(node))
                .arg(id)
                .arg(&record)
                .ignore();
            pipe.cmd("ZADD")
                .arg(keys.expiry(node))
                .arg(expires)
                .arg(id)
                .ignore();
            pipe.cmd("SADD").arg(keys.nodes()).arg(node).ignore();
        }
        pipe.cmd("HVALS").arg(&account);
    }

    fn remove(&self, pipe: &mut Pipeline, Registration { account, entry }: &Registration) {
        let account = self.keys.account(account);
        self.remove_from_node(pipe, entry.node.as_str(), entry.session.0);
        pipe.cmd("HDEL").arg(&account).arg(entry.session.0).ignore();
        pipe.cmd("HVALS").arg(&account);
    }

    fn remove_from_node(&self, pipe: &mut Pipeline, node: &str, id: u64) {
        pipe.cmd("HDEL").arg(self.keys.sessions(node)).arg(id).ignore();
        pipe.cmd("ZREM").arg(self.keys.expiry(node)).arg(id).ignore();
    }

    /// Whether this node is the first in the current interval to ask for the sweep.
    pub(super) async fn claim_sweep(&mut self) -> RedisResult<bool> {
        let mut pipe = redis::pipe();
        pipe.cmd("SET").arg(self.keys.sweeper()).arg(1);
        pipe.arg("NX").arg("PX").arg(SWEEP_INTERVAL_MS);
        let claimed: Value = self.commit(pipe, 0).await?.take()?;
        Ok(claimed != Value::Nil)
    }

    /// Removes one page of expired sessions. Returns `None` if there are none.
    ///
    /// A session that is renewed between the read and the removal is registered again after its next
    /// heartbeat.
    pub(super) async fn sweep(&mut self) -> RedisResult<Option<Vec<Written>>> {
        let Some((node, ids)) = self.find_expired().await? else {
            return Ok(None);
        };
        let mut pipe = redis::pipe();
        pipe.cmd("HMGET").arg(self.keys.sessions(&node)).arg(&ids);
        let values: Vec<Option<Vec<u8>>> = self.commit(pipe, ids.len()).await?.take()?;
        let mut pipe = redis::pipe();
        let mut sessions = Vec::new();
        for (id, value) in ids.iter().zip(values) {
            self.remove_from_node(&mut pipe, &node, *id);
            if let Some(registration) = value.and_then(|value| self.keys.decrypt(value)) {
                self.remove(&mut pipe, &registration);
                sessions.push(registration);
            }
        }
        let mut responses = self.commit(pipe, ids.len()).await?;
        self.with_entries(&mut responses, &sessions).map(Some)
    }

    async fn find_expired(&mut self) -> RedisResult<Option<(String, Vec<u64>)>> {
        let mut pipe = redis::pipe();
        pipe.cmd("SMEMBERS").arg(self.keys.nodes());
        let nodes: Vec<String> = self.commit(pipe, 0).await?.take()?;
        let mut pipe = redis::pipe();
        for node in &nodes {
            pipe.cmd("ZRANGEBYSCORE").arg(self.keys.expiry(node));
            pipe.arg("-inf").arg(self.now_ms()).arg("LIMIT").arg(0).arg(PAGE);
        }
        let mut responses = self.commit(pipe, 0).await?;
        for node in nodes {
            let ids: Vec<u64> = responses.take()?;
            if !ids.is_empty() {
                return Ok(Some((node, ids)));
            }
        }
        Ok(None)
    }

    /// Reads one page of a node's sessions, and the next cursor. The first cursor and the one after the last
    /// page are 0.
    pub(super) async fn scan(
        &mut self,
        node: &NodeName,
        cursor: u64,
    ) -> RedisResult<(u64, Vec<Registration>)> {
        let mut pipe = redis::pipe();
        pipe.cmd("HSCAN").arg(self.keys.sessions(node.as_str()));
        pipe.arg(cursor).arg("COUNT").arg(PAGE);
        let (next, fields): (u64, Vec<Vec<u8>>) = self.commit(pipe, 0).await?.take()?;
        let values = fields.into_iter().skip(1).step_by(2);
        Ok((
            next,
            values.filter_map(|value| self.keys.decrypt(value)).collect(),
        ))
    }

    fn now_ms(&self) -> u64 {
        let (then, read_at) = self.clock;
        then + u64::try_from(read_at.elapsed().as_millis()).unwrap_or(0)
    }

    /// Runs the commands atomically, and checks the counter and reads the clock in the same transaction.
    async fn commit(&mut self, mut pipe: Pipeline, size: usize) -> RedisResult<Responses> {
        if let Some(counter) = &self.counter {
            pipe.cmd("INCR").arg(counter);
        }
        pipe.atomic().cmd("TIME");
        let mut span = Span::root(&names::PRESENCE_REDIS, Kind::Client);
        span.set(attribute(&names::DB_SYSTEM_NAME, "redis"));
        let size = i64::try_from(size).unwrap_or(i64::MAX);
        span.set(attribute(&names::DB_OPERATION_BATCH_SIZE, size));
        let begun = Instant::now();
        let result = within(self.timeout, self.link.run(&pipe)).await;
        self.duration.record(begun.elapsed().as_secs_f64(), &[]);
        let mut values: Vec<Value> = result.inspect_err(|_| span.fail(REDIS_UNAVAILABLE.name))?;
        let (seconds, micros): (u64, u64) = redis::from_redis_value(values.pop().unwrap_or(Value::Nil))?;
        if self.counter.is_some() {
            let transactions: u64 = redis::from_redis_value(values.pop().unwrap_or(Value::Nil))?;
            self.has_lost_data |= transactions != self.transactions + 1;
            self.transactions = transactions;
        }
        self.clock = (seconds * 1_000 + micros / 1_000, Instant::now());
        Ok(Responses(values.into_iter()))
    }
}

/// The sessions of a heartbeat that have no score in the next `ZMSCORE` response.
fn missing(responses: &mut Responses, sessions: &[SessionId]) -> RedisResult<Vec<SessionId>> {
    if sessions.is_empty() {
        return Ok(Vec::new());
    }
    let scores: Vec<Option<f64>> = responses.take()?;
    let absent = sessions.iter().zip(scores).filter(|(_, score)| score.is_none());
    Ok(absent.map(|(session, _)| *session).collect())
}
