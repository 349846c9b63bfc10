//! The founder's signed list of a room's members.

use std::mem::take;

use serde::{Deserialize, Serialize};

use crate::crypto::{Address, Document, Olm, Signer};
use crate::encoding::{Bytes, Key};

/// With 1,000 members, keeps a list below the server's 256 KiB.
const FORMER_MAX: usize = 2_000;
/// The server's limit.
const SIGNED_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MemberList {
    pub signer: Signer,
    pub room: String,
    pub version: u64,
    pub members: Vec<Entry>,
    #[serde(default)]
    pub former: Vec<Entry>,
    /// The last signed list of an earlier identity, or one that the founder could not trust. Each member
    /// verifies it.
    ///
    /// Empty if that list is missing. Older clients keep this mark, but would drop a field of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<Bytes>,
    /// The readers of the members that are addresses, for senders that cannot reach their hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readers: Vec<ListedReader>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ListedReader {
    pub account: String,
    pub generation: u64,
    pub reader: Address,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub account: String,
    pub master: Key,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Membership {
    Current,
    Former,
}

impl Document for MemberList {
    const PURPOSE: &'static str = "members";

    fn signing_key(&self) -> Option<Key> {
        self.signer.certified_key()
    }
}

impl MemberList {
    pub(crate) fn new(signer: Signer, room: &str) -> Self {
        Self {
            signer,
            room: room.to_owned(),
            version: 1,
            members: Vec::new(),
            former: Vec::new(),
            previous: None,
            readers: Vec::new(),
        }
    }

    /// Signs the list, without the optional parts that exceed the server's limit.
    pub(crate) fn sign_to_fit(&mut self, device: &Olm) -> Vec<u8> {
        loop {
            let signed = device.sign(self);
            if signed.len() <= SIGNED_BYTES_MAX
                || (take(&mut self.readers).is_empty()
                    && self
                        .previous
                        .as_mut()
                        .is_none_or(|list| take(&mut list.0).is_empty()))
            {
                return signed;
            }
        }
    }

    /// Returns this list and its predecessors, newest first. The caller decides whether to trust each signer.
    pub(crate) fn lineage(&self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self.clone()), |list| {
            Self::open(&list.previous.as_ref()?.0).filter(|previous| previous.room == list.room)
        })
    }

    /// Adds the accounts that only `other` lists, as former members.
    pub(crate) fn add_former(&mut self, other: Self) {
        for entry in other.members.into_iter().chain(other.former) {
            if self.membership(&entry.account, entry.master).is_none() {
                self.former.push(entry);
            }
        }
    }

    /// Returns the entries of `others` that neither this list nor its predecessors have.
    pub(crate) fn missing_from(&self, others: impl Iterator<Item = Self>) -> Vec<Entry> {
        let entries = |list: Self| list.members.into_iter().chain(list.former);
        let mut known: Vec<Entry> = self.lineage().flat_map(entries).collect();
        let count = known.len();
        for entry in others.flat_map(entries) {
            if !known.contains(&entry) {
                known.push(entry);
            }
        }
        known.split_off(count)
    }

    /// Whether it names every account that was ever a member.
    pub(crate) const fn is_complete(&self) -> bool {
        self.previous.is_none() && self.former.len() < FORMER_MAX
    }

    pub(crate) fn master_of(&self, account: &str) -> Option<Key> {
        self.members
            .iter()
            .find(|entry| entry.account == account)
            .map(|entry| entry.master)
    }

    pub(crate) fn signer_account(&self) -> Option<&str> {
        self.members
            .iter()
            .find(|entry| entry.master == self.signer.master)
            .map(|entry| entry.account.as_str())
    }

    pub(crate) fn membership(&self, account: &str, master: Key) -> Option<Membership> {
        let matches = |entry: &Entry| entry.master == master && entry.account == account;
        if self.members.iter().any(matches) {
            Some(Membership::Current)
        } else {
            self.former.iter().any(matches).then_some(Membership::Former)
        }
    }

    /// Adds `admitted`, and moves their earlier masters and the other accounts that are not `present` to
    /// `former`. Returns whether that changed the list.
    pub(crate) fn update(&mut self, present: &[String], admitted: &[Entry]) -> bool {
        let mut changed = false;
        for entry in take(&mut self.members) {
            let stays = match admitted.iter().find(|new| new.account == entry.account) {
                Some(new) => new.master == entry.master,
                None => present.contains(&entry.account),
            };
            changed |= !stays;
            if stays {
                self.members.push(entry)
            } else {
                self.former.push(entry)
            }
        }
        for entry in admitted {
            if !self.members.contains(entry) {
                self.former.retain(|former| former != entry);
                self.members.push(entry.clone());
                changed = true;
            }
        }
        self.former.drain(..self.former.len().saturating_sub(FORMER_MAX));
        changed
    }
}
