//! The accounts that a message mentions in `extend["tim.mentions"]`, and those that an edit adds.

use crate::error::Error;
use std::collections::BTreeSet;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, MAX_NAME_BYTES, Mid};
use tim_core::inbox::Mentioned;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::session::Envelope;
use tim_store::InboxDetails;
use tim_wire::TimMessage;
use tim_wire::extension::message::{ADDED_MENTIONS, EVERYONE, MENTIONS};

/// The most accounts that one message names.
const ACCOUNTS_MAX: usize = 50;

/// Checks the value that a sender has given to `key`. The accounts need not exist.
pub(crate) fn validate(key: &str, list: &str) -> Result<(), Error> {
    let is_id = |id: &str| (1..=MAX_NAME_BYTES).contains(&id.len()) && id != EVERYONE;
    if list == EVERYONE || (list.split(',').nth(ACCOUNTS_MAX).is_none() && list.split(',').all(is_id)) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "message.extend: {key} must be {EVERYONE}, or 1 to {ACCOUNTS_MAX} account IDs separated by commas"
    )))
}

/// Returns the valid mentions of a stored message or edit. Old entries may hold any value.
pub(crate) fn mentioned_by(entry: &Entry) -> Option<Mentioned> {
    let key = match entry.kind {
        EntryKind::Message | EntryKind::RoomMessage => MENTIONS,
        EntryKind::Edit | EntryKind::RoomEdit => ADDED_MENTIONS,
        _ => return None,
    };
    // A stored body holds its keys verbatim, so most messages need not be decoded.
    let mut parts = entry.body.windows(key.len());
    parts.find(|part| part[0] == key.as_bytes()[0] && *part == key.as_bytes())?;
    let message = Envelope::open(&entry.body).ok()?.message().ok()?;
    let edited = match key {
        MENTIONS => None,
        _ => Some(Mid(message.mid?.cast_unsigned())),
    };
    let list = message.extend?.remove(key)?;
    validate(key, &list).ok().map(|()| Mentioned { list, edited })
}

/// Returns whether a stored message mentions an account.
pub(crate) fn is_mention(entry: &Entry, account: &AccountId) -> bool {
    mentioned_by(entry).is_some_and(|mentioned| mentioned.includes(account))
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
        senders.extend(
            details
                .unseen_mentions
                .iter()
                .map(|mention| mention.sender.clone()),
        );
    }
    if senders.is_empty() {
        return;
    }
    let senders = Vec::from_iter(senders);
    let blocked = databases.blocked_by(owner, &senders).await.unwrap_or_default();
    for details in page {
        details
            .unseen_mentions
            .retain(|mention| !blocked.contains(&mention.sender));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_limited_and_names_whole_ids() {
        let ids = |count: usize, bytes: usize| vec!["x".repeat(bytes); count].join(",");
        for list in ["*", "a", "a,b", &ids(ACCOUNTS_MAX, MAX_NAME_BYTES)] {
            assert_eq!(validate(MENTIONS, list), Ok(()));
        }
        for list in [
            "",
            "a,",
            "a,*",
            &ids(ACCOUNTS_MAX + 1, 1),
            &ids(1, MAX_NAME_BYTES + 1),
        ] {
            assert!(validate(MENTIONS, list).is_err(), "{list}");
        }
        let bob = AccountId::new("bob").unwrap();
        let includes = |list: &str| {
            Mentioned {
                list: list.to_owned(),
                edited: None,
            }
            .includes(&bob)
        };
        assert_eq!(["*", "al,bob", "bobby,bo"].map(includes), [true, true, false]);
    }
}
