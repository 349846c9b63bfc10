//! The data centres, the links between them and the event loop.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tim_core::border::shipping;
use tim_core::conversation::{Submission, Verdict};
use tim_core::id::{DataCenterNumber, Seq};

use super::checker::Checker;
use super::clients::Clients;
use super::database::{Database, SiteIndex};
use super::faults::Fault;
use super::gateway::{Call, Gateway, Link};
use super::log::Context;
use super::maintenance::{Job, Notice};
use super::repair::Phase;
use super::{Coverage, Report};
use crate::options::{MILLISECOND, Options, SECOND};
use crate::queue::Queue;
use crate::trace::Trace;

/// 2026-12-26 in Unix nanoseconds.
const START_NS: i64 = 1_798_243_200_000_000_000;
/// The time after the last fault within which the data centres must agree.
const CONVERGENCE_MAX: u64 = 120 * SECOND;

#[derive(Debug)]
pub(super) enum Step {
    /// A client does something.
    Act,
    /// A client's submission reaches a data centre.
    Submit(SiteIndex, Submission),
    /// An input for a shipper.
    Ship(Link, shipping::Event),
    /// A shipper's deadline.
    Wake(Link),
    /// A shipper's request reaches the peer.
    Arrive(Call),
    /// The peer commits a request, unless its gateway has restarted since this generation.
    Commit(Call, u64),
    /// A message about cursors or accounts, with its sender and recipient.
    Notify(SiteIndex, SiteIndex, Notice),
    Work(SiteIndex, Job),
    Fault(Fault),
    /// Tests whether the run can end.
    Probe,
}

/// The fixed parameters of a run.
#[derive(Debug, Clone)]
pub(super) struct Setup {
    /// The number of data centres at the start.
    pub(super) sites: usize,
    /// The one-way delay of each message.
    pub(super) delay: RangeInclusive<u64>,
    pub(super) loss: f64,
    pub(super) shipping: shipping::Config,
    /// Whether sweeps, restores and joins occur. Without them, the owed rows alone must suffice.
    pub(super) sweeps: bool,
    /// The entries that retention keeps per conversation.
    pub(super) entries_max: Option<u64>,
    /// Clients only send messages.
    pub(super) messages_only: bool,
    /// When clients and faults stop.
    pub(super) calm: u64,
}

/// One data centre.
#[derive(Debug, Default)]
pub(super) struct Site {
    pub(super) database: Database,
    pub(super) backup: Option<Database>,
    pub(super) phase: Phase,
    pub(super) clock_offset_ns: i64,
    /// Counts the gateway's restarts.
    pub(super) generation: u64,
    /// One shipper for each configured peer.
    pub(super) gateways: BTreeMap<SiteIndex, Gateway>,
}

pub(super) struct World {
    pub(super) options: Options,
    pub(super) setup: Setup,
    pub(super) now: u64,
    pub(super) random: ChaCha8Rng,
    pub(super) sites: Vec<Site>,
    /// The directed links that are cut.
    pub(super) cuts: BTreeSet<(SiteIndex, SiteIndex)>,
    pub(super) clients: Clients,
    pub(super) checker: Checker,
    pub(super) coverage: Coverage,
    pub(super) trace: Trace,
    queue: Queue<Step>,
    /// The clients have read everything, so only their cursors remain to be replicated.
    has_read_all: bool,
}

pub(super) fn number(site: SiteIndex) -> DataCenterNumber {
    DataCenterNumber(u8::try_from(site + 1).unwrap_or(u8::MAX))
}

impl World {
    pub(super) fn new(options: &Options, setup: Setup, random: ChaCha8Rng) -> Self {
        let mut world = Self {
            options: options.clone(),
            setup,
            now: 0,
            random,
            sites: vec![Site::default()],
            cuts: BTreeSet::new(),
            clients: Clients::new(),
            checker: Checker::default(),
            coverage: Coverage::default(),
            trace: Trace::new(options.trace),
            queue: Queue::default(),
            has_read_all: false,
        };
        world.chat_before_replication();
        for _ in 1..world.setup.sites {
            let database = world.sites[0].database.clone();
            world.sites.push(Site {
                database,
                ..Site::default()
            });
        }
        for site in 0..world.sites.len() {
            for peer in (0..world.sites.len()).filter(|peer| *peer != site) {
                world.start_gateway(site, peer);
            }
            world.start_jobs(site);
        }
        world.after(0, Step::Act);
        world.after(world.setup.calm + SECOND + 1, Step::Probe);
        world
    }

    /// Draws the setup and the faults from the seed.
    pub(super) fn with_faults(options: &Options) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(options.seed);
        let delay = random.random_range(5..=200) * MILLISECOND;
        let setup = Setup {
            sites: random.random_range(2..=5),
            delay: delay..=delay + random.random_range(0..=delay),
            loss: [0.0, 0.01, 0.05][random.random_range(0..3)],
            shipping: shipping::Config {
                page_events: [2, 256][random.random_range(0..2)],
                list_rows: [3, 1_024][random.random_range(0..2)],
                poll_ms: 400,
                idle_poll_ms: 1_000,
                timeout_ms: 2_000,
                baseline_timeout_ms: 3_000,
                ..shipping::Config::default()
            },
            sweeps: random.random_bool(0.6),
            entries_max: random.random_bool(0.4).then(|| random.random_range(0..8)),
            messages_only: false,
            calm: 10 * SECOND,
        };
        let mut world = Self::new(options, setup, random);
        world.plan_faults();
        world
    }

    pub(super) fn run(mut self) -> Report {
        self.run_to_end();
        Report {
            violations: self.checker.violations,
            trace_hash: self.trace.hash(),
            events: self.trace.events,
            coverage: self.coverage,
        }
    }

    pub(super) fn run_to_end(&mut self) {
        while self.checker.violations.is_empty()
            && let Some((at, step)) = self.queue.pop()
        {
            self.now = at;
            self.checker.now = at;
            self.trace.note(&[at, self.coverage.merged]);
            match step {
                Step::Act => self.act(),
                Step::Submit(site, submission) => self.submit(site, submission),
                Step::Ship(link, event) => self.ship(link, event),
                Step::Wake(link) => self.wake(link),
                Step::Arrive(call) => self.arrive(call),
                Step::Commit(call, generation) => self.commit_call(&call, generation),
                Step::Notify(from, to, notice) => self.notified(from, to, notice),
                Step::Work(site, job) => self.work(site, job),
                Step::Fault(fault) => self.inject(fault),
                Step::Probe if self.probe() => return,
                Step::Probe => self.after(SECOND / 2, Step::Probe),
            }
        }
    }

    /// Returns whether the run has ended.
    fn probe(&mut self) -> bool {
        if let Some(pending) = self.pending_work() {
            if self.now > self.setup.calm + CONVERGENCE_MAX {
                self.checker.violate("D3", format!("no convergence: {pending}"));
            }
            return false;
        }
        let survivors = self.sites.iter().enumerate().filter(|(_, site)| !site.is_lost());
        let databases: Vec<_> = survivors.map(|(index, site)| (index, &site.database)).collect();
        if self.has_read_all {
            self.checker.check_cursors(&databases, &self.clients.readers());
            return true;
        }
        self.checker.check_convergence(&databases);
        self.has_read_all = true;
        self.read_everything();
        false
    }

    /// Describes something that has yet to happen before the data centres must agree.
    fn pending_work(&self) -> Option<String> {
        for (index, site) in self.sites.iter().enumerate().filter(|(_, site)| !site.is_lost()) {
            if !site.is_active() || !site.database.deletion_steps.is_empty() {
                return Some(format!("{index} is joining, syncing or deleting an account"));
            }
            for peer in (0..self.sites.len()).filter(|peer| self.is_connected(index, *peer)) {
                let debt = site.database.debts.get(&peer);
                if debt.is_some_and(|debt| !debt.conversations.is_empty() || !debt.cursors.is_empty()) {
                    return Some(format!("{index} owes {peer} {debt:?}"));
                }
                if site.database.deleted.len() != self.sites[peer].database.deleted.len() {
                    return Some(format!("{index} and {peer} disagree on deleted accounts"));
                }
                if self.setup.sweeps && self.lacks_heads(peer, index) {
                    return Some(format!("{peer} lacks heads of {index}"));
                }
                if let Some(id) = self
                    .differing_registers(index, peer)
                    .first()
                    .filter(|_| self.setup.sweeps)
                {
                    return Some(format!("{index} and {peer} have different registers in {id}"));
                }
            }
        }
        None
    }

    pub(super) fn after(&mut self, delay: u64, step: Step) {
        self.queue.push(self.now + delay, step);
    }

    /// Returns whether calls between two data centres succeed.
    pub(super) fn is_connected(&self, one: SiteIndex, other: SiteIndex) -> bool {
        one != other && self.is_open(one, other) && self.is_open(other, one)
    }

    fn is_open(&self, from: SiteIndex, to: SiteIndex) -> bool {
        !self.cuts.contains(&(from, to)) && !self.sites[from].is_lost() && !self.sites[to].is_lost()
    }

    /// Sends a message over a link. Returns whether it will arrive.
    pub(super) fn transmit(&mut self, from: SiteIndex, to: SiteIndex, step: Step) -> bool {
        let arrives = self.is_open(from, to) && !self.random.random_bool(self.setup.loss);
        if arrives {
            let delay = self.random.random_range(self.setup.delay.clone());
            self.after(delay, step);
        }
        arrives
    }

    pub(super) fn wall_ns(&self, site: SiteIndex) -> i64 {
        START_NS + self.now.cast_signed() * 1_000 + self.sites[site].clock_offset_ns
    }

    pub(super) fn context(&self, site: SiteIndex) -> Context {
        Context {
            // Replication starts with the event loop.
            data_center: (self.trace.events > 0).then(|| number(site)),
            now_ns: self.wall_ns(site),
            mutation: self.options.mutation,
        }
    }

    /// Commits submissions to one conversation, together with the owed rows.
    pub(super) fn commit(&mut self, site: SiteIndex, submissions: &[Arc<Submission>]) -> Vec<Verdict> {
        let Some(conversation) = submissions.first().map(|first| first.conversation) else {
            return Vec::new();
        };
        let context = self.context(site);
        let Site {
            database, gateways, ..
        } = &mut self.sites[site];
        let log = database.logs.entry(conversation).or_default();
        let head = log.state.head;
        let verdicts = log.commit(submissions, context);
        for (submission, verdict) in submissions.iter().zip(&verdicts) {
            self.trace.line(self.now, || describe(site, submission, verdict));
            self.checker.decided(site, log, submission, verdict);
            if let (Verdict::Store { entry, .. }, Some(_)) = (verdict, &submission.replicated) {
                let record = log.records.get(&entry.seq);
                self.coverage.merged += u64::from(record.is_some());
                self.coverage.annotations += u64::from(entry.kind.is_extension());
                self.coverage.baselines += u64::from(record.is_none());
                self.coverage.twins += u64::from(record.is_some_and(|record| record.content != record.seq));
            }
        }
        let records = log.records.range(head.next()..);
        let origins: Vec<(Seq, _)> = records
            .map(|(seq, record)| (*seq, record.header.mid.origin()))
            .collect();
        if log.state.head == Seq(0) {
            database.logs.remove(&conversation);
        }
        for (seq, origin) in origins {
            for peer in gateways.keys().filter(|peer| number(**peer) != origin) {
                database.owe(*peer, conversation, seq, context.now_ns);
            }
        }
        verdicts
    }
}

fn describe(site: SiteIndex, submission: &Submission, verdict: &Verdict) -> String {
    let Submission { sender, peer, .. } = submission;
    let verdict = match verdict {
        Verdict::Store { entry, .. } => format!("stored {} {:?} {:?}", entry.seq, entry.mid, entry.kind),
        Verdict::Known(entry) => format!("known {}", entry.seq),
        Verdict::Refuse(refusal) => format!("{refusal:?}"),
    };
    let conversation = submission.conversation;
    let operation = submission.operation;
    let replicated = submission
        .replicated
        .as_ref()
        .map(|replicated| format!("{replicated:?}"));
    format!(
        "{site} {conversation} {sender}>{peer} {operation:?} #{:?}: {verdict} {}",
        submission.client_id,
        replicated.unwrap_or_default()
    )
}
