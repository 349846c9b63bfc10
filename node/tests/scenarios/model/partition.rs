//! Runs the second half of a history while two data centres are cut off from each other and have wrong
//! clocks.

use crate::model::action::{
    Action, Call, Chat, DEVICES, Fault, Marker, Request, Role, RoomRequest, Step, USERS,
};
use crate::model::agreement::{compare_account, diverge};
use crate::model::checker::{Checked, Checker, POLL_INTERVAL, Violation, check};
use crate::model::driver::markers;
use crate::model::generator::STEPS;
use crate::model::promises::{Promised, is_acknowledged};
use crate::model::subject::Subject;
use crate::support::Wait;
use crate::support::datacenters::{EAST, WEST};
use std::collections::BTreeSet;
use tokio::time::sleep;

pub(crate) async fn run(subject: &Subject, history: &[Step]) -> Checked {
    let deployment = subject.deployment.as_ref().unwrap();
    let mut checker = Checker::start(subject).await;
    let (before, during) = history.split_at(history.partition_point(|(marker, _)| *marker <= STEPS / 2));
    checker.steps(before.iter().copied()).await?;
    let mut promised = Promised::of(&checker.model);
    deployment.cut(EAST, WEST);
    for (marker, action) in during.iter().copied() {
        match action {
            Action::Fault(Fault::Skew(site, seconds)) => subject.skew(site, seconds),
            _ => _ = promised.perform(&mut checker, marker, action).await,
        }
    }
    Box::pin(diverge(&mut checker)).await?;
    deployment.heal(EAST, WEST);
    let mut shipped = Ok(());
    for chat in Chat::all() {
        shipped = shipped.and(checker.await_events(chat).await);
    }
    subject.skew(EAST, 0);
    shipped?;
    // Accounts and the members' own state are replicated apart from the events.
    let mut wait = Wait::start();
    while let Err(violation) = Box::pin(compare_views(&mut checker, &promised)).await {
        if !wait.continues() {
            return Err(violation);
        }
        sleep(100 * POLL_INTERVAL).await;
    }
    compare_sides(&checker, &promised).await?;
    checker
        .check_rows(|marker| !promised.erased.contains(&marker))
        .await
}

/// Both sides show a user the same list and no cleared message, and refuse what was revoked.
async fn compare_views(checker: &mut Checker<'_>, promised: &Promised) -> Checked {
    let users = &BTreeSet::from_iter(0..USERS) - &checker.model.deleted;
    for &user in &users {
        let Checker { driver, model, .. } = &mut *checker;
        let mut lists = Vec::new();
        for device in DEVICES {
            driver.connect(user, device).await;
            let found = driver
                .send(model, 0, (user, device), Request::Search(None))
                .await
                .unwrap();
            let mut ids = found
                .messages
                .into_iter()
                .flatten()
                .map(|item| item.message.id.unwrap() as Marker);
            let cleared = ids.find(|id| promised.cleared.get(&(user, *id)) == Some(&true));
            check!(
                cleared.is_none(),
                "no acknowledged change is lost",
                "user {user} finds {cleared:?} on {device:?}"
            );
            let list = driver
                .send(model, 0, (user, device), Request::List)
                .await
                .unwrap();
            let items = list.conversations.into_iter().flatten();
            lists.push(BTreeSet::from_iter(items.map(|item| {
                format!(
                    "{:?}",
                    (
                        driver.chat(user, item.peer.as_deref(), item.room.as_deref()),
                        driver.listing_of(&item),
                        item.cleared_mid
                    )
                )
            })));
        }
        check!(
            lists[0] == lists[1],
            "convergence",
            "user {user} has the lists {lists:?}"
        );
        Box::pin(compare_account(checker, user)).await?;
    }
    Box::pin(try_revoked(checker, promised, &users)).await
}

async fn try_revoked(checker: &mut Checker<'_>, promised: &Promised, users: &BTreeSet<usize>) -> Checked {
    for (&token, device) in promised
        .revoked
        .iter()
        .flat_map(|token| DEVICES.map(|device| (token, device)))
    {
        let attempt = match checker.model.credentials.get(&token) {
            Some(one) if one.is_bot => Action::Api(
                Role::Holder(token),
                Call::Post(one.user, Chat::Direct(one.user, one.user)),
            ),
            Some(_) => Action::LogIn(token),
            None => Action::As(
                *users.first().unwrap(),
                device,
                Request::In(checker.model.links[&token].room, RoomRequest::Follow(token)),
            ),
        };
        // The marker selects the site.
        let is_valid = Box::pin(is_acknowledged(checker, 2 * STEPS + device as usize, attempt)).await;
        check!(
            !is_valid,
            "no acknowledged change is lost",
            "{attempt:?} works on site {}",
            device as usize
        );
    }
    Ok(())
}

/// Both sides show the same rooms, contacts and histories, and every promised block and text.
async fn compare_sides(checker: &Checker<'_>, promised: &Promised) -> Checked {
    let Checker { driver, model, .. } = checker;
    let rooms = driver.rooms.iter().flat_map(|room| {
        ["", "/members", "/banned", "/invitations", "/pins"].map(|part| format!("/rooms/{room}{part}"))
    });
    let lists = ["roster", "blocked-accounts", "rooms", "blocked-rooms"];
    let accounts = driver
        .accounts
        .iter()
        .flat_map(|account| lists.map(|list| format!("/accounts/{account}/{list}")));
    let pins = Chat::all().map(|chat| driver.history_path(chat).replace("/history/", "/pins/"));
    for path in rooms
        .chain(accounts)
        .chain(pins.filter(|path| path.contains("/pins/")))
    {
        let east = driver.subject.get(EAST, &path).await;
        let west = driver.subject.get(WEST, &path).await;
        check!(east == west, "convergence", "{path}: {east:?} and {west:?}");
    }
    for &(user, peer) in &promised.blocks {
        let (_, list) = driver
            .subject
            .get(
                EAST,
                &format!("/accounts/{}/blocked-accounts", driver.accounts[user]),
            )
            .await;
        let is_blocked = list.to_string().contains(&driver.accounts[peer]);
        check!(
            is_blocked,
            "no acknowledged change is lost",
            "user {user} does not block {peer}"
        );
    }
    for chat in Chat::all() {
        let path = driver.history_path(chat);
        let east = driver.subject.get(EAST, &path).await;
        let west = driver.subject.get(WEST, &path).await;
        check!(east == west, "convergence", "{chat:?}: {east:?} and {west:?}");
        let found = markers(east.1.to_string().as_bytes());
        let mut texts = promised
            .messages
            .iter()
            .filter(|(marker, _)| model.sent[marker].0 == chat)
            .filter(|(marker, _)| !matches!(chat, Chat::Direct(user, _) if promised.cleared.contains_key(&(user, **marker))))
            .flat_map(|(_, texts)| texts.values());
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
