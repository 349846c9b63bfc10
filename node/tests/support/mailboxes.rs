//! Parts of the mailbox protocol, for [`Raw`](super::raw::Raw) clients.

use super::messenger::request;
use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use tim_wire::extension::mailbox::{ID_LABEL, TimMailboxRequest};
use tim_wire::extension::{TimRequest, TimResponse};

/// The random numbers that blind a token.
pub struct Random;

impl rand_voprf::CryptoRng for Random {}

impl rand_voprf::RngCore for Random {
    fn next_u32(&mut self) -> u32 {
        rand::random()
    }

    fn next_u64(&mut self) -> u64 {
        rand::random()
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        rand::fill(bytes);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), rand_voprf::Error> {
        self.fill_bytes(bytes);
        Ok(())
    }
}

pub fn mailbox_id(public_key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(digest(&SHA256, &[ID_LABEL, public_key].concat()).as_ref())
}

/// Returns the error's code, or 0.
pub fn code(response: &TimResponse) -> i32 {
    response.error.as_ref().map_or(0, |error| error.code.unwrap())
}

pub fn with(op: &str, fields: TimMailboxRequest) -> TimRequest {
    TimRequest {
        mailbox: Some(fields),
        ..request(op)
    }
}
