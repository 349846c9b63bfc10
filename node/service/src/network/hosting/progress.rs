//! How far the copy or the handover of an address's conversations has come.

use crate::network::Addresses;
use futures::future::join;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_federation::{Address, Scope};
use tim_store::hosting_task::{Kind, Queued, Subject, Work};

/// The progress of an address's transfers.
#[derive(Debug)]
pub struct Progress {
    /// The number of conversations.
    pub conversations: u32,
    /// How many of them are neither being copied nor being handed over.
    pub transferred: u32,
    /// The conversations that cannot be copied until another participant's host returns.
    pub waiting: Vec<Scope>,
    /// Whether the account, or a conversation that is not waiting, is still being copied.
    is_copying: bool,
}

impl Progress {
    /// Returns whether an address that is stored as `copying` counts as active. It stays in that state while
    /// conversations are waiting, so that no node of any version signs in them.
    #[must_use]
    pub fn is_only_waiting(&self) -> bool {
        !self.is_copying && !self.waiting.is_empty()
    }
}

impl Addresses {
    /// Reads the progress of a hosted address.
    #[crate::boxed]
    pub async fn progress(&self, address: Address) -> Result<Progress, Report> {
        let databases = &self.runtime.databases;
        let kinds = [Kind::Join, Kind::Copy, Kind::Handover, Kind::Leave];
        let account = address.account();
        let (queue, listed) = join(
            databases.hosting_tasks(Subject::Address(address), &kinds, Self::TRANSFERS_MAX),
            databases.listed(&account),
        )
        .await;
        let mut pending = BTreeSet::new();
        let mut waiting = Vec::new();
        let mut is_copying = false;
        let mut is_unplanned = false;
        for Queued { task, is_waiting, .. } in queue? {
            let Some(task) = task else { continue };
            pending.extend(task.conversation().map(|one| one.id()));
            match task.work {
                Work::Copy { scope, .. } if is_waiting => waiting.push(scope),
                Work::Copy { .. } | Work::Join => is_copying = true,
                Work::Leave { is_planned, .. } => is_unplanned |= !is_planned,
                _ => {}
            }
        }
        let mut others = listed?;
        others.retain(|one| !pending.contains(&one.conversation));
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        Ok(Progress {
            conversations: count(others.len() + pending.len()),
            transferred: if is_unplanned { 0 } else { count(others.len()) },
            waiting,
            is_copying,
        })
    }
}
