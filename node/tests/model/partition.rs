//! Runs the second half of a history while two data centres are cut off from each other.
//!
//! Each side then decides on its own, so the model cannot predict the responses. What was acknowledged must hold afterwards.

use crate::action::{Action, Call, Chat, Marker, Request, Step};
use crate::checker::{Checked, Checker, POLL_INTERVAL, Violation, chats, check};
use crate::driver::markers;
use crate::subject::Subject;
use crate::support::datacenters::{EAST, WEST};
use std::collections::{BTreeMap, BTreeSet};

/// The latest text of each message that the responses promise to exist, and the texts that they promise to be gone.
#[derive(Default)]
struct Promised {
    messages: BTreeMap<Marker, Marker>,
    erased: BTreeSet<Marker>,
}

pub(crate) async fn run(subject: &Subject, history: &[Step]) -> Checked {
    let deployment = subject.deployment.as_ref().unwrap();
    let mut checker = Checker::start(subject).await;
    let (before, during) =
        history.split_at(history.partition_point(|(marker, _)| *marker <= crate::generator::STEPS / 2));
    checker.steps(before.iter().copied()).await?;
    let messages = checker
        .model
        .messages
        .iter()
        .map(|(marker, message)| (*marker, message.text));
    let mut promised = Promised {
        messages: messages.collect(),
        ..Promised::default()
    };
    deployment.cut(EAST, WEST);
    for (marker, action) in during.iter().copied() {
        if Box::pin(is_acknowledged(&mut checker, marker, action)).await {
            promised.record(&mut checker, marker, action);
        }
    }
    deployment.heal(EAST, WEST);
    for chat in chats() {
        checker.await_events(chat).await?;
    }
    compare_sides(&checker, &promised).await?;
    checker
        .check_rows(|marker| !promised.erased.contains(&marker))
        .await
}

/// Deleting an account or a room is left out: it would void the other side's promises.
async fn is_acknowledged(checker: &mut Checker<'_>, marker: Marker, action: Action) -> bool {
    let Checker { driver, model } = checker;
    let is_known = action
        .target()
        .is_none_or(|target| model.sent.contains_key(&target));
    match action {
        Action::As(user, device, request) if is_known => {
            let chat = action.target().map(|target| model.sent[&target].0);
            if chat.is_some_and(|chat| matches!(chat, Chat::Direct(..)) && chat.peer_of(user).is_none()) {
                return false;
            }
            driver.connect(user, device).await;
            let response = driver.send(model, marker, (user, device), request).await;
            tokio::time::sleep(2 * POLL_INTERVAL).await;
            driver.receive().await;
            std::mem::take(&mut driver.received).errors.is_empty()
                && response.is_none_or(|response| response.error.is_none())
        }
        Action::Api(_, Call::DeleteAccount(_) | Call::DeleteRoom(_)) => false,
        Action::Api(role, call) if is_known => driver.call(model, marker, role, call).await.0 < 300,
        _ => false,
    }
}

impl Promised {
    fn record(&mut self, checker: &mut Checker<'_>, marker: Marker, action: Action) {
        match action {
            Action::As(_, _, Request::Send(chat, within)) => {
                checker.model.sent.insert(marker, (chat, within));
                self.messages.insert(marker, marker);
            }
            Action::As(_, _, Request::Edit(target)) => match self.messages.get_mut(&target) {
                Some(text) => _ = self.erased.insert(std::mem::replace(text, marker)),
                None => _ = self.erased.insert(marker),
            },
            Action::As(_, _, Request::Revoke(target) | Request::Burn(target))
            | Action::Api(_, Call::DeleteMessage(target)) => {
                self.erased.extend(self.messages.remove(&target));
            }
            _ => {}
        }
    }
}

/// Both sides show the same rooms, contacts and histories, and every promised message with its latest text.
async fn compare_sides(checker: &Checker<'_>, promised: &Promised) -> Checked {
    let Checker { driver, model } = checker;
    let rooms = driver
        .rooms
        .iter()
        .flat_map(|room| ["", "/members", "/banned"].map(|part| format!("/rooms/{room}{part}")));
    let lists = ["roster", "blocked-accounts", "rooms", "blocked-rooms"];
    let accounts = driver
        .accounts
        .iter()
        .flat_map(|account| lists.map(|list| format!("/accounts/{account}/{list}")));
    for path in rooms.chain(accounts) {
        let (east, west) = (
            driver.subject.get(EAST, &path).await,
            driver.subject.get(WEST, &path).await,
        );
        check!(east == west, "convergence", "{path}: {east:?} and {west:?}");
    }
    for chat in chats() {
        let path = driver.history_path(chat);
        let (east, west) = (
            driver.subject.get(EAST, &path).await,
            driver.subject.get(WEST, &path).await,
        );
        check!(east == west, "convergence", "{chat:?}: {east:?} and {west:?}");
        let found = markers(east.1.to_string().as_bytes());
        let mut texts = promised
            .messages
            .iter()
            .filter(|(marker, _)| model.sent[marker].0 == chat)
            .map(|(_, text)| text);
        let lost = texts.find(|text| !found.contains(text));
        // A room may have been dissolved.
        check!(
            lost.is_none() || east.0 == 404,
            "no acknowledged change is lost",
            "text {lost:?} in {chat:?}"
        );
    }
    Ok(())
}
