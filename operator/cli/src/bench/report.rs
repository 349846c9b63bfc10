//! The benchmark report as a document. [`lines`] renders it as text.

mod lines;

use super::app::AppOptions;
use super::measured::{Live, Percentiles};
use super::server_load::{ProcessMemory, ServerFigures};
use crate::arguments::{BenchArguments, BenchLoad};
use crate::quantity::count;
use clap::ValueEnum;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::atomic::Ordering;
use tim_checker::Findings;
use tim_client::Address;

const SCHEMA_VERSION: u32 = 1;

/// Benchmark report.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BenchDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Version of `tim`.
    pub tool_version: String,
    /// Benchmark parameters.
    pub setting: Setting,
    /// Benchmark results.
    pub figures: Figures,
    /// True if no message was lost, duplicated, reordered or unanswered, and no list or read position was
    /// wrong (app).
    pub passed: bool,
}

/// Benchmark parameters.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Workload name.
    pub load: String,
    /// Server URLs.
    pub addresses: Vec<String>,
    /// Number of sender-receiver pairs (direct, relay, storm).
    pub pairs: u32,
    /// True if each receiver is the sender of the next pair (`--chain`).
    pub chain: bool,
    /// Number of rooms, each with one sender (rooms).
    pub rooms: u32,
    /// Online members per room (rooms, app).
    pub members: u32,
    /// Offline members per room (rooms).
    pub absent: u32,
    /// Online members per room that never read (rooms).
    pub silent: u32,
    /// Sessions or accounts (audience, idle, reconnect, logins, app).
    pub sessions: u32,
    /// Guests replaced per second (audience).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub churn: Option<u32>,
    /// Requested number of unauthenticated connections (`--unauthenticated`).
    pub strangers: u32,
    /// Offered load in operations per second; null if unthrottled.
    pub rate: Option<u32>,
    /// Maximum in-flight operations per sender when no rate is set.
    pub window: u32,
    /// Message text size, in bytes.
    pub payload_bytes: u32,
    /// Requested duration, in seconds.
    pub duration_seconds: f64,
    /// Further parameters (app).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<AppSetting>,
}

/// Parameters of the app workload.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppSetting {
    /// Client behaviour: `app` or `bare`.
    pub clients: String,
    /// Friends per account.
    pub friends: u32,
}

/// Benchmark results.
#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    /// Measured duration, in seconds.
    pub seconds: f64,
    /// Messages stored (direct, rooms, audience, storm, app) or delivered (relay), sessions held (idle),
    /// restored (reconnect) or replaced (`--churn`), or logins completed (logins).
    pub operations: u64,
    /// Send-to-acknowledgement latency (direct, rooms, storm baseline, app), or connect-to-login latency
    /// (logins).
    pub echo: Option<Percentiles>,
    /// Send-to-delivery latency.
    pub delivery: Option<Percentiles>,
    /// Latency of delivery to the last online member (rooms) or guest (audience).
    pub last_delivery: Option<Percentiles>,
    /// Results of the delivery checks.
    pub checks: Checks,
    /// Resource usage of the server processes.
    pub server: Option<ServerFigures>,
    /// Server memory growth per session, in bytes.
    pub bytes_per_session: Option<i64>,
    /// Warm-up logins before the measurement (logins).
    pub first_logins: Option<FirstLogins>,
    /// Failover results (reconnect).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reconnects: Option<Reconnects>,
    /// Sign-up results and their effect on message latency (storm).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storm: Option<Storm>,
    /// End-to-end encryption results (encrypted).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionFigures>,
    /// Requests other than messages (app).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<AppFigures>,
    /// Unauthenticated connections open at the end of the run.
    pub strangers: u64,
}

/// Results of the app workload.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppFigures {
    /// The requests that began during the measurement, by kind.
    pub requests: Vec<RequestFigures>,
    /// Results of `--duration`, and of each `--then` that has run.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub phases: Vec<PhaseFigures>,
}

/// Results of one phase of the app workload.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PhaseFigures {
    /// Offered messages per second.
    pub rate: u32,
    /// Duration, in seconds.
    pub seconds: f64,
    /// Acknowledgements that arrived during the phase.
    pub stored: u64,
    /// Messages that were due during the phase, and were rejected.
    pub refused: u64,
    /// Deliveries that arrived during the phase.
    pub delivered: u64,
    /// Events that arrived during the phase, such as `typing` and `read`.
    pub events: u64,
    /// Send-to-delivery latency of the messages that were due during the phase.
    pub delivery: Option<Percentiles>,
    /// The requests that began during the phase, by kind.
    pub requests: Vec<RequestFigures>,
}

/// Results of one kind of request.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RequestFigures {
    /// `typing`, `read`, `sync` or `watch`. A sync of several pages counts once, and so does a `watch` with
    /// its receipts.
    pub kind: String,
    /// Number of requests, including the failed ones.
    pub count: u64,
    /// Requests per stored message.
    pub per_message: f64,
    /// Requests that were rejected, timed out or lost their connection. They do not fail the run.
    pub errors: u64,
    /// The most recent error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Request-to-response latency of the successful requests.
    pub latency: Option<Percentiles>,
}

/// End-to-end encryption results.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EncryptionFigures {
    /// Size of the largest ciphertext, in bytes.
    pub ciphertext_bytes: u64,
    /// Size of the largest message frame sent, in bytes.
    pub frame_bytes: u64,
    /// Time to fetch and decrypt a page of 30 messages on a device without cached keys.
    pub history_page: Option<Percentiles>,
    /// The most requests that one such page took.
    pub history_page_requests: u64,
    /// Time to store a new session's grants for all members of a room, and its first message.
    pub first_room_message: Option<Percentiles>,
}

/// Failover results for the sessions of a stopped node.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Reconnects {
    /// Sessions that lost their connection.
    pub sessions: u64,
    /// Sessions that logged in again.
    pub back: u64,
    /// Failed login attempts on all nodes, including the stopped one.
    pub failed_logins: u64,
    /// Time from the node's exit until the last session was restored, in seconds.
    pub last_seconds: f64,
    /// Time from the node's exit until each session was restored.
    pub times: Option<Percentiles>,
    /// Memory usage of the server processes.
    pub memory: Vec<ProcessMemory>,
}

/// Sign-up results and their effect on message latency.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storm {
    /// Accounts that were registered and logged in.
    pub newcomers: u64,
    /// Sign-ups that were rejected or timed out.
    pub refused: u64,
    /// Reason for the most recent rejection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_refusal: Option<String>,
    /// Duration of the storm phase, in seconds.
    pub seconds: f64,
    /// Time to connect, register and log in.
    pub times: Option<Percentiles>,
    /// Send-to-acknowledgement latency during the storm phase.
    pub echo: Option<Percentiles>,
}

/// The first login of each account in a run.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FirstLogins {
    /// Number of logins.
    pub logins: u64,
    /// Total duration, in seconds.
    pub seconds: f64,
    /// Connect-to-login latency.
    pub times: Option<Percentiles>,
}

/// Results of the delivery checks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Checks {
    /// Messages acknowledged by the server.
    pub stored: u64,
    /// Messages delivered.
    pub delivered: u64,
    /// Messages acknowledged but never delivered, sessions dropped (idle), or sessions not restored
    /// (reconnect).
    pub lost: u64,
    /// Duplicate deliveries.
    pub duplicated: u64,
    /// Messages delivered out of order.
    pub reordered: u64,
    /// Messages redelivered with the same ID after a reconnect. Not a failure.
    pub redelivered: u64,
    /// Delivered messages whose acknowledgement was lost in a disconnect. Not a failure.
    pub unacknowledged: u64,
    /// Messages rejected by the server. No delivery guarantee applies to them.
    pub refused: u64,
    /// Messages neither acknowledged nor rejected before the timeout. Their outcome is unknown, so the run
    /// fails.
    pub unanswered: u64,
    /// Number of reconnects.
    pub reconnects: u64,
    /// Reason for the most recent rejection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_refusal: Option<String>,
    /// Entries of the final conversation lists that are missing, extra, or have a wrong last message or
    /// unread count (app).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wrong_conversations: Option<u64>,
    /// Wrong read positions in the final conversation lists, of the account or its peer (app).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wrong_read_positions: Option<u64>,
    /// The first wrong list entry, with its expected value (app).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_mismatch: Option<String>,
}

impl Checks {
    pub(super) fn of(found: Findings, live: &Live) -> Self {
        Self {
            stored: found.stored,
            delivered: found.delivered,
            lost: found.lost,
            duplicated: found.duplicated,
            reordered: found.reordered,
            redelivered: found.redelivered,
            unacknowledged: found.unacknowledged,
            refused: live.refused.load(Ordering::Relaxed),
            unanswered: live.unanswered.load(Ordering::Relaxed),
            reconnects: live.reconnects.load(Ordering::Relaxed),
            last_refusal: live.last_refusal.lock().clone(),
            ..Self::default()
        }
    }

    /// Describes each violated delivery guarantee.
    pub(super) fn violations(&self) -> Vec<String> {
        [
            (self.lost, "lost"),
            (self.duplicated, "duplicated"),
            (self.reordered, "out of order"),
            (self.unanswered, "unanswered"),
            (self.wrong_conversations.unwrap_or(0), "wrong list entries"),
            (self.wrong_read_positions.unwrap_or(0), "wrong read positions"),
        ]
        .into_iter()
        .filter(|(number, _)| *number > 0)
        .map(|(number, what)| format!("{} {what}", count(number)))
        .collect()
    }
}

impl Setting {
    pub(super) fn of(arguments: &BenchArguments, addresses: &[Address]) -> Self {
        Self {
            load: name(&arguments.load),
            addresses: addresses.iter().map(ToString::to_string).collect(),
            pairs: arguments.pairs,
            chain: arguments.chain,
            rooms: arguments.rooms,
            members: arguments.members,
            absent: arguments.absent,
            silent: arguments.silent,
            sessions: arguments.sessions,
            churn: arguments.churn,
            strangers: arguments.strangers,
            rate: arguments.rate,
            window: arguments.window,
            payload_bytes: arguments.payload,
            duration_seconds: arguments.duration.as_secs_f64(),
            app: (arguments.load == BenchLoad::App).then(|| {
                let options = AppOptions::of(arguments);
                AppSetting {
                    clients: name(&options.clients),
                    friends: options.friends,
                }
            }),
        }
    }
}

/// Returns a value's name on the command line.
pub(super) fn name(choice: &impl ValueEnum) -> String {
    choice
        .to_possible_value()
        .map(|value| value.get_name().to_owned())
        .unwrap_or_default()
}

impl BenchDocument {
    pub(super) fn new(setting: Setting, figures: Figures) -> Self {
        Self {
            schema_version: SCHEMA_VERSION,
            tool_version: crate::verbs::version::VERSION.to_owned(),
            passed: figures.checks.violations().is_empty(),
            figures: Figures {
                server: figures.server.map(|server| match setting.load.as_str() {
                    "idle" | "reconnect" => server,
                    _ => server.for_operations(figures.operations),
                }),
                ..figures
            },
            setting,
        }
    }
}
