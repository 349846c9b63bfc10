//! Finds accounts that webhook endpoints still consider online although no node has their sessions.
//!
//! That happens when every node that knew of them has failed, or the whole cluster was stopped. One node per
//! database scans for them periodically.

use super::PresenceNotifier;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::placement;
use tim_core::presence::SessionEntry;
use tim_node_runtime::clock;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::random::jittered_ms;
use tim_store::{EventBody, outbox};

/// Mean interval between scans. The first scan waits as long, so that clients can reconnect.
const POLL_INTERVAL_MS: u64 = 20_000;
/// Accounts per lookup.
const PAGE: u32 = 1_000;
/// Pause between pages, so that a scan does not delay other work.
const PAUSE: Duration = Duration::from_millis(100);
/// An account must be absent in two lookups this far apart, so that a reconnecting one is not reported
/// offline.
const ABSENCE: Duration = Duration::from_secs(10);

/// Runs until the process ends.
#[crate::boxed]
pub(super) async fn run(notifier: Arc<PresenceNotifier>) {
    let first = Duration::from_millis(jittered_ms(POLL_INTERVAL_MS));
    let schedule = Schedule::per_database(Duration::from_millis(POLL_INTERVAL_MS)).after(first);
    jobs::repeat(&notifier.runtime, &*notifier, schedule).await;
}

impl Job for PresenceNotifier {
    fn kind(&self) -> Kind {
        Kind::StalePresence
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.webhooks.wants_presence() && self.runtime.owns(Duty::StalePresence(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        scan(self, run)
    }
}

#[crate::boxed]
async fn scan(notifier: &PresenceNotifier, run: &mut Run<'_>) -> Result<(), Stopped> {
    let database = run.store()?;
    loop {
        let page = outbox::reported_online(&database, run.resume().await?, PAGE).await?;
        let accounts = page.iter().filter_map(|event| match &event.happened {
            Some(EventBody::Presence { account, .. }) => Some(account.clone()),
            _ => None,
        });
        let mut absent = notifier.runtime.absent_among(accounts.collect()).await;
        if !absent.is_empty() {
            run.pace_for(ABSENCE).await?;
            absent = notifier.runtime.absent_among(absent).await;
        }
        let slot_of = |account: &AccountId| placement::slot(account.as_bytes());
        run.batch("an account", &absent, slot_of, &|absent| {
            report_offline(notifier, absent)
        })
        .await?;
        let Some(last) = page.get(PAGE as usize - 1) else {
            return Ok(());
        };
        run.advance(&last.position());
        run.pace_for(PAUSE).await?;
    }
}

#[crate::boxed]
async fn report_offline(notifier: &PresenceNotifier, absent: &[AccountId]) -> Result<(), Report> {
    tracing::info!(
        count = absent.len(),
        "reporting accounts without a known session as offline"
    );
    let databases = &notifier.runtime.databases;
    let recipients = notifier.webhooks.presence_recipients(false);
    // The events may be stored despite an error, so the rest follows in any case.
    let stored = databases
        .put_presence_events(absent, false, &recipients, clock::wall_ns())
        .await;
    for account in absent {
        notifier.service.presence.feed.publish(account, false);
    }
    let found = notifier.runtime.look_up_all(absent.to_vec()).await.into_iter();
    for (account, _) in found.filter(|(_, sessions)| sessions.iter().any(SessionEntry::is_local)) {
        // It logged in while the offline event was being written.
        notifier.report_online(account);
    }
    stored.map(drop)
}
