//! The arguments of `tim bench`.

use crate::quantity::parse_duration;
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;

const PAIRS: u32 = 8;
const ROOMS: u32 = 1;
const MESSAGES: u32 = 20_000;
const WINDOW: u32 = 32;

/// Benchmark workloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BenchLoad {
    /// One-to-one messages that are stored, acknowledged, delivered and confirmed
    Direct,
    /// One-to-one messages that are not stored (odType 5)
    Relay,
    /// Room messages, stored once and delivered to every member
    Rooms,
    /// Guests who watch a declared room; needs --accounts
    Audience,
    /// Idle connected clients
    Idle,
    /// Failover of all clients of one node; kills a node of the local cluster
    Reconnect,
    /// Login throughput and latency
    Logins,
    /// One-to-one messages, first alone and then during a flood of registrations and logins
    Storm,
    /// Encrypted messages, their history on a new device, and the first message to an encrypted room
    Encrypted,
    /// The server's load from private contacts: each message is one fetch and two puts of at least 1 KiB
    Mailboxes,
    /// Latency between two private contacts, with their encryption, one message at a time
    Private,
    /// A chat app's traffic: room and one-to-one messages with typing, read receipts and conversation list
    /// syncs
    App,
}

/// Client behaviours of the app workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BenchClients {
    /// Also send typing, read and list syncs, as the TypeScript SDK and the chat page do
    App,
    /// Like app, and also watch the shown room and fetch its receipts, unless the server refuses that
    Watch,
    /// Only send messages and confirm deliveries
    Bare,
}

/// Encodings of the client protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BenchEncoding {
    /// Thrift's compact protocol, as in native clients
    Thrift,
    /// JSON, as in browsers
    Json,
}

/// Kinds of simultaneous list syncs in the app workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BenchSyncBurst {
    /// Without a token, as on a new device
    First,
    /// With the token of the previous sync
    Token,
}

/// A part of the app workload's measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BenchPhase {
    /// Messages per second, or 0 for none.
    pub rate: u32,
    /// How long the rate lasts.
    pub duration: Duration,
}

fn parse_phase(text: &str) -> Result<BenchPhase, String> {
    let phase = text.split_once(':').and_then(|(rate, duration)| {
        Some(BenchPhase {
            rate: rate.parse().ok()?,
            duration: parse_duration(duration).ok()?,
        })
    });
    let lengths = Duration::from_millis(1)..=Duration::from_secs(24 * 3_600);
    phase
        .filter(|phase| phase.rate <= 1_000_000 && lengths.contains(&phase.duration))
        .ok_or_else(|| {
            "expected a rate of at most 1000000 and a duration from 1ms to 24h, such as 600:30s".to_owned()
        })
}

/// `tim bench`.
#[derive(Debug, Clone, Args)]
pub struct BenchArguments {
    /// Workload to run
    #[arg(value_enum, default_value = "direct", value_name = "LOAD")]
    pub load: BenchLoad,
    /// Number of sender-receiver pairs
    #[arg(long, default_value_t = PAIRS, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub pairs: u32,
    /// Make each receiver the sender of the next pair, so that N pairs need N+1 connections instead of 2N
    #[arg(long)]
    pub chain: bool,
    /// Number of rooms, each with one sender
    #[arg(long, default_value_t = ROOMS, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub rooms: u32,
    /// Number of messages for the encrypted workload, which sends one at a time and ignores --duration
    #[arg(long, default_value_t = MESSAGES, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub messages: u32,
    /// Online members per room; the app workload defaults to 16
    #[arg(
        long,
        default_value_t = 50,
        default_value_if("load", "app", "16"),
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(2..=60_000)
    )]
    pub members: u32,
    /// Additional offline members per room; each is registered once, at the cost of one password hash
    #[arg(long, default_value_t = 0, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    pub absent: u32,
    /// Online members per room that never read; their deliveries are not checked
    #[arg(long, default_value_t = 0, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=60_000))]
    pub silent: u32,
    /// Number of sessions for the audience, idle, reconnect, logins and app workloads; app defaults to 1024
    #[arg(
        long,
        default_value_t = 1_000,
        default_value_if("load", "app", "1024"),
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=60_000)
    )]
    pub sessions: u32,
    /// Spread the arrivals of the audience workload's guests over this time (default: all log in, and then
    /// attend)
    #[arg(long, value_parser = parse_duration, value_name = "DURATION")]
    pub arrival: Option<Duration>,
    /// Replace this many guests per second in the audience workload, instead of sending messages
    #[arg(long, conflicts_with_all = ["rate", "silent"], value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub churn: Option<u32>,
    /// Friends per account in the app workload, of which it writes to five (default: 31)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=999))]
    pub friends: Option<u32>,
    /// Client behaviour in the app workload (default: app)
    #[arg(long, value_enum, value_name = "KIND")]
    pub clients: Option<BenchClients>,
    /// Make all bare clients of the app workload sync their lists at once, a quarter into the measurement
    #[arg(long, value_enum, value_name = "KIND")]
    pub sync_burst: Option<BenchSyncBurst>,
    /// Skip the app workload's first message to each conversation, if an earlier run has filled the nodes'
    /// caches
    #[arg(long)]
    pub no_probes: bool,
    /// In the reconnect workload, count a session as restored once it has also synced its conversation list
    #[arg(long)]
    pub sync_lists: bool,
    /// Unauthenticated connections to hold open during the run
    #[arg(
        long = "unauthenticated",
        default_value_t = 0,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(0..=60_000)
    )]
    pub strangers: u32,
    /// Total messages or logins per second, sent without waiting for responses (default: limited only by
    /// --window; 300 for app, 5 for audience)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub rate: Option<u32>,
    /// Maximum in-flight messages per sender when --rate is not set
    #[arg(long, default_value_t = WINDOW, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub window: u32,
    /// Measurement duration; storm runs two phases of this length
    #[arg(long, default_value = "10s", value_parser = parse_duration, value_name = "DURATION")]
    pub duration: Duration,
    /// Continue the app workload at this rate, and report each phase separately; repeatable
    #[arg(long, value_parser = parse_phase, value_name = "RATE:DURATION")]
    pub then: Vec<BenchPhase>,
    /// Skip the remaining phases after two in a row with a delivery p99 above this
    #[arg(long, requires = "then", value_parser = parse_duration, value_name = "DURATION")]
    pub stop_above: Option<Duration>,
    /// Message text size in bytes
    #[arg(long, default_value_t = 64, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(16..=65_536))]
    pub payload: u32,
    /// Encoding of the clients' frames
    #[arg(long, value_enum, default_value = "thrift")]
    pub encoding: BenchEncoding,
    /// Server URL; repeatable (default: the cluster's nodes)
    #[arg(long, value_name = "URL")]
    pub url: Vec<String>,
    /// CA certificates to trust for wss URLs (default: the system CAs, or the cluster's own)
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Use existing accounts; a JSON file with the prefix of their numbered names, their password, and
    /// optionally domain, rooms and guest
    #[arg(long, value_name = "FILE", conflicts_with = "absent")]
    pub accounts: Option<PathBuf>,
    /// Invitation code for the new accounts, if the server needs one and --url selects it
    #[arg(long, value_name = "CODE", conflicts_with = "accounts")]
    pub invitation_code: Option<String>,
    /// Skip friend requests, for servers that allow messages between non-friends
    #[arg(long)]
    pub no_friends: bool,
    /// Delay between connecting and logging in, for servers that drop sessions that log in immediately
    #[arg(long, default_value = "0s", value_parser = parse_duration, value_name = "DURATION")]
    pub login_wait: Duration,
    /// Response timeout per message; an unanswered message fails the run
    #[arg(long, default_value = "60s", value_parser = parse_duration, value_name = "DURATION")]
    pub answer_timeout: Duration,
    /// Server process to measure for memory and CPU time; detected automatically for a local cluster
    #[arg(long, value_name = "PID")]
    pub server_pid: Vec<u32>,
    /// Cluster name; required if there is more than one
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
}

impl BenchArguments {
    /// Returns a flag that differs from its default and has no effect on the app workload.
    pub fn flag_unused_by_app(&self) -> Option<&'static str> {
        let flags = [
            ("--pairs", self.pairs != PAIRS),
            ("--chain", self.chain),
            ("--rooms", self.rooms != ROOMS),
            ("--messages", self.messages != MESSAGES),
            ("--absent", self.absent > 0),
            ("--silent", self.silent > 0),
            ("--window", self.window != WINDOW),
            ("--no-friends", self.no_friends),
        ];
        flags
            .into_iter()
            .find_map(|(flag, is_set)| is_set.then_some(flag))
    }
}
