//! Lets work on a conversation pass over its damaged rows, and reports them in the status.

use std::sync::PoisonError;
use std::time::Duration;

use tim_catalogue::{Report, storage};
use tokio::time::Instant;

use crate::sql::admit::ConversationKey;
use crate::sql::entity::{self, CONVERSATION};
use crate::sql::error::StoreError;
use crate::sql::integrity::shown_key;
use crate::sql::model::Model as _;
use crate::sql::store::Database;

/// How long the latest damaged conversation is reported.
const REPORTED_FOR: Duration = Duration::from_secs(15 * 60);

/// Names a conversation by its primary key, which reveals no account.
pub(crate) fn shown_conversation(key: ConversationKey) -> String {
    shown_key(&CONVERSATION, &entity::Conversation::key_cells(key))
}

/// Returns the latest conversation that this node has recently found damaged.
#[must_use]
pub fn recent_damage(database: &Database) -> Option<Report> {
    let latest = database
        .inner
        .latest_damage
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let (found_at, report) = latest.as_ref()?;
    (found_at.elapsed() < REPORTED_FOR).then(|| report.clone())
}

/// Logs a damaged conversation, and keeps it for the status. `problem` is the predicate of the sentence.
pub(crate) fn record(database: &Database, key: ConversationKey, problem: &str) {
    let observed = format!(
        "database {}: the conversation at {} {problem}",
        database.name(),
        shown_conversation(key)
    );
    let report = Report::new(&storage::CONVERSATION_DAMAGED, observed);
    if recent_damage(database).as_ref() != Some(&report) {
        tracing::warn!(code = report.cause().code, "{report}");
    }
    let mut latest = database
        .inner
        .latest_damage
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    *latest = Some((Instant::now(), report));
}

/// The first damaged row that some work has passed over.
#[derive(Debug, Default)]
pub(crate) struct Damage(Option<StoreError>);

impl Damage {
    /// Returns `None` for a damaged row, and keeps its error.
    pub(crate) fn pass<T>(&mut self, opened: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
        match opened {
            Err(error @ StoreError::DamagedRow { .. }) => {
                self.0.get_or_insert(error);
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    /// [Records](record) the damage, if there was any, and returns its error.
    pub(crate) fn report(self, database: &Database, key: ConversationKey) -> Option<StoreError> {
        if let Some(StoreError::DamagedRow { table, reason, .. }) = &self.0 {
            record(database, key, &format!("has a damaged row in {table}: {reason}"));
        }
        self.0
    }
}
