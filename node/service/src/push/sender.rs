//! Sends the due wakes of one database to one provider.
//!
//! A wake stays due until its outcome is stored, so a crash can repeat it but cannot lose it.

use super::guests::Duty;
use super::positions::{Positions, member};
use super::silence::{self, Span, Wake};
use super::{App, POLL, Push, obsolete, reachability};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::id::{AccountId, DatabaseName};
use tim_core::push::{Change, Outcome, Provider, Registration};
use tim_core::tenant::Tenant;
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::{Runtime, clock};
use tim_push::Vapid;
use tim_store::Database;
use tim_store::push::{self, DeviceId};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The most unfinished wakes of one app, unless `push.requests_max` is higher.
const UNFINISHED_MAX: usize = 512;
/// How long outcomes are gathered for one transaction.
const GATHER: Duration = Duration::from_millis(100);
/// A wake that is sent this much later than `push.delay_millis` is checked again first.
const RECHECK_AFTER_MS: i64 = 2_000;

/// One queue's wakes, from when they are read until their outcomes are stored.
struct Sender {
    push: Arc<Push>,
    provider: Provider,
    position: tim_store::PollPosition,
    /// With the app that sends each.
    unfinished: HashMap<DeviceId, Arc<App>>,
    requests: JoinSet<(DeviceId, Change)>,
    outcomes: Vec<(DeviceId, Change)>,
}

/// Runs until the process ends.
#[crate::boxed]
pub(super) async fn run(push: Arc<Push>, name: DatabaseName, provider: Provider) {
    let sender = Sender {
        push: Arc::clone(&push),
        provider,
        position: tim_store::PollPosition::default(),
        unfinished: HashMap::new(),
        requests: JoinSet::new(),
        outcomes: Vec::new(),
    };
    Periodic::new(&push.runtime.health, "push delivery", POLL)
        .subject(format!("{name} to {}", provider.name()))
        .run_with(sender, |sender, task| sender.step(&name, task))
        .await;
}

impl Sender {
    #[crate::boxed]
    async fn step(&mut self, name: &DatabaseName, task: &mut Periodic<'_>) -> Result<(), Report> {
        task.set_interval(POLL);
        self.store_outcomes().await?;
        // In a restored copy, each device's wake stays due.
        let delivers = self.push.runtime.databases.delivers_outbound();
        if let Some(database) = self.push.served(name).filter(|_| delivers) {
            self.start_due(&database).await?;
        }
        if !self.unfinished.is_empty() {
            task.set_interval(GATHER);
        }
        Ok(())
    }

    #[crate::boxed]
    async fn store_outcomes(&mut self) -> Result<(), Report> {
        while let Some(joined) = self.requests.try_join_next() {
            self.outcomes.extend(joined);
        }
        self.push.runtime.databases.change_push(&self.outcomes).await?;
        for (device, _) in self.outcomes.drain(..) {
            self.unfinished.remove(&device);
        }
        if self.requests.is_empty() {
            // A task that has panicked leaves no outcome.
            self.unfinished.clear();
        }
        Ok(())
    }

    /// Returns the due wakes for which their apps have capacity, and counts them as unfinished.
    ///
    /// The apps share one queue. If the other wakes could hide those of another app, they are postponed.
    async fn take_due(
        &mut self,
        database: &Database,
        now_ms: i64,
    ) -> Result<Vec<(DeviceId, Registration)>, Report> {
        let is_shared = !self.push.apps.own.is_empty();
        let page = UNFINISHED_MAX.max(self.push.apps.cluster.requests_max);
        if !is_shared && self.unfinished.len() >= page {
            return Ok(Vec::new());
        }
        // Unfinished wakes are still due.
        let limit = page + if is_shared { self.unfinished.len() } else { 0 };
        let read = push::due_wakes(database, self.provider, now_ms, limit, &self.position).await;
        let due = read.map_err(|error| error.report())?;
        let postpones = is_shared && due.len() >= limit;
        let mut taken = Vec::new();
        let mut counts = HashMap::<Option<Tenant>, usize>::new();
        for app in self.unfinished.values() {
            *counts.entry(app.tenant.clone()).or_default() += 1;
        }
        for (device, registration) in due {
            if self.unfinished.contains_key(&device) {
                continue;
            }
            // After a failed lookup, the wake stays due.
            if let Ok(app) = self.push.app_of(&device.account).await {
                let count = counts.entry(app.tenant.clone()).or_default();
                if *count < UNFINISHED_MAX.max(app.requests_max) {
                    *count += 1;
                    self.unfinished.insert(device.clone(), app);
                    taken.push((device, registration));
                    continue;
                }
            }
            if let Some(pending) = registration.pending.filter(|_| postpones) {
                let change = Change::Postponed(pending.postponed_until_ms(now_ms));
                self.outcomes.push((device, change));
            }
        }
        Ok(taken)
    }

    #[crate::boxed]
    async fn start_due(&mut self, database: &Database) -> Result<(), Report> {
        let now_ms = clock::wall_ms();
        let due = self.take_due(database, now_ms).await?;
        let runtime = &*self.push.runtime;
        // If the check fails, a needless wake is better than a blocked queue.
        let needless = needless(runtime, &due, now_ms).await.unwrap_or_default();
        let accounts = due.iter().map(|(device, _)| device.account.clone()).collect();
        let locked_out = obsolete::locked_out(runtime, accounts).await.unwrap_or_default();
        for (device, sent) in due {
            let Some(app) = self.unfinished.get(&device).cloned() else {
                continue;
            };
            let is_abandoned = sent.pending.is_none_or(|pending| pending.is_abandoned(now_ms));
            let is_possible =
                app.limits.contains_key(&self.provider) && !locked_out.contains(&device.account);
            if is_abandoned || needless.contains(&device) || !is_possible {
                let label = if is_abandoned { "abandoned" } else { "cancelled" };
                self.outcomes.push((device, cancel(runtime, sent, label)));
            } else {
                let push = Arc::clone(&self.push);
                self.requests.spawn(async move {
                    let change = match push.duty(&device.account, &sent).await {
                        Ok(Duty::Send(vapid)) => {
                            let vapid = vapid.as_ref().map(|(key, jwt)| Vapid { jwt, key });
                            send(&push, &app, &device.account, sent, vapid).await
                        }
                        Ok(Duty::Cancel) => cancel(&push.runtime, sent, "cancelled"),
                        Ok(Duty::Postpone(until_ms)) => Change::Postponed(until_ms),
                        // The database's error is reported where it occurs.
                        Err(_) => Change::Postponed(
                            sent.pending
                                .map_or(now_ms, |wake| wake.postponed_until_ms(now_ms)),
                        ),
                    };
                    (device, change)
                });
            }
        }
        Ok(())
    }
}

/// Returns the devices of delayed wakes that have caught up, muted or cleared in the meantime, or whose
/// messages are erased.
async fn needless(
    runtime: &Runtime,
    due: &[(DeviceId, Registration)],
    now_ms: i64,
) -> Result<HashSet<DeviceId>, Report> {
    let stale_ms = now_ms - runtime.config.push.delay_millis.cast_signed() - RECHECK_AFTER_MS;
    let mut delayed = Vec::new();
    let mut members = BTreeSet::new();
    let mut single = Vec::new();
    for (device, registration) in due {
        if let (Some(pending), Some(reason)) = (registration.pending, registration.reason)
            && (pending.since_ms < stale_ms || pending.attempts > 0)
        {
            members.insert(member(device, reason));
            delayed.push((device, reason));
            if !pending.has_other_conversations && !runtime.databases.is_down(&reason.conversation.0) {
                single.push((device, registration, reason));
            }
        }
    }
    let positions = Positions::read(runtime, members).await?;
    delayed.retain(|(device, reason)| positions.has_passed(device, *reason));
    let spans: Vec<_> = single.iter().map(|(.., reason)| [Span::since(*reason)]).collect();
    let mut wakes = Vec::with_capacity(single.len());
    for (&(device, _, message), spans) in single.iter().zip(&spans) {
        wakes.push(Wake {
            device,
            message,
            spans,
        });
    }
    let reasons = silence::reasons(runtime, &positions, &wakes).await?;
    for (wake, reason) in wakes.iter().zip(reasons) {
        delayed.extend(reason.is_none().then_some((wake.device, wake.message)));
    }
    let erased = obsolete::erased(runtime, &positions, &single).await?;
    Ok(delayed
        .into_iter()
        .map(|(device, ..)| device.clone())
        .chain(erased)
        .collect())
}

fn cancel(runtime: &Runtime, sent: Registration, label: &'static str) -> Change {
    runtime.metrics.push_wake(sent.provider.name(), label);
    Change::Attempted {
        sent,
        began_ms: clock::wall_ms(),
        outcome: Outcome::Cancelled,
    }
}

/// Makes one request, and counts and logs its outcome. `delegated` is the credential of a guest's home.
#[crate::boxed]
async fn send(
    push: &Push,
    app: &App,
    account: &AccountId,
    sent: Registration,
    delegated: Option<Vapid<'_>>,
) -> Change {
    let provider = sent.provider.name();
    let limits = app.limits.get(&sent.provider);
    let _permit = match limits {
        Some(limits) => limits.requests.acquire().await.ok(),
        None => None,
    };
    let began = Instant::now();
    let began_ms = clock::wall_ms();
    let (since_ms, attempts) = sent
        .pending
        .map_or((began_ms, 0), |wake| (wake.since_ms, wake.attempts));
    let response = app
        .providers
        .send_as(delegated, provider, &sent.address, sent.registered_ms, attempts);
    let service = reachability::service(&sent);
    let has_failed = |outcome: &_| matches!(outcome, tim_push::Outcome::Retry { .. });
    let response = push
        .runtime
        .suspicions
        .watch(&service, Box::pin(response), has_failed)
        .await;
    let metrics = &push.runtime.metrics;
    metrics.push_wake(provider, response.label());
    metrics.push_request(provider, began.elapsed());
    // Another cluster's credential says nothing about this one's.
    let own = limits.filter(|_| delegated.is_none());
    if let (Some(limits), Some(service)) = (own, app.providers.service(provider, &sent.address)) {
        limits.health.record(&service, account, &response, Instant::now());
    }
    let outcome = match response {
        tim_push::Outcome::Sent => {
            let delay_ms = u64::try_from(clock::wall_ms() - since_ms).unwrap_or(0);
            metrics.push_delay(provider, Duration::from_millis(delay_ms));
            Outcome::Completed
        }
        tim_push::Outcome::Gone => Outcome::Gone,
        tim_push::Outcome::Retry { after, cause } => {
            let report = Report::new(&causes::PUSH_FAILS, format!("{provider}: {cause}"));
            if let Some(limits) = limits {
                limits.failures.warn(&report);
            }
            Outcome::Retry(i64::try_from(after.as_millis()).unwrap_or(i64::MAX))
        }
        tim_push::Outcome::Rejected { cause } | tim_push::Outcome::Denied { cause } => {
            let report = Report::new(&causes::PUSH_REJECTED, format!("{provider}: {cause}"));
            if let Some(limits) = limits {
                limits.rejections.warn(&report);
            }
            Outcome::Completed
        }
    };
    Change::Attempted {
        sent,
        began_ms,
        outcome,
    }
}
