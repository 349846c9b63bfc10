//! Schedules the checks of sign-ons: at each login, and for as long as its session is open.

use super::provider::Provider;
use super::recheck::{RETRY_MS, State};
use super::{SignOn, inquiry};
use crate::error::Error;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::node::PROVIDER_FAILS;
use tim_core::device::credential::TokenDigest;
use tim_core::device::sign_on::Turn;
use tim_core::id::{AccountId, SessionId};
use tim_node_runtime::session::{CloseReason, Input};
use tim_node_runtime::{clock, random};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

const TICK: Duration = Duration::from_secs(1);
/// A session's sign-on is read at least this often, in case its node has missed the end.
const READ_INTERVAL_MS: i64 = 240_000;
/// A login treats a longer check as an outage.
const LOGIN_WAIT: Duration = Duration::from_secs(5);
/// How often a login looks for the result of another node's check.
pub(super) const POLL: Duration = Duration::from_millis(250);
/// A check that starts at a session's deadline has this long to read a later confirmation.
const LAST_READ_MS: i64 = 3_000;

/// The sign-on on which a session depends.
#[derive(Debug, Clone)]
pub(crate) struct SignedOn {
    pub(super) account: AccountId,
    pub(super) digest: TokenDigest,
    pub(super) provider: Arc<Provider>,
    /// When the session closes unless its sign-on is read again, in Unix milliseconds.
    deadline_ms: i64,
    /// When its provider is to be asked, in Unix milliseconds.
    due_ms: i64,
}

impl SignedOn {
    pub(super) fn new(account: AccountId, digest: TokenDigest, provider: &Arc<Provider>) -> Self {
        Self {
            account,
            digest,
            provider: Arc::clone(provider),
            deadline_ms: 0,
            due_ms: 0,
        }
    }

    fn record_read(&mut self, state: &State) {
        // This also limits a sign-on whose provider is never asked.
        let unread_ms = (clock::wall_ms() + READ_INTERVAL_MS)
            .saturating_add_unsigned(self.provider.config.outage_seconds * 1_000);
        self.deadline_ms = state.trusted_until_ms().min(state.expires_ms).min(unread_ms);
        self.due_ms = next_ms(state, RETRY_MS);
    }

    /// Returns when it must be confirmed again, in Unix milliseconds.
    pub(in crate::accounts) fn next_check_ms(&self) -> i64 {
        self.due_ms.min(self.deadline_ms)
    }
}

/// A login's check. It runs as a task, because the login ends if its client disconnects.
#[derive(Debug)]
struct Check {
    signed_on: SignedOn,
    /// Bounds the queue.
    permit: OwnedSemaphorePermit,
    done: oneshot::Sender<()>,
}

#[derive(Debug)]
pub(crate) struct Watch {
    sessions: Mutex<BTreeMap<(Instant, SessionId), SignedOn>>,
    checks: mpsc::UnboundedSender<Check>,
    queued: tokio::sync::Mutex<mpsc::UnboundedReceiver<Check>>,
}

impl Watch {
    pub(in crate::accounts) fn new() -> Self {
        let (checks, queued) = mpsc::unbounded_channel();
        Self {
            sessions: Mutex::default(),
            checks,
            queued: tokio::sync::Mutex::new(queued),
        }
    }

    /// Watches a new session. The first check comes soon, because the sign-on may have ended during the
    /// login.
    pub(crate) fn add(&self, session: SessionId, signed_on: SignedOn) {
        self.schedule(session, signed_on, TICK);
    }

    fn schedule(&self, session: SessionId, signed_on: SignedOn, wait: Duration) {
        self.sessions
            .lock()
            .insert((Instant::now() + wait, session), signed_on);
    }

    /// Queues a check that nobody waits for, unless the provider has too many.
    pub(super) fn check_soon(&self, signed_on: SignedOn) {
        if let Ok(permit) = Arc::clone(&signed_on.provider.checks).try_acquire_owned() {
            _ = self.checks.send(Check {
                signed_on,
                permit,
                done: oneshot::channel().0,
            });
        }
    }

    /// Returns up to `limit` matching sign-ons. Those with the latest next check, and so the latest
    /// confirmation, come first.
    pub(super) fn find(&self, limit: usize, matches: &dyn Fn(&SignedOn) -> bool) -> Vec<SignedOn> {
        let sessions = self.sessions.lock();
        sessions
            .values()
            .rev()
            .filter(|one| matches(one))
            .take(limit)
            .cloned()
            .collect()
    }

    fn take_due(&self) -> Option<(SessionId, SignedOn)> {
        let mut sessions = self.sessions.lock();
        let first = sessions
            .first_entry()
            .filter(|first| first.key().0 <= Instant::now())?;
        let ((_, session), signed_on) = first.remove_entry();
        Some((session, signed_on))
    }
}

impl SignOn {
    /// Admits the login of a verified credential, after asking the provider if that is due.
    pub(in crate::accounts) async fn confirm(
        &self,
        account: &AccountId,
        token: &str,
    ) -> Result<SignedOn, Error> {
        self.confirm_digest(account, Sha256::digest(token).into()).await
    }

    /// [`Self::confirm`] for the hash of a credential.
    #[crate::boxed]
    pub(in crate::accounts) async fn confirm_digest(
        &self,
        account: &AccountId,
        digest: TokenDigest,
    ) -> Result<SignedOn, Error> {
        let mut state = self.state(account, &digest).await?.ok_or(Error::WrongToken)?;
        let mut signed_on = SignedOn::new(account.clone(), digest, &state.provider);
        let deadline = Instant::now() + LOGIN_WAIT;
        // The first check may only find that another data centre has a newer refresh token.
        let mut checks_left = 2;
        while Instant::now() < deadline {
            match state.turn() {
                Turn::Now if checks_left > 0 => {
                    checks_left -= 1;
                    _ = tokio::time::timeout_at(deadline, self.queue_check(signed_on.clone())).await;
                }
                Turn::Taken => tokio::time::sleep(POLL).await,
                Turn::Now | Turn::At(_) => break,
            }
            state = self.state(account, &digest).await?.ok_or(Error::WrongToken)?;
        }
        if state.trusted_until_ms() <= clock::wall_ms() {
            let detail = "the sign-on provider cannot confirm the user now; try again later";
            return Err(Error::Unavailable(&PROVIDER_FAILS, detail.to_owned()));
        }
        signed_on.record_read(&state);
        Ok(signed_on)
    }

    async fn queue_check(&self, signed_on: SignedOn) -> Option<()> {
        let permit = Arc::clone(&signed_on.provider.checks)
            .acquire_owned()
            .await
            .ok()?;
        let (done, finished) = oneshot::channel();
        self.watch
            .checks
            .send(Check {
                signed_on,
                permit,
                done,
            })
            .ok()?;
        finished.await.ok()
    }
}

/// Runs the checks until the process ends.
#[crate::boxed]
pub async fn follow(sign_on: Arc<SignOn>) {
    let watch = &sign_on.watch;
    let mut queued = watch.queued.lock().await;
    let mut tasks = JoinSet::new();
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(check) = queued.recv() => {
                tasks.spawn(check_login(Arc::clone(&sign_on), check));
            }
            _ = ticks.tick(), if !sign_on.providers.all.is_empty() => {
                while let Some((session, signed_on)) = watch.take_due() {
                    tasks.spawn(check_session(Arc::clone(&sign_on), session, signed_on));
                }
                for provider in &sign_on.providers.all {
                    for queued in provider.inquiries.take_queued() {
                        tasks.spawn(inquiry::run(Arc::clone(&sign_on), queued));
                    }
                }
            }
            Some(_) = tasks.join_next() => {}
        }
    }
}

#[crate::boxed]
async fn check_login(sign_on: Arc<SignOn>, check: Check) {
    let Check {
        signed_on,
        permit,
        done,
    } = check;
    // The login reads the result itself.
    _ = sign_on.recheck(&signed_on).await;
    drop(permit);
    _ = done.send(());
}

#[crate::boxed]
async fn check_session(sign_on: Arc<SignOn>, session: SessionId, mut signed_on: SignedOn) {
    if sign_on.grants.stamp(session).is_none() {
        return;
    }
    let post = |input: Input| _ = sign_on.runtime.sessions.post(session, input);
    let checked = {
        let mut check = std::pin::pin!(async {
            let _permit = signed_on.provider.checks.acquire().await;
            sign_on.recheck(&signed_on).await
        });
        let left_ms = (signed_on.deadline_ms - clock::wall_ms()).max(LAST_READ_MS);
        match tokio::time::timeout(Duration::from_millis(left_ms.cast_unsigned()), &mut check).await {
            Ok(checked) => checked,
            // A stalled check must not keep the session open, but may still have a refresh token to store.
            Err(_) => {
                post(Input::Close(CloseReason::TryLater));
                check.await
            }
        }
    };
    let mut wait_ms = random::jittered_ms(RETRY_MS.cast_unsigned() / 2).cast_signed();
    match &checked {
        Ok(None) => {}
        Ok(Some(state)) => {
            signed_on.record_read(state);
            wait_ms = next_ms(state, wait_ms) - clock::wall_ms();
        }
        Err(error) => tracing::debug!(%error, "the check of a sign-on is postponed"),
    }
    match (checked, signed_on.deadline_ms - clock::wall_ms()) {
        (Ok(None), _) => post(Input::LogOut),
        (_, ..=0) => post(Input::Close(CloseReason::TryLater)),
        (_, left_ms) => wait_ms = wait_ms.min(left_ms),
    }
    // Also after a logout, which a session that is still opening would miss.
    let wait = Duration::from_millis(wait_ms.clamp(1, READ_INTERVAL_MS).cast_unsigned());
    sign_on.watch.schedule(session, signed_on, wait);
}

fn next_ms(state: &State, retry_ms: i64) -> i64 {
    match state.turn() {
        Turn::At(due_ms) => due_ms,
        Turn::Now | Turn::Taken => clock::wall_ms() + retry_ms.min(state.provider.due_after_ms()),
    }
}
