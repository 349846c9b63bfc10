//! Property test: whatever delays an update, each pod refuses the removed tokens after every reconciliation,
//! and `replicas` converges.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use serde_json::json;
use tim_config::{Administrators, secrets::Grant};
use tim_crds::labels::ANNOTATION_PAUSE;

use super::{edit, message_of, overwrite, set_closed_window, set_repartition, small_world, world::World};

/// Reconciliations within which a surplus node is removed, including the update of another that was under
/// way.
const TICKS_PER_NODE: u32 = 12;

type Tokens = BTreeSet<String>;

#[derive(Debug, Clone)]
enum Event {
    Tokens(BTreeSet<u8>),
    Replicas(u32),
    Repartition(bool),
    ClosedWindow(bool),
    Canary(bool),
    Pause(bool),
    InvalidSpec(bool),
    WrongDsn(bool),
    /// Whether an input fails on updated nodes.
    NewProblem(bool),
    Crash(usize),
    Evict(usize),
}

/// Returns events, each with the number of reconciliations after it.
fn events() -> impl Strategy<Value = Vec<(Event, u8)>> {
    let mostly = || prop::bool::weighted(0.7);
    let event = prop_oneof![
        6 => prop::collection::btree_set(0..4_u8, 0..3).prop_map(Event::Tokens),
        4 => (1..5_u32).prop_map(Event::Replicas),
        3 => mostly().prop_map(Event::Repartition),
        1 => mostly().prop_map(Event::ClosedWindow),
        1 => mostly().prop_map(Event::Canary),
        2 => any::<bool>().prop_map(Event::Pause),
        2 => any::<bool>().prop_map(Event::InvalidSpec),
        1 => any::<bool>().prop_map(Event::WrongDsn),
        1 => any::<bool>().prop_map(Event::NewProblem),
        1 => (0..4_usize).prop_map(Event::Crash),
        2 => (0..4_usize).prop_map(Event::Evict),
    ];
    prop::collection::vec((event, 0..5_u8), 4..16)
}

#[derive(Clone)]
struct Walk {
    world: World,
    tokens: Tokens,
    by_revision: BTreeMap<String, Tokens>,
    is_paused: bool,
    is_invalid: bool,
    /// Reconciliations since the last event or change of the workload's replicas.
    idle: u32,
}

impl Walk {
    fn start() -> Self {
        let mut walk = Self {
            world: small_world(json!({"config": {"secretRefs": [{"name": "settings"}]}})),
            tokens: Tokens::new(),
            by_revision: BTreeMap::new(),
            is_paused: false,
            is_invalid: false,
            idle: 0,
        };
        walk.happen(Event::Tokens([0, 1].into()));
        walk.world.converge();
        walk.world.working.0 = walk.world.model.nodes[0].revision.clone();
        walk.tick();
        walk
    }

    fn happen(&mut self, event: Event) {
        let world = &mut self.world;
        self.idle = 0;
        match event {
            Event::Tokens(numbers) => {
                self.tokens = numbers.iter().map(|number| format!("{number:064}")).collect();
                let entry =
                    |hash| format!("[[admin.tokens]]\nname = 'a'\nrole = 'read'\nsha256 = '{hash}'\n");
                overwrite(
                    world,
                    "settings",
                    &String::from_iter(self.tokens.iter().map(entry)),
                );
            }
            Event::Replicas(count) => edit(world, "replicas", json!(count)),
            Event::Repartition(runs) => set_repartition(world, runs),
            Event::ClosedWindow(is_closed) => set_closed_window(world, is_closed),
            Event::Canary(is_on) => edit(world, "rollout.canary", json!(is_on.then(|| json!({})))),
            Event::Pause(is_on) => {
                self.is_paused = is_on;
                world.model.annotate(ANNOTATION_PAUSE, is_on.to_string());
            }
            Event::InvalidSpec(is_on) => {
                self.is_invalid = is_on;
                edit(
                    world,
                    "config.inline.sessions.per_account_max",
                    json!(is_on.then_some(-1)),
                );
            }
            Event::WrongDsn(is_on) => overwrite(
                world,
                "s1",
                if is_on {
                    "wrong"
                } else {
                    "postgres://tim:right@db/d1"
                },
            ),
            Event::NewProblem(is_on) => world.objector = if is_on { "node attachments" } else { "" }.into(),
            Event::Crash(index) => world
                .model
                .nodes
                .get_mut(index)
                .into_iter()
                .for_each(|node| node.restarts += 1),
            Event::Evict(index) => world
                .model
                .nodes
                .get_mut(index)
                .into_iter()
                .for_each(|node| node.terminating = true),
        }
    }

    fn surplus(&self) -> i64 {
        let model = &self.world.model;
        i64::from(model.workload.as_ref().unwrap().replicas) - i64::from(model.cluster.spec.replicas)
    }

    fn tick(&mut self) {
        let before = self.surplus();
        self.world.tick();
        let world = &self.world;
        let log = || world.model.log.join("\n");
        self.by_revision
            .insert(world.status().update_revision.unwrap(), self.tokens.clone());
        for node in &world.model.nodes {
            let revoked = world.revocations(node);
            let mut accepted = self.by_revision[&node.revision].clone();
            accepted.retain(|hash| !revoked.contains(&Grant::AdminToken(hash).to_string()));
            assert!(
                accepted.is_subset(&self.tokens),
                "the revocations let a node accept a removed token\n{}",
                log()
            );
            let replacement = world.access_file(node, ".toml");
            if !replacement.is_empty() {
                let tokens = Administrators::parse(&replacement, "").unwrap().tokens;
                accepted = tokens.into_iter().map(|token| token.sha256).collect();
            }
            assert!(
                accepted.is_subset(&self.tokens),
                "a removed token works\n{}",
                log()
            );
            assert!(
                self.is_invalid || accepted == self.tokens,
                "a token is refused\n{}",
                log()
            );
        }
        assert_eq!(message_of(world, "RevocationPending"), "");
        self.idle = if self.surplus() == before {
            self.idle + 1
        } else {
            0
        };
        let converges = self.surplus() == 0 || self.surplus() > 0 && self.idle < TICKS_PER_NODE;
        assert!(self.is_paused || converges, "replicas waits\n{}", log());
    }
}

#[test]
fn removed_tokens_are_refused_and_replicas_converge_at_every_step() {
    let start = Walk::start();
    // Each step builds the real objects.
    let cases = ProptestConfig::default().cases.div_ceil(4);
    let config = ProptestConfig {
        cases,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let result = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha)).run(
        &events(),
        |events| {
            let mut walk = start.clone();
            for (event, ticks) in events.into_iter().chain([(Event::Pause(false), 1)]) {
                walk.happen(event);
                (0..ticks).for_each(|_| walk.tick());
            }
            while walk.surplus() != 0 {
                walk.tick();
            }
            Ok(())
        },
    );
    result.unwrap_or_else(|error| panic!("{error}"));
}
