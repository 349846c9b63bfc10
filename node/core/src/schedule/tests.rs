use super::Priority::{Commit, Cursor, Interactive, Login, Repair};
use super::*;

/// Returns the order in which requests get a single connection.
fn order(requests: &[(Priority, Option<u64>)]) -> Vec<usize> {
    let mut queue = Scheduler::<usize>::new(1);
    let mut tickets = Vec::new();
    let mut order = Vec::new();
    for (priority, account) in requests {
        tickets.push(queue.request(*priority, *account, 1, tickets.len()));
    }
    while let Some(index) = queue.start_next() {
        queue.finish(tickets[index]);
        order.push(index);
    }
    assert!(queue.classes.iter().all(|class| class.accounts.is_empty()));
    order
}

#[test]
fn urgent_work_goes_first_but_starves_nothing() {
    let mut requests = [Repair, Login, Interactive, Cursor, Commit]
        .map(|priority| (priority, None))
        .to_vec();
    assert_eq!(order(&requests), [4, 3, 2, 1, 0]);
    requests.extend([(Commit, None); 100]);
    assert_eq!(order(&requests)[8..12], [3, 2, 1, 0]);
}

#[test]
fn accounts_take_turns_however_many_requests_they_queue() {
    let requests = [1, 1, 1, 2, 2, 3].map(|account| (Interactive, Some(account)));
    assert_eq!(order(&requests), [0, 3, 5, 1, 4, 2]);
}

#[test]
fn other_work_leaves_room_for_commits() {
    let mut queue = Scheduler::new(16);
    for (priority, share) in [(Repair, 4), (Login, 8), (Cursor, 0), (Commit, 4)] {
        for _ in 0..20 {
            queue.request(priority, None, 1, ());
        }
        assert_eq!(std::iter::from_fn(|| queue.start_next()).count(), share);
    }
}

#[test]
fn oversized_request_runs_alone_and_a_cancelled_one_never() {
    let mut queue = Scheduler::new(200);
    let [small, cancelled, large, _] = [60, 50, 9_000, 1].map(|rows| queue.request(Login, None, rows, rows));
    queue.finish(cancelled);
    assert_eq!([queue.start_next(), queue.start_next()], [Some(60), None]);
    queue.finish(small);
    assert_eq!([queue.start_next(), queue.start_next()], [Some(9_000), None]);
    queue.finish(large);
    assert_eq!(queue.start_next(), Some(1));
}

const CLIENTS: u64 = 5_000;
const TRANSACTIONS_PER_LOGIN: u64 = 4;
const CLIENT_TIMEOUT_MS: u64 = 10_000;
const COMMIT_INTERVAL_MS: u64 = 50;
const END_MS: u64 = 240_000;

#[derive(Clone, Copy)]
struct Job {
    priority: Priority,
    began_ms: u64,
    remaining: u64,
    refusals: u32,
}

enum Step {
    Connect { refusals: u32 },
    Commit,
    Finish(usize),
}

/// A model of one node with 16 connections, at which all clients log in while others send.
struct Storm {
    limit: Option<LoginLimit>,
    queue: Scheduler<usize>,
    jobs: Vec<(Ticket, Job)>,
    steps: BTreeMap<(u64, u64), Step>,
    planned: u64,
    now_ms: u64,
    online: u64,
    slowest_commit_ms: u64,
}

impl Storm {
    fn run(limit: Option<LoginLimit>, arrival_ms: u64, transaction_ms: u64) -> Self {
        let mut storm = Self {
            limit,
            queue: Scheduler::new(16),
            jobs: Vec::new(),
            steps: BTreeMap::new(),
            planned: 0,
            now_ms: 0,
            online: 0,
            slowest_commit_ms: 0,
        };
        storm.after(0, Step::Commit);
        for client in 0..CLIENTS {
            storm.after(client * arrival_ms / CLIENTS, Step::Connect { refusals: 0 });
        }
        while storm.online < CLIENTS && storm.now_ms < END_MS {
            let ((now_ms, _), step) = storm.steps.pop_first().unwrap();
            storm.now_ms = now_ms;
            storm.step(step);
            while let Some(job) = storm.queue.start_next() {
                storm.after(transaction_ms, Step::Finish(job));
            }
        }
        storm
    }

    fn after(&mut self, delay_ms: u64, step: Step) {
        self.planned += 1;
        self.steps.insert((self.now_ms + delay_ms, self.planned), step);
    }

    fn request(&mut self, job: Job) {
        let ticket = self.queue.request(job.priority, None, 1, self.jobs.len());
        self.jobs.push((ticket, job));
    }

    fn step(&mut self, step: Step) {
        let began_ms = self.now_ms;
        let job = |priority, remaining, refusals| Job {
            priority,
            began_ms,
            remaining,
            refusals,
        };
        match step {
            Step::Commit => {
                self.request(job(Commit, 1, 0));
                self.after(COMMIT_INTERVAL_MS, Step::Commit);
            }
            Step::Connect { refusals } => {
                let waiting = self.queue.counts(Login).waiting;
                let Some(retry_ms) = self.limit.as_ref().and_then(|limit| limit.retry_ms(waiting)) else {
                    return self.request(job(Login, TRANSACTIONS_PER_LOGIN, refusals));
                };
                // The node's delay before it closes, and the SDKs' jitter.
                let random = crate::placement::hash(&self.planned.to_le_bytes());
                let close_ms = 1_500 + random % 3_000;
                let jitter_ms =
                    (random >> 32) % crate::backoff::Backoff::from_millis(1_000, 30_000).delay_ms(refusals);
                self.after(
                    close_ms + retry_ms + jitter_ms,
                    Step::Connect {
                        refusals: refusals + 1,
                    },
                );
            }
            Step::Finish(index) => self.finish(index),
        }
    }

    fn finish(&mut self, index: usize) {
        let (ticket, mut job) = self.jobs[index];
        self.queue.finish(ticket);
        job.remaining -= 1;
        let took_ms = self.now_ms - job.began_ms;
        if job.priority == Commit {
            self.slowest_commit_ms = self.slowest_commit_ms.max(took_ms);
        } else if job.remaining > 0 {
            self.request(job);
        } else {
            if let Some(limit) = &mut self.limit {
                limit.accepted(took_ms);
            }
            if took_ms > CLIENT_TIMEOUT_MS {
                self.after(
                    0,
                    Step::Connect {
                        refusals: job.refusals,
                    },
                );
            } else {
                self.online += 1;
            }
        }
    }

    /// Returns the transactions of logins, as a percentage of those of logging in one by one.
    fn work_percent(&self) -> u64 {
        100 * self.queue.counts(Login).started / (CLIENTS * TRANSACTIONS_PER_LOGIN)
    }
}

/// The database serves 400 logins per second.
#[test]
fn clients_of_a_lost_node_return_within_30_s_and_delay_no_commit() {
    let storm = Storm::run(Some(LoginLimit::default()), 100, 5);
    assert!(storm.now_ms <= 30_000, "{}", storm.now_ms);
    assert_eq!((storm.work_percent(), storm.slowest_commit_ms), (100, 5));
}

/// The clients arrive within 30 s, and the database needs 90 s for them.
#[test]
fn logins_at_three_times_the_capacity_add_no_work() {
    let storm = Storm::run(Some(LoginLimit::default()), 30_000, 36);
    assert_eq!((storm.online, storm.slowest_commit_ms), (CLIENTS, 36));
    assert!(storm.work_percent() <= 120, "{}", storm.work_percent());
    assert!(Storm::run(None, 30_000, 36).work_percent() > 200);
}

#[test]
fn login_limit_falls_while_logins_are_slow_and_recovers() {
    let mut limit = LoginLimit::default();
    for (took_ms, most, retry_ms) in [(60_000, 64, 10_000), (3_000, 512, 3_000), (5, 512, 1_000)] {
        (0..1_000).for_each(|_| limit.accepted(took_ms));
        assert_eq!(
            [limit.retry_ms(most - 1), limit.retry_ms(most)],
            [None, Some(retry_ms)]
        );
    }
}
