//! Real Redis servers that sentinels monitor, or that form a Redis Cluster.

use anyhow::{Context as _, Result};

use super::{LOOK_EVERY, Redis};
use crate::{Progress, free_port};

impl Redis {
    /// [`Self::command`] for words that are separated by spaces.
    pub fn line(&self, line: &str) -> Result<String> {
        self.command(&Vec::from_iter(line.split(' ')))
    }

    /// Repeats a command until its response contains `wanted`.
    pub fn await_response(&self, line: &str, wanted: &str) -> Result<()> {
        let mut progress = Progress::start();
        loop {
            let response = self.line(line).unwrap_or_else(|error| error.to_string());
            if response.contains(wanted) {
                return Ok(());
            }
            progress
                .observe(())
                .with_context(|| format!("{line} lacks {wanted}: {response}"))?;
            std::thread::sleep(LOOK_EVERY);
        }
    }

    fn await_replication(&self) -> Result<()> {
        self.await_response("INFO replication", "master_link_status:up")
    }
}

fn hosts(servers: &[Redis]) -> String {
    Vec::from_iter(
        servers
            .iter()
            .map(|server| format!("127.0.0.1:{}", server.port())),
    )
    .join(",")
}

/// A primary with one replica and three sentinels.
#[derive(Debug)]
pub struct RedisSentinels {
    /// The first primary.
    pub primary: Redis,
    /// The server that a failover promotes.
    pub replica: Redis,
    /// Two of them form a quorum.
    pub sentinels: Vec<Redis>,
}

impl RedisSentinels {
    /// Returns when a failover is possible.
    pub fn start() -> Result<Self> {
        let primary = Redis::start(&[])?;
        let port = primary.port();
        let password = Redis::PASSWORD;
        let replica = Redis::start(&["--replicaof", "127.0.0.1", &port.to_string()])?;
        replica.await_replication()?;
        let mut sentinels = Vec::new();
        for _ in 0..3 {
            let sentinel = Redis::start(&["--sentinel"])?;
            sentinel.line(&format!("SENTINEL MONITOR main 127.0.0.1 {port} 2"))?;
            sentinel.line(&format!(
                "SENTINEL SET main auth-pass {password} down-after-milliseconds 2000 failover-timeout 4000"
            ))?;
            sentinels.push(sentinel);
        }
        for sentinel in &sentinels {
            sentinel.await_response("INFO sentinel", "slaves=1,sentinels=3")?;
        }
        Ok(Self {
            primary,
            replica,
            sentinels,
        })
    }

    /// The URL with both passwords.
    #[must_use]
    pub fn url(&self) -> String {
        let hosts = hosts(&self.sentinels);
        let password = Redis::PASSWORD;
        format!("redis+sentinel://:{password}@{hosts}/main?sentinel_password={password}")
    }
}

/// A Redis Cluster of three primaries, and a replica of the first.
#[derive(Debug)]
pub struct RedisCluster {
    /// The replica is the last.
    pub servers: Vec<Redis>,
}

impl RedisCluster {
    /// Returns when all slots are served and a failover is possible.
    pub fn start() -> Result<Self> {
        let mut servers = Vec::<Redis>::new();
        for slots in ["0 5460", "5461 10922", "10923 16383", ""] {
            let bus = free_port()?;
            let options = format!("--cluster-enabled yes --cluster-port {bus} --cluster-node-timeout 2000");
            let server = Redis::start(&Vec::from_iter(options.split(' ')))?;
            server.line(&format!("CLUSTER SET-CONFIG-EPOCH {}", servers.len() + 1))?;
            if !slots.is_empty() {
                server.line(&format!("CLUSTER ADDSLOTSRANGE {slots}"))?;
            }
            for other in &servers {
                other.line(&format!("CLUSTER MEET 127.0.0.1 {} {bus}", server.port()))?;
            }
            servers.push(server);
        }
        let first = servers[0].line("CLUSTER MYID")?;
        servers[3].await_response(&format!("CLUSTER REPLICATE {first}"), "OK")?;
        servers[3].await_replication()?;
        for server in &servers {
            server.await_response("CLUSTER INFO", "cluster_state:ok")?;
            server.await_response("CLUSTER NODES", "slave")?;
        }
        Ok(Self { servers })
    }

    /// The URL with the default user's password.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis+cluster://:{}@{}", Redis::PASSWORD, hosts(&self.servers))
    }

    /// Moves the slot of an existing key to the primary `to`, one key at a time, in the steps of
    /// `redis-cli --cluster reshard`.
    pub fn move_slot(&self, key: &str, to: usize) -> Result<()> {
        let primaries = &self.servers[..3];
        let target = &self.servers[to];
        let has_key = |server: &&Redis| server.command(&["KEYS", key]).is_ok_and(|found| found == key);
        let source = primaries
            .iter()
            .find(has_key)
            .with_context(|| format!("no primary has {key}"))?;
        if source.port() == target.port() {
            return Ok(());
        }
        let slot = source.command(&["CLUSTER", "KEYSLOT", key])?;
        let source_id = source.line("CLUSTER MYID")?;
        let target_id = target.line("CLUSTER MYID")?;
        target.line(&format!("CLUSTER SETSLOT {slot} IMPORTING {source_id}"))?;
        source.line(&format!("CLUSTER SETSLOT {slot} MIGRATING {target_id}"))?;
        let port = target.port();
        let password = Redis::PASSWORD;
        loop {
            let key = source.line(&format!("CLUSTER GETKEYSINSLOT {slot} 1"))?;
            if key.is_empty() {
                break;
            }
            source.line(&format!("MIGRATE 127.0.0.1 {port} {key} 0 60000 AUTH {password}"))?;
        }
        for server in [target, source].into_iter().chain(primaries) {
            server.line(&format!("CLUSTER SETSLOT {slot} NODE {target_id}"))?;
        }
        Ok(())
    }
}
