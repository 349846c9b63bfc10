//! Runs the second half of a history while two data centres are cut off from each other and have wrong clocks.

use crate::action::{Action, Chat, Fault, Step};
use crate::checker::{Checked, Checker, Violation, check};
use crate::driver::markers;
use crate::promises::Promised;
use crate::subject::Subject;
use crate::support::datacenters::{EAST, WEST};

pub(crate) async fn run(subject: &Subject, history: &[Step]) -> Checked {
    let deployment = subject.deployment.as_ref().unwrap();
    let mut checker = Checker::start(subject).await;
    let (before, during) =
        history.split_at(history.partition_point(|(marker, _)| *marker <= crate::generator::STEPS / 2));
    checker.steps(before.iter().copied()).await?;
    let mut promised = Promised::of(&checker.model);
    deployment.cut(EAST, WEST);
    for (marker, action) in during.iter().copied() {
        match action {
            Action::Fault(Fault::Skew(site, seconds)) => subject.skew(site, seconds),
            _ => _ = promised.perform(&mut checker, marker, action).await,
        }
    }
    deployment.heal(EAST, WEST);
    let mut shipped = Ok(());
    for chat in Chat::all() {
        shipped = shipped.and(checker.await_events(chat).await);
    }
    subject.skew(EAST, 0);
    shipped?;
    compare_sides(&checker, &promised).await?;
    checker
        .check_rows(|marker| !promised.erased.contains(&marker))
        .await
}

/// Both sides show the same rooms, contacts and histories, and every promised block and text.
async fn compare_sides(checker: &Checker<'_>, promised: &Promised) -> Checked {
    let Checker { driver, model, .. } = checker;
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
