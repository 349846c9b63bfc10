//! The event loop, and the I/O around the state machines. Times are in milliseconds.

use std::collections::BTreeSet;

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tim_core::border::registration::{
    Change, Claim, DECISION_TIMEOUT_MS, Proposal, Reply, Request, Step, Vote,
};

use super::Report;
use super::checker::Checker;
use super::site::{Attempt, Life, Name, Site, index, number};
use crate::checker::Violation;
use crate::options::{MILLISECOND, Mutation, Options};
use crate::queue::Queue;
use crate::trace::Trace;

const TICK: u64 = 1_000;
/// The time without faults in which stalls end and all handovers must finish.
const RECOVERY: u64 = 180_000;

#[derive(Debug, Clone)]
struct Call {
    proposer: usize,
    voter: usize,
    person: u64,
    name: Name,
    request: Request,
}

#[derive(Debug, Clone)]
enum Event {
    Tick,
    Register { site: usize, name: Name },
    Send { site: usize, person: u64 },
    Request(Call),
    Reply(Call, Option<Reply>),
}

pub(super) struct World {
    pub(super) options: Options,
    pub(super) now: u64,
    pub(super) random: ChaCha8Rng,
    pub(super) sites: Vec<Site>,
    /// The links that drop everything, by sender and receiver.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    pub(super) checker: Checker,
    /// When faults end.
    calm: u64,
    queue: Queue<Event>,
    trace: Trace,
    report: Report,
}

impl World {
    pub(super) fn new(options: Options) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(options.seed);
        let count = random.random_range(2..=5);
        let calm = options.calm() / MILLISECOND;
        let site = |_| Site {
            life: Life::Active,
            upgraded_at: random.random_range(0..=calm / 8),
            members: (0..count).map(|member| (number(member), false)).collect(),
            ..Site::default()
        };
        Self {
            sites: (0..count).map(site).collect(),
            now: 0,
            cuts: BTreeSet::new(),
            checker: Checker::default(),
            queue: Queue::default(),
            trace: Trace::new(options.trace),
            report: Report::default(),
            calm,
            random,
            options,
        }
    }

    pub(super) fn run(mut self) -> Report {
        self.queue.push(0, Event::Tick);
        self.drain();
        if self.report.violations.is_empty() {
            self.register_without_a_minority();
        }
        Report {
            trace_hash: self.trace.hash(),
            events: self.trace.events,
            ..self.report
        }
    }

    fn drain(&mut self) {
        while self.report.violations.is_empty()
            && let Some((at, event)) = self.queue.pop()
        {
            self.now = at;
            self.trace.note(&[at]);
            self.trace.line(at * MILLISECOND, || format!("{event:?}"));
            match event {
                Event::Tick => self.tick(),
                Event::Register { site, name } => self.register(site, name),
                Event::Send { site, person } => self.send(site, person),
                Event::Request(call) => {
                    let reply = self.vote(&call);
                    self.transmit(Event::Reply(call, reply));
                }
                Event::Reply(call, reply) => self.receive(&call, reply),
            }
        }
    }

    fn register_without_a_minority(&mut self) {
        let active = self.active();
        let (minority, majority) = active.split_at((active.len() - 1) / 2);
        for site in majority {
            self.cuts.extend(minority.iter().map(|lost| (*site, *lost)));
            let name = Name::MAX - *site as u64;
            self.register(*site, name);
            self.drain();
            if !self.sites.iter().any(|site| site.accounts.contains_key(&name)) {
                self.violate(format!("{site} cannot register with the majority {majority:?}"));
            }
        }
    }

    pub(super) fn active(&self) -> Vec<usize> {
        let sites = 0..self.sites.len();
        sites
            .filter(|site| self.sites[*site].life == Life::Active)
            .collect()
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        let admits = |one: usize, other| self.sites[one].life == Life::Active && self.sites[one].lists(other);
        admits(from, to) && admits(to, from) && (from == to || !self.cuts.contains(&(from, to)))
    }

    fn has_bug(&self, mutation: Mutation) -> bool {
        self.options.mutation == Some(mutation)
    }

    fn violate(&mut self, what: String) {
        self.report.violations.push(Violation {
            invariant: "D7",
            at: self.now * MILLISECOND,
            what,
        });
    }

    fn tick(&mut self) {
        let is_calm = self.now >= self.calm;
        if is_calm {
            self.cuts.clear();
        } else if self.random.random_bool(0.12) {
            self.inject_fault();
        }
        for site in 0..self.sites.len() {
            if is_calm || self.random.random_bool(0.1) {
                self.configure(site);
            }
            if !is_calm && self.random.random_bool(0.005) {
                self.restart(site);
            }
            self.replicate(site);
            self.hand_over(site);
            if !is_calm && self.random.random_bool(0.5) {
                // People compete for the newest name, or want an older one.
                let age = self.random.random_range(0..120_u64).saturating_sub(60);
                let name = (self.now / (2 * TICK)).saturating_sub(age);
                let at = self.now + self.random.random_range(0..TICK);
                self.queue.push(at, Event::Register { site, name });
            }
        }
        if self.now < self.calm + RECOVERY {
            self.queue.push(self.now + TICK, Event::Tick);
        }
    }

    fn replicate(&mut self, site: usize) {
        for peer in 0..self.sites.len() {
            if self.now >= self.sites[site].stalled_until && self.reaches(site, peer) {
                for (name, _) in self.sites[site].owed.remove(&peer).unwrap_or_default() {
                    let claim = self.sites[site].accounts[&name].clone();
                    self.store(peer, name, &claim);
                }
            }
        }
    }

    fn hand_over(&mut self, site: usize) {
        let wanted = self.sites[site].standing(self.now).wanted;
        let Some(wanted) = wanted.filter(|wanted| self.sites[site].electorates.settled() != Some(wanted))
        else {
            return;
        };
        let peers = (0..self.sites.len()).filter(|peer| self.reaches(site, *peer));
        let mut standings: Vec<_> = peers.map(|peer| self.sites[peer].standing(self.now)).collect();
        if self.has_bug(Mutation::HandoverWithoutBacklog) {
            standings
                .iter_mut()
                .for_each(|standing| standing.backlog_age_ms = None);
        }
        let skips_joint_quorum = self.has_bug(Mutation::NoJointQuorum);
        let Site {
            handover,
            electorates,
            ..
        } = &mut self.sites[site];
        if let Some(change) = handover.handle(electorates, &wanted, &standings, (self.now, self.now)) {
            change.apply(electorates, &wanted);
            if skips_joint_quorum && electorates.settled().is_some() {
                electorates.settle(wanted.generation);
            }
            if change == Change::Adopt {
                self.mark_accounts(site);
            }
            self.report.handovers += u64::from(change == Change::Settle);
            // The data centres disagree most about the quorum just after one has changed it.
            if self.now < self.calm && self.random.random_bool(0.15) {
                self.partition();
            }
        }
    }

    /// Marks the accounts that a peer lacks as owed to it. Those from the initial copy were not owed to
    /// anyone.
    fn mark_accounts(&mut self, site: usize) {
        for peer in 0..self.sites[site].members.len() {
            let names = self.sites[site].accounts.keys();
            let missing = names.filter(|name| !self.sites[peer].accounts.contains_key(*name));
            let owed = Vec::from_iter(missing.map(|name| (*name, self.now)));
            self.sites[site].owed.entry(peer).or_default().extend(owed);
        }
    }

    fn register(&mut self, entry: usize, name: Name) {
        let site = index(self.sites[entry].quorum(entry).proposer());
        let quorum = self.sites[site].quorum(site);
        if !self.reaches(entry, site)
            || quorum.proposer() != number(site)
            || self.sites[site].accounts.contains_key(&name)
        {
            return;
        }
        let person: u64 = self.random.random();
        let claim = Claim {
            record: person.to_be_bytes().to_vec(),
            additions: Vec::new(),
        };
        if !quorum.needs_votes() {
            self.report.created_alone += 1;
            self.store(site, name, &claim);
            return;
        }
        let attempt = Attempt {
            name,
            proposal: Proposal::new(quorum, Some(claim), person),
            deadline: self.now + DECISION_TIMEOUT_MS,
        };
        self.sites[site].attempts.insert(person, attempt);
        self.send(site, person);
    }

    fn send(&mut self, proposer: usize, person: u64) {
        let Some(attempt) = self.sites[proposer].attempts.get(&person) else {
            return;
        };
        let name = attempt.name;
        let request = attempt.proposal.request().clone();
        for voter in attempt.proposal.voters().into_iter().map(index) {
            let request = request.clone();
            self.transmit(Event::Request(Call {
                proposer,
                voter,
                person,
                name,
                request,
            }));
        }
    }

    fn transmit(&mut self, event: Event) {
        let (copies, delay_max) = match self.random.random_range(0..50) {
            _ if self.now >= self.calm => (1, 200),
            0 => (0, 0),
            1 => (2, 60_000),
            2..8 => (2, 2_000),
            _ => (1, 200),
        };
        for _ in 0..copies {
            let at = self.now + self.random.random_range(0..delay_max);
            self.queue.push(at, event.clone());
        }
    }

    fn vote(&mut self, call: &Call) -> Option<Reply> {
        if !self.reaches(call.proposer, call.voter) || self.now < self.sites[call.voter].upgraded_at {
            return None;
        }
        let site = &mut self.sites[call.voter];
        if let Some(account) = site.accounts.get(&call.name) {
            return Some(Reply::Taken(account.clone()));
        }
        let vote = site.votes.entry(call.name).or_default();
        if self.options.mutation == Some(Mutation::BrokenPromise)
            && matches!(call.request, Request::Accept(..))
        {
            *vote = Vote::default();
        }
        let reply = vote.handle(&call.request);
        Some(match reply {
            Reply::Promised(_) if self.has_bug(Mutation::IgnoredClaims) => Reply::Promised(None),
            reply => reply,
        })
    }

    fn receive(&mut self, call: &Call, reply: Option<Reply>) {
        let site = call.proposer;
        let person = call.person;
        let reply = reply.filter(|_| self.reaches(call.voter, site));
        let attempts = &mut self.sites[site].attempts;
        attempts.retain(|_, attempt| self.now < attempt.deadline);
        let Some(attempt) = attempts.get_mut(&person) else {
            return;
        };
        let owner = match attempt.proposal.handle(number(call.voter), &call.request, reply) {
            None | Some(Step::Free) => return,
            Some(Step::Send) => return self.send(site, person),
            Some(Step::Retry | Step::NoQuorum) => {
                let at = self.now + self.random.random_range(0..3 * TICK);
                return self.queue.push(at, Event::Send { site, person });
            }
            Some(Step::Taken(_, claim)) => claim,
            Some(Step::Chosen(claim)) => {
                self.report.created_by_vote += 1;
                claim
            }
        };
        attempts.remove(&person);
        self.store(site, call.name, &owner);
    }

    /// Commits an account unless the name has one here.
    pub(super) fn store(&mut self, at: usize, name: Name, claim: &Claim) {
        let site = &mut self.sites[at];
        if site.accounts.contains_key(&name) {
            return;
        }
        site.accounts.insert(name, claim.clone());
        site.votes.remove(&name);
        for peer in (0..site.members.len()).filter(|peer| *peer != at) {
            site.owed.entry(peer).or_default().push((name, self.now));
        }
        if let Some(what) = self.checker.stored(at, name, claim) {
            self.violate(what);
        }
    }
}
