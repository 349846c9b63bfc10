//! The events behind a commit's withdrawals in a conversation that other data centres or clusters hold too.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::conversation::{EventRecord, EventRef, Replicated, Submission, Write};

/// It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicatedWithdrawal {
    /// Whether the conversation is federated.
    pub is_signed: bool,
    /// The [logged](Write::is_logged) writes, each with its event.
    pub writes: Vec<(EventRef, Write)>,
    /// The events that erase, edit or react to a message.
    pub targeting: Vec<EventRef>,
}

impl ReplicatedWithdrawal {
    /// Collects a commit's new events, and the baselines among its submissions.
    #[must_use]
    pub fn of(is_signed: bool, events: &[EventRecord], submissions: &[Arc<Submission>]) -> Self {
        let mut writes = Vec::new();
        for record in events {
            let logged = record.header.writes.iter().filter(|write| write.is_logged());
            writes.extend(logged.map(|write| (record.event(), write.clone())));
        }
        for submission in submissions.iter().filter(|_| !is_signed) {
            if let Some(Replicated::Baseline(baseline)) = submission.replicated.as_deref() {
                let stamped = baseline.writes.iter();
                let logged =
                    stamped.filter(|(stamp, write)| *stamp != EventRef::default() && write.is_logged());
                writes.extend(logged.cloned());
            }
        }
        let targeting = events.iter().filter(|record| record.header.target.is_some());
        Self {
            is_signed,
            writes,
            targeting: targeting.map(EventRecord::event).collect(),
        }
    }
}
