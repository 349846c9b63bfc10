//! `accounts.reach = "assigned"`: users reach only the people and rooms that a backend has given them.
//!
//! A user *knows* the rooms that it has ever been in, the people with whom it has a direct conversation, and
//! the present and former members of its present rooms. A request can name nothing else, and gets the error
//! for an ID that does not exist. A user *writes* only to friends and to the present members of the rooms in
//! which it may write. Only administrators create these relations.

use super::tenants::names;
use super::{AccessControl, Pace};
use crate::chat::Chat;
use crate::command::Command;
use crate::common_rooms::{CommonRooms, FirstPage};
use crate::error::Error;
use crate::policy::MissingRoom;
use crate::principal::Principal;
use futures::future::join;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_config::Reach;
use tim_core::conversation::{Audience, Operation, Refusal, RoomOperation, Standing};
use tim_core::id::{AccountId, RoomId};
use tim_node_runtime::clock;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::session::Receiver;
use tim_store::Listed;
use tim_wire::ErrorCode;
use tim_wire::extension::{TimRequest, op};

const CACHED_MAX: u64 = 100_000;
const CACHE_TTL: Duration = Duration::from_mins(10);

/// For a pair of accounts, the room that they last shared. It is only a hint where to look first.
pub(super) type SharedRooms = ExpiringCache<(AccountId, AccountId), RoomId>;

pub(super) fn shared_rooms() -> SharedRooms {
    ExpiringCache::new(CACHED_MAX, CACHE_TTL)
}

/// Rooms that an account is known to have been in. It saves a read per message.
pub(super) type KnownRooms = ExpiringCache<(AccountId, RoomId), ()>;

pub(super) fn known_rooms() -> KnownRooms {
    ExpiringCache::new(CACHED_MAX, CACHE_TTL)
}

fn refused(action: &str) -> Error {
    let detail = format!("users cannot {action} (accounts.reach): the application's backend does that");
    Error::refused(ErrorCode::PermissionDenied, &REFUSED_BY_A_RULE, detail)
}

impl AccessControl {
    pub(crate) fn limits_reach(&self) -> bool {
        self.runtime.config.accounts.reach == Reach::Assigned
    }

    /// Returns whether the limit applies to a principal.
    pub(crate) fn limits_reach_of(&self, from: &Principal) -> bool {
        self.limits_reach() && !from.is_administered && !from.account.is_reserved()
    }

    /// Refuses a command that would create a relation, or that names something unknown.
    #[crate::boxed]
    pub(crate) async fn check_reach_of_command(
        &self,
        from: &Principal,
        command: &Command,
    ) -> Result<(), Error> {
        use RoomOperation::{Invite, Join, Pull};
        match command {
            Command::CreateRoom { .. } => Err(refused("create rooms")),
            Command::Membership { operation: Join, .. } => Err(refused("join rooms")),
            Command::Membership {
                operation: Pull | Invite,
                ..
            } => Err(refused("add members to rooms")),
            Command::Roster {
                operation: Operation::AddFriend,
                ..
            } => Err(refused("send friend requests")),
            // An author needs no basis for this, so only here is a stranger hidden.
            Command::SendDirect {
                operation: Operation::Revoke(_),
                ..
            } => {
                self.require_known(&from.account, names::of_command(command))
                    .await
            }
            // The backend has opened the room to its audience.
            Command::SendToRoom { room, .. } if from.watching(room).is_some() => Ok(()),
            // `authorise` checks a direct message.
            Command::SendDirect { .. }
            | Command::Relay {
                to: Receiver::Account(_),
                ..
            } => Ok(()),
            Command::SendToRoom { .. }
            | Command::Relay { .. }
            | Command::Membership { .. }
            | Command::Roster { .. }
            | Command::UpdateRoom { .. }
            | Command::Notify { .. } => {
                self.require_known(&from.account, names::of_command(command))
                    .await
            }
        }
    }

    /// [`Self::check_reach_of_command`] for a request of command 98.
    #[crate::boxed]
    pub(crate) async fn check_reach_of_request(
        &self,
        from: &Principal,
        request: &TimRequest,
        missing_room: MissingRoom,
    ) -> Result<(), Error> {
        if request.op == op::CREATE_LINK {
            return Err(refused("create invitation links"));
        }
        let named = names::of_request(&self.runtime.ids, request, missing_room);
        self.require_known(&from.account, named).await
    }

    #[crate::boxed]
    pub(super) async fn require_known(
        &self,
        viewer: &AccountId,
        named: Vec<(Chat, Error)>,
    ) -> Result<(), Error> {
        for (chat, missing) in named {
            let is_known = match &chat {
                Chat::Peer(peer) => !self.known_accounts(viewer, vec![peer.clone()]).await?.is_empty(),
                Chat::Room(room) => self.knows_room(viewer, room.clone()).await?,
            };
            if !is_known {
                if let Chat::Room(room) = &chat
                    && matches!(missing, Error::NoSuchRoom(_))
                {
                    self.refuse_watcher(viewer, room).await?;
                }
                return Err(missing);
            }
        }
        Ok(())
    }

    /// Fails if a room that the viewer does not know has an audience. Every account of its tenant can attend
    /// such a room, so its existence is no secret.
    #[crate::boxed]
    pub(super) async fn refuse_watcher(&self, viewer: &AccountId, room: &RoomId) -> Result<(), Error> {
        let found = self.runtime.databases.room(room).await?;
        let has_audience = found.is_some_and(|found| found.audience() != Audience::None);
        if has_audience && self.exists_for(viewer, &Chat::Room(room.clone())).await? {
            let detail = "the account is not a member of the room, and can only attend it: send attend before \
                writing, and for anything else ask the application's backend to make it a member or moderator";
            return Err(Error::refused(
                ErrorCode::PermissionDenied,
                &REFUSED_BY_A_RULE,
                detail,
            ));
        }
        Ok(())
    }

    /// Only a positive result is cached, because a member's row outlasts its membership.
    pub(super) async fn knows_room(&self, viewer: &AccountId, room: RoomId) -> Result<bool, Error> {
        let key = (viewer.clone(), room);
        if self.known_rooms.get(&key).is_some() {
            return Ok(true);
        }
        let is_known = self
            .runtime
            .databases
            .room_member(&key.1, viewer)
            .await?
            .is_some();
        if is_known {
            self.known_rooms.insert(key, ());
        }
        Ok(is_known)
    }

    /// Keeps the accounts that a viewer knows, in order.
    #[crate::boxed]
    pub(crate) async fn known_accounts(
        &self,
        viewer: &AccountId,
        mut accounts: Vec<AccountId>,
    ) -> Result<Vec<AccountId>, Error> {
        let databases = &self.runtime.databases;
        let mut unknown: BTreeSet<AccountId> =
            accounts.iter().filter(|one| *one != viewer).cloned().collect();
        if unknown.is_empty() {
            return Ok(accounts);
        }
        let peers = Vec::from_iter(unknown.iter().cloned().map(Listed::Direct));
        for listed in databases.listed_among(viewer, peers).await? {
            if let Listed::Direct(peer) = &listed.what {
                unknown.remove(peer);
            }
        }
        if unknown.is_empty() {
            return Ok(accounts);
        }
        let first = FirstPage::read(databases, viewer).await?;
        let mut strangers = BTreeSet::new();
        while let Some(account) = unknown.pop_first() {
            let mut common = CommonRooms::new(viewer, &first, &account);
            let mut rooms = common.more(databases, Standing::is_member).await?;
            let Some(room) = rooms.pop() else {
                strangers.insert(account);
                continue;
            };
            // A request usually names the members of one room, whom one read then finds.
            let others: Vec<AccountId> = unknown.iter().cloned().collect();
            for (other, standing) in others.iter().zip(databases.standings(&room, &others).await?) {
                if standing.is_member() {
                    unknown.remove(other);
                }
            }
        }
        accounts.retain(|account| !strangers.contains(account));
        Ok(accounts)
    }

    /// Returns those of `rooms` that an account is in or has been in.
    #[crate::boxed]
    pub(super) async fn listed_among(
        &self,
        account: &AccountId,
        rooms: &BTreeSet<RoomId>,
    ) -> Result<Vec<RoomId>, Error> {
        let wanted = Vec::from_iter(rooms.iter().cloned().map(Listed::Room));
        let listed = self.runtime.databases.listed_among(account, wanted).await?;
        let rooms = listed.into_iter().filter_map(|listed| match listed.what {
            Listed::Room(room) => Some(room),
            Listed::Direct(_) => None,
        });
        Ok(rooms.collect())
    }

    /// Fails unless two accounts are friends, or share a room in which the sender may write now.
    #[crate::boxed]
    pub(super) async fn require_contact(&self, from: &AccountId, to: &AccountId) -> Result<(), Error> {
        let pair = (from.clone(), to.clone());
        if let Some(room) = self.shared_rooms.get(&pair)
            && self.refusal_in(&room, &pair).await?.is_none()
        {
            return Ok(());
        }
        if self.accounts.are_friends(from, to).await? {
            return Ok(());
        }
        let databases = &self.runtime.databases;
        let first = FirstPage::read(databases, from).await?;
        let mut common = CommonRooms::new(from, &first, to);
        let mut reason = Refusal::NotFriends;
        loop {
            let rooms = common.more(databases, Standing::is_member).await?;
            if rooms.is_empty() {
                return Err(reason.into());
            }
            for room in rooms {
                match self.refusal_in(&room, &pair).await? {
                    None => {
                        self.shared_rooms.insert(pair, room);
                        return Ok(());
                    }
                    Some(Refusal::NotAMember) => {}
                    Some(refusal) => reason = refusal,
                }
            }
        }
    }

    /// Returns why a room does not let one account write to another.
    async fn refusal_in(
        &self,
        id: &RoomId,
        (from, to): &(AccountId, AccountId),
    ) -> Result<Option<Refusal>, Error> {
        let (Some(room), changes) = self.open_room(Pace::Now, id).await? else {
            return Ok(Some(Refusal::NotAMember));
        };
        let databases = &self.runtime.databases;
        let (sender, recipient) = join(
            databases.member(changes, id, from),
            databases.member(changes, id, to),
        )
        .await;
        Ok(match (sender?, recipient?) {
            (Some(sender), Some(recipient)) if recipient.standing.is_member() => {
                room.may_speak(&sender, clock::wall_ms()).err()
            }
            _ => Some(Refusal::NotAMember),
        })
    }
}
