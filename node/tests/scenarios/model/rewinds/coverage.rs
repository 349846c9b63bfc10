//! The default seeds, and the situations that their histories must contain.

use super::event::{Event, Loss, Mistake};
use super::generator::{exhaustive_seeds, history, history_with_mistakes};
use super::placement::Zone;
use super::world::World;
use crate::model::action::{Action, Chat, Device, Marker, USERS, User};
use crate::model::checker::devices;
use crate::model::coverage::require;
use std::collections::BTreeSet;

pub(super) const SEEDS: &[u64] = &[0, 1];

/// Collects the situations of one history.
#[derive(Default)]
struct Cases {
    seen: BTreeSet<String>,
    /// The devices that have been online since before the last rewind.
    stayed: BTreeSet<(User, Device)>,
    /// The devices that have been offline since before the last rewind.
    away: BTreeSet<(User, Device)>,
    /// The conversations in which it has lost messages, so that their `mid` values are assigned again.
    shortened: BTreeSet<Chat>,
    /// The messages since then.
    later: BTreeSet<Marker>,
    repartitions: usize,
}

impl Cases {
    fn of(seed: u64) -> BTreeSet<String> {
        let (placement, events) = history(seed);
        let mut world = World::new(placement);
        let mut cases = Self::default();
        for event in events {
            let next = world.after(event).unwrap();
            match event {
                Event::Step(marker, action) => cases.step((&world, &next), marker, action),
                Event::Rewind(loss) => {
                    cases.repartition((&world, &next), loss);
                    cases.rewind((&world, &next), loss);
                }
                Event::Start(_) => cases.repartitions += 1,
                Event::TrustCaches | Event::Relocate => cases.note(format!("{event:?}"), true),
                _ => {}
            }
            world = next;
        }
        cases.seen
    }

    fn note(&mut self, case: impl Into<String>, holds: bool) {
        if holds {
            self.seen.insert(case.into());
        }
    }

    fn step(&mut self, (before, after): (&World, &World), marker: Marker, action: Action) {
        self.stayed.retain(|device| after.online.contains(device));
        for (user, device) in &self.away & &after.online {
            let is_due = !before.due_at_login((user, device)).is_disjoint(&self.later);
            self.note(format!("AtLogin:{device:?}"), is_due);
            self.away.remove(&(user, device));
        }
        if let Action::LogIn(credential) = action {
            let owner = after.model.credentials[&credential].user;
            self.note("LostAccount:credential", after.lost.contains(&owner));
        }
        let is_inherited = action
            .target()
            .is_some_and(|target| after.orphans.contains(&target));
        self.note("LostAccount:message", is_inherited);
        let Some(message) = after.model.messages.get(&marker) else {
            return;
        };
        self.later.insert(marker);
        for (user, device) in self.stayed.clone() {
            let is_reader = user != message.author && message.witnesses.contains(&user);
            self.note(
                format!("ReusedMid:{device:?}"),
                is_reader && self.shortened.contains(&message.chat),
            );
        }
    }

    fn repartition(&mut self, (before, after): (&World, &World), loss: Loss) {
        let Some(repartition) = before.repartition else {
            return self.note("Idle", true);
        };
        let side = match [repartition.source, 1 - repartition.source].map(|database| loss.hits(database)) {
            [true, true] => "Both",
            [true, false] => "Source",
            [false, _] => "Target",
        };
        self.note(format!("{:?}:{side}", repartition.stage), true);
        self.note(format!("{:?}", repartition.route), true);
        // Later ones from `d0` are splits only if the range has never been apart.
        self.note("Split", self.repartitions == 1);
        self.note("Move", repartition.source == 1);
        self.note("TakenBack", before.holder != after.holder && loss != Loss::All);
    }

    fn rewind(&mut self, (before, after): (&World, &World), loss: Loss) {
        self.note("Silent", matches!(loss, Loss::Silent(_)));
        for orphan in &after.orphans - &before.orphans {
            let is_room = matches!(after.chats[&orphan], Chat::Room(_));
            self.note(
                if is_room {
                    "LostAccount:room"
                } else {
                    "LostAccount:direct"
                },
                true,
            );
        }
        // A relationship has survived, and the entry in the account's list has not.
        let earlier = &before.snapshot.as_ref().unwrap().model;
        for user in 0..USERS {
            let zone = before.placement.accounts[user];
            if zone != Zone::Moving && loss.hits(zone.database(before.holder)) && !after.lost.contains(&user)
            {
                let is_new_friend =
                    |peer| after.model.are_friends(user, peer) && !earlier.are_friends(user, peer);
                self.note("LostList:direct", (0..USERS).any(is_new_friend));
                let mut rooms = earlier.rooms.iter().zip(&after.model.rooms);
                let has_joined =
                    rooms.any(|(old, new)| new.members.contains(&user) && !old.members.contains(&user));
                self.note("LostList:room", has_joined);
            }
        }
        let lost = before
            .model
            .sent
            .iter()
            .filter(|(marker, _)| !after.model.sent.contains_key(*marker));
        self.shortened = lost.map(|(_, place)| place.0).collect();
        self.stayed = before
            .online
            .iter()
            .copied()
            .filter(|online| !after.lost.contains(&online.0))
            .collect();
        self.away = devices()
            .filter(|device| !after.online.contains(device))
            .collect();
        self.later.clear();
    }
}

fn wanted(cases: &str) -> BTreeSet<String> {
    cases.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn default_seeds_cover_every_stage_and_kind_of_loss() {
    let cases = "Idle Copying:Target Ready:Source CuttingOver:Target Switched:Source Switched:Target Switched:Both \
        Cleaning:Target RollingBack:Source Done:Source OneWay Window Rollback Split Move TakenBack Relocate Silent TrustCaches \
        ReusedMid:Classic ReusedMid:Modern AtLogin:Classic AtLogin:Modern LostList:direct LostList:room \
        LostAccount:direct LostAccount:room LostAccount:credential LostAccount:message";
    require(SEEDS, 0..20, Cases::of, wanted(cases));
}

/// Only `--full` runs the second seed, so the first must have every kind.
#[test]
fn seeds_cover_every_stage_and_kind_of_mistake() {
    let cases = |seed| {
        let (placement, events) = history_with_mistakes(seed);
        let mut world = World::new(placement);
        let mut seen = BTreeSet::new();
        for event in events {
            if let Event::Mistake(first, mistake @ Mistake(side, wrong, meanwhile)) = event {
                let stage = world.stage();
                let posts = world.posts(first, mistake).len();
                seen.extend(wanted(&format!(
                    "{stage:?} {side:?} {wrong:?} {meanwhile:?} Posts:{posts}"
                )));
            }
            world = world.after(event).unwrap();
        }
        seen
    };
    let kinds = "Source Target Both Dump FirstCopy Empty Sibling Nothing Chat Divergence Posts:3";
    require(&SEEDS[..1], 0..20, cases, wanted(kinds));
    let stages = "Idle Copying Ready CuttingOver Switched Cleaning RollingBack Done";
    require(SEEDS, 0..20, cases, wanted(stages));
}

#[test]
#[ignore = "slow"]
fn full_seeds_cover_both_sides_in_every_stage() {
    let stages = "Copying Ready CuttingOver Switched Cleaning RollingBack Done".split_whitespace();
    let cases = stages.flat_map(|stage| ["Source", "Target", "Both"].map(|side| format!("{stage}:{side}")));
    require(
        &exhaustive_seeds(),
        std::iter::empty(),
        Cases::of,
        cases.collect(),
    );
}
