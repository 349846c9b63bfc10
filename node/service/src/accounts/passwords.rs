//! Password hashing on dedicated threads, so that a login storm cannot occupy the I/O threads.
//!
//! The number of workers also bounds the memory, since argon2id uses 19 MiB per hash by design. [`queue`]
//! schedules the waiting jobs.

mod fair_queue;
pub(super) mod flags;
mod hashes;

pub(crate) use hashes::{
    Stored, VERIFIABLE, is_of_2_0, is_outdated, is_stored_form, is_verifiable, of_2_0, unlabelled, wraps_2_0,
};

use super::Requester;
use super::input::CREDENTIAL_BYTES_MAX;
use crate::error::Error;
use argon2::{Block, Params};
use fair_queue::{FairQueue, Purpose};
use hashes::{HASH_BYTES, hash, verify};
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::Duration;
use tim_config::Passwords;
use tokio::sync::oneshot;
use zeroize::Zeroizing;

/// How long a worker keeps its memory after its last hash, so that an idle node stays small.
const MEMORY_KEPT: Duration = Duration::from_secs(2);

/// Why a hash was not computed. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    /// The queue is full. A retry may succeed.
    #[error("too many logins are waiting for a password worker")]
    Busy,
    /// The stored hash has an unknown format, or argon2 rejected its parameters.
    #[error("the stored credential has an unknown format")]
    Malformed,
}

enum Work {
    Hash,
    /// The stored hash. `None`, for an unknown account, takes as long and never matches.
    Verify(Option<Stored>),
}

struct Job {
    password: Zeroizing<String>,
    work: Work,
    reply: oneshot::Sender<Result<Outcome, HashError>>,
}

enum Outcome {
    Hashed(String),
    Verified(bool),
}

/// The workers' job queue.
#[derive(Debug)]
struct Waiting {
    line: Mutex<Line>,
    /// Notified for each job, and at shutdown.
    changed: Condvar,
}

#[derive(Debug)]
struct Line {
    queue: FairQueue<Requester, Job>,
    has_ended: bool,
}

/// A worker's next action.
enum Next {
    Job(Job),
    /// No job has arrived for [`MEMORY_KEPT`].
    Idle,
    End,
}

impl Waiting {
    fn next(&self) -> Next {
        let mut line = self.line.lock();
        loop {
            while let Some(job) = line.queue.pop() {
                // Skips jobs whose caller has stopped waiting.
                if !job.reply.is_closed() {
                    return Next::Job(job);
                }
            }
            if line.has_ended {
                return Next::End;
            }
            if self.changed.wait_for(&mut line, MEMORY_KEPT).timed_out() {
                return Next::Idle;
            }
        }
    }
}

/// The hashing threads, which end when this is dropped.
#[derive(Debug)]
pub(crate) struct PasswordWorkers {
    waiting: Arc<Waiting>,
}

impl Drop for PasswordWorkers {
    fn drop(&mut self) {
        self.waiting.line.lock().has_ended = true;
        self.waiting.changed.notify_all();
    }
}

impl std::fmt::Debug for Job {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Job")
    }
}

impl PasswordWorkers {
    pub(crate) fn start(config: &Passwords) -> anyhow::Result<Self> {
        let line = Line {
            queue: FairQueue::new(config.queue_max as usize),
            has_ended: false,
        };
        let workers = Self {
            waiting: Arc::new(Waiting {
                line: Mutex::new(line),
                changed: Condvar::new(),
            }),
        };
        let params = Params::new(config.memory_kib, config.iterations, 1, Some(HASH_BYTES))
            .map_err(|error| anyhow::anyhow!("accounts.passwords: {error}"))?;
        for index in 0..config.workers {
            let waiting = Arc::clone(&workers.waiting);
            let params = params.clone();
            std::thread::Builder::new()
                .name(format!("tim-password-{index}"))
                .spawn(move || worker(&waiting, &params))?;
        }
        Ok(workers)
    }

    /// Hashes a new password into its stored form.
    pub(crate) async fn hash(&self, requester: Requester, password: String) -> Result<String, HashError> {
        match self.run(requester, password, Work::Hash).await? {
            Outcome::Hashed(stored) => Ok(stored),
            Outcome::Verified(_) => Err(HashError::Malformed),
        }
    }

    /// Returns whether a password matches a stored hash. Without a hash it takes as long and returns `false`.
    pub(crate) async fn verify(
        &self,
        requester: Requester,
        password: String,
        stored: Option<Stored>,
    ) -> Result<bool, HashError> {
        match self.run(requester, password, Work::Verify(stored)).await? {
            Outcome::Verified(fits) => Ok(fits),
            Outcome::Hashed(_) => Err(HashError::Malformed),
        }
    }

    async fn run(&self, requester: Requester, password: String, work: Work) -> Result<Outcome, HashError> {
        let (reply, outcome) = oneshot::channel();
        let purpose = match work {
            Work::Hash => Purpose::NewPassword,
            Work::Verify(_) => Purpose::Login,
        };
        let job = Job {
            password: Zeroizing::new(password),
            work,
            reply,
        };
        let rejected = self.waiting.line.lock().queue.push(purpose, requester, job);
        // Dropping a job closes its channel, which its caller sees as `Busy`.
        drop(rejected);
        self.waiting.changed.notify_one();
        outcome.await.map_err(|_| HashError::Busy)?
    }
}

/// Hashes one password on the calling thread, for the CLI. Fails if it is empty or too long.
pub fn hash_once(password: &str) -> anyhow::Result<String> {
    let length = password.len();
    anyhow::ensure!(
        (1..=CREDENTIAL_BYTES_MAX).contains(&length),
        "the first line of standard input is {length} bytes; a password must be 1 to {} bytes",
        CREDENTIAL_BYTES_MAX
    );
    let config = Passwords::default();
    let params = Params::new(config.memory_kib, config.iterations, 1, Some(HASH_BYTES));
    let params = params.map_err(|error| anyhow::anyhow!("{error}"))?;
    Ok(hash(password, &params, &mut Vec::new())?)
}

fn worker(waiting: &Waiting, params: &Params) {
    let mut memory: Vec<Block> = Vec::new();
    loop {
        let job = match waiting.next() {
            Next::Job(job) => job,
            Next::Idle => {
                memory = Vec::new();
                continue;
            }
            Next::End => return,
        };
        let outcome = match &job.work {
            Work::Hash => hash(&job.password, params, &mut memory).map(Outcome::Hashed),
            Work::Verify(stored) => {
                verify(&job.password, stored.as_ref(), params, &mut memory).map(Outcome::Verified)
            }
        };
        // The caller may be gone.
        let _ = job.reply.send(outcome);
    }
}

impl From<HashError> for Error {
    fn from(error: HashError) -> Self {
        match error {
            HashError::Busy => Self::overloaded("too many logins are waiting for a password worker"),
            HashError::Malformed => Self::DamagedCredential,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUESTER: Requester = Requester::Administrator;

    fn small() -> Passwords {
        Passwords {
            memory_kib: 64,
            iterations: 1,
            workers: 1,
            queue_max: 4,
            ..Passwords::default()
        }
    }

    #[tokio::test]
    async fn only_the_right_password_matches() {
        let workers = PasswordWorkers::start(&small()).unwrap();
        let stored = workers.hash(REQUESTER, "correct".to_owned()).await.unwrap();
        assert!(stored.starts_with("$argon2id$v=19$m=64,t=1,p=1$"), "{stored}");
        assert!(
            workers
                .verify(REQUESTER, "correct".to_owned(), Some(stored.clone().into()))
                .await
                .unwrap()
        );
        assert!(
            !workers
                .verify(REQUESTER, "wrong".to_owned(), Some(stored.into()))
                .await
                .unwrap()
        );
        assert!(
            !workers
                .verify(REQUESTER, "correct".to_owned(), None)
                .await
                .unwrap()
        );
        assert_eq!(
            workers
                .verify(REQUESTER, "x".to_owned(), Some("nonsense".to_owned().into()))
                .await,
            Err(HashError::Malformed)
        );
    }

    #[tokio::test]
    async fn stored_parameters_outlive_a_change_of_configuration() {
        let before = PasswordWorkers::start(&small()).unwrap();
        let stored = before.hash(REQUESTER, "correct".to_owned()).await.unwrap();
        let raised = Passwords {
            memory_kib: 128,
            iterations: 2,
            ..small()
        };
        let after = PasswordWorkers::start(&raised).unwrap();
        assert!(
            after
                .verify(REQUESTER, "correct".to_owned(), Some(stored.into()))
                .await
                .unwrap()
        );
    }

    #[tokio::test]
    async fn a_full_queue_refuses_instead_of_growing() {
        let config = Passwords {
            memory_kib: 65_536,
            queue_max: 1,
            ..small()
        };
        let workers = Arc::new(PasswordWorkers::start(&config).unwrap());
        let logins = (0..16).map(|_| {
            let workers = Arc::clone(&workers);
            tokio::spawn(async move { workers.hash(REQUESTER, "p".to_owned()).await })
        });
        let outcomes = futures::future::join_all(logins.collect::<Vec<_>>()).await;
        let busy = outcomes
            .iter()
            .filter(|outcome| matches!(outcome, Ok(Err(HashError::Busy))))
            .count();
        assert!(busy > 0 && busy < 16, "{busy} of 16 were refused");
    }

    #[tokio::test]
    async fn registration_flood_does_not_block_other_addresses() {
        let config = Passwords {
            memory_kib: 16_384,
            ..small()
        };
        let workers = PasswordWorkers::start(&config).unwrap();
        let [greedy, other] = [1, 2].map(|last| Requester::client([192, 0, 2, last].into()));
        let accounts = (0..64).map(|_| workers.hash(greedy, "p".to_owned()));
        // `join!` queues the jobs in this order.
        let (registered, login, registration) = futures::join!(
            futures::future::join_all(accounts),
            workers.verify(other, "p".to_owned(), None),
            workers.hash(other, "p".to_owned())
        );
        assert_eq!(login, Ok(false));
        assert!(registration.is_ok(), "another address can register");
        let busy = registered.iter().filter(|outcome| outcome.is_err()).count();
        assert!(busy > 0, "the flood fills the queue");
    }

    #[test]
    fn abandoned_job_is_skipped() {
        let line = Line {
            queue: FairQueue::new(4),
            has_ended: false,
        };
        let waiting = Waiting {
            line: Mutex::new(line),
            changed: Condvar::new(),
        };
        let mut waits = Vec::new();
        for password in ["given up", "waited for"] {
            let (reply, outcome) = oneshot::channel();
            let password = Zeroizing::new(password.to_owned());
            let work = Work::Hash;
            let job = Job {
                password,
                work,
                reply,
            };
            let place = waiting
                .line
                .lock()
                .queue
                .push(Purpose::NewPassword, REQUESTER, job);
            assert!(place.is_none());
            waits.push(outcome);
        }
        drop(waits.remove(0));
        let Next::Job(job) = waiting.next() else {
            panic!("a job waits");
        };
        assert_eq!(job.password.as_str(), "waited for");
    }

    #[tokio::test]
    async fn upstream_bcrypt_hash_is_verified() {
        let workers = PasswordWorkers::start(&small()).unwrap();
        let before = b"\xa3\x2a\x37\x94\x00\x81\xaf\x40salt of the cluster".to_vec();
        let stored = bcrypt::hash([&before[..], b"secret"].concat(), 4).unwrap();
        let fits = |password: &str, before: &[u8]| {
            let stored = Stored::of(stored.clone(), || before.to_vec());
            let workers = &workers;
            let password = password.to_owned();
            async move { workers.verify(REQUESTER, password, Some(stored)).await }
        };
        assert_eq!(fits("secret", &before).await, Ok(true));
        assert_eq!(fits("other", &before).await, Ok(false));
        assert_eq!(fits("secret", b"of another account").await, Ok(false));
        assert_eq!(
            fits(&"x".repeat(80), &before).await,
            Ok(false),
            "bcrypt would truncate it"
        );
        assert_eq!(
            workers
                .verify(REQUESTER, "x".to_owned(), Some("$2y$nonsense".to_owned().into()))
                .await,
            Err(HashError::Malformed)
        );
    }
}
