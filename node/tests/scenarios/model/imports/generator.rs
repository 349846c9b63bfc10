//! The vocabulary of histories with imports, and their generator. Any subsequence of a history is a history.

use super::model::{BOT, CHATS, ENTRIES_MAX, FOUNDER, MEMBER, RETENTION_DAYS};
use crate::model::action::{Chat, Marker, User};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

const STEPS: usize = 30;
/// A step numbers its texts from its own marker.
const MARKERS_PER_STEP: usize = 10;
/// The share of the kinds of event that a history has. Without some, the others meet more often.
const KINDS_KEPT: f64 = 0.6;

pub(super) type Step = (Marker, Event);

#[derive(Debug, Clone)]
pub(super) enum Event {
    Say(User, Chat),
    /// [`MEMBER`] sends [`FOUNDER`] more call signals than retention keeps messages.
    Call,
    /// Imports messages, each with its author and its age in days.
    Import(Chat, Vec<(User, i64)>),
    /// Imports all accepted messages again, in reverse order.
    Repeat,
    /// Imports two different messages with one ID and time, in one run or in two.
    Collide(bool),
    /// Imports a row for each direction of a new pair, and the same rows in reverse order for another pair.
    Relate(Stance, Stance),
    /// An administrator erases a conversation's newest message.
    Erase(Chat),
    /// The latecomer joins the room, whose history is hidden.
    Join,
    /// With `true`, recipients keep the account's messages.
    DeleteFounder(bool),
    /// Waits for retention.
    Scan,
    /// Restarts without a setting, and then with it.
    Omit(Setting),
    /// Restarts with a wrong DSN for the second database, and then with the right one.
    Mispoint(Wrong),
}

/// Where a wrong DSN leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wrong {
    /// A dump from before the first account.
    Dump,
    Empty,
    /// The first database.
    Sibling,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stance {
    Friends,
    Requests,
    Blocks,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setting {
    Tenants,
    /// The second entry of `storage.databases`.
    Database,
}

pub(super) fn history(seed: u64) -> Vec<Step> {
    let mut random = StdRng::seed_from_u64(seed);
    let kinds = Vec::from_iter((0..14).filter(|kind| *kind == 0 || random.random_bool(KINDS_KEPT)));
    let mut step = |number: usize| {
        let kind = *kinds.choose(&mut random).unwrap();
        (number * MARKERS_PER_STEP, event(&mut random, kind, number))
    };
    let mut steps = Vec::from_iter((1..=STEPS).map(&mut step));
    let wrong = [Wrong::Dump, Wrong::Empty, Wrong::Sibling][seed as usize % 3];
    steps.insert(random.random_range(STEPS / 3..STEPS), (0, Event::Mispoint(wrong)));
    steps
}

fn author(random: &mut StdRng, chat: Chat) -> User {
    match chat {
        Chat::Direct(one, other) => *[one, other].choose(random).unwrap(),
        Chat::Room(_) => *[FOUNDER, MEMBER, BOT].choose(random).unwrap(),
    }
}

/// Chat starts after some imports, and a deletion comes late, because less can happen after either.
fn event(random: &mut StdRng, kind: usize, number: usize) -> Event {
    let chat = *CHATS.choose(random).unwrap();
    let stances = [Stance::Friends, Stance::Requests, Stance::Blocks];
    match kind {
        0 | 4 | 8 | 10 | 13 if number <= STEPS / 3 => Event::Import(chat, rows(random, chat, number)),
        1..4 => Event::Import(chat, rows(random, chat, number)),
        4 => Event::Call,
        5 => Event::Repeat,
        6 => Event::Collide(random.random()),
        7 => Event::Relate(*stances.choose(random).unwrap(), *stances.choose(random).unwrap()),
        8 => Event::Erase(chat),
        9 => Event::Join,
        10 if number > STEPS / 2 => Event::DeleteFounder(random.random()),
        11 => Event::Scan,
        12 => Event::Omit(*[Setting::Tenants, Setting::Database].choose(random).unwrap()),
        _ => Event::Say(author(random, chat), chat),
    }
}

/// The rows are oldest first, newest first or unsorted. Some have expired, and half of the runs are newer
/// than the earlier ones of that half.
fn rows(random: &mut StdRng, chat: Chat, number: usize) -> Vec<(User, i64)> {
    let newest = 1 + 2 * (STEPS - number) as i64;
    let ages = if random.random() {
        newest..newest + 2
    } else {
        1..RETENTION_DAYS
    };
    let mut rows = Vec::new();
    for _ in 0..random.random_range(1..=ENTRIES_MAX) {
        let excess = i64::from(random.random_bool(0.15)) * RETENTION_DAYS;
        rows.push((author(random, chat), random.random_range(ages.clone()) + excess));
    }
    match random.random_range(0..4) {
        0 => {}
        1 => rows.sort_by_key(|row| row.1),
        _ => rows.sort_by_key(|row| -row.1),
    }
    rows
}
