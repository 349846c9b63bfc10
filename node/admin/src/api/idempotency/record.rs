//! The state of the requests that share an idempotency key. It does no I/O.
//!
//! An attempt claims the key with a lease, which it renews while it runs. After a failure or a crash, a
//! repeat takes the key over.

use serde::{Deserialize, Serialize};
use tim_store::expiring_record::ExpiringRecord;

/// How long a response is kept at most.
pub const KEPT_MS: i64 = 86_400_000;
pub const LEASE_MS: i64 = 15_000;

/// One execution of a request.
#[derive(Debug, Clone, Copy)]
pub struct Attempt {
    /// Random.
    pub id: u64,
    /// A keyed hash of the request's body, which is all that 0.8.0 compares.
    pub body: [u8; 32],
    /// A keyed hash that is the same for every spelling of the request.
    pub meaning: [u8; 32],
}

/// Times are in Unix milliseconds.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    attempt: u64,
    body: [u8; 32],
    /// Absent if 0.8.0 has written it.
    meaning: Option<[u8; 32]>,
    /// When the first attempt began.
    begun_ms: i64,
    lease_end_ms: i64,
    /// Encrypted, in base64.
    response: Option<String>,
}

/// What an attempt finds in a row that it has tried to claim.
#[derive(Debug, PartialEq, Eq)]
pub enum Claim {
    /// It may run. An earlier attempt may have taken effect in part since `begun_ms`.
    Own {
        begun_ms: i64,
    },
    /// Another attempt is running.
    Busy,
    Done {
        response: String,
    },
    /// The key belongs to a different request, which may have taken effect.
    OtherBody,
}

impl Record {
    fn of(row: &ExpiringRecord) -> Option<Self> {
        serde_json::from_slice(&row.value).ok()
    }

    fn is_equal(&self, attempt: Attempt) -> bool {
        self.body == attempt.body || self.meaning == Some(attempt.meaning)
    }

    fn store(&self, row: &mut ExpiringRecord) -> bool {
        // Serialising plain data cannot fail.
        row.value = serde_json::to_vec(self).unwrap_or_default();
        true
    }
}

/// The methods that change a row return whether they did. Each is safe to repeat.
impl Attempt {
    pub fn claim(self, row: &mut ExpiringRecord, now_ms: i64) -> bool {
        let earlier = Record::of(row).filter(|_| row.expires_ms > now_ms);
        let is_taken = |record: &Record| {
            record.response.is_some() || record.lease_end_ms > now_ms || !record.is_equal(self)
        };
        if earlier.as_ref().is_some_and(is_taken) {
            return false;
        }
        row.expires_ms = now_ms + KEPT_MS;
        let record = Record {
            attempt: self.id,
            body: self.body,
            meaning: Some(self.meaning),
            begun_ms: earlier.map_or(now_ms, |record| record.begun_ms),
            lease_end_ms: now_ms + LEASE_MS,
            response: None,
        };
        record.store(row)
    }

    /// Interprets the row after [`Self::claim`].
    pub fn outcome(self, row: &ExpiringRecord) -> Claim {
        let Some(record) = Record::of(row) else {
            return Claim::Busy;
        };
        if !record.is_equal(self) {
            return Claim::OtherBody;
        }
        match record.response {
            Some(response) => Claim::Done { response },
            None if record.attempt == self.id => Claim::Own {
                begun_ms: record.begun_ms,
            },
            None => Claim::Busy,
        }
    }

    /// Sets the end of the lease, unless another attempt has taken over. An end in the past releases the key.
    pub fn lease_until(self, row: &mut ExpiringRecord, lease_end_ms: i64) -> bool {
        let own = Record::of(row).filter(|record| record.attempt == self.id);
        own.is_some_and(|own| Record { lease_end_ms, ..own }.store(row))
    }

    /// Frees the key and lets the row expire, after a refusal that has changed nothing.
    pub fn discard(self, row: &mut ExpiringRecord) -> bool {
        let is_own = self.lease_until(row, 0);
        if is_own {
            row.expires_ms = 0;
        }
        is_own
    }

    /// Keeps the response until `expires_ms` at most, unless another attempt has taken over.
    pub fn finish(self, row: &mut ExpiringRecord, response: &str, expires_ms: i64) -> bool {
        let Some(mut own) = Record::of(row).filter(|record| record.attempt == self.id) else {
            return false;
        };
        own.response = Some(response.to_owned());
        row.expires_ms = row.expires_ms.min(expires_ms);
        own.store(row)
    }
}
