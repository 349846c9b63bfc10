//! Classes of devices that log in for the first time.
//!
//! Such a class gets a cursor in each conversation of its account, where the account's other devices are: it is not given what
//! was read long ago. When all of them are durable the account's list names the class, and from then on it misses nothing: a
//! conversation in which it has no cursor is one that began without it, and is read from the beginning. Whatever fails on the
//! way leaves a class that is still new, with the cursors that it has got.

use super::Databases;
use super::reads::FetchJob;
use tim_core::id::{DatabaseName, Seq};
use tim_store::{Advanced, ClassEntry, CursorAdvance, Position};

/// Most cursors that one transaction makes.
const CURSORS_PER_TRANSACTION: usize = 2_000;

impl Databases {
    /// Makes the cursors of new classes, each where it begins; where each stands now, as another session of the class may have
    /// been faster. Nothing for one that could not be made.
    pub(super) async fn begin_newcomers(
        &self,
        name: &DatabaseName,
        begun: &[CursorAdvance],
    ) -> Vec<Option<Seq>> {
        let mut cursors = Vec::with_capacity(begun.len());
        for some in begun.chunks(CURSORS_PER_TRANSACTION) {
            let answers = match self.store.database(name) {
                Ok(database) => {
                    let result = database.advance_cursors(some).await;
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

    /// Names classes in the lists of their accounts; whether each is durable.
    pub(super) async fn list_classes(&self, name: &DatabaseName, entries: &[ClassEntry]) -> Vec<bool> {
        if entries.is_empty() {
            return Vec::new();
        }
        let answers = match self.store.database(name) {
            Ok(database) => {
                let result = database.list_classes(entries).await;
                self.note(name, &result, true);
                result.unwrap_or_default()
            }
            Err(_) => Vec::new(),
        };
        let mut answers = answers.into_iter();
        let is_listed = |_: &ClassEntry| answers.next().is_some_and(|answer| answer.is_ok());
        entries.iter().map(is_listed).collect()
    }

    /// Where a session begins that was told of a conversation before its search was answered.
    pub(super) async fn begins_at(
        &self,
        name: &DatabaseName,
        job: &FetchJob,
        position: &Position,
    ) -> Option<Seq> {
        let cursor = position.cursor(&job.account, job.class);
        let newcomers = position.newcomers_cursor(&job.account, job.class);
        if cursor == newcomers {
            return Some(cursor);
        }
        let (home, epoch) = self.place(job.account.as_bytes());
        let asked = [(job.account.clone(), epoch)];
        let result = self.store.database(&home).ok()?.lists_of(&asked).await;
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
        self.begin_newcomers(name, &[begins]).await.pop().flatten()
    }
}
