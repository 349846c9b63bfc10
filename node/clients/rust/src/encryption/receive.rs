//! Decrypts deliveries and history.

use std::collections::HashMap;

use tim_e2ee::{Decrypted, Device, Host, Incoming, Kind, State};
use tim_wire::TimMessage;
use tim_wire::extension::{TimHistoryItem, TimReaction, TimRequest, TimResponse};

use super::twins::{self, Named, ReadMids};
use super::{Encryption, Error, host, message};
use crate::messenger::{Chat, Fetcher, HistoryOptions, HistoryPage};

/// A decrypted message, or why this device cannot decrypt it.
type Outcome = Result<Decrypted, String>;

impl Encryption {
    /// Like [`Client::history_page`](crate::Client::history_page), but decrypts, and retries after transient
    /// failures. It works in plain conversations too. Unreadable reactions are left out.
    ///
    /// # Errors
    /// A request fails. An unreadable message is not an error.
    pub async fn history_page(
        &self,
        chat: &Chat,
        before: Option<i64>,
        limit: u32,
    ) -> Result<HistoryPage, Error> {
        let options = HistoryOptions {
            before,
            ..HistoryOptions::default()
        };
        self.history_with(chat, limit, options).await
    }

    /// Like [`Client::history_after`](crate::Client::history_after), but decrypts.
    ///
    /// # Errors
    /// As [`Self::history_page`].
    pub async fn history_after(&self, chat: &Chat, mid: i64, limit: u32) -> Result<HistoryPage, Error> {
        let options = HistoryOptions {
            after: Some(mid),
            ..HistoryOptions::default()
        };
        self.history_with(chat, limit, options).await
    }

    /// Like [`Client::history_with`](crate::Client::history_with), but decrypts.
    ///
    /// # Errors
    /// As [`Self::history_page`].
    pub async fn history_with(
        &self,
        chat: &Chat,
        limit: u32,
        options: HistoryOptions,
    ) -> Result<HistoryPage, Error> {
        self.page(chat, &options.request(chat, limit)).await
    }

    /// Like [`Client::pins`](crate::Client::pins), but decrypts.
    ///
    /// # Errors
    /// As [`Self::history_page`].
    pub async fn pins(&self, chat: &Chat) -> Result<Vec<TimHistoryItem>, Error> {
        let pinned = self.client().pins(chat).await?;
        self.decrypt_items(chat, pinned).await
    }

    /// Retries after transient failures.
    pub(super) async fn call(&self, request: &TimRequest) -> Result<TimResponse, Error> {
        let retries = host::Retries::new();
        Ok(host::call(self.client(), &self.0.requests, request, retries).await?)
    }

    async fn page(&self, chat: &Chat, request: &TimRequest) -> Result<HistoryPage, Error> {
        let TimResponse { messages, more, .. } = self.call(request).await?;
        Ok(HistoryPage {
            messages: self.decrypt_items(chat, messages.unwrap_or_default()).await?,
            more: more == Some(true),
        })
    }

    pub(super) async fn decrypt_items(
        &self,
        chat: &Chat,
        mut messages: Vec<TimHistoryItem>,
    ) -> Result<Vec<TimHistoryItem>, Error> {
        let batch = history_batch(&mut messages, self.client().node());
        let named = twins::named(messages.iter().map(|item| &item.message));
        let outcomes = self.decrypt(chat, &batch, false, Some(&named)).await?;
        apply_history(&mut messages, outcomes, self.0.keeps_udtype);
        Ok(messages)
    }

    /// Returns the decrypted message `mid`, unless it is erased or hidden from this account.
    ///
    /// # Errors
    /// As [`Self::history_page`].
    pub async fn fetch_message(&self, chat: &Chat, mid: i64) -> Result<Option<TimHistoryItem>, Error> {
        let page = self.history_page(chat, Some(mid.saturating_add(1)), 1).await?;
        let mut items = page.messages.into_iter();
        Ok(items.find(|item| item.message.mid == Some(mid)))
    }

    /// Decrypts the messages of a delivery, or none of them if it fails.
    pub(super) async fn decrypt_delivery(
        &self,
        messages: &mut [TimMessage],
        live: bool,
    ) -> Result<(), Error> {
        let me = self.client().node();
        let mut batches = HashMap::<Chat, (Vec<usize>, Vec<Incoming>)>::new();
        for (index, message) in messages.iter_mut().enumerate() {
            if let (Some(incoming), Some(chat)) =
                (message::incoming(message, me), Chat::of_message(message, me))
            {
                let (indexes, batch) = batches.entry(chat).or_default();
                indexes.push(index);
                batch.push(incoming);
            }
        }
        let mut outcomes = Vec::new();
        for (chat, (indexes, batch)) in batches {
            outcomes.extend(
                indexes
                    .into_iter()
                    .zip(self.decrypt(&chat, &batch, live, None).await?),
            );
        }
        for (index, outcome) in outcomes {
            apply(&mut messages[index], outcome, self.0.keeps_udtype);
        }
        Ok(())
    }

    /// Returns one outcome per input, and fails only if a retry may succeed. Only history has `twins`.
    #[tim_macros::boxed]
    async fn decrypt(
        &self,
        chat: &Chat,
        batch: &[Incoming],
        live: bool,
        twins: Option<&Named>,
    ) -> Result<Vec<Outcome>, Error> {
        let mut device = self.device().await;
        let mut read = self.0.read_mids.lock().await;
        let chat = chat.into();
        let result = match twins {
            Some(named) => decrypt_history(&mut device, &chat, batch, named, &read).await,
            None => device.decrypt(&chat, batch, live).await,
        };
        if let (Ok(results), true) = (&result, tim_e2ee::network::is_address(self.client().node())) {
            read.note(batch, results);
        }
        outcomes_of(batch, result, !device.known_encrypted(&chat))
    }
}

/// Decrypts a page, and tries what is unreadable as its [twin](twins).
async fn decrypt_history(
    device: &mut Device<impl Host>,
    chat: &tim_e2ee::Chat,
    batch: &[Incoming],
    named: &Named,
    read: &ReadMids,
) -> Result<Vec<Decrypted>, tim_e2ee::Error> {
    let mut results = device.decrypt(chat, batch, false).await?;
    let (indexes, retries): (Vec<_>, Vec<_>) =
        twins::retries(batch, &results, named, read).into_iter().unzip();
    if !retries.is_empty() {
        let retried = Box::pin(device.decrypt(chat, &retries, false)).await?;
        for (index, result) in indexes.into_iter().zip(retried) {
            if matches!(result, Decrypted::Content { .. }) {
                results[index] = result;
            }
        }
    }
    Ok(results)
}

impl Fetcher {
    /// Decrypts history as [`Encryption::history_page`] does. `state` is the device's saved [`State`], such
    /// as the content of a [`DeviceStore`](super::DeviceStore)'s file. Neither it nor the server's keys are
    /// changed.
    ///
    /// # Errors
    /// The state is damaged or of another account, or a request fails. An unreadable message is not an error.
    pub async fn decrypt(
        &self,
        account: &str,
        state: &[u8],
        chat: &Chat,
        mut messages: Vec<TimHistoryItem>,
    ) -> Result<Vec<TimHistoryItem>, Error> {
        let mut device = Box::new(Device::new(self.clone(), account, State::parse(state)?)?);
        let batch = history_batch(&mut messages, account);
        let chat = tim_e2ee::Chat::from(chat);
        let named = twins::named(messages.iter().map(|item| &item.message));
        let result = decrypt_history(&mut *device, &chat, &batch, &named, &ReadMids::default()).await;
        let outcomes = outcomes_of(&batch, result, !device.known_encrypted(&chat))?;
        apply_history(&mut messages, outcomes, false);
        Ok(messages)
    }
}

/// Turns a permanent error into one outcome per input.
fn outcomes_of(
    batch: &[Incoming],
    result: Result<Vec<Decrypted>, tim_e2ee::Error>,
    is_plain: bool,
) -> Result<Vec<Outcome>, Error> {
    match result {
        Ok(results) => Ok(results.into_iter().map(Ok).collect()),
        Err(error) if error.is_transient() => Err(error.into()),
        Err(error) => {
            let outcome = |incoming: &Incoming| match incoming.data {
                None if is_plain => Ok(Decrypted::Plain),
                _ => Err(error.to_string()),
            };
            Ok(batch.iter().map(outcome).collect())
        }
    }
}

/// Returns each message of a page, followed by its reactions.
fn history_batch(messages: &mut Vec<TimHistoryItem>, me: &str) -> Vec<Incoming> {
    let mut batch = Vec::new();
    messages.retain_mut(|item| {
        // History holds only ordinary messages. Anything else would bypass the checks.
        let incoming = message::incoming(&mut item.message, me);
        let Some(incoming) = incoming.filter(|incoming| matches!(incoming.kind, Kind::Message)) else {
            return false;
        };
        let mid = incoming.mid;
        batch.push(incoming);
        let reactions = item.reactions.iter().flatten();
        batch.extend(reactions.map(|reaction| incoming_reaction(reaction, mid)));
        true
    });
    batch
}

fn apply(target: &mut TimMessage, outcome: Outcome, keeps_udtype: bool) {
    let udtype = target.udtype;
    message::apply(target, outcome);
    if keeps_udtype {
        target.udtype = udtype;
    }
}

/// Applies the outcomes of a [`history_batch`].
fn apply_history(messages: &mut [TimHistoryItem], outcomes: Vec<Outcome>, keeps_udtype: bool) {
    let mut outcomes = outcomes.into_iter();
    for item in messages {
        if let Some(outcome) = outcomes.next() {
            // Nothing authenticates counts.
            if !matches!(outcome, Ok(Decrypted::Plain)) {
                item.more_reactions = None;
            }
            apply(&mut item.message, outcome, keeps_udtype);
        }
        if let Some(reactions) = &mut item.reactions {
            reactions.retain_mut(|reaction| apply_reaction(reaction, outcomes.next()));
        }
    }
}

fn incoming_reaction(reaction: &TimReaction, mid: i64) -> Incoming {
    Incoming {
        sender: reaction.account.clone(),
        mid,
        kind: Kind::Reaction,
        epoch: None,
        data: reaction.data.as_ref().map(|data| data.to_vec()),
    }
}

/// Returns whether the reaction is readable. A moderator's removal is not encrypted.
fn apply_reaction(reaction: &mut TimReaction, outcome: Option<Outcome>) -> bool {
    match outcome {
        Some(Ok(Decrypted::Plain)) => true,
        Some(Ok(Decrypted::Content { content, .. })) => {
            reaction.text = content.text;
            reaction.data = None;
            true
        }
        _ => reaction.text.is_empty() && reaction.data.is_none(),
    }
}
