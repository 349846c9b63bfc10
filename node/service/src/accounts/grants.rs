//! The access that this node has granted: the security stamp and login token of each of its sessions.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::device::origin::OwnerLogin;
use tim_core::id::{AccountId, DeviceClass, SessionId};
use tim_core::proof::Proof;
use tim_node_runtime::clock;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::random;
use tim_store::SecurityStamp;
use tim_wire::LoginToken;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How many revocations are cached for logins in progress, and for how long: longer than any login takes.
const REVOCATIONS_MAX: u64 = 100_000;
const REVOCATIONS_TTL: Duration = Duration::from_secs(120);

/// The grants of all sessions on this node.
#[derive(Debug)]
pub struct Grants {
    entries: Mutex<HashMap<SessionId, Entry>>,
    /// Tokens of logged-out sessions whose rows still allow resumption, with the time of the logout.
    releases: Mutex<HashMap<SessionId, (LoginToken, Instant)>>,
    /// Notified when `releases` grows.
    pub(super) released: Notify,
    revocations: ExpiringCache<AccountId, Instant>,
}

#[derive(Debug)]
struct Entry {
    account: AccountId,
    stamp: SecurityStamp,
    /// The session is raising the account's stamp itself and must not be logged out for that.
    is_changing_password: bool,
    /// Whether its stamp has been compared since the login. A revocation can overtake a login.
    is_checked: bool,
    /// Whether its stamp is newer than an unconfirmed rewind. In the newer database, the ID may have another
    /// owner.
    is_provisional: bool,
    token: TokenUse,
    proof: Proof,
    /// The class of the device whose ID the login gave.
    named: Option<DeviceClass>,
    basis: Option<Box<Basis>>,
}

/// The access from which the session of an address derives.
#[derive(Debug, Clone)]
pub(super) enum Basis {
    Owner {
        owner: AccountId,
        login: OwnerLogin,
    },
    /// The recorded login that a guest's credential names, in Unix milliseconds.
    Standby {
        class: DeviceClass,
        login_ms: i64,
    },
}

#[derive(Debug, Clone, Copy)]
pub(super) enum TokenUse {
    /// The session has no resumable token.
    None,
    /// The write that makes the session the token's holder is in progress.
    Claiming,
    Held(LoginToken),
}

/// One session's entry. Dropping it without [`Grant::log_out`] leaves the session resumable.
#[derive(Debug)]
pub struct Grant {
    grants: Arc<Grants>,
    session: SessionId,
}

impl Default for Grants {
    fn default() -> Self {
        Self {
            entries: Mutex::default(),
            releases: Mutex::default(),
            released: Notify::new(),
            revocations: ExpiringCache::new(REVOCATIONS_MAX, REVOCATIONS_TTL),
        }
    }
}

impl Grants {
    /// Registers a new session.
    pub(super) fn grant(
        self: &Arc<Self>,
        account: AccountId,
        stamp: SecurityStamp,
        proof: Proof,
        named: Option<DeviceClass>,
        basis: Option<Basis>,
    ) -> Grant {
        let session = random::session_id();
        let entry = Entry {
            account,
            stamp,
            is_changing_password: false,
            is_checked: false,
            is_provisional: false,
            token: TokenUse::None,
            proof,
            named,
            basis: basis.map(Box::new),
        };
        self.entries.lock().insert(session, entry);
        Grant {
            grants: Arc::clone(self),
            session,
        }
    }

    /// Returns the sessions that are unchecked or whose account is due, and counts them as checked.
    pub(super) fn take_due(&self, is_due: impl Fn(&AccountId) -> bool) -> Vec<(SessionId, AccountId)> {
        let mut due = Vec::new();
        for (session, entry) in self.entries.lock().iter_mut() {
            if !std::mem::replace(&mut entry.is_checked, true) || is_due(&entry.account) {
                due.push((*session, entry.account.clone()));
            }
        }
        due
    }

    pub(super) fn mark_provisional(&self, grant: &Grant) {
        if let Some(entry) = self.entries.lock().get_mut(&grant.session) {
            entry.is_provisional = true;
        }
    }

    pub(super) fn provisional(&self) -> Vec<SessionId> {
        let entries = self.entries.lock();
        let marked = entries.iter().filter(|(_, entry)| entry.is_provisional);
        marked.map(|(session, _)| *session).collect()
    }

    /// Makes sessions due again after a failed check.
    pub(super) fn postpone(&self, sessions: &[(SessionId, AccountId)]) {
        let mut entries = self.entries.lock();
        for (session, _) in sessions {
            if let Some(entry) = entries.get_mut(session) {
                entry.is_checked = false;
            }
        }
    }

    /// Returns the stamp under which a session was granted.
    pub(super) fn stamp(&self, session: SessionId) -> Option<SecurityStamp> {
        self.entries.lock().get(&session).map(|entry| entry.stamp)
    }

    /// Returns a session's stamp, its proof, and whether it has named its device.
    pub(super) fn login(&self, session: SessionId) -> Option<(SecurityStamp, Proof, bool)> {
        let entries = self.entries.lock();
        entries
            .get(&session)
            .map(|entry| (entry.stamp, entry.proof, entry.named.is_some()))
    }

    /// Returns the basis of an address's session.
    pub(super) fn basis(&self, session: SessionId) -> Option<Basis> {
        self.entries.lock().get(&session)?.basis.as_deref().cloned()
    }

    /// Returns the class of a session that has named its device.
    pub(super) fn named_class(&self, session: SessionId) -> Option<DeviceClass> {
        self.entries.lock().get(&session)?.named
    }

    /// Returns whether a session was granted under an older stamp than its account's `current` one.
    pub(super) fn is_revoked(&self, session: SessionId, current: SecurityStamp) -> bool {
        let entries = self.entries.lock();
        let entry = entries.get(&session);
        entry.is_some_and(|entry| entry.stamp < current && !entry.is_changing_password)
    }

    /// Exempts a session from [`Self::is_revoked`] until [`Self::end_password_change`].
    pub(super) fn begin_password_change(&self, session: SessionId) {
        if let Some(entry) = self.entries.lock().get_mut(&session) {
            entry.is_changing_password = true;
        }
    }

    /// Moves the session to the stamp that its change produced, if the change succeeded.
    pub(super) fn end_password_change(&self, session: SessionId, stamp: Option<SecurityStamp>) {
        if let Some(entry) = self.entries.lock().get_mut(&session) {
            entry.is_changing_password = false;
            entry.is_checked = false;
            if let Some(stamp) = stamp {
                entry.stamp = stamp;
                entry.proof = Proof::Password;
            }
        }
    }

    /// Records a revocation for the logins that are in progress.
    pub(super) fn note_revocation(&self, account: &AccountId) {
        self.revocations.insert(account.clone(), clock::ordered_now());
    }

    /// Returns whether this node learned of a revocation after a login began.
    pub fn was_revoked_since(&self, account: &AccountId, begun: Instant) -> bool {
        self.revocations.get(account).is_some_and(|noted| noted >= begun)
    }

    /// Returns whether a session has a token that no other login may use. This starts before the session
    /// opens and lasts until its logout is stored.
    pub fn holds_token(&self, session: SessionId) -> bool {
        // In this order: a logout adds the release before it removes the entry.
        let token = self.entries.lock().get(&session).map(|entry| entry.token);
        matches!(token, Some(TokenUse::Claiming | TokenUse::Held(_)))
            || self.releases.lock().contains_key(&session)
    }

    /// Returns the tokens of open sessions.
    pub(super) fn held_tokens(&self) -> Vec<(LoginToken, SessionId)> {
        let entries = self.entries.lock();
        let held = entries.iter().filter_map(|(session, entry)| match entry.token {
            TokenUse::Held(token) => Some((token, *session)),
            TokenUse::None | TokenUse::Claiming => None,
        });
        held.collect()
    }

    /// Returns the logouts that are not stored yet. Drops those older than `lease`, whose rows have expired
    /// anyway.
    pub(super) fn pending_releases(&self, lease: Duration) -> Vec<(LoginToken, SessionId)> {
        let mut releases = self.releases.lock();
        releases.retain(|_, (_, since)| since.elapsed() <= lease);
        let pending = releases.iter();
        pending.map(|(session, (token, _))| (*token, *session)).collect()
    }

    /// Records that a session's logout is stored.
    pub(super) fn finish_release(&self, session: SessionId) {
        self.releases.lock().remove(&session);
    }
}

impl Grant {
    pub fn session(&self) -> SessionId {
        self.session
    }

    pub(super) fn set_token(&self, token: TokenUse) {
        if let Some(entry) = self.grants.entries.lock().get_mut(&self.session) {
            entry.token = token;
        }
    }

    /// Ends the session for good: its token cannot resume it.
    pub fn log_out(self) {
        let token = self
            .grants
            .entries
            .lock()
            .get(&self.session)
            .map(|entry| entry.token);
        if let Some(TokenUse::Held(token)) = token {
            self.grants
                .releases
                .lock()
                .insert(self.session, (token, Instant::now()));
            self.grants.released.notify_one();
        }
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.grants.entries.lock().remove(&self.session);
    }
}
