//! The node's listeners, its drain and its background work.

use serde::{Deserialize, Serialize};
use tim_proto::control::v1 as api;

/// Listening sockets.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Addresses {
    pub client: String,
    pub admin: String,
    pub peer: String,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Certificate {
    pub purpose: String,
    pub not_after_unix_seconds: i64,
    pub subject_uri: String,
}

impl From<Certificate> for api::Certificate {
    fn from(certificate: Certificate) -> Self {
        Self {
            purpose: certificate.purpose,
            not_after_unix_seconds: certificate.not_after_unix_seconds,
            subject_uri: certificate.subject_uri,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Drain {
    pub drain_id: String,
    pub phase: String,
    pub sessions_remaining: u64,
    pub homes_remaining: u64,
    pub control_leadership_handed_over: bool,
    pub control_membership_left: bool,
    pub done: bool,
    pub deadline_unix_ms: i64,
}

impl From<Drain> for api::DrainProgress {
    fn from(drain: Drain) -> Self {
        Self {
            drain_id: drain.drain_id,
            n_sessions_remaining: drain.sessions_remaining,
            n_homes_remaining: drain.homes_remaining,
            control_leadership_handed_over: drain.control_leadership_handed_over,
            control_membership_left: drain.control_membership_left,
            done: drain.done,
            deadline_ms: drain.deadline_unix_ms,
        }
    }
}

/// The unfinished background jobs of one kind in one database. [`api::JobStatus`] describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Job {
    pub name: String,
    pub database: String,
    pub pending: u64,
    pub age_seconds: u64,
    pub percent: Option<u32>,
    pub skipped: u64,
    pub overdue: bool,
    pub problem: String,
}

impl From<Job> for api::JobStatus {
    fn from(job: Job) -> Self {
        Self {
            name: job.name,
            database: job.database,
            n_pending: job.pending,
            age_seconds: job.age_seconds,
            percent: job.percent,
            n_skipped: job.skipped,
            overdue: job.overdue,
            problem: job.problem,
        }
    }
}

/// A periodic task that keeps failing. [`api::FailingTask`] describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FailingTask {
    pub name: String,
    pub subject: String,
    pub failing_seconds: u64,
    pub last_success_seconds: Option<u64>,
    pub problem: String,
}

impl From<FailingTask> for api::FailingTask {
    fn from(task: FailingTask) -> Self {
        Self {
            name: task.name,
            subject: task.subject,
            failing_seconds: task.failing_seconds,
            last_success_seconds: task.last_success_seconds,
            problem: task.problem,
        }
    }
}
