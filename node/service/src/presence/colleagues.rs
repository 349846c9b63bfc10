//! Sends sessions the presence of the colleagues that they watch. See `docs/design/presence.md`.

use super::feed::{PresenceChange, PresenceFeed, Watcher};
use super::watches::Watches;
use crate::access::AccessControl;
use crate::accounts::Accounts;
use crate::error::Error;
use crate::principal::Principal;
use futures::future::try_join;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::border::account::profile::is_unlisted;
use tim_core::conversation::{Relation, Side};
use tim_core::id::{AccountId, SessionId};
use tim_node_runtime::session::Relayed;
use tim_node_runtime::{Runtime, clock};
use tim_store::ADDRESS_CREDENTIAL;
use tim_wire::{Encoding, ErrorCode, Tid, TimPresence, WireStruct as _};

const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Colleagues {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    access: Arc<AccessControl>,
    /// Frames are posted under this lock, so that they arrive in the order of the changes.
    watches: Mutex<Watches>,
}

impl Colleagues {
    pub(super) fn new(runtime: &Arc<Runtime>, accounts: &Arc<Accounts>, access: &Arc<AccessControl>) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            access: Arc::clone(access),
            watches: Mutex::default(),
        }
    }

    pub(crate) fn require_enabled(&self, caller: &Principal) -> Result<(), Error> {
        self.accounts
            .refuse_address(&caller.account, "watching presence")?;
        if self
            .runtime
            .config
            .directory_of(caller.tenant().as_str())
            .presence
        {
            return Ok(());
        }
        let detail =
            "only friends see each other's presence (directory.presence): ask an administrator to enable it";
        Err(Error::refused(ErrorCode::Interface, &REFUSED_BY_A_RULE, detail))
    }

    /// Replaces the list of the caller's session, and sends it the states that it lacks. An account that the
    /// caller may not see appears offline.
    #[crate::boxed]
    pub(crate) async fn watch(&self, caller: &Principal, named: Vec<AccountId>) -> Result<(), Error> {
        self.require_enabled(caller)?;
        let session = caller
            .session
            .ok_or_else(|| Error::Invalid("op: watchPresence needs a session".to_owned()))?;
        let visible = self.visible(&caller.account, named.clone()).await?;
        self.watches
            .lock()
            .renew(session, &named, &visible, clock::wall_ms());
        let found = self.runtime.look_up_all(visible).await.into_iter();
        let online = found
            .filter_map(|(account, sessions)| (!sessions.is_empty()).then_some(account))
            .collect();
        let mut watches = self.watches.lock();
        for (account, is_online) in watches.looked_up(session, &online) {
            self.send(&[session], &account, is_online);
        }
        Ok(())
    }

    /// Keeps the local accounts of the viewer's tenant, without blocked ones and unlisted non-friends.
    async fn visible(&self, viewer: &AccountId, named: Vec<AccountId>) -> Result<Vec<AccountId>, Error> {
        let ids = self.access.accounts_for(viewer, named).await?;
        let databases = &self.runtime.databases;
        let (rows, relations) = try_join(
            databases.find_accounts(&ids),
            databases.relations_with(viewer, &ids),
        )
        .await?;
        let shown = rows.iter().zip(relations).filter_map(|(row, relations)| {
            let account = row
                .account()
                .filter(|account| account.password_hash != ADDRESS_CREDENTIAL)?;
            let side = Side::of(viewer, &account.id);
            let both = [side, side.other()].map(|side| relations.get(side));
            let is_listed = !both.contains(&Relation::Blocked) && !is_unlisted(&account.profile);
            (is_listed || both == [Relation::Added; 2]).then(|| account.id.clone())
        });
        Ok(shown.collect())
    }

    fn send(&self, sessions: &[SessionId], account: &AccountId, is_online: bool) {
        let presence = TimPresence {
            id: Some(super::id()),
            offline: (!is_online).then_some(true),
            from_tid: Some(Tid::of(account.as_str())),
            ..TimPresence::default()
        };
        let relayed = Arc::new(Relayed::Presence(presence.encode_payload(Encoding::Thrift)));
        self.runtime
            .relay_to_node(&self.runtime.name, sessions.iter().copied(), &relayed);
    }

    fn forward(&self, change: &PresenceChange) {
        let mut watches = self.watches.lock();
        let sessions = watches.changed(&change.account, change.online);
        if !sessions.is_empty() {
            self.send(&sessions, &change.account, change.online);
        }
    }

    /// Forwards the cluster's changes until the process ends. The next renewal corrects a missed one.
    #[crate::boxed]
    pub(crate) async fn follow(&self, feed: &Arc<PresenceFeed>) {
        let mut watcher = Watcher::new(feed);
        let mut ticks = tokio::time::interval(EXPIRY_INTERVAL);
        loop {
            tokio::select! {
                change = watcher.next() => change.iter().for_each(|change| self.forward(change)),
                _ = ticks.tick() => {
                    self.watches.lock().expire(clock::wall_ms(), |session| self.runtime.sessions.contains(session));
                }
            }
        }
    }
}
