//! Tests of process management, with a shell script in place of `tim-node`.

use super::*;
use crate::directory::LocalDirectory;
use crate::process::tests::exclude_other_starts;
use crate::trust::TrustFiles;
use parking_lot::ReentrantMutexGuard;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

struct Bench {
    runner: Runner,
    cluster: TimCluster,
    folder: tempfile::TempDir,
    _alone: ReentrantMutexGuard<'static, ()>,
}

const GRACE: Duration = Duration::from_secs(5);

impl Bench {
    fn new(script: &str) -> Self {
        let alone = exclude_other_starts();
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("stand-in");
        std::fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        let cluster = TimCluster::new(
            "chat",
            tim_crds::TimClusterSpec {
                replicas: 3,
                ..Default::default()
            },
        );
        let runner = Self::runner(folder.path(), &program);
        Self {
            runner,
            cluster,
            folder,
            _alone: alone,
        }
    }

    fn runner(folder: &Path, program: &Path) -> Runner {
        let directory = LocalDirectory::of(folder).cluster("chat");
        let trust = TrustFiles::new(directory.clone(), "default.chat".into());
        let launcher = Launcher::new(directory.clone(), trust, program.to_owned(), None);
        Runner::adopt("chat", directory, launcher).unwrap()
    }

    fn restarted_supervisor(&self) -> Runner {
        Self::runner(self.folder.path(), &self.folder.path().join("stand-in"))
    }

    fn tick(&mut self, replicas: u32) -> Vec<Event> {
        self.runner.tick(&self.cluster, replicas, "r1", GRACE)
    }

    fn tick_until(&mut self, replicas: u32, done: impl Fn(&Runner, &[Event]) -> bool) -> Vec<Event> {
        let mut seen = Vec::new();
        loop {
            seen.extend(self.tick(replicas));
            if done(&self.runner, &seen) {
                return seen;
            }
            std::thread::yield_now();
        }
    }

    fn running(runner: &Runner) -> Vec<&str> {
        runner
            .nodes()
            .filter(|node| node.life().is_some())
            .map(|node| node.name.as_str())
            .collect()
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        self.runner.kill_all();
        while self.runner.wind_down() > 0 {
            std::thread::yield_now();
        }
    }
}

#[test]
fn process_count_follows_replicas() {
    let mut bench = Bench::new("exec sleep 60");
    bench.tick(3);
    assert_eq!(Bench::running(&bench.runner), ["chat-0", "chat-1", "chat-2"]);
    let ports: BTreeSet<u16> = bench
        .runner
        .nodes()
        .map(|node| node.record.ports.client)
        .collect();
    assert_eq!(ports.len(), 3);
    let events = bench.tick_until(1, |runner, _| Bench::running(runner).len() == 1);
    assert_eq!(Bench::running(&bench.runner), ["chat-0"]);
    assert!(
        events.iter().all(|event| matches!(event, Event::Stopped { .. })),
        "{events:?}"
    );
}

#[test]
fn killed_node_is_reported_and_restarted_on_same_ports() {
    let mut bench = Bench::new("exec sleep 60");
    bench.tick(2);
    let (ports, life) = {
        let node = bench.runner.node("chat-1").unwrap();
        (node.record.ports, node.life().unwrap().clone())
    };
    assert!(life.process.signal(Signal::SIGKILL));
    let events = bench.tick_until(2, |runner, events| {
        !events.is_empty()
            && runner
                .node("chat-1")
                .and_then(Managed::life)
                .is_some_and(|next| next.uid() != life.uid())
    });
    assert!(
        matches!(
            &events[..],
            [Event::Restarting { cause, .. }, Event::Ended { node, how }]
                if node == "chat-1" && how == "signal 9" && cause == "exited unexpectedly (signal 9)"
        ),
        "{events:?}"
    );
    assert_eq!(bench.runner.node("chat-1").unwrap().record.ports, ports);
}

#[test]
fn crash_loop_is_reported_and_backs_off() {
    let mut bench = Bench::new("exit 3");
    bench.tick_until(1, |runner, _| {
        runner.node("chat-0").is_some_and(Managed::is_failing)
    });
    let node = bench.runner.node("chat-0").unwrap();
    let start_failure = node.start_failure().unwrap();
    assert_eq!(start_failure.cause().code, "TIM-L113");
    assert!(
        start_failure.observed().contains("exit code 3"),
        "{start_failure}"
    );
}

#[test]
fn unusable_volume_is_reported_with_a_log_that_has_the_cause() {
    let mut bench = Bench::new("exit 3");
    let directory = bench.runner.directory.clone();
    let volume = directory.node("chat-0").volume();
    std::fs::create_dir_all(volume.parent().unwrap()).unwrap();
    std::fs::write(&volume, "").unwrap();
    bench.tick_until(1, |runner, _| {
        runner.node("chat-0").and_then(Managed::start_failure).is_some()
    });
    let failure = bench.runner.node("chat-0").unwrap().start_failure().unwrap();
    let log = directory.node_log("chat-0");
    assert!(failure.observed().ends_with(log.to_str().unwrap()), "{failure}");
    let text = std::fs::read_to_string(&log).unwrap();
    assert!(text.contains(volume.to_str().unwrap()), "{text}");
}

#[test]
fn orphaned_nodes_are_adopted_and_watched() {
    let mut bench = Bench::new("exec sleep 60");
    bench.tick(2);
    let mut next = bench.restarted_supervisor();
    assert_eq!(Bench::running(&next), ["chat-0", "chat-1"]);
    let before: Vec<String> = next.nodes().filter_map(|node| Some(node.life()?.uid())).collect();
    assert!(
        next.tick(&bench.cluster, 2, "r2", GRACE).is_empty(),
        "nothing is restarted"
    );
    let after: Vec<String> = next.nodes().filter_map(|node| Some(node.life()?.uid())).collect();
    assert_eq!(before, after);
    next.node("chat-0")
        .unwrap()
        .life()
        .unwrap()
        .process
        .signal(Signal::SIGKILL);
    let ended = loop {
        let events = next.tick(&bench.cluster, 2, "r2", GRACE);
        if let Some(Event::Restarting { node, .. }) = events.first() {
            break node.clone();
        }
    };
    assert_eq!(ended, "chat-0");
    next.kill_all();
}

#[cfg(target_os = "linux")]
#[test]
fn node_of_a_released_supervisor_is_adopted_and_stopped() {
    let mut node = crate::process::tests::Sleeper::start();
    let pid = node.0.id();
    // Releases up to 0.3.0 record field 22 of this file.
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let start_ticks: u64 = stat.split(' ').nth(21).unwrap().parse().unwrap();
    let record = serde_json::json!({
        "ports": {"client": 1, "admin": 2, "peer": 3},
        "clientTls": false, "adminTls": false, "portNotes": [], "trouble": null,
        "life": {"process": {"pid": pid, "startTicks": start_ticks}, "revision": "r0", "started": "2026-12-01T00:00:00Z"},
    });
    let mut bench = Bench::new("exit 1");
    let directory = bench.runner.directory.node("chat-0");
    std::fs::create_dir_all(directory.root()).unwrap();
    std::fs::write(directory.record(), record.to_string()).unwrap();

    bench.runner = bench.restarted_supervisor();
    let adopted = bench.runner.node("chat-0").and_then(Managed::life);
    assert_eq!(
        adopted.map(ProcessInstance::uid),
        Some(format!("{pid}-{start_ticks}"))
    );
    bench.tick_until(0, |runner, _| Bench::running(runner).is_empty());
    assert!(node.0.try_wait().unwrap().is_some());
}

#[test]
fn node_that_ignores_sigterm_is_killed_after_grace() {
    let mut bench = Bench::new("trap '' TERM; while :; do sleep 0.05; done");
    bench.tick(1);
    let life = bench.runner.node("chat-0").unwrap().life().unwrap().clone();
    assert!(
        bench
            .runner
            .terminate("chat-0", &life.uid(), Duration::ZERO, "test")
    );
    assert!(
        !bench
            .runner
            .terminate("chat-0", "another life", Duration::ZERO, "test")
    );
    let events = bench.tick_until(0, |runner, _| Bench::running(runner).is_empty());
    assert!(
        matches!(events.as_slice(), [Event::Stopped { .. }]),
        "asked for, no surprise: {events:?}"
    );
    assert!(!life.process.is_alive());
}

#[test]
fn restart_names_the_cause_for_which_the_supervisor_ended_the_node() {
    let mut bench = Bench::new("exec sleep 60");
    bench.tick(2);
    let uid = bench.runner.node("chat-0").unwrap().life().unwrap().uid();
    bench.runner.terminate("chat-0", &uid, GRACE, "was outdated");
    bench.runner.kill("chat-1", "was hung".to_owned());
    let restarts = |events: &[Event]| -> BTreeSet<String> {
        let texts = events.iter().filter_map(|event| match event {
            Event::Restarting { node, cause } => Some(format!("{node} {cause}")),
            _ => None,
        });
        texts.collect()
    };
    let events = bench.tick_until(2, |_, events| restarts(events).len() == 2);
    assert_eq!(
        Vec::from_iter(restarts(&events)),
        ["chat-0 was outdated", "chat-1 was hung"]
    );
}

#[test]
fn other_cluster_does_not_take_the_ports_of_a_stopped_node() {
    let mut stopped = Bench::new("exec sleep 60");
    stopped.tick(1);
    stopped.tick_until(0, |runner, _| Bench::running(runner).is_empty());
    let record = &stopped.runner.node("chat-0").unwrap().record;
    assert!(record.ports.all().all(|port| !crate::port::is_free(port)));

    // The other cluster had the same ports when it last ran.
    let mut other = Bench::new("exec sleep 60");
    record.save(&other.runner.directory.node("chat-0")).unwrap();
    other.runner = other.restarted_supervisor();
    let events = other.tick(1);
    let ports = other.runner.node("chat-0").unwrap().record.ports;
    assert!(
        ports
            .all()
            .all(|port| record.ports.all().all(|taken| taken != port))
    );
    let moved = format!("; moved to {}", ports.client);
    assert!(
        matches!(&events[..], [Event::PortMoved { note }, _, _] if note.ends_with(&moved)),
        "{events:?}"
    );
}

#[test]
fn missing_binary_is_reported() {
    let mut bench = Bench::new("exit 0");
    std::fs::remove_file(bench.folder.path().join("stand-in")).unwrap();
    bench.tick(1);
    let start_failure = bench
        .runner
        .node("chat-0")
        .unwrap()
        .start_failure()
        .unwrap()
        .to_string();
    assert!(start_failure.contains("stand-in"), "{start_failure}");
}

#[test]
fn volume_is_deleted_only_after_node_stops() {
    let mut bench = Bench::new("exec sleep 60");
    bench.tick(1);
    let volume = bench.folder.path().join(".tim/chat/nodes/chat-0/volume");
    bench.runner.delete_volume("chat-0").unwrap();
    assert!(volume.is_dir(), "its node runs");
    bench.tick_until(0, |runner, _| Bench::running(runner).is_empty());
    bench.runner.delete_volume("chat-0").unwrap();
    assert!(!volume.exists());
}

#[test]
fn start_failure_keeps_its_released_key() {
    let record = serde_json::json!({
        "ports": {"client": 1, "admin": 2, "peer": 3},
        "clientTls": false, "adminTls": false, "trouble": ["TIM-L113", "exited"],
    });
    let record: NodeRecord = serde_json::from_value(record).unwrap();
    assert_eq!(record.start_failure, Some(("TIM-L113".into(), "exited".into())));
}
