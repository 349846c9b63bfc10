//! Puts a local cluster into each state and checks the verdict of `tim status`. Messages must fail if the
//! verdict reports an outage, and be stored otherwise.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "a test may stop at the first surprise"
)]

use crate::common::probe::Probe;
use crate::common::wait::Wait;
use crate::common::{Place, Running, kill, supervisor};
use serde_json::Value;
use std::cell::RefCell;
use std::time::Instant;
use tim_test_support::database::{Kind, Server};

/// Three nodes on two PostgreSQL databases, and a probe client.
struct World {
    place: Place,
    up: Running,
    database: RefCell<Server>,
    probe: Probe,
}

/// A state, and how to enter and leave it.
struct State {
    name: &'static str,
    enter: fn(&World),
    verdict: &'static str,
    code: Option<&'static str>,
    reason: &'static str,
    meaning: &'static str,
    /// Whether messages fail in it. The probe then pauses until the verdict appears, which must not depend on
    /// traffic.
    fails: bool,
    leave: fn(&World),
}

const STATES: [State; 8] = [
    State {
        name: "one node stopped by a signal",
        enter: |world| world.suspend(&[2]),
        verdict: "DEGRADED",
        code: Some("TIM-N104"),
        reason: "1 of 3 nodes is not responding: chat-2",
        meaning: "losing one more node would block partition map changes",
        fails: false,
        leave: |world| world.resume(&[2]),
    },
    State {
        name: "two of three stopped, and so no leader",
        enter: |world| world.suspend(&[1, 2]),
        verdict: "DEGRADED",
        code: Some("TIM-N104"),
        reason: "2 of 3 nodes are not responding: chat-1, chat-2",
        meaning: "partition map changes are blocked",
        fails: false,
        leave: |world| world.resume(&[1, 2]),
    },
    State {
        name: "a node was killed and is not back",
        enter: |world| {
            world.suspend_supervisor();
            world.signal("-KILL", &[2]);
        },
        verdict: "PROGRESSING",
        code: None,
        reason: "2 of 3 nodes serving",
        meaning: "Messaging continues",
        fails: false,
        leave: |world| kill("-CONT", world.supervisor()),
    },
    State {
        name: "the databases refuse connections",
        enter: |world| world.database.borrow_mut().crash().unwrap(),
        verdict: "UNAVAILABLE",
        code: Some("TIM-S103"),
        reason: "Connection refused",
        meaning: "none is lost",
        fails: true,
        leave: |world| world.database.borrow_mut().restart().unwrap(),
    },
    State {
        name: "the databases do not answer",
        enter: |world| world.database.borrow().signal("STOP").unwrap(),
        verdict: "UNAVAILABLE",
        code: Some("TIM-S109"),
        reason: "",
        meaning: "none is lost",
        fails: true,
        leave: |world| world.database.borrow().signal("CONT").unwrap(),
    },
    State {
        name: "a node drains",
        enter: |world| world.drain(2),
        verdict: "PROGRESSING",
        code: Some("TIM-N112"),
        reason: "draining chat-2",
        meaning: "Clients are moved",
        fails: false,
        leave: |_| {},
    },
    State {
        name: "paused by the annotation",
        enter: |world| {
            world.place.edit(
                "  name: chat\nspec",
                "  name: chat\n  annotations: {timcluster.io/pause: \"true\"}\nspec",
            )
        },
        verdict: "PAUSED",
        code: None,
        reason: "timcluster.io/pause",
        meaning: "Messaging continues",
        fails: false,
        leave: |world| {
            world
                .place
                .edit("  annotations: {timcluster.io/pause: \"true\"}\n", "")
        },
    },
    State {
        name: "scaled to 0",
        enter: |world| {
            world.place.edit("replicas: 3", "replicas: 0");
            world.place.await_status("all stopped", |status| {
                status["nodes"] == Value::Array(Vec::new())
            });
        },
        verdict: "PAUSED",
        code: None,
        reason: "replicas is 0",
        meaning: "Data is preserved",
        fails: true,
        leave: |world| world.place.edit("replicas: 0", "replicas: 3"),
    },
];

impl World {
    fn start() -> Self {
        crate::common::ensure_node_program();
        let database = Server::start(Kind::Postgres).unwrap();
        let place = Place::with_example();
        for name in ["d0", "d1"] {
            place.set_dsn(name, &database.dsn(&database.create_database().unwrap()));
        }
        let up = place.start(&["up", "chat.yaml"]);
        let healthy = a_fresh_start_is_progress(&place);
        up.await_output("Ctrl-C stops");
        let nodes = healthy["nodes"].as_array().unwrap();
        let urls: Vec<String> = nodes
            .iter()
            .map(|node| node["clientUrl"].as_str().unwrap().to_owned())
            .collect();
        Self {
            place,
            up,
            database: RefCell::new(database),
            probe: Probe::start(&urls),
        }
    }

    fn supervisor(&self) -> u64 {
        supervisor(self.place.folder.path()).unwrap()
    }

    fn signal(&self, signal: &str, nodes: &[usize]) {
        // Read the status before the first node is stopped.
        let status = self.place.status();
        for node in nodes {
            kill(signal, status["nodes"][node]["pid"].as_u64().unwrap());
        }
    }

    /// A suspended supervisor keeps its last conditions, so they must not hold a transient error from the
    /// previous state.
    fn suspend_supervisor(&self) {
        let mut wait = Wait::new();
        loop {
            kill("-STOP", self.supervisor());
            let status = self.place.status();
            if State::is_past(&status) {
                return;
            }
            kill("-CONT", self.supervisor());
            assert!(wait.is_progressing(String::new), "{status:#}");
            self.await_health("resuming the supervisor");
        }
    }

    /// Also suspends the supervisor, which would replace the nodes before a slow test has seen the verdict.
    fn suspend(&self, nodes: &[usize]) {
        self.suspend_supervisor();
        self.signal("-STOP", nodes);
    }

    fn resume(&self, nodes: &[usize]) {
        self.signal("-CONT", nodes);
        kill("-CONT", self.supervisor());
    }

    /// Requests a drain once. It ends by itself, because the request is not repeated.
    fn drain(&self, node: usize) {
        let status = self.place.status();
        let admin = status["nodes"][node]["adminUrl"].as_str().unwrap();
        let answer = crate::common::http(admin, "POST", "/drain?id=test&limit_seconds=60");
        assert!(answer.contains(" 200 "), "{answer}");
    }

    /// Enters a state and waits for its verdict; without progress, returns the verdicts seen instead.
    fn enter(&self, state: &State) -> Result<(), Vec<String>> {
        (state.enter)(self);
        let changed = Instant::now();
        let mut status = self.place.status();
        let mut seen = Vec::new();
        let mut wait = Wait::new();
        while !state.is_told(&status) {
            let fields = ["verdict", "code", "reason", "meaning"];
            seen.push(fields.map(|field| status[field].to_string()).join(" "));
            seen.dedup();
            if !wait.is_progressing(|| format!("{status:#}")) {
                return Err(seen);
            }
            status = self.place.status();
        }
        eprintln!(
            "{}: told after {:.1} s",
            state.name,
            changed.elapsed().as_secs_f64()
        );
        Ok(())
    }

    fn await_health(&self, after: &str) {
        let left = Instant::now();
        let mut status = self.place.status();
        let mut wait = Wait::new();
        while !State::is_past(&status) {
            let is_progressing = wait.is_progressing(|| format!("{status:#}"));
            assert!(is_progressing, "after {after}: {status:#}\n{}", self.place.logs());
            status = self.place.status();
        }
        eprintln!("{after}: over after {:.1} s", left.elapsed().as_secs_f64());
    }
}

impl State {
    /// Returns whether the cluster has fully recovered, so that the next state can begin.
    fn is_past(status: &Value) -> bool {
        status["verdict"] == "HEALTHY"
            && status["roomToLoseANode"] == Value::Bool(true)
            && status["nodes"].as_array().is_some_and(|nodes| nodes.len() == 3)
    }

    fn is_told(&self, status: &Value) -> bool {
        let says = |field: &str, part: &str| status[field].as_str().is_some_and(|text| text.contains(part));
        status["verdict"] == self.verdict
            && status["code"].as_str() == self.code
            && says("reason", self.reason)
            && says("meaning", self.meaning)
    }
}

/// Returns whether the verdict is due to a node or a database that is silent, as on a busy machine.
fn is_stall(status: &Value) -> bool {
    let reason = status["reason"].as_str().unwrap_or_default();
    match status["code"].as_str() {
        Some("TIM-N104" | "TIM-S109") => true,
        // A database that is not open yet has this code for a timeout too.
        Some("TIM-S103") => reason.contains("connecting timed out"),
        // Any other diagnosis is a lost quorum.
        Some("TIM-N111") => reason.contains("no leader is known to this node"),
        _ => false,
    }
}

/// Checks every verdict from the start until the cluster is healthy.
fn a_fresh_start_is_progress(place: &Place) -> Value {
    let mut wait = Wait::eager();
    loop {
        assert!(
            wait.is_progressing(String::new),
            "never healthy\n{}",
            place.logs()
        );
        let output = place.run(&["status", "--output", "json"]);
        // At first, the TimCluster does not exist yet.
        let Ok(status) = serde_json::from_slice::<Value>(&output.stdout) else {
            continue;
        };
        match status["verdict"].as_str() {
            Some("HEALTHY") => return status,
            Some("PROGRESSING") => {}
            _ if is_stall(&status) && !status.to_string().contains("tim recover") => {}
            _ => panic!("{status:#}\n{}", place.logs()),
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn verdict_matches_each_state_and_message_outcomes() {
    let mut world = World::start();
    // A new cluster is HEALTHY before all three nodes are Raft voters, and the expected verdicts assume
    // three.
    world.await_health("startup");
    for state in &STATES {
        world.probe.be_quiet(state.fails);
        let told = world.enter(state);
        assert!(told.is_ok(), "{}: {told:#?}\n{}", state.name, world.place.logs());
        world.probe.be_quiet(false);
        if state.fails {
            world.probe.await_failures(3);
            // A node that stalls changes the verdict for a moment, but never to healthy.
            world.place.await_status(state.name, |status| {
                assert_ne!(status["verdict"], "HEALTHY", "{}: {status:#}", state.name);
                state.is_told(status)
            });
        } else {
            world.probe.await_success();
        }
        (state.leave)(&world);
        world.await_health(state.name);
        world.probe.await_success();
    }
    world.up.signal("-INT");
    assert_eq!(world.up.await_end().code(), Some(0));
}
