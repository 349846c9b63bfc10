//! Whose the users are, where they are not the cluster's own: anybody, or those of a database of the operator's.
//!
//! Their accounts have rows here all the same, without a password, from their first login on, or from when a backend gives them
//! a profile: that, deletion and everything else work as for others. Who may write to whom may be said by them; then a message is
//! vouched for by its session's node, as one within a room is, and their answer is remembered for a short named time. Who is in
//! which room may be said by them as well, see [`rooms`].

mod alignment;
mod directory;
mod lists;
mod rooms;

use super::{Accounts, LoginName};
use crate::error::Error;
use crate::listing::list_both;
use directory::Directory;
use rooms::KnownRooms;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_config::NodeConfig;
use tim_core::conversation::may_send_as_vouched;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_node_runtime::board::Board;
use tim_node_runtime::clock;
use tim_node_runtime::expiring::ExpiringCache;
use tim_store::{Account, Created};
use tim_wire::TimAuth;

/// Pairs of accounts about whom an answer is remembered.
const PERMISSIONS_MAX: u64 = 100_000;
/// How long it is remembered that anybody may write to somebody. Who is blocked meanwhile is refused by the conversation's home.
const ANYONE_KEPT: Duration = Duration::from_secs(10);

/// Where users come from.
#[derive(Debug)]
pub enum Users {
    /// They are the cluster's own; where they need not be friends to write to each other, what is remembered of that.
    Own(Option<Permissions>),
    /// Whoever comes.
    Anyone(Permissions),
    /// Those of a database.
    Database(Box<Directory>, Permissions, KnownRooms),
}

/// Who may write to whom, as it was a moment ago; what was refused is remembered as well.
#[derive(Debug)]
pub struct Permissions(ExpiringCache<(AccountId, AccountId), Option<Error>>);

impl Permissions {
    fn kept(kept: Duration) -> Self {
        Self(ExpiringCache::new(PERMISSIONS_MAX, kept))
    }
}

/// What a login was found to be.
pub(super) enum Found {
    /// This account's.
    Account(AccountId),
    /// This account's, if the password fits the stored form.
    Stored(AccountId, String),
    /// Nobody's.
    Nobody,
}

impl Users {
    pub(super) fn new(config: &NodeConfig, board: &Arc<Board>) -> Self {
        match config.accounts.users {
            tim_config::Users::Own => {
                let strangers_may_write = config.accounts.strangers_may_write;
                Self::Own(strangers_may_write.then(|| Permissions::kept(ANYONE_KEPT)))
            }
            tim_config::Users::Anyone => {
                tracing::warn!(
                    "accounts.users is \"anyone\": any client that can reach this node can log in under any name without a password"
                );
                Self::Anyone(Permissions::kept(ANYONE_KEPT))
            }
            tim_config::Users::Database => {
                let database = &config.accounts.database;
                let kept = Duration::from_millis(database.remembered_millis);
                let directory = Directory::new(database, Arc::clone(board));
                let rooms = KnownRooms::kept(kept);
                Self::Database(Box::new(directory), Permissions::kept(kept), rooms)
            }
        }
    }

    /// Whether the users of another system can be asked as the configuration says.
    ///
    /// # Errors
    /// A statement that is of no use.
    #[crate::boxed]
    pub async fn check(&self) -> Result<(), Report> {
        match self {
            Self::Own(_) | Self::Anyone(_) => Ok(()),
            Self::Database(directory, ..) => directory.check().await,
        }
    }

    /// Whether accounts are known elsewhere than in our databases.
    pub fn are_elsewhere(&self) -> bool {
        !matches!(self, Self::Own(_))
    }

    /// Whether the id of an account follows from the name that it logs in with.
    pub(super) fn have_ids_of_their_names(&self) -> bool {
        !matches!(self, Self::Database(..))
    }

    /// Why nobody can register or change a password here; nothing where that is the cluster's own business.
    pub fn refuse_changes(&self) -> Result<(), Error> {
        match self {
            Self::Own(_) => Ok(()),
            Self::Anyone(_) => Err(Error::NoLocalAccounts),
            Self::Database(..) => Err(Error::ManagedExternally),
        }
    }

    /// Why nobody can make or end friendships here.
    pub fn refuse_friends(&self) -> Result<(), Error> {
        match self {
            Self::Database(directory, ..) if directory.has_relations() => Err(Error::ManagedExternally),
            _ => Ok(()),
        }
    }

    /// The friends of an account, where they are elsewhere.
    #[crate::boxed]
    pub async fn roster(&self, account: &AccountId) -> Option<Result<Vec<AccountId>, Error>> {
        match self {
            Self::Database(directory, ..) => directory.roster(account).await,
            _ => None,
        }
    }

    /// Whether somebody else than the conversation's home says who may write to whom.
    pub fn judge_messages(&self) -> bool {
        match self {
            Self::Own(permissions) => permissions.is_some(),
            Self::Anyone(_) => true,
            Self::Database(directory, ..) => directory.judges_messages(),
        }
    }

    /// Whether an account may write to another, as it was a moment ago; nothing where that has to be asked.
    pub fn remembered(&self, from: &AccountId, to: &AccountId) -> Option<Result<(), Error>> {
        let permissions = match self {
            Self::Own(None) => return None,
            Self::Own(Some(permissions)) | Self::Anyone(permissions) | Self::Database(_, permissions, _) => {
                permissions
            }
        };
        let known = permissions.0.get(&(from.clone(), to.clone()))?;
        Some(known.map_or(Ok(()), Err))
    }

    /// Evicts the cached permissions after a deletion. They imply a listed conversation, which the ID's next owner lacks.
    pub(super) fn evict_permissions(&self) {
        if let Self::Anyone(permissions) | Self::Database(_, permissions, _) = self {
            permissions.0.clear();
        }
    }

    /// Whether there is such an account, as far as they say.
    pub(super) async fn exists(&self, account: &AccountId) -> Result<bool, Error> {
        match self {
            Self::Own(_) | Self::Anyone(_) => Ok(true),
            Self::Database(directory, ..) => directory.exists(account).await,
        }
    }

    /// Whose a login is; nothing where the cluster's own accounts say that.
    pub(super) async fn find(&self, accounts: &Accounts, auth: &TimAuth) -> Option<Result<Found, Error>> {
        let name = auth.name.as_deref().unwrap_or_default();
        match self {
            Self::Own(_) => None,
            Self::Anyone(_) => {
                let id = AccountId::new(name)
                    .ok()
                    .filter(|_| accounts.runtime.ids.is_valid(name));
                Some(Ok(id.map_or(Found::Nobody, Found::Account)))
            }
            Self::Database(directory, ..) => {
                let password = auth.pwd.as_deref().unwrap_or_default();
                Some(directory.log_in(accounts, name, password).await)
            }
        }
    }
}

/// Returns a new account that no password matches.
pub(super) fn without_password(id: &AccountId) -> Account {
    Account {
        id: id.clone(),
        password_hash: String::new(),
        created_ns: clock::wall_ns(),
        profile: Vec::new(),
        revoked_ms: 0,
        name: None,
    }
}

/// Anybody may write to whoever exists and has not blocked them.
async fn not_blocked(accounts: &Accounts, from: &AccountId, to: &AccountId) -> Result<(), Error> {
    accounts.require(to).await?;
    let conversation = placement::direct_conversation(from, to);
    let state = accounts
        .runtime
        .databases
        .conversation_state(&conversation)
        .await?;
    may_send_as_vouched(&state, from, to).map_err(Error::Rule)
}

impl Accounts {
    /// Whether an account may write to another. If so, both lists of conversations name their chat, durably.
    pub async fn may_message(&self, from: &AccountId, to: &AccountId) -> Result<(), Error> {
        if let Some(known) = self.users.remembered(from, to) {
            return known;
        }
        let (permissions, answer) = match &self.users {
            Users::Own(None) => return Ok(()),
            Users::Own(Some(permissions)) | Users::Anyone(permissions) => {
                (permissions, not_blocked(self, from, to).await)
            }
            Users::Database(directory, permissions, _) => {
                (permissions, directory.may_message(from, to).await)
            }
        };
        let answer = match answer {
            Ok(()) => list_both(&self.runtime.databases, from, to).await,
            refused => refused,
        };
        // That nobody has answered is not an answer.
        let is_answer = |error: &Error| !error.is_temporary();
        if answer.as_ref().err().is_none_or(is_answer) {
            let key = (from.clone(), to.clone());
            permissions.0.insert(key, answer.clone().err());
        }
        answer
    }

    /// Synchronises a room that the external user database defines. Returns whether the room may exist.
    pub async fn align_room(&self, room: &RoomId) -> Result<bool, Error> {
        if self.runtime.ids.is_network_room(room.as_str()) {
            return Ok(true);
        }
        match self.users.knows_room(room) {
            Some(exists) => Ok(exists),
            None => Box::pin(self.users.align_room(&self.runtime, room)).await,
        }
    }

    /// Returns an account's friends if the external user database defines them. It never defines those of an address.
    pub async fn external_roster(&self, account: &AccountId) -> Option<Result<Vec<AccountId>, Error>> {
        if self.is_address(account) {
            return None;
        }
        self.users.roster(account).await
    }

    /// Like [`Self::external_roster`], for an account's rooms.
    pub async fn external_rooms(&self, account: &AccountId) -> Option<Result<Vec<RoomId>, Error>> {
        if self.is_address(account) {
            return None;
        }
        self.users.rooms_of(&self.runtime, account).await
    }

    /// Fails if the external user database defines an account's rooms.
    pub fn refuse_room_changes(&self, account: &AccountId) -> Result<(), Error> {
        if self.is_address(account) {
            return Ok(());
        }
        self.users.refuse_room_changes()
    }

    /// Whether another system has such an account, also one that has never been here.
    #[crate::boxed]
    pub async fn is_elsewhere(&self, account: &AccountId) -> Result<bool, Error> {
        let may_exist = self.users.are_elsewhere() && self.runtime.ids.is_valid(account.as_str());
        Ok(may_exist && self.exists(account).await?)
    }

    /// Gives an account of another system its row before its first login; whether it has one.
    #[crate::boxed]
    pub async fn introduce(&self, account: &AccountId) -> Result<bool, Error> {
        Ok(self.is_elsewhere(account).await? && self.ensure(account).await?)
    }

    /// The row of an account whose password is not known here; whether it may be used: one that was deleted may not.
    pub(super) async fn ensure(&self, account: &AccountId) -> Result<bool, Error> {
        self.ensure_named(&account.clone().into()).await
    }

    /// Like [`Self::ensure`], and binds a new row to the name.
    pub(super) async fn ensure_named(&self, name: &LoginName) -> Result<bool, Error> {
        let account = &name.id;
        if self.there(account).await? {
            return Ok(true);
        }
        let row = Account {
            name: name.binding(),
            ..without_password(account)
        };
        match self.create_account(&row).await? {
            Created::New => Ok(true),
            // Somebody else was first, or it has been deleted.
            Created::Exists => self.there(account).await,
        }
    }
}
