//! Limits wrong passwords per account, whatever the client's address.
//!
//! Everyone shares one meter per account. So that a guesser cannot lock the owner out, each known network and
//! device has a further one. A device ID is no secret, so it is never exempt: it only selects a meter.

use super::Requester;
use super::passwords::PasswordWorkers;
use super::requester::{LoginLimits, Secret};
use crate::error::{Error, Limit};
use crate::limits::KeyedLimiter;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::node::{LOGIN_CALLBACK_FAILS, USER_DATABASE_FAILS};
use tim_core::id::AccountId;
use tim_core::rate::{Meter, Rate, RateLimited};
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::{Runtime, clock};

const KEY: &str = "limits.failed_logins_per_account_per_hour";
/// The most meters that a node keeps, and the most known networks.
const KEYS_MAX: u64 = 100_000;
/// An idle meter has refilled after this time.
const IDLE_TIMEOUT: Duration = Duration::from_hours(1);
/// How long a network stays known after a right password.
const KNOWN_LIFETIME: Duration = Duration::from_hours(30 * 24);
/// How long a new password has its own meter, in milliseconds. The shared one has refilled by then.
const NEW_PASSWORD_MS: i64 = 3_600_000;

/// A digest of a target and an origin, so that its size is fixed.
type Key = [u8; 32];

/// The owner of a password. It need not exist.
#[derive(Debug)]
pub(super) enum Target<'a> {
    /// A built-in account, with the device that the login names.
    Account(&'a AccountId, Option<&'a str>),
    /// A login name of an external user source, with the device that the login names.
    Name(&'a str, Option<&'a str>),
    /// An account whose session confirms its password. Nobody else can use up this meter.
    Session(&'a AccountId),
    /// A user of the console.
    Administrator(&'a str),
}

impl Target<'_> {
    fn key(&self, origin: &str) -> Key {
        let (kind, name) = match self {
            Self::Account(id, _) => ("account", id.as_str().to_owned()),
            // A login query may ignore case and padding.
            Self::Name(name, _) => ("name", name.trim().to_lowercase()),
            Self::Session(id) => ("session", id.as_str().to_owned()),
            Self::Administrator(name) => ("administrator", (*name).to_owned()),
        };
        Sha256::digest(format!("{kind} {} {name} {origin}", name.len())).into()
    }

    fn device(&self) -> Option<(AccountId, &str)> {
        match self {
            Self::Account(id, device) => Some(((*id).clone(), (*device)?)),
            Self::Name(name, device) => Some((AccountId::new(*name).ok()?, (*device)?)),
            Self::Session(_) | Self::Administrator(_) => None,
        }
    }
}

/// Returns whether an error is independent of the password. A refusal by another limit is not, because a
/// cached password passes those.
fn is_outage(error: &Error) -> bool {
    match error {
        Error::Database(_) => true,
        Error::Unavailable(cause, _) => **cause == LOGIN_CALLBACK_FAILS || **cause == USER_DATABASE_FAILS,
        _ => false,
    }
}

/// This node's counts of wrong passwords.
#[derive(Debug)]
pub(super) struct Guesses {
    runtime: Arc<Runtime>,
    workers: Arc<PasswordWorkers>,
    limits: Arc<LoginLimits>,
    meters: KeyedLimiter<Key>,
    known_networks: ExpiringCache<Key, ()>,
}

impl Guesses {
    pub(super) fn new(
        runtime: &Arc<Runtime>,
        workers: &Arc<PasswordWorkers>,
        limits: &Arc<LoginLimits>,
    ) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            workers: Arc::clone(workers),
            limits: Arc::clone(limits),
            meters: KeyedLimiter::until_idle(KEYS_MAX, IDLE_TIMEOUT),
            known_networks: ExpiringCache::new(KEYS_MAX, KNOWN_LIFETIME),
        }
    }

    /// Runs `check`, which returns `None` for a wrong password, if the limit allows it. The attempt counts
    /// until it has succeeded, so concurrent and abandoned ones count too.
    ///
    /// Once the shared meter is empty, every failure gets the same error. So the response does not show
    /// whether the account exists, or knows the network or device.
    pub(super) async fn limit<T>(
        &self,
        target: Target<'_>,
        requester: Requester,
        check: impl Future<Output = Result<Option<T>, Error>>,
    ) -> Result<Option<T>, Error> {
        let value = self.runtime.config.limits.failed_logins_per_account_per_hour;
        let Some(rate) = Rate::per_hour(value) else {
            return check.await;
        };
        let refusal = |too_fast| Limit { key: KEY, value }.exceeded(too_fast, &self.runtime.metrics);
        let network = target.key(&match requester {
            Requester::Client(network) => format!("network {network}"),
            Requester::Administrator => "admin API".to_owned(),
        });
        let (meter, too_fast) = match self.take(target.key("anyone"), &rate) {
            Ok(meter) => (meter, None),
            Err(too_fast) => {
                let Some(meter) = self.take_known(&target, (requester, network), &rate).await else {
                    self.imitate_failure(requester).await;
                    return Err(refusal(too_fast));
                };
                (meter, Some(too_fast))
            }
        };
        let outcome = check.await;
        let is_right = matches!(outcome, Ok(Some(_)));
        if is_right || outcome.as_ref().is_err_and(is_outage) {
            meter.lock().give_back(&rate);
        }
        if is_right {
            self.known_networks.insert(network, ());
        }
        match too_fast {
            Some(too_fast) if !is_right => Err(refusal(too_fast)),
            _ => outcome,
        }
    }

    /// Takes as long, and counts against the address, as a wrong password from a known device.
    async fn imitate_failure(&self, requester: Requester) {
        if self.limits.check_login_limit(requester, Secret::Password).is_ok() {
            _ = self.workers.verify(requester, String::new(), None).await;
            self.limits.count_failed_login(requester, Secret::Password);
        }
    }

    fn take(&self, key: Key, rate: &Rate) -> Result<Arc<Mutex<Meter>>, RateLimited> {
        let meter = self.meters.meter(key);
        meter.lock().take(rate, clock::now())?;
        Ok(meter)
    }

    /// Counts an attempt on the meter of a known network, or else of a known device or a new password.
    async fn take_known(
        &self,
        target: &Target<'_>,
        (requester, network): (Requester, Key),
        rate: &Rate,
    ) -> Option<Arc<Mutex<Meter>>> {
        if (requester == Requester::Administrator || self.known_networks.contains_key(&network))
            && let Ok(meter) = self.take(network, rate)
        {
            return Some(meter);
        }
        if let Some(meter) = self.take_of_device(target, rate).await {
            return Some(meter);
        }
        let Target::Account(id, _) = target else {
            return None;
        };
        // The stored account says so, so a reset lifts the limit on every node.
        let account = self.runtime.databases.find_account(id).await.ok()??;
        if account.revoked_ms < clock::wall_ms() - NEW_PASSWORD_MS {
            return None;
        }
        let origin = format!("password {}", account.password_hash);
        self.take(target.key(&origin), rate).ok()
    }

    async fn take_of_device(&self, target: &Target<'_>, rate: &Rate) -> Option<Arc<Mutex<Meter>>> {
        let (account, device) = target.device()?;
        let devices = self.runtime.databases.device_list(&account).await.ok()?;
        devices.class_of(device)?;
        self.take(target.key(&format!("device {device}")), rate).ok()
    }
}
