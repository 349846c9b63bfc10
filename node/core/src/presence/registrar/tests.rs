use std::ops::RangeInclusive;

use super::*;
use crate::fixture::{node, view};
use crate::id::{AccountId, ViewHash};
use crate::presence::digest::bucket;
use crate::presence::tests::{account_of, registration};
use crate::presence::{Buckets, Comparison};

/// The registrar of node 0, whose effects are collected with their time.
struct Rig {
    registrar: Registrar,
    now: u64,
    effects: Vec<(u64, RegistrarEffect)>,
}

#[derive(Debug)]
struct Sent {
    at: u64,
    to: NodeName,
    request: u64,
    sessions: Vec<SessionId>,
}

impl Rig {
    fn new(config: Config, names: &[&str]) -> Self {
        let mut rig = Self {
            registrar: Registrar::new(config, node("n0"), view(names), Moment(0)),
            now: 0,
            effects: Vec::new(),
        };
        rig.wait(0);
        rig.effects.clear();
        rig
    }

    fn post(&mut self, event: RegistrarEvent) {
        let mut effects = Vec::new();
        self.registrar.handle(Moment(self.now), event, &mut effects);
        self.effects
            .extend(effects.into_iter().map(|effect| (self.now, effect)));
    }

    fn wait(&mut self, milliseconds: u64) {
        let end = self.now + milliseconds;
        while let Some(due) = self.registrar.deadline().filter(|due| due.0 <= end) {
            self.now = self.now.max(due.0);
            self.post(RegistrarEvent::Timer);
        }
        self.now = end;
    }

    fn log_in(&mut self, account: &AccountId, sessions: RangeInclusive<u64>) {
        for session in sessions {
            self.post(RegistrarEvent::SessionOpened(registration(
                account, session, "n0", 1,
            )));
        }
    }

    /// Registers one session each for many accounts.
    fn populate(&mut self, n_sessions: u64) {
        for session in 0..n_sessions {
            self.log_in(&AccountId::new(format!("a{session}")).unwrap(), session..=session);
        }
        self.accept_all();
        self.effects.clear();
    }

    fn take<T>(&mut self, pick: impl Fn(u64, &RegistrarEffect) -> Option<T>) -> Vec<T> {
        let mut taken = Vec::new();
        self.effects
            .retain(|(at, effect)| pick(*at, effect).map(|item| taken.push(item)).is_none());
        taken
    }

    fn batches(&mut self) -> Vec<Sent> {
        self.take(|at, effect| match effect {
            RegistrarEffect::Register {
                to,
                request,
                registrations,
            } => Some(Sent {
                at,
                to: to.clone(),
                request: *request,
                sessions: registrations.iter().map(|sent| sent.entry.session).collect(),
            }),
            _ => None,
        })
    }

    /// Returns the times and sizes of the batches.
    fn sizes(&mut self) -> Vec<(u64, usize)> {
        self.batches()
            .iter()
            .map(|sent| (sent.at, sent.sessions.len()))
            .collect()
    }

    /// Returns the view, the flag `whole` and the sessions of each list that node 1 got.
    fn lists(&mut self) -> Vec<(ViewHash, bool, Vec<SessionId>)> {
        self.take(|_, effect| match effect {
            RegistrarEffect::Heartbeat {
                to,
                view,
                whole,
                sessions,
                ..
            } if *to == node("n1") => Some((*view, *whole, sessions.clone())),
            _ => None,
        })
    }

    /// Returns the number of digests that node 1 got.
    fn digests(&mut self) -> usize {
        let digests = self.take(|_, effect| match effect {
            RegistrarEffect::Compare { to, .. } if *to == node("n1") => Some(()),
            _ => None,
        });
        digests.len()
    }

    fn registered(&mut self) -> Vec<u64> {
        self.take(|_, effect| match effect {
            RegistrarEffect::Registered(session) => Some(session.0),
            _ => None,
        })
    }

    fn respond(&mut self, sent: &Sent, refused: &[SessionId]) {
        self.post(RegistrarEvent::Registered {
            from: sent.to.clone(),
            request: sent.request,
            refused: refused.to_vec(),
        });
    }

    /// Accepts batches until no more are sent, and returns the number of their sessions.
    fn accept_all(&mut self) -> usize {
        let batches = self.batches();
        batches.iter().for_each(|sent| self.respond(sent, &[]));
        let accepted: usize = batches.iter().map(|sent| sent.sessions.len()).sum();
        if batches.is_empty() {
            0
        } else {
            accepted + self.accept_all()
        }
    }

    fn missing(&mut self, from: &str, sessions: RangeInclusive<u64>) {
        let missing = sessions.map(SessionId).collect();
        self.post(RegistrarEvent::HeartbeatAnswered {
            from: node(from),
            missing,
        });
    }
}

const TWO: [&str; 2] = ["n0", "n1"];

fn batches_of(max_batch: usize) -> Config {
    Config {
        max_batch,
        ..Config::default()
    }
}

/// Two nodes, and an account whose primary is node 1.
fn two_nodes(config: Config) -> (Rig, AccountId) {
    (Rig::new(config, &TWO), account_of("n1", &view(&TWO)))
}

#[test]
fn slow_owner_gets_only_probes_and_its_late_response_counts() {
    let (mut rig, account) = two_nodes(Config::default());
    rig.log_in(&account, 1..=1);
    let sent = rig.batches().remove(0);
    rig.wait(17_000);
    assert_eq!(
        rig.sizes(),
        [1_000, 3_000, 7_000, 12_000, 17_000].map(|at| (at, 0))
    );
    assert_eq!((rig.registered(), rig.registrar.unregistered()), (vec![], 1));
    rig.respond(&sent, &[]);
    assert_eq!((rig.registered(), rig.registrar.unregistered()), (vec![1], 0));
    rig.wait(20_000);
    assert_eq!(rig.sizes(), []);
}

#[test]
fn lost_or_failed_batch_is_sent_again_once_the_owner_responds() {
    for (fails, probe_at) in [(false, 1_000), (true, 200)] {
        let (mut rig, account) = two_nodes(Config::default());
        rig.log_in(&account, 1..=1);
        let Sent { to, request, .. } = rig.batches().remove(0);
        if fails {
            rig.post(RegistrarEvent::Failed { to, request });
        }
        rig.wait(probe_at);
        let probe = rig.batches().remove(0);
        rig.respond(&probe, &[]);
        assert_eq!((probe.sessions.len(), rig.accept_all()), (0, 1));
        assert_eq!(rig.registered(), [1]);
    }
}

#[test]
fn refused_repairs_back_off_and_shrink() {
    let (mut rig, account) = two_nodes(Config::default());
    rig.log_in(&account, 1..=100);
    rig.accept_all();
    rig.missing("n1", 1..=100);
    let mut refused = Vec::new();
    while rig.now < 3_000 {
        for sent in rig.batches() {
            rig.respond(&sent, &sent.sessions);
            refused.push((sent.at, sent.sessions.len()));
        }
        rig.wait(100);
    }
    assert_eq!(refused, [(0, 100), (200, 16), (600, 16), (1_400, 16)]);
    assert_eq!(rig.accept_all(), 100);
}

#[test]
fn logins_pass_repairs_and_share_batches_at_their_limit() {
    let (mut rig, account) = two_nodes(batches_of(10));
    rig.log_in(&account, 1..=30);
    rig.accept_all();
    rig.missing("n1", 1..=30);
    rig.log_in(&account, 31..=40);
    let batches = rig.batches();
    assert_eq!(
        Vec::from_iter(batches.iter().map(|sent| sent.sessions.len())),
        [10, 1, 1, 1, 1]
    );
    rig.respond(&batches[1], &[]);
    assert_eq!(rig.sizes(), [(0, 6)]);
}

#[test]
fn repairs_are_limited_in_rate_and_in_flight() {
    let names = Vec::from_iter((1..=9).map(|n| format!("n{n}")));
    let others = view(&Vec::from_iter(names.iter().map(String::as_str)));
    let moved = |reregister_per_100ms| {
        let mut rig = Rig::new(
            Config {
                reregister_per_100ms,
                ..Config::default()
            },
            &["n0"],
        );
        rig.populate(200);
        rig.post(RegistrarEvent::ViewChanged(others.clone()));
        rig
    };
    let mut rig = moved(1_000);
    rig.wait(10_000);
    let batches = rig.sizes().into_iter().filter(|(_, size)| *size > 0);
    let times = Vec::from_iter(batches.map(|(at, _)| at));
    assert_eq!(times, [0, 0, 0, 0, 1_000, 1_000, 1_000, 1_000, 2_000]);
    let mut rig = moved(30);
    assert_eq!(rig.accept_all(), 30);
    rig.wait(100);
    assert_eq!(rig.accept_all(), 30);
}

#[test]
fn series_of_joins_moves_a_session_once_but_a_failover_does_not_wait() {
    let names = ["n0", "n1", "n2", "n3", "n4", "n5", "n6", "n7"];
    let mut rig = Rig::new(batches_of(100), &names[..2]);
    rig.populate(300);
    rig.post(RegistrarEvent::ViewChanged(view(&names[..3])));
    assert!(rig.accept_all() > 0);
    for n_nodes in 4..=8 {
        rig.wait(500);
        rig.post(RegistrarEvent::ViewChanged(view(&names[..n_nodes])));
        assert_eq!(rig.accept_all(), 0);
    }
    let waiting = rig.registrar.unregistered();
    rig.wait(JOIN_PAUSE_MS);
    assert_eq!((rig.accept_all(), rig.registrar.unregistered()), (waiting, 0));
    rig.post(RegistrarEvent::ViewChanged(view(&names[..7])));
    assert!(rig.accept_all() > 0);
}

#[test]
fn former_primary_cannot_confirm_a_login() {
    let (mut rig, account) = two_nodes(Config::default());
    rig.log_in(&account, 1..=1);
    let sent = rig.batches().remove(0);
    rig.post(RegistrarEvent::ViewChanged(view(&["n0"])));
    rig.post(RegistrarEvent::ViewChanged(view(&TWO)));
    rig.respond(&sent, &[]);
    assert_eq!(rig.registered(), [0; 0]);
    rig.accept_all();
    assert_eq!(rig.registered(), [1]);
}

#[test]
fn heartbeats_continue_during_a_repair_and_one_follows_it() {
    let (mut rig, account) = two_nodes(batches_of(2));
    rig.log_in(&account, 1..=5);
    rig.accept_all();
    rig.missing("n1", 1..=1);
    rig.wait(4_999);
    assert_eq!(rig.digests(), 0);
    rig.wait(1);
    assert_eq!(rig.digests(), 1);
    rig.accept_all();
    rig.wait(0);
    assert_eq!(rig.digests(), 1);
}

#[test]
fn whole_list_is_sent_in_parts() {
    let (mut rig, account) = two_nodes(batches_of(2));
    rig.log_in(&account, 1..=5);
    rig.accept_all();
    rig.post(RegistrarEvent::Compared {
        from: node("n1"),
        comparison: Comparison {
            view: view(&TWO).hash(),
            differing: Buckets(0),
            needs_list: true,
        },
    });
    let parts = rig
        .lists()
        .into_iter()
        .map(|(_, whole, sessions)| (whole, sessions.len()));
    assert_eq!(Vec::from_iter(parts), [(false, 2), (false, 2), (true, 1)]);
}

#[test]
fn digest_is_followed_by_what_the_owner_needs() {
    let (mut rig, account) = two_nodes(Config::default());
    let current = view(&TWO).hash();
    rig.log_in(&account, 1..=1);
    rig.log_in(&account_of("n0", &view(&TWO)), 2..=2);
    rig.accept_all();
    rig.wait(5_000);
    assert_eq!(rig.lists(), []);
    let [primary, replica] = [1, 2].map(SessionId);
    let mut lists_for = |view, differing: &[SessionId], needs_list| {
        let differing = Buckets(differing.iter().map(|session| 1 << bucket(*session)).sum());
        let comparison = Comparison {
            view,
            differing,
            needs_list,
        };
        rig.post(RegistrarEvent::Compared {
            from: node("n1"),
            comparison,
        });
        rig.lists()
    };
    assert_eq!(lists_for(current, &[], false), []);
    assert_eq!(
        lists_for(current, &[primary], false),
        [(ViewHash(0), false, vec![primary])]
    );
    assert_eq!(
        lists_for(current, &[replica], true),
        [
            (current, true, vec![primary]),
            (ViewHash(0), false, vec![replica])
        ]
    );
    assert_eq!(
        lists_for(ViewHash(1), &[primary], false),
        [],
        "it has just been listed"
    );
}

#[test]
fn replica_is_repaired_through_its_primary_after_the_time_for_snapshots() {
    let mut rig = Rig::new(Config::default(), &["n0"]);
    rig.log_in(&account_of("n0", &view(&TWO)), 1..=1);
    rig.accept_all();
    rig.post(RegistrarEvent::ViewChanged(view(&TWO)));
    rig.missing("n1", 1..=1);
    assert_eq!(rig.sizes(), []);
    rig.wait(10_000);
    rig.missing("n1", 1..=1);
    assert_eq!(rig.batches().remove(0).to, node("n0"));
}

#[test]
fn imported_sessions_are_registered_and_unregistered_in_batches() {
    let (mut rig, account) = two_nodes(batches_of(3));
    let opened = Vec::from_iter((1..=5).map(|id| registration(&account, id, "n0", 1)));
    let first = opened[..1].to_vec();
    rig.post(RegistrarEvent::Imported {
        opened,
        closed: Vec::new(),
    });
    assert_eq!(rig.sizes(), [(0, 3), (0, 2)]);
    let closed = (1..=5).map(SessionId).collect();
    rig.post(RegistrarEvent::Imported {
        opened: first,
        closed,
    });
    let ended = rig.take(|_, effect| match effect {
        RegistrarEffect::Unregister { registrations, .. } => Some(registrations.len()),
        _ => None,
    });
    assert_eq!(ended, [3, 2, 3, 2], "both owners get them");
    assert_eq!((rig.sizes(), rig.registrar.len()), (vec![(0, 1)], 1));
}
