//! Blind tokens (RFC 9497), which limit how many mailboxes an account creates without revealing which.
//!
//! A token is the pseudorandom function of a mailbox's ID under its period's key. It can create only that
//! mailbox, whose row or tombstone outlives the token, so spent tokens need no table.

use super::Mailboxes;
use super::errors::invalid;
use crate::error::Error;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use tim_catalogue::protocol::{MAILBOX_QUOTA, MAILBOX_TOKEN_INVALID};
use tim_core::id::AccountId;
use tim_core::mailbox::{DAY_SECONDS, MailboxId, PERIOD_DAYS};
use tim_node_runtime::random;
use tim_store::mailbox;
use tim_wire::ErrorCode;
use tim_wire::extension::mailbox::{TOKENS_MAX, TimMailboxTokens};
use voprf::{BlindedElement, Group as _, Ristretto255, VoprfServer};

type Server = VoprfServer<Ristretto255>;

/// The keys of recent periods.
#[derive(Default)]
pub(super) struct TokenKeys(Mutex<BTreeMap<u32, Arc<TokenKey>>>);

impl fmt::Debug for TokenKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("TokenKeys(..)")
    }
}

/// The key of one period.
pub(super) struct TokenKey {
    server: Server,
    pub(super) public: Bytes,
}

/// Gives `voprf` the node's random numbers.
struct Random;

impl rand_voprf::CryptoRng for Random {}

impl rand_voprf::RngCore for Random {
    fn next_u32(&mut self) -> u32 {
        u32::from_be_bytes(random::bytes())
    }

    fn next_u64(&mut self) -> u64 {
        random::number()
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        rand_voprf::impls::fill_bytes_via_next(self, bytes);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), rand_voprf::Error> {
        self.fill_bytes(bytes);
        Ok(())
    }
}

fn failed(_: voprf::Error) -> Error {
    Error::overloaded("the token could not be computed; retry")
}

impl TokenKey {
    /// Returns the evaluated elements and their proof.
    fn evaluate(&self, blinded: &[BlindedElement<Ristretto255>]) -> Result<(Vec<Bytes>, Bytes), Error> {
        let prepared: Vec<_> = self.server.batch_blind_evaluate_prepare(blinded.iter()).collect();
        let batch = (self.server)
            .batch_blind_evaluate_finish::<_, _, Vec<_>>(&mut Random, blinded.iter(), &prepared)
            .map_err(failed)?;
        let evaluated = batch.messages.map(|one| Bytes::copy_from_slice(&one.serialize()));
        Ok((
            evaluated.collect(),
            Bytes::copy_from_slice(&batch.proof.serialize()),
        ))
    }
}

impl Mailboxes {
    /// Runs `mailboxTokens`. It stores only the account's count for the day.
    #[crate::boxed]
    pub async fn issue_tokens(
        &self,
        account: &AccountId,
        blinded: &[Bytes],
    ) -> Result<TimMailboxTokens, Error> {
        self.require_enabled()?;
        let blinded = Some(blinded).filter(|blinded| (1..=TOKENS_MAX).contains(&blinded.len()));
        let decode = |one: &Bytes| BlindedElement::deserialize(one).ok().filter(|_| one.len() == 32);
        let blinded: Vec<BlindedElement<Ristretto255>> = blinded
            .and_then(|blinded| blinded.iter().map(decode).collect())
            .ok_or_else(|| {
                invalid(
                    "blinded",
                    &format!("must be 1 to {TOKENS_MAX} ristretto255 elements"),
                )
            })?;
        let today = self.context().today;
        let remaining = self.spend_quota(account, today, blinded.len() as u32).await?;
        let period = today / PERIOD_DAYS;
        let key = self.token_key(today / PERIOD_DAYS)?;
        let (evaluated, proof) = key.evaluate(&blinded)?;
        Ok(TimMailboxTokens {
            period: period.cast_signed(),
            key: key.public.clone(),
            evaluated,
            proof,
            remaining: remaining.cast_signed(),
        })
    }

    /// Returns what remains of the day's quota.
    async fn spend_quota(&self, account: &AccountId, today: u32, count: u32) -> Result<u32, Error> {
        let limit = self.runtime.config.mailboxes.tokens_per_day;
        let key = [b"mailbox tokens\0", &today.to_be_bytes()[..], account.as_bytes()].concat();
        let midnight_ms = (u64::from(today + 1) * DAY_SECONDS * 1_000).cast_signed();
        let counter = tim_store::expiring_record::Counter {
            id: &key,
            limit,
            expires_ms: midnight_ms,
        };
        let used = self.runtime.databases.count_up(counter, count);
        let left = limit.saturating_sub(used.await?);
        left.checked_sub(count).ok_or_else(|| {
            self.runtime.metrics.limit_reached("mailboxes.tokens_per_day");
            let detail = format!(
                "{left} tokens remain today (mailboxes.tokens_per_day is {limit}); ask for fewer, or retry after midnight UTC"
            );
            Error::refused(ErrorCode::OverEntry, &MAILBOX_QUOTA, detail)
        })
    }

    pub(super) fn check_token(&self, id: &MailboxId, period: u32, token: &[u8]) -> Result<(), Error> {
        // The next period is accepted because another node's clock may be ahead.
        if period.abs_diff(self.context().today / PERIOD_DAYS) <= 1 {
            let expected = self.token_key(period)?.server.evaluate(&id.0).map_err(failed)?;
            if verify_slices_are_equal(&expected, token).is_ok() {
                return Ok(());
            }
        }
        let detail =
            "the token has expired, or is for another mailbox or cluster; get a new one with mailboxTokens";
        Err(Error::refused(ErrorCode::Token, &MAILBOX_TOKEN_INVALID, detail))
    }

    pub(super) fn token_key(&self, period: u32) -> Result<Arc<TokenKey>, Error> {
        let mut keys = self.token_keys.0.lock();
        if let Some(key) = keys.get(&period) {
            return Ok(Arc::clone(key));
        }
        let seed = mailbox::token_seed(self.runtime.databases.store(), period);
        let server = Server::new_from_seed(&seed, b"tim mailbox tokens v1").map_err(failed)?;
        let public = Bytes::copy_from_slice(&Ristretto255::serialize_elem(server.get_public_key()));
        keys.retain(|known, _| known.abs_diff(period) <= 2);
        Ok(Arc::clone(
            keys.entry(period)
                .or_insert(Arc::new(TokenKey { server, public })),
        ))
    }
}
