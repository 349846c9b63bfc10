//! The accounts that a message mentions, from `extend["tim.mentions"]`.

use crate::error::Error;
use std::collections::BTreeSet;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, MAX_NAME_BYTES};
use tim_node_runtime::databases::Databases;
use tim_node_runtime::session::Envelope;
use tim_store::InboxDetails;
use tim_wire::TimMessage;
use tim_wire::extension::message::{EVERYONE, MENTIONS};

/// The most accounts that one message names.
const ACCOUNTS_MAX: usize = 50;

/// Checks the value that a sender has given. The accounts need not exist.
pub(crate) fn validate(list: &str) -> Result<(), Error> {
    let is_id = |id: &str| (1..=MAX_NAME_BYTES).contains(&id.len()) && id != EVERYONE;
    if list == EVERYONE || (list.split(',').nth(ACCOUNTS_MAX).is_none() && list.split(',').all(is_id)) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "message.extend: {MENTIONS} must be {EVERYONE}, or 1 to {ACCOUNTS_MAX} account IDs separated by commas"
    )))
}

/// The mentions of a stored message.
#[derive(Debug)]
pub(crate) struct Mentioned(String);

impl Mentioned {
    /// Returns `None` for a message without valid mentions. An older node may have stored any value.
    pub(crate) fn by(entry: &Entry) -> Option<Self> {
        // A stored body holds its keys verbatim, so most messages need not be decoded.
        let mut parts = entry.body.windows(MENTIONS.len());
        parts.find(|part| *part == MENTIONS.as_bytes())?;
        let message = Envelope::open(&entry.body).ok()?.message().ok()?;
        let list = message.extend?.remove(MENTIONS)?;
        validate(&list).ok().map(|()| Self(list))
    }

    pub(crate) fn includes(&self, account: &AccountId) -> bool {
        self.0 == EVERYONE || self.0.split(',').any(|id| id == account.as_str())
    }
}

/// Returns whether a stored message mentions an account.
pub(crate) fn is_mention(entry: &Entry, account: &AccountId) -> bool {
    Mentioned::by(entry).is_some_and(|mentioned| mentioned.includes(account))
}

/// Removes the mentions by accounts that the list's owner has blocked. An outage of a block's database does
/// not fail the list.
#[crate::boxed]
pub(crate) async fn drop_blocked(
    databases: &Databases,
    owner: &AccountId,
    page: &mut [InboxDetails<TimMessage>],
) {
    let mut senders = BTreeSet::new();
    for details in &*page {
        senders.extend(details.mentioners.iter().cloned());
    }
    if senders.is_empty() {
        return;
    }
    let senders = Vec::from_iter(senders);
    let blocked = databases.blocked_by(owner, &senders).await.unwrap_or_default();
    for details in page {
        details.mentioners.retain(|sender| !blocked.contains(sender));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_limited_and_names_whole_ids() {
        let ids = |count: usize, bytes: usize| vec!["x".repeat(bytes); count].join(",");
        for list in ["*", "a", "a,b", &ids(ACCOUNTS_MAX, MAX_NAME_BYTES)] {
            assert_eq!(validate(list), Ok(()));
        }
        for list in [
            "",
            "a,",
            "a,*",
            &ids(ACCOUNTS_MAX + 1, 1),
            &ids(1, MAX_NAME_BYTES + 1),
        ] {
            assert!(validate(list).is_err(), "{list}");
        }
        let bob = AccountId::new("bob").unwrap();
        let includes = |list: &str| Mentioned(list.to_owned()).includes(&bob);
        assert_eq!(["*", "al,bob", "bobby,bo"].map(includes), [true, true, false]);
    }
}
