//! The first login of a device class.
//!
//! A new class gets a cursor in each conversation of its account, at the position of the account's other
//! devices, so that it does not receive messages that were read long ago. Once all cursors are durable, the
//! class is added to the account's list. From then on it misses nothing: a conversation in which it has no
//! cursor began later, and is read from the start. After a failure the class is still new, and keeps the
//! cursors created so far.

use super::Databases;
use super::reads::FetchJob;
use tim_core::id::{DatabaseName, Seq};
use tim_store::{Advanced, ClassEntry, CursorAdvance, Position, cursor, roster};

/// Most cursors that one transaction creates.
const CURSORS_PER_TRANSACTION: usize = 2_000;

impl Databases {
    /// Creates the cursors of new classes. Returns the current position of each, because another session of
    /// the class may have been faster, or `None` if it failed.
    pub(super) async fn create_first_cursors(
        &self,
        name: &DatabaseName,
        begun: &[CursorAdvance],
    ) -> Vec<Option<Seq>> {
        let mut cursors = Vec::with_capacity(begun.len());
        for some in begun.chunks(CURSORS_PER_TRANSACTION) {
            let answers = match self.store.database(name) {
                Ok(database) => {
                    let result = cursor::advance(&database, some).await;
                    self.note(name, &result, true);
                    result.unwrap_or_default()
                }
                Err(_) => Vec::new(),
            };
            let mut answers = answers.into_iter();
            cursors.extend(some.iter().map(|one| match answers.next() {
                Some(Ok(Advanced::Moved)) => Some(one.to),
                Some(Ok(Advanced::Elsewhere(cursor))) => Some(cursor),
                Some(Err(_)) => {
                    self.need_map.notify_one();
                    None
                }
                None => None,
            }));
        }
        cursors
    }

    /// Adds classes to the lists of their accounts. Returns whether each is durable.
    pub(super) async fn list_classes(&self, name: &DatabaseName, entries: &[ClassEntry]) -> Vec<bool> {
        if entries.is_empty() {
            return Vec::new();
        }
        let answers = match self.store.database(name) {
            Ok(database) => {
                let result = roster::list_classes(&database, entries).await;
                self.note(name, &result, true);
                result.unwrap_or_default()
            }
            Err(_) => Vec::new(),
        };
        let mut answers = answers.into_iter();
        let is_listed = |_: &ClassEntry| answers.next().is_some_and(|answer| answer.is_ok());
        entries.iter().map(is_listed).collect()
    }

    /// Returns the starting cursor of a session that was notified of a conversation before its search for
    /// undelivered messages ended.
    #[crate::boxed]
    pub(super) async fn begins_at(
        &self,
        name: &DatabaseName,
        job: &FetchJob,
        position: &Position,
    ) -> Option<Seq> {
        let cursor = position.cursor(&job.account, job.class);
        let newcomers = position.initial_cursor(&job.account, job.class);
        if cursor == newcomers {
            return Some(cursor);
        }
        let (home, epoch) = self.place(job.account.as_bytes());
        let asked = [(job.account.clone(), epoch)];
        let result = roster::lists_of(&self.store.database(&home).ok()?, &asked).await;
        self.note(&home, &result, false);
        let list = result.ok()?.into_iter().next()?.ok()?;
        if list.classes.contains(&job.class) {
            return Some(cursor);
        }
        let begins = CursorAdvance {
            conversation: job.conversation,
            epoch: job.epoch,
            account: job.account.clone(),
            class: job.class,
            from: newcomers,
            to: newcomers,
        };
        self.create_first_cursors(name, &[begins]).await.pop().flatten()
    }
}
