//! Adds the cluster's relations to the index. Those that tim has deleted then have no stance, and their
//! records end them.

use tokio::sync::{mpsc, oneshot};

use crate::error::Error;
use crate::index::{Held, Index};
use crate::scheme::{self, Scheme};

/// Accounts or rooms that are looked up together.
const PARTIES_MAX: usize = 1_000;
/// Pages that are in memory together.
const PAGES_MAX: usize = 100;

/// A list that the cluster keeps for an account or room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum List {
    /// An account's friends.
    Friends,
    /// The accounts that an account blocks.
    BlockedAccounts,
    /// The rooms that an account blocks.
    BlockedRooms,
    /// A room's members.
    Members,
    /// The accounts that a room has banned.
    Banned,
}

/// Selects a page of a list.
#[derive(Debug, Clone)]
pub struct Query {
    /// The ID of the account or room.
    pub owner: String,
    /// Which of its lists.
    pub list: List,
    /// The previous page's `next`.
    pub cursor: Option<String>,
}

/// A part of a list. It is empty if the cluster lacks the owner.
#[derive(Debug, Default)]
pub struct Page {
    /// The IDs of accounts or rooms.
    pub ids: Vec<String>,
    /// The cursor of the next page, if there is one.
    pub next: Option<String>,
}

/// What the reader asks about the cluster. Dropping it ends the reading.
#[derive(Debug)]
pub enum Question {
    /// Which of the accounts with these IDs exist?
    Accounts(Vec<String>, oneshot::Sender<Vec<String>>),
    /// The answer has one page per query, in order.
    Pages(Vec<Query>, oneshot::Sender<Vec<Page>>),
}

pub(crate) struct Cluster<'a> {
    pub(crate) questions: &'a mpsc::Sender<Question>,
    pub(crate) scheme: &'a Scheme,
    pub(crate) index: &'a Index,
}

impl Cluster<'_> {
    pub(crate) fn survey(&self) -> Result<(), Error> {
        let mut has_accounts = false;
        self.each_chunk(true, |accounts| {
            let accounts = self.ask(|reply| Question::Accounts(accounts, reply))?;
            has_accounts |= !accounts.is_empty();
            self.list(
                &accounts,
                &[List::Friends, List::BlockedAccounts, List::BlockedRooms],
            )
        })?;
        if !has_accounts {
            return Ok(());
        }
        self.each_chunk(false, |rooms| self.list(&rooms, &[List::Members, List::Banned]))
    }

    fn ask<T>(&self, question: impl FnOnce(oneshot::Sender<T>) -> Question) -> Result<T, Error> {
        let (reply, answer) = oneshot::channel();
        let sent = self.questions.blocking_send(question(reply));
        sent.map_err(|_| Error::Closed)?;
        answer.blocking_recv().map_err(|_| Error::Closed)
    }

    /// Visits the valid IDs of tim's accounts, or of its rooms.
    fn each_chunk(
        &self,
        of_accounts: bool,
        mut visit: impl FnMut(Vec<String>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut chunk = Vec::new();
        self.index.each_owner(of_accounts, |id| {
            if self.scheme.is_valid(id) {
                chunk.push(scheme::text(id));
            }
            if chunk.len() == PARTIES_MAX {
                visit(std::mem::take(&mut chunk))?;
            }
            Ok(())
        })?;
        if chunk.is_empty() { Ok(()) } else { visit(chunk) }
    }

    fn list(&self, owners: &[String], lists: &[List]) -> Result<(), Error> {
        let mut open: Vec<Query> = Vec::new();
        for owner in owners {
            open.extend(lists.iter().map(|&list| Query {
                owner: owner.clone(),
                list,
                cursor: None,
            }));
        }
        while !open.is_empty() {
            let queries = open.split_off(open.len().saturating_sub(PAGES_MAX));
            let pages = self.ask(|reply| Question::Pages(queries.clone(), reply))?;
            for (query, page) in queries.into_iter().zip(pages) {
                self.note(&query, &page.ids)?;
                if page.next.is_some() {
                    open.push(Query {
                        cursor: page.next,
                        ..query
                    });
                }
            }
        }
        Ok(())
    }

    fn note(&self, query: &Query, ids: &[String]) -> Result<(), Error> {
        let (held, name) = match query.list {
            List::Friends => (Held::Listed, "friends"),
            List::BlockedAccounts => (Held::Blocked, "blocked accounts"),
            List::BlockedRooms => (Held::Blocked, "blocked rooms"),
            List::Members => (Held::Listed, "members"),
            List::Banned => (Held::Blocked, "bans"),
        };
        let owner = self.scheme.number(&query.owner);
        for id in ids {
            if let Some(pair) = owner
                .zip(self.scheme.number(id))
                .filter(|(one, other)| one != other)
            {
                let place = format!("no row for {id} among the {name} of {}", query.owner);
                self.index.hold(pair, held, &place)?;
            }
        }
        Ok(())
    }
}
