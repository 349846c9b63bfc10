//! Sends sessions the presence of the colleagues that they watch. See `docs/design/presence.md`.

use super::feed::{PresenceChange, PresenceFeed, Watcher};
use super::watches::{Renewal, Watches};
use crate::access::AccessControl;
use crate::accounts::Accounts;
use crate::error::Error;
use crate::invalidations::AccountInvalidations;
use crate::principal::Principal;
use futures::future::try_join;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::border::account::profile::is_unlisted;
use tim_core::conversation::{Relation, Side};
use tim_core::id::{AccountId, SessionId};
use tim_core::placement;
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::session::Relayed;
use tim_node_runtime::{Runtime, clock};
use tim_store::ADDRESS_CREDENTIAL;
use tim_wire::{Encoding, ErrorCode, Tid, TimPresence, WireStruct as _};

const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);
/// How often the watched accounts that have changed are read again, and how many at a time.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
const RECHECK_BATCH: usize = 200;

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
        let round = self.watches.lock().round();
        let visible = self.visible(&caller.account, named.clone()).await?;
        let renewal = Renewal {
            viewer: &caller.account,
            named: &named,
            visible: &visible,
            round,
        };
        self.watches.lock().renew(session, &renewal, clock::wall_ms());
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
            (is_listed || relations.are_friends()).then(|| account.id.clone())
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

    /// Hides the accounts that become unlisted from the open watches, until the process ends. The journal
    /// reports the change, whichever node or data centre has made it.
    #[crate::boxed]
    pub(crate) async fn follow_listings(&self) {
        let invalidations = AccountInvalidations::listen(&self.runtime);
        Periodic::new(&self.runtime.health, "unlisted people", RECHECK_INTERVAL)
            .run(|| self.recheck(&invalidations))
            .await;
    }

    #[crate::boxed]
    async fn recheck(&self, invalidations: &AccountInvalidations) -> Result<(), Report> {
        let invalidated = invalidations.take();
        let mut due = self.watches.lock().begin_round(&invalidated);
        // In slot order a batch rarely spans databases, so an outage of one does not hold up the others.
        due.sort_by_cached_key(|account| placement::slot(account.as_bytes()));
        let mut result = Ok(());
        for batch in due.chunks(RECHECK_BATCH) {
            if let Err(error) = self.hide_unlisted(batch).await {
                self.watches.lock().recheck_later(batch);
                result = Err(error);
            }
        }
        result
    }

    async fn hide_unlisted(&self, accounts: &[AccountId]) -> Result<(), Report> {
        let rows = self.runtime.databases.find_accounts(accounts).await?;
        for account in rows.iter().filter_map(|row| row.account()) {
            if is_unlisted(&account.profile) {
                self.hide_from_non_friends(&account.id).await?;
            }
        }
        Ok(())
    }

    async fn hide_from_non_friends(&self, account: &AccountId) -> Result<(), Report> {
        let followers = self.watches.lock().followers(account);
        for batch in followers.chunks(RECHECK_BATCH) {
            let (sessions, viewers): (Vec<SessionId>, Vec<AccountId>) = batch.iter().cloned().unzip();
            let relations = self.runtime.databases.relations_with(account, &viewers).await?;
            let mut watches = self.watches.lock();
            for (session, relations) in sessions.into_iter().zip(relations) {
                if !relations.are_friends() && watches.hide(session, account) {
                    self.send(&[session], account, false);
                }
            }
        }
        Ok(())
    }
}
