//! A mailbox's entries: a signed envelope, in a box for a reader, padded and sealed with the mailbox's key.

use serde::{Deserialize, Serialize};

use super::history::Item;
use super::mailbox::{Outbox, is_valid_url};
use crate::address::master_of;
use crate::crypto::{self, Address, Document, Olm, Signer, labelled};
use crate::encoding::{Bytes, Key};
use crate::record::Record;
use crate::vault::Peer;

const SIZES: [usize; 3] = [1 << 10, 4 << 10, 16 << 10];
/// The nonce, the length and the tag.
const SEAL_BYTES: usize = 24 + 2 + 16;
const ACCOUNT_BYTES_MAX: usize = 128;
/// Bounds what a contact can add to the vault.
const REMOVED_MAX: usize = 16;

/// An account's generation and the revision of its mailbox.
pub(crate) type Stamp = (u64, u64);

#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope {
    pub signer: Signer,
    pub pair: Key,
    /// What the sender knows of the other side.
    pub knows: Stamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub item: Option<Item>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub card: Option<Card>,
    /// Only to the own devices: the `order` of the last message that the user has read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read: Option<u64>,
}

impl Document for Envelope {
    const PURPOSE: &'static str = "entry";

    fn signing_key(&self) -> Option<Key> {
        self.signer.certified_key()
    }
}

/// The sender's record and mailbox.
#[derive(Serialize, Deserialize)]
pub(crate) struct Card {
    pub record: Bytes,
    pub mailbox: Outbox,
    /// In a guest's first entry: the seed of the write key that replaces the invitation's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<Key>,
}

impl Card {
    /// The record must list the signer, so that a removed device cannot pair a newer record with its own
    /// mailbox.
    pub(crate) fn peer(&self, signer: &Signer) -> Option<Peer> {
        let mut record = Record::open(&self.record.0).filter(|record| record.master == signer.master)?;
        record.signer(signer.device)?;
        let peer = Peer {
            generation: record.generation,
            outbox: self.mailbox.clone(),
            master: record.master,
            account: record.account,
            reader: record.reader,
            removed: record
                .removed
                .split_off(record.removed.len().saturating_sub(REMOVED_MAX)),
        };
        Some(peer).filter(is_valid_peer)
    }
}

/// An account that reads as an address, in any form, must be the signer's.
pub(crate) fn is_valid_peer(peer: &Peer) -> bool {
    peer.account.len() <= ACCOUNT_BYTES_MAX
        && !peer.account.contains(char::is_control)
        && (tim_address::parse(&peer.account).is_err() || master_of(&peer.account) == Some(peer.master))
        && is_valid_url(&peer.outbox.url)
}

/// Returns `None` if the reader has a low-order point, or the envelope fits no size.
pub(crate) fn seal(signed: &[u8], reader: Address, outbox: &Outbox) -> Option<Vec<u8>> {
    // A box names its sender's key, which for a device is public.
    let boxed = Olm::ephemeral().make_box(reader, signed)?;
    let size = SIZES.into_iter().find(|size| boxed.len() + SEAL_BYTES <= *size)?;
    let mut padded = [u16::try_from(boxed.len()).ok()?.to_be_bytes().as_slice(), &boxed].concat();
    padded.resize(size - SEAL_BYTES + 2, 0);
    let nonce: [u8; 24] = crypto::random();
    let sealed = crypto::encrypt(&outbox.seal.0, &nonce, &labelled("seal", &outbox.id.0), &padded);
    Some([nonce.as_slice(), &sealed].concat())
}

/// Returns the box in an entry.
pub(crate) fn unseal(entry: &[u8], outbox: &Outbox) -> Option<Vec<u8>> {
    let (nonce, sealed) = entry.split_first_chunk::<24>()?;
    let padded = crypto::decrypt(&outbox.seal.0, nonce, &labelled("seal", &outbox.id.0), sealed)?;
    let (length, rest) = padded.split_first_chunk::<2>()?;
    Some(rest.get(..usize::from(u16::from_be_bytes(*length)))?.to_vec())
}
