//! Presence updates, which go to open sessions and are not stored.

pub(crate) mod colleagues;
pub mod feed;
mod recipients;
mod watches;

use crate::access::AccessControl;
use crate::accounts::{Accounts, named_devices};
use crate::chat::Chat;
use crate::content::allow_list;
use crate::error::Error;
use crate::network::Addresses;
use crate::policy::WritePath;
use crate::principal::Principal;
use crate::send::SendPath;
use colleagues::Colleagues;
use feed::PresenceFeed;
use std::sync::Arc;
use tim_config::ProfileField;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::presence::SessionEntry;
use tim_node_runtime::session::Relayed;
use tim_node_runtime::{Runtime, random};
use tim_wire::{Encoding, Tid, TimPresence, WireStruct};

/// The largest encoded presence that a non-friend receives.
const PRESENCE_BYTES_MAX: usize = 8 << 10;

/// The recipients of a user's presence.
#[derive(Debug)]
pub enum Targets {
    Friends,
    Named(Vec<AccountId>),
}

type Found = Vec<(AccountId, Vec<SessionEntry>)>;

/// Sends presence updates to sessions, watchers and other clusters.
#[derive(Debug)]
pub struct Presence {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    access: Arc<AccessControl>,
    addresses: Arc<Addresses>,
    send_path: Arc<SendPath>,
    pub feed: Arc<PresenceFeed>,
    pub(crate) colleagues: Colleagues,
}

impl Presence {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        accounts: &Arc<Accounts>,
        access: &Arc<AccessControl>,
        addresses: &Arc<Addresses>,
        send_path: &Arc<SendPath>,
    ) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            access: Arc::clone(access),
            addresses: Arc::clone(addresses),
            send_path: Arc::clone(send_path),
            colleagues: Colleagues::new(runtime, accounts, access),
            feed: Arc::new(PresenceFeed::new(Arc::clone(runtime))),
        }
    }

    /// Sends a user's presence. An unknown recipient is an error after the others have received it.
    #[crate::boxed]
    pub async fn send_presence(
        &self,
        from: &Principal,
        targets: Targets,
        presence: TimPresence,
    ) -> Result<(), Error> {
        let mut presence =
            allow_list::presence(from, matches!(targets, Targets::Named(_)).then(id), presence);
        let has_text = self.check_text(from, &mut presence).await?;
        let Targets::Named(mut accounts) = targets else {
            return self.send_to_friends(&from.account, &presence, |_| true).await;
        };
        for account in &accounts {
            self.access.check_pair(&from.account, account)?;
        }
        let mut are_all_known = !self.access.has_tenants() || self.keep_known(from, &mut accounts).await?;
        if self.access.limits_reach_of(from) {
            let count = accounts.len();
            accounts = self.access.known_accounts(&from.account, accounts).await?;
            are_all_known &= accounts.len() == count;
        }
        // Like a blocked sender's, an address's presence skips non-friends without an error.
        // So does a large one, and a text that only a shared room would let through.
        if self.addresses.address_of(&from.account).is_some()
            || (has_text && self.access.limits_reach_of(from))
            || presence.encode_payload(Encoding::Thrift).len() > PRESENCE_BYTES_MAX
        {
            let friends = self.accounts.friends_among(&from.account, &accounts).await?;
            accounts.retain(|account| friends.contains(account));
            self.addresses
                .signal_presence(&from.account, &accounts, &presence)
                .await?;
        }
        let found = self.runtime.look_up_all(accounts).await;
        // An account that is online exists.
        let offline = found.iter().filter(|(_, sessions)| sessions.is_empty());
        let offline = offline.map(|(account, _)| account.clone()).collect();
        self.fan_out(found, Some(&from.account), &presence).await?;
        let all_exist = are_all_known && self.accounts.records.all_exist(offline).await?;
        all_exist.then_some(()).ok_or(Error::NoSuchAccount)
    }

    /// Refuses a text that the sender may not show, and returns whether the presence has one. The login's
    /// `resource` and `extend` are free text too, so they go only where a text may go.
    #[crate::boxed]
    async fn check_text(&self, from: &Principal, presence: &mut TimPresence) -> Result<bool, Error> {
        let access = &self.access;
        let allowed = access.require_editable(from, ProfileField::Status);
        let has_text = presence.status.as_ref().is_some_and(|status| !status.is_empty())
            || presence.extend.as_ref().is_some_and(|extend| !extend.is_empty())
            || presence.extra.as_ref().is_some_and(|extra| !extra.is_empty());
        if has_text {
            allowed?;
            self.send_path.moderate_presence(from, presence).await?;
            return Ok(true);
        }
        let needs_moderation = access
            .require_moderation(from, WritePath::Transient)
            .await
            .is_err();
        if allowed.is_err() || needs_moderation || access.limits_reach_of(from) {
            presence.from_tid = Some(Tid {
                termtyp: from.address.termtyp,
                ..Tid::of(from.account.as_str())
            });
        }
        Ok(false)
    }

    /// Removes the accounts that do not exist for the sender's tenant, and returns whether all do.
    #[crate::boxed]
    async fn keep_known(&self, from: &Principal, accounts: &mut Vec<AccountId>) -> Result<bool, Error> {
        let known = self
            .runtime
            .databases
            .accounts_in(from.tenant(), accounts.clone())
            .await?;
        let named = std::mem::replace(accounts, known);
        if named.len() == accounts.len() {
            return Ok(true);
        }
        // Another data centre may have created the others a moment ago.
        for account in named {
            if !accounts.contains(&account) {
                if !self
                    .access
                    .is_within(from.tenant(), &Chat::Peer(account.clone()))
                    .await?
                {
                    return Ok(false);
                }
                accounts.push(account);
            }
        }
        Ok(true)
    }

    /// Sends a presence that an administrator wrote.
    #[crate::boxed]
    pub async fn broadcast_presence(
        &self,
        accounts: Vec<AccountId>,
        presence: &TimPresence,
    ) -> Result<(), Error> {
        let sender = presence
            .from_tid
            .as_ref()
            .and_then(|tid| AccountId::new(&tid.node).ok());
        self.fan_out(
            self.runtime.look_up_all(accounts).await,
            sender.as_ref(),
            presence,
        )
        .await
    }

    /// Notifies an account's friends that its last session has ended, or that it is online after all. Returns
    /// whether that succeeded. Each data centre detects this itself and notifies its own sessions.
    #[crate::boxed]
    pub(crate) async fn send_notice(
        &self,
        account: &AccountId,
        class: Option<DeviceClass>,
        is_online: bool,
    ) -> bool {
        if !is_online && self.addresses.is_online_at_other_host(account).await {
            return true;
        }
        let classes = Vec::from_iter(class.map(|class| (account, class)));
        let class = named_devices::termtyps(&self.runtime, &classes).await.pop();
        let presence = TimPresence {
            id: Some(id()),
            offline: (!is_online).then_some(true),
            from_tid: Some(Tid {
                termtyp: class.map(|class| class.0),
                ..Tid::of(account.as_str())
            }),
            ..TimPresence::default()
        };
        self.send_to_friends(account, &presence, SessionEntry::is_local)
            .await
            .is_ok()
    }

    async fn send_to_friends(
        &self,
        account: &AccountId,
        presence: &TimPresence,
        is_recipient: fn(&SessionEntry) -> bool,
    ) -> Result<(), Error> {
        let friends = self.accounts.friends(account).await?;
        self.addresses
            .signal_presence(account, &friends, presence)
            .await?;
        let mut found = self.runtime.look_up_all(friends).await;
        for (_, sessions) in &mut found {
            sessions.retain(is_recipient);
        }
        // A block ends a friendship, but not one that an external user database defines.
        let may_be_blocked = self.accounts.users.refuse_friends().is_err();
        self.fan_out(found, may_be_blocked.then_some(account), presence)
            .await
    }

    /// Sends one frame per recipient that may receive the presence of `sender`. Skipping the others is not an
    /// error, because some clients exit when a presence fails.
    async fn fan_out(
        &self,
        mut found: Found,
        sender: Option<&AccountId>,
        presence: &TimPresence,
    ) -> Result<(), Error> {
        found.retain(|(_, sessions)| !sessions.is_empty());
        if let Some(sender) = sender {
            let online: Vec<AccountId> = found.iter().map(|(account, _)| account.clone()).collect();
            let permitted = self.permitted_recipients(sender, online).await?;
            found.retain(|(account, _)| permitted.contains(account));
        }
        let mut presence = presence.clone();
        presence.to_list = None;
        for (account, sessions) in found {
            presence.to_tid = Some(Tid::of(account.as_str()));
            let relayed = Relayed::Presence(presence.encode_payload(Encoding::Thrift));
            self.runtime
                .relay(&sessions.into_iter().collect(), &[], &Arc::new(relayed));
        }
        Ok(())
    }
}

fn id() -> i64 {
    i64::try_from(random::number() >> 1).unwrap_or(1)
}
