//! The text of an invitation.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde::{Deserialize, Serialize};

use super::entry::is_valid_peer;
use crate::Error;
use crate::crypto::{self, Address, Document, Olm, Signer};
use crate::encoding::Key;
use crate::private::mailbox::Outbox;
use crate::vault::Peer;

const PREFIX: &str = "tim-private:";
const TEXT_BYTES_MAX: usize = 4_096;

/// The signature stops anyone else from combining the inviter's identity with their own reader or mailbox.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Offer {
    pub signer: Signer,
    pub account: String,
    pub generation: u64,
    pub reader: Address,
    pub mailbox: Outbox,
    pub expires_ms: u64,
}

impl Document for Offer {
    const PURPOSE: &'static str = "invitation";

    fn signing_key(&self) -> Option<Key> {
        self.signer.certified_key()
    }
}

impl Offer {
    pub(crate) fn to_text(&self, device: &Olm) -> String {
        format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(device.sign(self)))
    }

    /// Ignores white space, which mail programs insert into long lines.
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let text: String = text.split_whitespace().collect();
        text.strip_prefix(PREFIX)
            .filter(|_| text.len() <= TEXT_BYTES_MAX)
            .and_then(|encoded| BASE64_URL_SAFE_NO_PAD.decode(encoded).ok())
            .and_then(|signed| Self::open(&signed))
            .filter(|offer| is_valid_peer(&offer.peer()))
            .ok_or(Error::DamagedInvitation)
    }

    pub(crate) fn peer(&self) -> Peer {
        Peer {
            generation: self.generation,
            outbox: self.mailbox.clone(),
            master: self.signer.master,
            account: self.account.clone(),
            reader: self.reader,
            removed: Vec::new(),
        }
    }
}

/// What an invitation says about its author.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Inviter {
    /// The account ID. Unless it is a network address, it is only the author's claim.
    pub account: String,
    /// The fingerprint of the identity that has signed the invitation.
    pub fingerprint: String,
    /// The cluster that accepting connects to.
    pub url: String,
    /// When the invitation expires, in Unix milliseconds.
    pub expires_ms: u64,
}

/// Verifies an invitation without a request.
pub fn inspect(invitation: &str) -> Result<Inviter, Error> {
    let offer = Offer::parse(invitation)?;
    Ok(Inviter {
        account: offer.account,
        fingerprint: crypto::fingerprint(offer.signer.master),
        url: offer.mailbox.url,
        expires_ms: offer.expires_ms,
    })
}

/// Returns whether `text` starts like the invitation of a private contact.
#[must_use]
pub fn is_invitation(text: &str) -> bool {
    text.trim_start().starts_with(PREFIX)
}
