//! Starting, moving and blocking private contacts.

use crate::crypto::{self, labelled};
use crate::device::names::is_valid_name;
use crate::encoding::{Key, to_hex};
use crate::private::conversation::{Cursor, Draft};
use crate::private::invitation::Offer;
use crate::private::mailbox::{self, Connection, Inbox, Token};
use crate::private::tokens::{self, Spare};
use crate::private::{DAY_MS, Invitation, MailboxHost, history};
use crate::vault::{ContactName, Pairing};
use crate::{Device, Error};

use super::Identity;

/// Keeps the contacts below the vault's size limit.
const CONTACTS_MAX: usize = 300;
const INVITATION_MS: u64 = 7 * DAY_MS;
const TOKENS_PER_REQUEST: usize = 4;
const TOKEN_PERIOD_MS: u64 = 30 * DAY_MS;
/// The low bits of a revision are random, so that two devices do not choose the same one.
const REVISION_STEP: u64 = 1 << 24;

fn checked_name(name: &str) -> Result<String, Error> {
    let name = name.trim();
    is_valid_name(name)
        .then(|| name.to_owned())
        .ok_or(Error::InvalidName)
}

fn new_pairing(identity: &Identity, inbox: Inbox, name: String) -> Pairing {
    let hash = crypto::sha256(&labelled("contact", &inbox.secret.0));
    Pairing {
        id: to_hex(&hash.0[..8], 8, ' '),
        pair: inbox.id,
        master: identity.signer.master,
        generation: identity.generation,
        name: ContactName { version: 0, name },
        inboxes: vec![inbox],
        ..Pairing::default()
    }
}

impl<H: MailboxHost> Device<H> {
    /// Creates an invitation that one account can accept within 7 days. `name` is the user's name for the
    /// contact.
    pub async fn private_invite(&mut self, name: &str) -> Result<Invitation, Error> {
        let name = checked_name(name)?;
        let identity = self.read_identity().await?;
        self.check_contact_limit()?;
        let inbox = self.create_inbox(Some(INVITATION_MS / 1000)).await?;
        let offer = Offer {
            signer: identity.signer,
            account: self.account.clone(),
            generation: identity.generation,
            reader: identity.reader,
            mailbox: inbox.outbox(),
            expires_ms: inbox.created_ms + INVITATION_MS,
        };
        let pairing = Pairing {
            expires_ms: offer.expires_ms,
            ..new_pairing(&identity, inbox, name)
        };
        self.state.vault.readers.add(&pairing);
        self.save_pairing(&pairing.id).await?;
        Ok(Invitation {
            contact: pairing.id,
            text: offer.to_text(&self.olm),
            expires_ms: offer.expires_ms,
        })
    }

    /// Accepts an invitation, and returns the contact's ID. Connects to the cluster that
    /// [`inspect`](crate::private::inspect) names.
    ///
    /// After a transient error the contact may be listed as accepting. Polling or repeating the call finishes
    /// it.
    pub async fn private_accept(&mut self, invitation: &str, name: &str) -> Result<String, Error> {
        let offer = Offer::parse(invitation)?;
        let name = checked_name(name)?;
        let identity = self.read_identity().await?;
        if offer.signer.master == identity.signer.master {
            return Err(Error::OwnInvitation);
        }
        let is_same = |pairing: &&Pairing| {
            let master = pairing.peer.as_ref().map(|peer| peer.master);
            pairing.pair == offer.mailbox.id && master == Some(offer.signer.master)
        };
        let known = self.pairings().find(is_same).map(|pairing| pairing.id.clone());
        let contact = match known {
            Some(contact) => contact,
            None => self.draft(&identity, &offer, name).await?,
        };
        self.finish_acceptance(&contact).await?;
        Ok(contact)
    }

    /// Changes the user's name for a contact.
    pub async fn private_rename(&mut self, contact: &str, name: &str) -> Result<(), Error> {
        let name = checked_name(name)?;
        let version = history::next(self.listed_pairing(contact)?.name.version, self.host.now_ms());
        self.pairing_mut(contact)?.name = ContactName { version, name };
        self.save_pairing(contact).await
    }

    /// Replaces the contact's mailbox with a new one at [`MailboxHost::url`], whose keys a removed device
    /// does not have.
    pub async fn private_move(&mut self, contact: &str) -> Result<(), Error> {
        self.read_identity().await?;
        self.replace_inbox(contact).await?;
        self.save_and_poll(contact).await
    }

    /// Removes a contact or withdraws an invitation, for good. Deletes its mailboxes, and its history on all
    /// devices.
    ///
    /// If a cluster does not respond, polling finishes the deletion.
    pub async fn private_block(&mut self, contact: &str) -> Result<(), Error> {
        let mut pairing = self.pairing(contact)?.clone();
        pairing.block();
        self.state.private.drafts.remove(contact);
        self.state.vault.readers.add(&pairing);
        self.erase_blocked();
        self.conversation(contact).upload_by(0);
        self.save_and_poll(contact).await
    }

    /// Saves a change to the vault, and tries to upload it. Polling retries the upload.
    async fn save_pairing(&mut self, contact: &str) -> Result<(), Error> {
        self.conversation(contact).upload_by(0);
        self.save().await?;
        self.upload_pairings().await.ok();
        Ok(())
    }

    fn check_contact_limit(&self) -> Result<(), Error> {
        if self.pairings().filter(|pairing| !pairing.blocked).count() >= CONTACTS_MAX {
            return Err(Error::TooManyContacts);
        }
        Ok(())
    }

    async fn draft(&mut self, identity: &Identity, offer: &Offer, name: String) -> Result<String, Error> {
        if self.host.now_ms() > offer.expires_ms {
            return Err(Error::ExpiredInvitation);
        }
        self.check_contact_limit()?;
        // No token is spent on a cluster that cannot be reached.
        self.connect(&offer.mailbox.url).await?;
        let inbox = self.create_inbox(None).await?;
        let mut peer = offer.peer();
        let writer = std::mem::replace(&mut peer.outbox.writer, Key(crypto::random()));
        let pairing = Pairing {
            pair: offer.mailbox.id,
            guest: true,
            invitation: Some(writer),
            expires_ms: offer.expires_ms,
            peer: Some(peer),
            ..new_pairing(identity, inbox, name)
        };
        let contact = pairing.id.clone();
        self.state
            .private
            .drafts
            .insert(contact.clone(), Draft { pairing, writer });
        Ok(contact)
    }

    /// Uses the invitation of a draft, if the contact is one.
    pub(super) async fn finish_acceptance(&mut self, contact: &str) -> Result<(), Error> {
        let Some(Draft { pairing, writer }) = self.state.private.drafts.get(contact).cloned() else {
            return Ok(());
        };
        // Only the saved write key can repeat a `put` whose response is lost.
        self.save().await?;
        let Err(error) = self.greet(&pairing, writer).await else {
            self.state.private.drafts.remove(contact);
            self.state.vault.readers.add(&pairing);
            return self.save_pairing(contact).await;
        };
        let is_gone = error.has_cause(mailbox::DELETED) || error.has_cause(mailbox::NOT_FOUND);
        // A mailbox that was restored after its invitation had been used knows only the guest's key.
        let refusal = if error.has_cause(mailbox::INVITATION_USED) || error.has_cause(mailbox::WRONG_KEY) {
            Error::UsedInvitation
        } else if error.has_cause(mailbox::INVITATION_EXPIRED)
            || (is_gone && self.host.now_ms() > pairing.expires_ms)
        {
            Error::ExpiredInvitation
        } else if error.has_cause(mailbox::DELETED) {
            Error::WithdrawnInvitation
        } else {
            return Err(error);
        };
        self.state.private.drafts.remove(contact);
        self.state.private.conversations.remove(contact);
        self.save().await?;
        for inbox in &pairing.inboxes {
            // Otherwise the empty mailbox expires.
            self.delete_inbox(inbox).await.ok();
        }
        Err(refusal)
    }

    pub(super) async fn delete_inbox(&mut self, inbox: &Inbox) -> Result<(), Error> {
        self.private.subscriptions.remove(&inbox.id);
        self.connect(&inbox.url).await?.delete(&self.host, inbox).await
    }

    /// Creates a mailbox that its cluster lacks under the same ID, because the contact may be unable to learn
    /// of another one. Returns false if its token or its invitation has expired.
    pub(super) async fn restore_inbox(&mut self, contact: &str, inbox: &Inbox) -> Result<bool, Error> {
        let pairing = self.pairing(contact)?;
        // Entries that were read since the caller's copy may have named the guest's write key.
        let inbox = pairing
            .inboxes
            .iter()
            .find(|it| it.id == inbox.id)
            .unwrap_or(inbox)
            .clone();
        let is_open = inbox.id == pairing.pair && inbox.writer.is_none();
        let seconds = is_open.then(|| pairing.expires_ms.saturating_sub(self.host.now_ms()) / 1000);
        if inbox.token.is_none() || seconds == Some(0) || self.has_ended(pairing) {
            return Ok(false);
        }
        match self
            .connect(&inbox.url)
            .await?
            .create(&self.host, &inbox, seconds)
            .await
        {
            Err(error) if error.has_cause(mailbox::TOKEN_INVALID) => return Ok(false),
            result => result?,
        }
        self.private.subscriptions.remove(&inbox.id);
        *self.conversation(contact).cursor(&inbox) = Cursor::default();
        Ok(true)
    }

    pub(super) async fn replace_inbox(&mut self, contact: &str) -> Result<(), Error> {
        let last = self.active_pairing(contact)?.revision() | (REVISION_STEP - 1);
        let inbox = Inbox {
            revision: last.saturating_add(1 + u64::from_le_bytes(crypto::random()) % REVISION_STEP),
            ..self.create_inbox(None).await?
        };
        self.pairing_mut(contact)?.add_inbox(&inbox);
        self.conversation(contact).upload_by(0);
        Ok(())
    }

    /// Gets tokens long before their use, so that the time of the request says little about the mailbox.
    pub(super) async fn stock_tokens(&mut self) -> Result<(), Error> {
        let url = self.host.url();
        let period = self.host.now_ms() / TOKEN_PERIOD_MS;
        let spares = &mut self.state.private.spares;
        spares.retain(|spare| spare.url == url && spare.issued_ms / TOKEN_PERIOD_MS == period);
        if spares.len() < TOKENS_PER_REQUEST {
            spares.extend(tokens::request(&self.host, &url, TOKENS_PER_REQUEST).await?);
        }
        Ok(())
    }

    async fn create_inbox(&mut self, invitation_seconds: Option<u64>) -> Result<Inbox, Error> {
        let url = self.host.url();
        let mut connection = self.connect(&url).await?;
        connection.update(&self.host).await?;
        let mut is_retry = false;
        loop {
            let spare = self.take_spare(&url, &connection).await?;
            // A secret must not serve two mailboxes, even after a crash.
            self.save().await?;
            let inbox = Inbox {
                url: url.clone(),
                id: mailbox::id_of(spare.secret),
                secret: spare.secret,
                created_ms: self.host.now_ms(),
                token: Some(Token {
                    period: spare.period,
                    value: spare.token,
                }),
                ..Inbox::default()
            };
            match connection.create(&self.host, &inbox, invitation_seconds).await {
                Err(error) if error.has_cause(mailbox::TOKEN_INVALID) && !is_retry => {
                    self.state.private.spares.clear();
                    is_retry = true;
                }
                result => return result.map(|()| inbox),
            }
        }
    }

    /// Uses only a token of the key that the cluster shows without a login. A key per account would identify
    /// it.
    async fn take_spare(&mut self, url: &str, connection: &Connection) -> Result<Spare, Error> {
        let info = &connection.info;
        let inboxes = self.pairings().flat_map(|pairing| &pairing.inboxes);
        // A state that was restored from a backup can hold a secret that has been used.
        let used: Vec<Key> = inboxes.map(|inbox| inbox.secret).collect();
        let is_usable = |spare: &Spare| {
            (spare.period, spare.key) == (info.period, info.token_key) && !used.contains(&spare.secret)
        };
        let spares = &mut self.state.private.spares;
        spares.retain(is_usable);
        if spares.is_empty() {
            *spares = match tokens::request(&self.host, url, TOKENS_PER_REQUEST).await {
                Err(error) if error.has_cause(mailbox::QUOTA) => tokens::request(&self.host, url, 1).await?,
                result => result?,
            };
        }
        spares.pop().filter(is_usable).ok_or(Error::InvalidResponse)
    }
}
