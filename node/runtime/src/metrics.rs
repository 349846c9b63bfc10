//! The node's metric instruments. Their names and units are in `tim_telemetry::names`.

mod tally;
mod unconfirmed;

use crate::clock;
use crate::last_hour::LastHour;
use crate::recent::{Recent, RecentStats};
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_core::conversation::Operation;
use tim_core::id::DatabaseName;
use tim_telemetry::{
    Counter, Histogram, KeyValue, Latency, TraceContext, attribute, counter, histogram, latency_histogram,
    names,
};
use tokio::time::Instant;

#[derive(Debug)]
pub struct Metrics {
    pub login_duration: Latency,
    pub ack_duration: Latency,
    pub delivery_duration: Latency,
    pub accepted: Counter,
    pub delivered: Counter,
    pub rejected: Counter,
    pub redelivered: Counter,
    pub encoded: Counter,
    pub frames_dropped: Counter,
    pub sessions_ended: Counter,
    peer_items: Counter,
    passwords_checked: Counter,
    sign_on_steps: Counter,
    limit_refused: Counter,
    pub strangers_yielded: Counter,
    admin_requests: Counter,
    request_duration: Latency,
    accounts_deleted: Counter,
    client_events: Counter,
    client_syncs: Counter,
    conversation_reads: Counter,
    journal_reads: Counter,
    webhook_events: Counter,
    webhook_duration: Latency,
    push_wakes: Counter,
    push_duration: Histogram,
    push_delay: Histogram,
    pub frames_pushed: Counter,
    pub frames_delivered: Counter,
    pub audience_delivered: Counter,
    pub audience_reloads: Counter,
    pub session_searches: Counter,
    pub home_conflicts: Counter,
    pub fence_refused: Counter,
    pub commit_duration: Latency,
    pub commit_batch_size: Histogram,
    pub import_records: Counter,
    pub import_duration: Histogram,
    pub lookup_duration: Histogram,
    pub repair_duration: Histogram,
    pub presence_registrations: Counter,
    pub presence_renewals: Counter,
    /// Recently acknowledged messages, with the latency from frame to acknowledgement.
    pub recent: Recent,
    pub last_hour: Mutex<LastHour>,
    /// Messages stored for sessions since the start. A canary is judged by this and the next.
    pub stored: AtomicU64,
    /// Messages rejected since the start with a server error.
    pub failed: AtomicU64,
    pub logins: tally::Tally,
    /// Queries, registrations, attachment transfers, and calls of command 98 and the admin APIs.
    pub requests: tally::Tally,
    pub unconfirmed: unconfirmed::Unconfirmed,
    commits: RwLock<HashMap<DatabaseName, Arc<Recent>>>,
    direct: [KeyValue; 1],
    room: [KeyValue; 1],
}

/// Creates the counter of a rare event. It is exported as 0, so that the first event shows as an increase.
pub fn zeroed_counter(metric: &names::Metric) -> Counter {
    let counter = counter(metric);
    counter.add(0, &[]);
    counter
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            login_duration: latency_histogram(&names::LOGIN_DURATION),
            ack_duration: latency_histogram(&names::MESSAGE_ACK_DURATION),
            delivery_duration: latency_histogram(&names::MESSAGE_DELIVERY_DURATION),
            accepted: counter(&names::MESSAGE_ACCEPTED),
            delivered: counter(&names::MESSAGE_DELIVERED),
            rejected: counter(&names::MESSAGE_REJECTED),
            redelivered: counter(&names::MESSAGE_REDELIVERED),
            encoded: counter(&names::MESSAGE_ENCODED),
            frames_dropped: counter(&names::STREAM_FRAMES_DROPPED),
            sessions_ended: counter(&names::SESSION_ENDED),
            peer_items: counter(&names::PEER_ITEMS),
            passwords_checked: counter(&names::PASSWORD_CHECKED),
            sign_on_steps: counter(&names::SIGN_ON_STEPS),
            limit_refused: counter(&names::LIMIT_REFUSED),
            strangers_yielded: counter(&names::STRANGER_YIELDED),
            admin_requests: counter(&names::ADMIN_REQUESTS),
            request_duration: latency_histogram(&names::REQUEST_DURATION),
            accounts_deleted: counter(&names::ACCOUNT_DELETED),
            client_events: counter(&names::CLIENT_EVENTS),
            client_syncs: counter(&names::CLIENT_SYNCS),
            conversation_reads: counter(&names::CONVERSATION_READS),
            journal_reads: counter(&names::JOURNAL_READS),
            webhook_events: counter(&names::WEBHOOK_EVENTS),
            webhook_duration: latency_histogram(&names::WEBHOOK_DURATION),
            push_wakes: counter(&names::PUSH_NOTIFICATIONS),
            push_duration: histogram(&names::PUSH_DURATION),
            push_delay: histogram(&names::PUSH_DELAY),
            frames_pushed: counter(&names::STREAM_FRAMES_PUSHED),
            frames_delivered: counter(&names::STREAM_FRAMES_DELIVERED),
            audience_delivered: counter(&names::AUDIENCE_MESSAGES_DELIVERED),
            audience_reloads: counter(&names::AUDIENCE_RELOADS),
            session_searches: counter(&names::SESSION_SEARCHES),
            home_conflicts: zeroed_counter(&names::HOME_CONFLICTS),
            fence_refused: zeroed_counter(&names::PARTITION_FENCE_REFUSED),
            commit_duration: latency_histogram(&names::STORAGE_COMMIT_DURATION),
            commit_batch_size: histogram(&names::STORAGE_COMMIT_BATCH_SIZE),
            import_records: counter(&names::IMPORT_RECORDS),
            import_duration: histogram(&names::IMPORT_BATCH_DURATION),
            lookup_duration: histogram(&names::PRESENCE_LOOKUP_DURATION),
            repair_duration: histogram(&names::PRESENCE_REPAIR_DURATION),
            presence_registrations: counter(&names::PRESENCE_REGISTRATIONS),
            presence_renewals: counter(&names::PRESENCE_RENEWALS),
            recent: Recent::new(Instant::now()),
            last_hour: Mutex::default(),
            stored: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            logins: tally::Tally::default(),
            requests: tally::Tally::default(),
            unconfirmed: unconfirmed::Unconfirmed::default(),
            commits: RwLock::default(),
            direct: [attribute(&names::MESSAGING_DESTINATION_TEMPLATE, "direct")],
            room: [attribute(&names::MESSAGING_DESTINATION_TEMPLATE, "room")],
        }
    }
}

impl Metrics {
    /// Counts a stored entry.
    pub fn accepted(&self, operation: Operation) {
        match operation {
            Operation::Room(_) => self.accepted.add(1, &self.room),
            Operation::System => self
                .accepted
                .add(1, &[attribute(&names::MESSAGING_DESTINATION_TEMPLATE, "system")]),
            _ => self.accepted.add(1, &self.direct),
        }
    }

    /// Counts a completed account deletion.
    pub fn account_deleted(&self) {
        self.accounts_deleted.add(1, &[]);
    }

    /// Records the acknowledgement of a session's stored message that arrived at `since`.
    pub fn acknowledged(&self, since: Instant, now: Instant, trace: Option<TraceContext>) {
        self.record_traffic(since, now, trace);
        self.stored.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds a stored message to the rate and latency, whoever has sent it.
    pub fn record_traffic(&self, since: Instant, now: Instant, trace: Option<TraceContext>) {
        let took = now.saturating_duration_since(since);
        self.ack_duration.record(took, &[], trace);
        self.recent.record(took, now);
        let wall_ms = clock::wall_ms();
        self.last_hour.lock().record(took, wall_ms);
    }

    /// Records a successful group commit.
    pub fn committed(&self, database: &DatabaseName, took: Duration) {
        let now = Instant::now();
        let known = self.commits.read().get(database).cloned();
        let recent = known.unwrap_or_else(|| {
            let mut commits = self.commits.write();
            let new = || Arc::new(Recent::new(now));
            Arc::clone(commits.entry(database.clone()).or_insert_with(new))
        });
        recent.record(took, now);
    }

    /// Returns the rate and latency of a database's recent group commits.
    pub fn commits(&self, database: &DatabaseName, now: Instant) -> RecentStats {
        let recent = self.commits.read().get(database).cloned();
        recent.map_or_else(RecentStats::default, |recent| recent.figures(now))
    }

    /// Counts a request that the limit with this configuration key rejected.
    pub fn limit_reached(&self, key: &'static str) {
        self.limit_refused.add(1, &[attribute(&names::LIMIT_NAME, key)]);
    }

    /// Counts items for other nodes.
    pub fn peer_items(&self, kind: &'static str, count: u64) {
        self.peer_items
            .add(count, &[attribute(&names::PEER_ITEM_KIND, kind)]);
    }

    /// Counts a step of single sign-on.
    pub fn sign_on_step(&self, step: &'static str, error_type: Option<&'static str>) {
        let mut attributes = vec![attribute(&names::SIGN_ON_STEP, step)];
        attributes.extend(error_type.map(|error_type| attribute(&names::ERROR_TYPE, error_type)));
        self.sign_on_steps.add(1, &attributes);
    }

    /// Counts a password check.
    pub fn password_checked(&self, source: &'static str) {
        self.passwords_checked
            .add(1, &[attribute(&names::PASSWORD_SOURCE, source)]);
    }

    /// Records the response to a command 98 request that arrived at `since`.
    pub fn request_answered(
        &self,
        op: &'static str,
        since: Instant,
        error_type: Option<&'static str>,
        trace: Option<TraceContext>,
    ) {
        let mut attributes = vec![attribute(&names::REQUEST_OP, op)];
        attributes.extend(error_type.map(|error_type| attribute(&names::ERROR_TYPE, error_type)));
        self.request_duration.record(since.elapsed(), &attributes, trace);
    }

    /// Counts an admin API request. `cause` is set if it was rejected.
    pub fn administered(&self, operation: &'static str, cause: Option<&'static str>) {
        let operation = attribute(&names::ADMIN_OPERATION, operation);
        match cause {
            None => self.admin_requests.add(1, &[operation]),
            Some(cause) => self
                .admin_requests
                .add(1, &[operation, attribute(&names::ERROR_TYPE, cause)]),
        }
    }

    /// Counts `changed`, `read` or `typing` events.
    pub fn client_events(&self, count: u64, kind: &'static str, outcome: &'static str) {
        let labels = [
            attribute(&names::EVENT_KIND, kind),
            attribute(&names::EVENT_OUTCOME, outcome),
        ];
        self.client_events.add(count, &labels);
    }

    /// Counts a request for a conversation list.
    pub fn list_synced(&self, scope: &'static str) {
        self.client_syncs.add(1, &[attribute(&names::SYNC_SCOPE, scope)]);
    }

    /// Counts the conversations that a sync or a search for undelivered messages reads.
    pub fn conversations_read(&self, cause: &'static str, count: usize) {
        self.conversation_reads
            .add(count as u64, &[attribute(&names::READ_CAUSE, cause)]);
    }

    pub(crate) fn journal_read(&self, outcome: &'static str) {
        self.journal_reads
            .add(1, &[attribute(&names::JOURNAL_OUTCOME, outcome)]);
    }

    /// Counts webhook events that were delivered or dropped.
    pub fn webhook_events(&self, count: u64, outcome: &'static str) {
        self.webhook_events
            .add(count, &[attribute(&names::WEBHOOK_OUTCOME, outcome)]);
    }

    /// Records the latency and outcome of a webhook request.
    pub fn webhook_request(&self, took: Duration, outcome: &'static str, trace: Option<TraceContext>) {
        self.webhook_duration
            .record(took, &[attribute(&names::WEBHOOK_OUTCOME, outcome)], trace);
    }

    /// Counts an attempt to wake a device.
    pub fn push_wake(&self, provider: &'static str, outcome: &'static str) {
        let provider = attribute(&names::PUSH_PROVIDER, provider);
        self.push_wakes
            .add(1, &[provider, attribute(&names::PUSH_OUTCOME, outcome)]);
    }

    /// Exports a provider's counters as 0, so that the first failure shows as an increase.
    pub fn push_provider(&self, provider: &'static str) {
        for outcome in ["sent", "retry", "rejected"] {
            let attributes = [
                attribute(&names::PUSH_PROVIDER, provider),
                attribute(&names::PUSH_OUTCOME, outcome),
            ];
            self.push_wakes.add(0, &attributes);
        }
    }

    /// Records the latency of a request to a push provider.
    pub fn push_request(&self, provider: &'static str, took: Duration) {
        self.push_duration
            .record(took.as_secs_f64(), &[attribute(&names::PUSH_PROVIDER, provider)]);
    }

    /// Records the time from a message to its accepted push notification.
    pub fn push_delay(&self, provider: &'static str, delay: Duration) {
        self.push_delay
            .record(delay.as_secs_f64(), &[attribute(&names::PUSH_PROVIDER, provider)]);
    }

    /// Counts a rejected message.
    pub fn rejected_with(&self, error_type: &'static str, is_server_error: bool) {
        self.rejected.add(1, &[attribute(&names::ERROR_TYPE, error_type)]);
        if is_server_error {
            self.failed.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_server_errors_count_as_failed_messages() {
        let metrics = Metrics::default();
        metrics.acknowledged(Instant::now(), Instant::now(), None);
        metrics.rejected_with("storage_unavailable", true);
        metrics.rejected_with("hook_unavailable", true);
        metrics.rejected_with("not_a_pusher", false);
        assert_eq!((metrics.stored.into_inner(), metrics.failed.into_inner()), (1, 2));
    }

    #[test]
    fn commits_are_timed_by_database() {
        let metrics = Metrics::default();
        let [slow, quick] = ["d0", "d1"].map(|name| DatabaseName::new(name).unwrap());
        for _ in 0..3 {
            metrics.committed(&slow, Duration::from_millis(40));
        }
        let later = Instant::now() + Duration::from_secs(2);
        let p99 = metrics.commits(&slow, later).p99_milliseconds.unwrap();
        assert!((40.0..50.0).contains(&p99), "{p99}");
        assert_eq!(metrics.commits(&quick, later), RecentStats::default());
    }
}
