//! Erases a deleted account from one conversation again, after a rewind has undone that.

use super::frees_id;
use crate::accounts::Accounts;
use crate::accounts::records::is_bot;
use tim_catalogue::{Report, node};
use tim_core::id::{ConversationId, Seq};
use tim_store::withdrawals::Deleted;
use tim_store::{AccountRow, Detached, Listed, Removal};

/// Returns whether a removal needs another call.
fn has_more(removal: Removal) -> Result<bool, Report> {
    match removal {
        Removal::Done => Ok(false),
        Removal::Some => Ok(true),
        Removal::Copying => Err(Report::new(
            &node::OVERLOADED,
            "a repartition is copying the rows",
        )),
    }
}

/// Replays [`tim_store::withdrawals::Withdrawal::Traces`]. `is_missing` says that the conversation's database
/// is not known to have it. Safe to repeat.
#[crate::boxed]
pub async fn repeat_erasure(
    accounts: &Accounts,
    deleted: &Deleted,
    (conversation, listed): (&ConversationId, Option<&Listed>),
    is_missing: bool,
) -> Result<(), Report> {
    let databases = &accounts.runtime.databases;
    let deletion = &deleted.repeated();
    let account = &deleted.account;
    // A free ID may have a new owner, whose data must stay if the database has the erasure.
    if !is_missing {
        let rows = databases.find_accounts(std::slice::from_ref(account)).await?;
        if rows.first() != Some(&AccountRow::Deleted) {
            return Ok(());
        }
    }
    match listed {
        None => {
            while has_more(databases.remove_conversation(conversation).await?)? {}
            return Ok(());
        }
        Some(Listed::Direct(_)) => databases.detach_from_chat(conversation).await?,
        Some(Listed::Room(room)) => {
            if databases.detach_from_room(room, deletion, is_bot).await? == Detached::Again {
                return Err(Report::new(&node::OVERLOADED, "a room's members keep changing"));
            }
        }
    }
    let mut behind = Some(Seq(0));
    // The store reports a damaged row, which must not keep its whole range from being served.
    while let Some(seq) = behind {
        behind = databases.erase_entries(conversation, deletion, seq).await?.next;
    }
    while has_more(databases.remove_grants(conversation, deletion).await?)? {}
    has_more(databases.remove_traces(conversation, account).await?)?;
    if frees_id(accounts, deletion) && matches!(listed, Some(Listed::Direct(peer)) if peer != account) {
        databases.hide_history(conversation, account).await?;
    }
    Ok(())
}
