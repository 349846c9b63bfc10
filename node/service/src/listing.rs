//! Adds conversations to accounts' conversation lists. A list is a superset, so it is written before the
//! conversation is.

use crate::error::Error;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_node_runtime::databases::Databases;
use tim_store::{Listed, ListedConversation, Listing};

/// Lists a direct conversation for both accounts. The sender comes first, so that a deleted sender enters no
/// other account's list.
pub(crate) async fn list_both(databases: &Databases, from: &AccountId, to: &AccountId) -> Result<(), Error> {
    let listed = databases.list_pair((from.clone(), direct(from, to)), (to.clone(), direct(to, from)));
    require_listed(listed.await?)
}

fn direct(owner: &AccountId, peer: &AccountId) -> ListedConversation {
    ListedConversation {
        conversation: placement::direct_conversation(owner, peer),
        what: Listed::Direct(peer.clone()),
    }
}

/// Lists a direct conversation for one of its accounts.
pub(crate) async fn list_direct(
    databases: &Databases,
    owner: &AccountId,
    peer: &AccountId,
) -> Result<(), Error> {
    list(databases, owner, direct(owner, peer)).await
}

/// Lists an account's conversation with itself.
#[crate::boxed]
pub(crate) async fn list_own(databases: &Databases, owner: &AccountId) -> Result<(), Error> {
    list_direct(databases, owner, owner).await
}

pub(crate) async fn list_room(databases: &Databases, owner: &AccountId, room: &RoomId) -> Result<(), Error> {
    let conversation = placement::room_conversation(room);
    let what = Listed::Room(room.clone());
    list(databases, owner, ListedConversation { conversation, what }).await
}

async fn list(databases: &Databases, owner: &AccountId, listed: ListedConversation) -> Result<(), Error> {
    require_listed(databases.list_conversation(owner, &listed).await?)
}

fn require_listed(listing: Listing) -> Result<(), Error> {
    match listing {
        Listing::Listed => Ok(()),
        Listing::Deleted => Err(Error::NoSuchAccount),
    }
}
