//! Deletes the delivery cursors of the devices that were removed on this node.
//!
//! The queue is only in memory. After a restart, the account's next removal also covers its earlier ones.

use super::Accounts;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::AccountId;
use tim_core::placement;
use tim_federation::Address;
use tim_node_runtime::Runtime;
use tim_store::Removal;

/// By then a removed device's sessions have written their last cursors.
const DELAY: Duration = Duration::from_mins(1);
const PAGE_CONVERSATIONS: usize = 64;

/// Runs until the process ends.
#[crate::boxed]
pub async fn run(accounts: Arc<Accounts>) {
    let runtime = &accounts.runtime;
    loop {
        let queued = runtime.databases.removed_devices.take().await;
        tokio::time::sleep(DELAY).await;
        for account in queued.into_keys() {
            // Other data centres and hosts would send the cursors again.
            let is_local = !accounts.replicates() && Address::of(&account).is_none();
            if is_local && !matches!(remove(runtime, &account).await, Ok(true)) {
                runtime.databases.removed_devices.push(account, |()| {});
            }
        }
    }
}

/// Returns `false` if a repartition or an unconfirmed rewind has left some for later.
#[crate::boxed]
async fn remove(runtime: &Runtime, account: &AccountId) -> Result<bool, Report> {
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
        // A device that has got one of the classes meanwhile would otherwise receive these conversations from their start.
        let removed = databases.device_list(account).await?.removed_classes();
        for class in Vec::from_iter(classes.extract_if(.., |class| !removed.contains(class))) {
            databases.reset_cursors(account, class).await?;
        }
        is_complete &= !removals?.contains(&Removal::Copying);
    }
    Ok(is_complete)
}
