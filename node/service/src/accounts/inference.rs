//! Infers the domain of an account that has none recorded, from the sender's address in its own entries.
//!
//! A login with a password or a JSON Web Token proved that domain, but one with a login token could claim
//! any. So an inference runs only at an administrator's request, and a later login that proves another domain
//! replaces it.

use super::Accounts;
use crate::chat::Visibility;
use crate::error::Error;
use std::collections::BTreeSet;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, Seq};
use tim_core::inbox::HistoryRange;
use tim_node_runtime::session::Envelope;
use tim_store::{AccountPosition, Listed};

const PAGE_ACCOUNTS_MAX: usize = 32;
/// The sample of one account: the newest messages of some conversations.
const CONVERSATIONS_MAX: usize = 8;
const MESSAGES_MAX: u32 = 50;
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// A direct conversation usually begins with a friend request and its acceptance, which are not in its
/// history.
const FIRST_ENTRIES: [Seq; 2] = [Seq(1), Seq(2)];

/// An account whose entries name a domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inferred {
    pub account: AccountId,
    /// The account gets a domain only if there is exactly one.
    pub domains: BTreeSet<String>,
    pub is_recorded: bool,
}

fn domain_in(entry: &Entry, account: &AccountId) -> Option<String> {
    let envelope = (entry.sender == *account).then(|| Envelope::open(&entry.body));
    let sender = envelope?.ok()?.message().ok()?.from_tid?;
    sender
        .domain
        .filter(|domain| sender.node == account.as_str() && !domain.is_empty())
}

impl Accounts {
    /// Infers the domains of the next accounts, and records them unless it is a dry run. Also returns the
    /// position to continue from, unless they were the last.
    #[crate::boxed]
    pub async fn infer_domains(
        &self,
        after: AccountPosition,
        is_dry_run: bool,
    ) -> Result<(Vec<Inferred>, Option<AccountPosition>), Error> {
        let page = self
            .runtime
            .databases
            .scan_accounts(after, PAGE_ACCOUNTS_MAX)
            .await?;
        let next = page.get(PAGE_ACCOUNTS_MAX - 1).map(|last| last.position);
        let mut inferred = Vec::new();
        for scanned in page {
            let (Some(account), None) = (scanned.id, scanned.domain) else {
                continue;
            };
            let domains = self.domains_in_entries(&account).await?;
            let Some(domain) = domains.first() else { continue };
            let is_certain = domains.len() == 1;
            let is_recorded =
                is_certain && !is_dry_run && self.records.record_missing_domain(&account, domain).await?;
            inferred.push(Inferred {
                account,
                domains,
                is_recorded,
            });
        }
        Ok((inferred, next))
    }

    #[crate::boxed]
    async fn domains_in_entries(&self, account: &AccountId) -> Result<BTreeSet<String>, Error> {
        let databases = &self.runtime.databases;
        let everything = Visibility::all();
        let mut listed = databases.listed(account).await?;
        // Direct conversations sort first. They are more likely to hold an entry of the account.
        listed.sort_by(|one, other| one.what.cmp(&other.what));
        listed.truncate(CONVERSATIONS_MAX);
        let mut domains = BTreeSet::new();
        for one in listed {
            let newest = HistoryRange::up_to(None);
            let page = databases.visible_history(
                &one.conversation,
                &everything,
                newest,
                MESSAGES_MAX,
                MESSAGE_BYTES_MAX,
            );
            let (mut entries, _) = page.await?;
            if matches!(one.what, Listed::Direct(_)) {
                for seq in FIRST_ENTRIES {
                    entries.extend(databases.entry_at(&one.conversation, seq).await?);
                }
            }
            domains.extend(entries.iter().filter_map(|entry| domain_in(entry, account)));
        }
        Ok(domains)
    }
}
