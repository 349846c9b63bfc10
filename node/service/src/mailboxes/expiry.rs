//! Deletes old entries, unused mailboxes and old tombstones. One node per database scans it, and writes only what has expired.

use super::Mailboxes;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_core::mailbox::Operation;
use tim_node_runtime::random;
use tim_node_runtime::scans::{self, Schedule};

/// The mean pause before the first scan, and between two scans.
const FIRST_MS: u64 = 60_000;
const INTERVAL_MS: u64 = 3_600_000;
const DAY_MS: i64 = 86_400_000;
const PAGE_PAUSE: Duration = Duration::from_millis(100);
/// Low, because each mailbox may have all its entries deleted.
const MAILBOXES_PER_TRANSACTION: usize = 4;

pub(super) async fn run(mailboxes: &Mailboxes) {
    let runtime = &mailboxes.runtime;
    let mut schedule = Schedule::new(|name| Duty::MailboxExpiry(name), INTERVAL_MS);
    tokio::time::sleep(Duration::from_millis(random::jittered_ms(FIRST_MS))).await;
    loop {
        for name in schedule.due(runtime) {
            // A data centre that is catching up may not know of a mailbox's latest use.
            if mailboxes.may_exist() && runtime.takes_logins() {
                let scanned = Box::pin(scan(mailboxes, &name)).await;
                if let Err(report) = &scanned {
                    tracing::debug!(database = %name, %report, "mailboxes expire with the next scan");
                }
                schedule.record(name, scanned.is_ok());
            }
        }
        tokio::time::sleep(scans::POLL).await;
    }
}

async fn scan(mailboxes: &Mailboxes, name: &DatabaseName) -> Result<(), Report> {
    let (databases, mut cursor) = (&mailboxes.runtime.databases, None);
    loop {
        let (page, mut context) = (
            databases.scan_mailboxes(name, cursor.as_ref()).await?,
            mailboxes.context(),
        );
        context.today = (databases.expiry_ms(name).await? / DAY_MS) as u32;
        // The latest use may be lost, and other data centres would follow the deletion.
        if !databases.trusts_absence() {
            context.limits.idle_days = u32::MAX;
        }
        let due = page
            .mailboxes
            .iter()
            .filter(|(_, mailbox)| mailbox.needs_expiry(&context));
        let changes: Vec<_> = due.map(|(id, _)| (*id, Operation::Expire)).collect();
        for changes in changes.chunks(MAILBOXES_PER_TRANSACTION) {
            databases.change_mailboxes(changes, &context, None).await?;
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
        tokio::time::sleep(PAGE_PAUSE).await;
    }
}
