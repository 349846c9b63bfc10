//! Deletes the delivery cursors of the devices that were removed on this node.
//!
//! The queue is only in memory. After a restart, the account's next removal also covers its earlier ones.

use super::Accounts;
use super::features::replicates;
use futures::FutureExt as _;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::placement;
use tim_federation::Address;
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_store::Removal;
use tokio::time::Instant;

/// By then a removed device's sessions have written their last cursors.
const DELAY: Duration = Duration::from_mins(1);
const PAGE_CONVERSATIONS: usize = 64;
const INTERVAL: Duration = Duration::from_secs(5);
/// With this many accounts waiting, further ones stay in the node's queue, which has its own limit.
const WAITING_MAX: usize = 10_000;

struct Cleanup {
    accounts: Arc<Accounts>,
    /// The accounts, by the time at which they are due.
    waiting: Mutex<BTreeSet<(Instant, AccountId)>>,
}

/// Runs until the process ends.
#[crate::boxed]
pub async fn run(accounts: Arc<Accounts>) {
    let job = Cleanup {
        accounts,
        waiting: Mutex::default(),
    };
    jobs::repeat(&job.accounts.runtime, &job, Schedule::per_cluster(INTERVAL)).await;
}

impl Job for Cleanup {
    fn kind(&self) -> Kind {
        Kind::StaleCursors
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        true
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.clean(run)
    }
}

impl Cleanup {
    /// Takes over the newly queued accounts, and returns those that are due.
    fn due(&self) -> Vec<(Instant, AccountId)> {
        let now = Instant::now();
        let mut waiting = self.waiting.lock();
        if waiting.len() < WAITING_MAX
            && let Some(queued) = self
                .accounts
                .runtime
                .databases
                .removed_devices
                .take()
                .now_or_never()
        {
            waiting.extend(queued.into_keys().map(|account| (now + DELAY, account)));
        }
        waiting
            .iter()
            .take_while(|(due, _)| *due <= now)
            .cloned()
            .collect()
    }

    #[crate::boxed]
    async fn clean(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let runtime = &self.accounts.runtime;
        for (due, account) in self.due() {
            // Other data centres and hosts would send the cursors again.
            if !replicates(&self.accounts.runtime) && Address::of(&account).is_none() {
                match remove(runtime, run, &account).await {
                    Ok(true) => {}
                    Ok(false) => {
                        runtime.databases.removed_devices.push(account.clone(), |()| {});
                    }
                    // Even in an outage: the next account's conversations may be in other databases.
                    Err(Stopped::Failed(error)) => {
                        run.skip("an account", placement::slot(account.as_bytes()), &error);
                        continue;
                    }
                    Err(stopped) => return Err(stopped),
                }
            }
            self.waiting.lock().remove(&(due, account));
        }
        Ok(())
    }
}

/// Returns `false` if a repartition or an unconfirmed rewind has left some for later.
#[crate::boxed]
async fn remove(runtime: &Runtime, run: &mut Run<'_>, account: &AccountId) -> Result<bool, Stopped> {
    let databases = &runtime.databases;
    if !databases.trusts_absence() {
        return Ok(false);
    }
    let mut conversations = vec![placement::system_conversation(account)];
    conversations.extend(
        databases
            .listed(account)
            .await?
            .iter()
            .map(|listed| listed.conversation),
    );
    let mut classes = databases.device_list(account).await?.removed_classes();
    let shared = &runtime.config.sessions.shared_cursors;
    classes.retain(|class| !shared.iter().any(|set| set.contains(&class.0)));
    let mut is_complete = true;
    for page in conversations.chunks(PAGE_CONVERSATIONS) {
        let removals = databases.remove_cursors(page, account, &classes).await;
        // A device that has got one of the classes meanwhile would otherwise receive these conversations from
        // their start.
        let removed = databases.device_list(account).await?.removed_classes();
        for class in Vec::from_iter(classes.extract_if(.., |class| !removed.contains(class))) {
            databases.reset_cursors(account, class).await?;
        }
        is_complete &= !removals?.contains(&Removal::Copying);
        run.pace_at(placement::slot(&page[0].0)).await?;
    }
    Ok(is_complete)
}
