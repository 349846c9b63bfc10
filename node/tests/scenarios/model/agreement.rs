//! Compares the profiles, unread counts and read positions that two data centres show after a cut.

use crate::model::action::{Action, Chat, DEVICES, Device, Request, Role, USERS, User};
use crate::model::checker::{Checked, Checker, Violation, check};
use crate::model::promises::is_acknowledged;
use crate::model::reads::marker_of;
use crate::support::datacenters::{EAST, WEST};
use serde_json::json;
use std::collections::BTreeSet;
use tim_wire::extension::{TimConversation, TimResponse};

/// Each site sets its own field of every profile.
const PROFILE_FIELDS: [(usize, &str); 2] = [(EAST, "nickname"), (WEST, "area")];

fn profile_path(checker: &Checker<'_>, user: User) -> String {
    format!("/accounts/{}/profile", checker.driver.accounts[user])
}

/// Ends a cut: both sites change every profile, and one user on each site tries to read every message. The
/// other users keep their unread ones.
pub(crate) async fn diverge(checker: &mut Checker<'_>) -> Checked {
    for user in &BTreeSet::from_iter(0..USERS) - &checker.model.deleted {
        let subject = checker.driver.subject;
        let path = profile_path(checker, user);
        for (site, field) in PROFILE_FIELDS {
            let token = subject.token(Role::Admin);
            let body = json!({field: field});
            let (status, response) = subject.call(site, token, ("PATCH", &path), body).await;
            check!(status == 200, "profile", "{path}: {response}");
        }
        let Some(&device) = DEVICES.get(user) else {
            continue;
        };
        let messages = Vec::from_iter(checker.driver.mids.keys().copied());
        for message in messages {
            let read = Action::As(user, device, Request::MarkRead(message));
            Box::pin(is_acknowledged(checker, 0, read)).await;
        }
    }
    Ok(())
}

/// Both sites show the same profile, with the changes of [`diverge`].
async fn compare_profiles(checker: &Checker<'_>, user: User) -> Checked {
    let subject = checker.driver.subject;
    let path = profile_path(checker, user);
    let east = subject.get(EAST, &path).await;
    let west = subject.get(WEST, &path).await;
    check!(east == west, "convergence", "{path}: {east:?} and {west:?}");
    check!(
        PROFILE_FIELDS.iter().all(|&(_, field)| east.1[field] == field),
        "no acknowledged change is lost",
        "{path}: {east:?}"
    );
    Ok(())
}

/// Both sites show the same profile, list items and receipts to a user whose devices are online.
pub(crate) async fn compare_account(checker: &mut Checker<'_>, user: User) -> Checked {
    Box::pin(compare_profiles(checker, user)).await?;
    let [east, west] = Box::pin(on_both_sites(checker, user, Request::List)).await;
    let [east, west] = [east, west].map(|response| response.conversations.unwrap_or_default());
    for item in &east {
        let chat = checker
            .driver
            .chat(user, item.peer.as_deref(), item.room.as_deref());
        let receipts = Box::pin(on_both_sites(checker, user, Request::Receipts(chat))).await;
        let receipts = receipts.map(|response| response.receipts);
        check!(
            receipts[0] == receipts[1],
            "convergence",
            "user {user} has the receipts {receipts:?} in {chat:?}"
        );
        if item.history_hidden == Some(true) && Box::pin(histories_differ(checker, user, chat)).await {
            continue;
        }
        let other = west
            .iter()
            .find(|other| (&other.peer, &other.room) == (&item.peer, &item.room));
        let items = [Some(item), other].map(|item| item.map(comparable));
        check!(
            items[0] == items[1],
            "convergence",
            "user {user} has the list items {items:?}"
        );
    }
    Ok(())
}

/// The sites respond in different encodings, so a preview is reduced to its `mid` and text.
fn comparable(item: &TimConversation) -> String {
    let mut item = item.clone();
    let preview = item
        .preview
        .take()
        .map(|preview| (preview.mid, marker_of(&preview)));
    format!("{item:?} with {preview:?}")
}

/// In a room that hides its history, a message that is concurrent with a join or leave may be visible on one
/// site only.
async fn histories_differ(checker: &mut Checker<'_>, user: User, chat: Chat) -> bool {
    let histories = Box::pin(on_both_sites(checker, user, Request::Newer(chat, 0))).await;
    let [east, west] = histories.map(|response| {
        let items = response.messages.into_iter().flatten();
        Vec::from_iter(items.map(|item| item.message.mid))
    });
    east != west
}

async fn on_both_sites(checker: &mut Checker<'_>, user: User, request: Request) -> [TimResponse; 2] {
    let Checker { driver, model, .. } = checker;
    let east = Box::pin(driver.send(model, 0, (user, Device::Classic), request)).await;
    let west = Box::pin(driver.send(model, 0, (user, Device::Modern), request)).await;
    [east.unwrap(), west.unwrap()]
}
