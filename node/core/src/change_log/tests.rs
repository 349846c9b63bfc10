//! A simulation of three nodes that cache the rows of one database. Rounds and caches follow the runtime's change feed.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;
use crate::fixture::node;
use crate::id::NodeName;

/// The names, sorted.
const NODES: [&str; 3] = ["a", "b", "c"];
const ROWS: usize = 3;
/// So few that logs and doubts overflow.
const LOG_MARKS: usize = 16;
const SEEDS: u64 = 20;
const STEPS: usize = 10_000;

fn mark(row: usize) -> Mark {
    match row {
        0 => Mark::activity(Slot(0)),
        1 => Mark::membership(Slot(0)),
        _ => Mark::membership(Slot(SLOT_COUNT - 1)),
    }
}

/// A wrong use of the log or the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    UnmarkedChange,
    LostPage,
    MarkAfterResponse,
    DoubtAsMark,
    StampAfterRead,
    JoinRunningRound,
    UnnoticedRewind,
}

struct Random {
    seed: u64,
    count: u64,
}

impl Random {
    fn number(&mut self) -> u64 {
        self.count += 1;
        xxh3_64_with_seed(&self.count.to_le_bytes(), self.seed)
    }

    fn below(&mut self, end: usize) -> usize {
        (self.number() % end as u64) as usize
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    /// Removes any one item.
    fn take<T>(&mut self, items: &mut Vec<T>) -> Option<T> {
        let index = self.below(items.len().max(1));
        (index < items.len()).then(|| items.swap_remove(index))
    }
}

/// A commit that has been sent.
struct Commit {
    node: usize,
    /// Its number in the node's log.
    number: u64,
    row: usize,
    /// The row's version, once the database has applied the commit.
    version: Option<u64>,
    /// Set once its node has given up on it: the database may apply it before then.
    doubt_until: Option<Moment>,
}

struct Request {
    row: usize,
    /// The oldest version that it may get.
    version_min: u64,
}

struct Round {
    requests: Vec<Request>,
    /// The nodes whose page is missing.
    unread: Vec<usize>,
    pages: Vec<(NodeName, Page)>,
}

struct Node {
    is_member: bool,
    log: ChangeLog,
    index: ChangeIndex,
    latest: Option<Stamp>,
    /// A version of each row.
    cache: [Option<(Stamp, u64)>; ROWS],
    /// Requests for the next round.
    waiting: Vec<Request>,
    round: Option<Round>,
    /// Requests whose round has ended.
    lookups: Vec<(Request, Stamp)>,
    /// Rows that are about to be read from the database.
    reads: Vec<(usize, Stamp)>,
    /// Versions that have been read and are about to be cached.
    results: Vec<(usize, Stamp, u64)>,
}

impl Node {
    fn new(seed: u64) -> Self {
        Self {
            is_member: true,
            log: ChangeLog::new(seed, LOG_MARKS),
            index: ChangeIndex::default(),
            latest: None,
            cache: [None; ROWS],
            waiting: Vec::new(),
            round: None,
            lookups: Vec::new(),
            reads: Vec::new(),
            results: Vec::new(),
        }
    }
}

struct World {
    random: Random,
    bug: Option<Bug>,
    now: Moment,
    stable_since: Moment,
    nodes: [Node; NODES.len()],
    commits: Vec<Commit>,
    /// The database.
    versions: [u64; ROWS],
    /// The oldest versions that a request may get if it begins now.
    required: [u64; ROWS],
    requests: usize,
    hits: usize,
}

impl World {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let mut random = Random { seed, count: 0 };
        Self {
            nodes: std::array::from_fn(|_| Node::new(random.number())),
            random,
            bug,
            now: Moment(0),
            stable_since: Moment(0),
            commits: Vec::new(),
            versions: [0; ROWS],
            required: [0; ROWS],
            requests: 0,
            hits: 0,
        }
    }

    fn step(&mut self) -> Result<(), String> {
        self.pass_time(1);
        let (at, row) = (self.random.below(NODES.len()), self.random.below(ROWS));
        let node = &mut self.nodes[at];
        match self.random.below(1_000) {
            0 => self.disturb(at),
            1..15 => {
                let milliseconds = self.random.number() % DOUBT_MS;
                self.pass_time(milliseconds);
            }
            15..35 => self.advance_commit(),
            _ if !node.is_member => {}
            35..40 => self.commits.push(Commit {
                node: at,
                number: node.log.begin(Vec::from_iter(
                    (self.bug != Some(Bug::MarkAfterResponse)).then(|| mark(row)),
                )),
                row,
                version: None,
                doubt_until: None,
            }),
            40..140 => self.begin_request(at, row),
            140..490 => self.advance_round(at),
            490..740 => return self.look_up(at),
            740..870 => {
                if let Some((row, stamp)) = self.random.take(&mut node.reads) {
                    node.results.push((row, stamp, self.versions[row]));
                }
            }
            _ => {
                if let Some((row, stamp, version)) = self.random.take(&mut node.results) {
                    let late = node.latest.filter(|_| self.bug == Some(Bug::StampAfterRead));
                    node.cache[row] = Some((late.unwrap_or(stamp), version));
                }
            }
        }
        Ok(())
    }

    /// Applies a change that no node reports.
    fn change_silently(&mut self, row: usize) {
        self.versions[row] += 1;
        self.required[row] = self.versions[row];
    }

    /// Commits in doubt complete at the last step before their limit, or never.
    fn pass_time(&mut self, milliseconds: u64) {
        let then = self.now.plus_ms(milliseconds);
        let is_due = |commit: &Commit| commit.doubt_until.is_some_and(|until| until <= then);
        while let Some(index) = self.commits.iter().position(is_due) {
            let row = self.commits.swap_remove(index).row;
            if self.random.one_in(2) {
                self.change_silently(row);
            }
        }
        self.now = then;
    }

    fn advance_commit(&mut self) {
        let Some(mut commit) = self.random.take(&mut self.commits) else {
            return;
        };
        let (row, log) = (commit.row, &mut self.nodes[commit.node].log);
        let mut marks = vec![mark(row)];
        if self.random.one_in(4) {
            marks.resize(1 + self.random.below(LOG_MARKS + 4), Mark::activity(Slot(1)));
        }
        if commit.doubt_until.is_some() {
            if self.random.one_in(3) {
                self.change_silently(row);
                return;
            }
        } else if self.random.one_in(8) {
            commit.doubt_until = Some(self.now.plus_ms(DOUBT_MS));
            log.end(commit.number);
            match self.bug {
                Some(Bug::DoubtAsMark) => log.append(&marks),
                _ => log.append_in_doubt(self.now, &marks),
            }
        } else if commit.version.is_none() {
            self.versions[row] += 1;
            commit.version = Some(self.versions[row]);
            // From here on, a retry on another node can report it.
            self.required[row] = self.versions[row];
            self.commits.push(commit);
            return;
        } else {
            log.end(commit.number);
            if self.bug != Some(Bug::UnmarkedChange) {
                log.append(&marks);
            }
        }
        if commit.version.is_none() {
            self.commits.push(commit);
        }
    }

    /// Only a departure, a rewind and the loss of a commit in flight change `stable_since`. The logs must reveal the rest.
    fn disturb(&mut self, at: usize) {
        match self.random.below(3) {
            _ if !self.nodes[at].is_member => self.nodes[at].is_member = true,
            0 => self.restart(at),
            1 => {
                self.restart(at);
                self.nodes[at].is_member = false;
                self.stable_since = self.stable_since.max(self.now);
            }
            // To a cache, a rewind is a change of every row.
            _ => {
                for row in 0..ROWS {
                    self.change_silently(row);
                }
                if self.bug != Some(Bug::UnnoticedRewind) {
                    self.stable_since = self.stable_since.max(self.now);
                }
            }
        }
    }

    fn restart(&mut self, at: usize) {
        let until = self.now.plus_ms(DOUBT_MS);
        for commit in self.commits.iter_mut().filter(|commit| commit.node == at) {
            match commit.version {
                Some(version) => self.required[commit.row] = self.required[commit.row].max(version),
                None => (commit.doubt_until, self.stable_since) = (Some(until), until),
            }
        }
        self.commits
            .retain(|commit| commit.node != at || commit.version.is_none());
        self.nodes[at] = Node::new(self.random.number());
    }

    fn begin_request(&mut self, at: usize, row: usize) {
        self.requests += 1;
        let (node, version_min) = (&mut self.nodes[at], self.required[row]);
        let queue = match &mut node.round {
            Some(round) if self.bug == Some(Bug::JoinRunningRound) => &mut round.requests,
            _ => &mut node.waiting,
        };
        queue.push(Request { row, version_min });
    }

    /// Begins a round, reads one page, or ends the round. The requests of a failed round bypass the cache, and so are dropped.
    fn advance_round(&mut self, at: usize) {
        let Some(mut round) = self.nodes[at].round.take() else {
            let members = (0..NODES.len()).filter(|peer| self.nodes[*peer].is_member);
            let unread = members.collect();
            let own = &mut self.nodes[at];
            own.round = (!own.waiting.is_empty()).then(|| Round {
                requests: std::mem::take(&mut own.waiting),
                unread,
                pages: Vec::new(),
            });
            return;
        };
        if let Some(peer) = self.random.take(&mut round.unread) {
            let name = node(NODES[peer]);
            let from = self.nodes[at].index.position(&name);
            let mut page = self.nodes[peer].log.read(self.now, from);
            if self.bug == Some(Bug::LostPage) && self.random.one_in(4) {
                page.marks = page.marks.and(Some(Vec::new()));
            }
            round.pages.push((name, page));
            if self.nodes[peer].is_member && !self.random.one_in(64) {
                self.nodes[at].round = Some(round);
            }
        } else if self.stable_since <= self.now {
            let own = &mut self.nodes[at];
            round.pages.sort_by(|one, other| one.0.cmp(&other.0));
            let stamp = own.index.apply(round.pages, self.stable_since);
            own.latest = Some(stamp);
            let lookups = round.requests.into_iter().map(|request| (request, stamp));
            own.lookups.extend(lookups);
        }
    }

    fn look_up(&mut self, at: usize) -> Result<(), String> {
        let node = &mut self.nodes[at];
        let Some((Request { row, version_min }, stamp)) = self.random.take(&mut node.lookups) else {
            return Ok(());
        };
        match node.cache[row].filter(|(since, _)| node.index.is_unchanged(mark(row), *since)) {
            Some((_, version)) if version < version_min => {
                return Err(format!(
                    "node {at} returned version {version} of row {row} after version {version_min}"
                ));
            }
            Some(_) => self.hits += 1,
            None => node.reads.push((row, stamp)),
        }
        Ok(())
    }
}

/// Returns the numbers of cache hits and of requests, or the first stale result.
fn simulate(bug: Option<Bug>) -> Result<(usize, usize), String> {
    let (mut hits, mut requests) = (0, 0);
    for seed in 0..SEEDS {
        let mut world = World::new(seed, bug);
        for step in 0..STEPS {
            let located = |error| format!("seed {seed}, step {step}: {error}");
            world.step().map_err(located)?;
        }
        hits += world.hits;
        requests += world.requests;
    }
    Ok((hits, requests))
}

#[test]
fn caches_are_hit_often_and_are_never_stale() {
    let (hits, requests) = simulate(None).unwrap();
    assert!(hits > requests / 4, "{hits} hits in {requests} requests");
}

#[test]
fn unmarked_change_is_found() {
    simulate(Some(Bug::UnmarkedChange)).unwrap_err();
}

#[test]
fn mark_that_waits_for_the_response_is_found() {
    simulate(Some(Bug::MarkAfterResponse)).unwrap_err();
}

#[test]
fn lost_page_is_found() {
    simulate(Some(Bug::LostPage)).unwrap_err();
}

#[test]
fn doubt_recorded_as_a_plain_mark_is_found() {
    simulate(Some(Bug::DoubtAsMark)).unwrap_err();
}

#[test]
fn stamp_taken_after_the_read_is_found() {
    simulate(Some(Bug::StampAfterRead)).unwrap_err();
}

#[test]
fn request_that_joins_a_running_round_is_found() {
    simulate(Some(Bug::JoinRunningRound)).unwrap_err();
}

#[test]
fn unnoticed_rewind_is_found() {
    simulate(Some(Bug::UnnoticedRewind)).unwrap_err();
}

/// In the simulation, a departure also changes `stable_since`.
#[test]
fn round_without_a_known_node_invalidates_every_row() {
    let mut index = ChangeIndex::default();
    let round = |index: &mut ChangeIndex, names: &[&str]| {
        let page = Page {
            next: Position { run: 1, offset: 0 },
            marks: Some(Vec::new()),
        };
        let pages = names.iter().map(|name| (node(name), page.clone()));
        index.apply(pages.collect(), Moment(0))
    };
    let stamp = round(&mut index, &NODES);
    round(&mut index, &NODES);
    assert!(index.is_unchanged(mark(0), stamp));
    round(&mut index, &NODES[1..]);
    assert!(!index.is_unchanged(mark(0), stamp));
}
