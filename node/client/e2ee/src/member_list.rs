//! The founder's signed list of a room's members.

use serde::{Deserialize, Serialize};

use crate::crypto::{Document, Signer};
use crate::encoding::Key;

/// With 1,000 members, keeps a list below the server's 256 KiB.
const FORMER_MAX: usize = 2_000;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MemberList {
    pub signer: Signer,
    pub room: String,
    pub version: u64,
    pub members: Vec<Entry>,
    #[serde(default)]
    pub former: Vec<Entry>,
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

    /// Adds `admitted`, and moves their earlier masters and the other accounts that are not `present` to `former`.
    /// Returns whether that changed the list.
    pub(crate) fn update(&mut self, present: &[String], admitted: &[Entry]) -> bool {
        let mut changed = false;
        for entry in std::mem::take(&mut self.members) {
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
