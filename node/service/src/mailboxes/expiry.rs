//! Deletes old entries, unused mailboxes and old tombstones. One node per database scans it, and writes only
//! what has expired.

use super::Mailboxes;
use futures::TryFutureExt as _;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_core::mailbox::Operation;
use tim_core::placement;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::random;
use tim_store::job::KeyCursor;

/// The mean pause before the first scan, and between two scans.
const FIRST_MS: u64 = 60_000;
const INTERVAL: Duration = Duration::from_hours(1);
const DAY_MS: i64 = 86_400_000;
const PAGE_PAUSE: Duration = Duration::from_millis(100);
/// Low, because each mailbox may have all its entries deleted.
const MAILBOXES_PER_TRANSACTION: usize = 4;

pub(super) async fn run(mailboxes: &Mailboxes) {
    let first = Duration::from_millis(random::jittered_ms(FIRST_MS));
    let schedule = Schedule::per_database(INTERVAL).after(first);
    jobs::repeat(&mailboxes.runtime, mailboxes, schedule).await;
}

impl Job for Mailboxes {
    fn kind(&self) -> Kind {
        Kind::MailboxExpiry
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        // A data centre that is catching up may not know of a mailbox's latest use.
        self.runtime.takes_logins() && self.runtime.owns(Duty::MailboxExpiry(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        scan(self, run)
    }
}

#[crate::boxed]
async fn scan(mailboxes: &Mailboxes, run: &mut Run<'_>) -> Result<(), Stopped> {
    let databases = &mailboxes.runtime.databases;
    let name = &run.database();
    loop {
        let cursor = KeyCursor::decode(&run.position().await?);
        let page = databases.scan_mailboxes(name, cursor.as_ref()).await?;
        if page.mailboxes.is_empty() && page.next.is_none() {
            return Ok(());
        }
        let mut context = mailboxes.context();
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
            run.batch(
                "a mailbox",
                changes,
                |(id, _)| placement::slot(&id.0),
                &|changes| Box::pin(databases.change_mailboxes(changes, &context, None).map_ok(drop)),
            )
            .await?;
            run.pace().await?;
        }
        let Some(next) = page.next else { return Ok(()) };
        run.next_page(next.slot(), next.encode(), PAGE_PAUSE).await?;
    }
}
