//! Stores what the server delivers, and confirms it afterwards.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tim_client::messenger::{Chat, GrowingMessages, MessageKey, Update};
use tim_client::wire::frame::client_frame;
use tim_client::wire::structs::{business, message_kind, operation};
use tim_client::wire::{Command, TimAuth, TimMessage, WireStruct as _};
use tim_client::{Client, CloseReason, Event, Events, Rejection, SendError};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::{ENCODING, Link, blocks};
use crate::state::State;
use crate::timeline_state::{END, Input, Message, Messages as _};
use crate::{ConversationId, Error, Item, ItemState, Result, convert};

/// The most events that share a transaction.
const BATCH_MAX: usize = 256;
const TYPING: Duration = Duration::from_secs(5);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(15);
const EXCHANGE_EVENTS_MAX: usize = 1000;
/// A redelivered system message is recognised among this many.
const SYSTEM_DUPLICATES_MAX: usize = 100;

/// Collects the responses to a request that has no ID.
pub(super) struct Exchange {
    events: Vec<Event>,
    done: oneshot::Sender<Vec<Event>>,
}

pub(super) enum Change {
    Message(Box<TimMessage>),
    Update(Update),
    /// A streamed message's text, or its end.
    Stream(MessageKey, Option<String>),
}

impl Link {
    pub(super) async fn receive(self: Arc<Self>, mut events: Events) -> Result<()> {
        if !self.is_guest() {
            self.client().request_offline().await?;
        }
        let mut growing = GrowingMessages::default();
        loop {
            let mut batch = Vec::new();
            let mut changes = Vec::new();
            let mut ended = None;
            tokio::select! {
                event = events.next() => batch.push(event.ok_or_else(|| Error::unavailable("disconnected"))?),
                silent = growing.expired() => changes.extend(silent.into_iter().map(|key| Change::Stream(key, None))),
            }
            self.received.send_if_modified(|()| !batch.is_empty());
            batch.extend(std::iter::from_fn(|| events.try_next()).take(BATCH_MAX));
            let mut confirmations = Vec::new();
            let mut is_caught_up = false;
            for event in batch {
                for key in growing.apply(self.client(), &event) {
                    let text = growing.get(&key).map(|message| {
                        if message.has_gap() {
                            format!("…{}", message.text())
                        } else {
                            message.text().to_owned()
                        }
                    });
                    changes.push(Change::Stream(key, text));
                }
                changes.extend(
                    event
                        .messages()
                        .iter()
                        .cloned()
                        .map(Box::new)
                        .map(Change::Message),
                );
                match event {
                    Event::Message { confirmation, .. } | Event::OfflineBatch { confirmation, .. } => {
                        confirmations.extend(confirmation);
                    }
                    Event::Echo(message) => changes.push(Change::Message(Box::new(message))),
                    Event::OfflineEnd => is_caught_up = true,
                    Event::Frame(_) => match self.client().updates(&event).pop() {
                        Some(Update::Rewind) => return Err(Error::unavailable("the server was rewound")),
                        update => changes.extend(update.map(Change::Update)),
                    },
                    Event::Ack(_) | Event::Nodes(_) => self.respond(event),
                    Event::Presence(presence) => self.respond_to_presence(presence).await?,
                    Event::Closed(CloseReason::ForcedLogout) => ended = Some(Error::LoginRequired),
                    Event::Closed(reason) => ended = Some(Error::unavailable(reason)),
                    _ => {}
                }
            }
            blocks::apply(&self.shared.blocked.borrow(), &mut changes);
            for change in &changes {
                self.pass_on(change).await;
            }
            if !changes.is_empty() {
                let _attending = self.attending.lock().await;
                let store =
                    |state: &mut State| changes.into_iter().try_for_each(|change| apply(state, change));
                self.shared.write(store).await?;
            }
            for confirmation in confirmations {
                self.client().confirm(confirmation).await;
            }
            if is_caught_up {
                self.is_caught_up.send_replace(true);
            }
            ended.map_or(Ok(()), Err)?;
        }
    }

    /// Notifies the readers that do not follow the store.
    async fn pass_on(&self, change: &Change) {
        let changed = match change {
            Change::Message(message) => return self.pass_to_calls(message).await,
            Change::Update(Update::Changed { chat }) => {
                if !matches!(chat, Some(Chat::Room(_))) {
                    self.blocks_changed.notify_one();
                }
                chat.clone().map(ConversationId::from)
            }
            Change::Update(Update::Profile { account }) => Some(ConversationId::Direct {
                account: account.clone(),
            }),
            _ => return,
        };
        let _ = self.shared.details.send(changed);
    }

    /// Sends requests that have no ID, and returns their responses or the first rejection.
    pub(crate) async fn exchange<F>(self: &Arc<Self>, send: impl FnOnce(Client) -> F) -> Result<Vec<Event>>
    where
        F: Future<Output = Result<(), SendError>> + Send + 'static,
    {
        self.send_exchange(send).await?.await
    }

    /// Sends a request whose response is a list of accounts or rooms.
    pub(crate) async fn ids<F>(self: &Arc<Self>, send: impl FnOnce(Client) -> F) -> Result<Vec<String>>
    where
        F: Future<Output = Result<(), SendError>> + Send + 'static,
    {
        let responses = self.exchange(send).await?.into_iter();
        let lists = responses.filter_map(|event| match event {
            Event::Nodes(nodes) => nodes.nodelist,
            _ => None,
        });
        Ok(lists.flatten().collect())
    }

    /// The first half of [`Self::exchange`]. The acknowledgement of a repeated login marks the end of the
    /// responses.
    pub(crate) async fn send_exchange<F>(
        self: &Arc<Self>,
        send: impl FnOnce(Client) -> F,
    ) -> Result<BoxFuture<'static, Result<Vec<Event>>>>
    where
        F: Future<Output = Result<(), SendError>> + Send + 'static,
    {
        let link = Arc::clone(self);
        let send = send(self.client().clone());
        let (done, responses) = oneshot::channel();
        // In a task, because a request without its end marker would take the next one's responses.
        let sent = tokio::spawn(async move {
            let _sending = link.exchanging.lock().await;
            let events = Vec::new();
            link.exchanges.lock().push_back(Exchange { events, done });
            let login = client_frame(
                Command::Auth,
                ENCODING,
                &TimAuth::default().encode_payload(ENCODING),
            );
            let sent = send.await;
            // The login alone would overtake a change. A query waits for it.
            let (_, marked) = futures::join!(link.client().limits(), link.client().send_frame(login));
            sent.and(marked)
        });
        sent.await??;
        Ok(Box::pin(outcome(responses)))
    }

    fn respond(&self, event: Event) {
        let mut exchanges = self.exchanges.lock();
        match &event {
            Event::Ack(ack) if ack.tim_type == Command::Auth.tim_type() => {
                if let Some(Exchange { events, done }) = exchanges.pop_front() {
                    let _ = done.send(events);
                }
            }
            Event::Ack(ack)
                if ![Command::Business, Command::Nodes]
                    .map(Command::tim_type)
                    .contains(&ack.tim_type) => {}
            _ => {
                if let Some(first) = exchanges
                    .front_mut()
                    .filter(|first| first.events.len() < EXCHANGE_EVENTS_MAX)
                {
                    first.events.push(event);
                }
            }
        }
    }
}

async fn outcome(responses: oneshot::Receiver<Vec<Event>>) -> Result<Vec<Event>> {
    let responses = timeout(EXCHANGE_TIMEOUT, responses)
        .await
        .ok()
        .and_then(Result::ok);
    let responses = responses.ok_or_else(|| Error::unavailable("no response"))?;
    for event in &responses {
        if let Event::Ack(ack) = event
            && let Some(error) = ack.error.as_ref().filter(|_| !ack.ok)
        {
            let number = error.code.unwrap_or(0);
            let info = error.info.clone().unwrap_or_default();
            return Err(Rejection { number, info }.into());
        }
    }
    Ok(responses)
}

fn apply(state: &mut State, change: Change) -> Result<()> {
    match change {
        Change::Message(message) => apply_message(state, &message),
        Change::Update(update) => apply_update(state, update),
        Change::Stream(key, None) => state.apply(&key.chat.into(), Input::Discard(key.account, key.id)),
        Change::Stream(key, text) => {
            let item = Item {
                sender: key.account,
                id: key.id,
                state: ItemState::Growing,
                timestamp: crate::timeline::now(),
                text,
                ..Item::default()
            };
            state.apply(&key.chat.into(), Input::Grow(item))
        }
    }
}

fn apply_message(state: &mut State, delivery: &TimMessage) -> Result<()> {
    if delivery.od_type == operation::BUSINESS {
        return apply_notice(state, delivery);
    }
    if delivery.ms_type == message_kind::SYSTEM && delivery.od_type == operation::NORMAL {
        return add_system_message(state, convert::item(delivery));
    }
    let Some((chat, input)) = convert::input(delivery, &state.account.id) else {
        return Ok(());
    };
    let id = ConversationId::from(chat);
    if let Input::Message(message) = input {
        let live = state.live.entry(id.clone()).or_default();
        live.typing.remove(&message.item.sender);
        return state.deliver(&id, message);
    }
    if let Input::Reset = input {
        state.live.entry(id.clone()).or_default().are_pins_stale = true;
    }
    // The list's preview and unread count may include an erased or skipped message that the device lacks.
    state.is_list_stale |= matches!(input, Input::Erase(_) | Input::Reset);
    // Only the server knows the position of an edit that adds a mention or removes one.
    state.is_list_stale |= match &input {
        Input::Edit(mid, edit) => {
            let listed = state.local.get(&id).and_then(|local| local.listed.as_ref());
            let mut unseen = listed
                .into_iter()
                .flat_map(|listed| &listed.conversation.unseen_mentions);
            !edit.added_mentions.is_empty() || unseen.any(|mention| mention.mid == *mid)
        }
        // The edit's content was withheld.
        Input::Stale(_) => true,
        _ => false,
    };
    state.apply(&id, input)
}

fn apply_notice(state: &mut State, notice: &TimMessage) -> Result<()> {
    state.is_list_stale = true;
    let mut item = convert::item(notice);
    match notice.bn_type.filter(|_| item.sender != state.account.id) {
        Some(business::ADD_ROSTER) => state
            .events
            .push(crate::Event::FriendRequest { account: item.sender }),
        Some(business::ADD_ROOM) => {
            item.join_request = notice.room_node().map(str::to_owned);
            add_system_message(state, item)?;
        }
        _ => {}
    }
    Ok(())
}

/// The device numbers these itself, because they have no history.
fn add_system_message(state: &mut State, mut item: Item) -> Result<()> {
    let id = ConversationId::System;
    // A queued system message names its recipient as the sender.
    if item.sender == state.account.id {
        item.sender.clear();
    }
    let recent = state.messages(&id).range(1..=END, SYSTEM_DUPLICATES_MAX)?;
    if recent
        .iter()
        .any(|known| (known.id, known.timestamp) == (item.id, item.timestamp))
    {
        return Ok(());
    }
    let mid = state.edit(&id)?.timeline.newest + 1;
    item.mid = Some(mid);
    state.deliver(
        &id,
        Message {
            mid,
            item,
            is_hidden: false,
        },
    )
}

fn apply_update(state: &mut State, update: Update) -> Result<()> {
    match update {
        Update::Read { chat, account, mid } if account == state.account.id => {
            state.apply_own_read(&chat.into(), mid)?;
        }
        Update::Read { chat, account, mid } => {
            let id = ConversationId::from(chat);
            let known = state
                .live
                .entry(id.clone())
                .or_default()
                .receipts
                .entry(account)
                .or_default();
            *known = mid.max(*known);
            if let (ConversationId::Direct { .. }, Some(listed)) = (&id, &mut state.edit(&id)?.listed) {
                listed.peer_read_mid = listed.peer_read_mid.max(Some(mid));
            }
        }
        Update::Typing { chat, account } => {
            let live = state.live.entry(chat.into()).or_default();
            let now = Instant::now();
            live.typing.retain(|_, until| *until > now);
            live.typing.insert(account, now + TYPING);
            live.changed.send_replace(());
        }
        Update::Changed { chat: None } => state.is_list_stale = true,
        Update::Changed { chat: Some(chat) } => {
            let id = ConversationId::from(chat);
            let attendance = state.attendances.get_mut(&id);
            let is_attended = attendance.as_ref().is_some_and(|it| it.end_reason().is_none());
            if let Some(attendance) = attendance {
                attendance.renew();
            }
            // The whole audience gets this event, and must not all sync their lists.
            if !(is_attended && state.store.is_watched(&id)) {
                state.is_list_stale = true;
                // A change of members or settings can change what this account may read.
                state.apply(&id, Input::Stale(0))?;
            }
        }
        Update::Viewers { chat, count } => {
            let id = ConversationId::from(chat);
            if let Some(attendance) = state.attendances.get_mut(&id) {
                attendance.viewers = count;
                state.live.entry(id).or_default().changed.send_replace(());
            }
        }
        Update::Lagged { chat } => state.lagged(&chat.into())?,
        Update::AttendanceEnded { chat, reason } => state.end_attendance(&chat.into(), reason)?,
        Update::Pins { chat } => state.live.entry(chat.into()).or_default().are_pins_stale = true,
        Update::Profile { account } => {
            let id = ConversationId::Direct { account };
            if let Some(listed) = &mut state.edit(&id)?.listed {
                listed.has_title = false;
                state.is_list_stale = true;
            }
        }
        _ => {}
    }
    Ok(())
}
