//! Tells the reader of tim's tables which relations the cluster has, so that it can end those that tim has
//! deleted.

use super::progress::Progress;
use super::sender::{Sender, stopped};
use crate::failure::Outcome;
use futures::{StreamExt as _, TryStreamExt as _};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tim_import_upstream::{List, Page, Query, Question};
use tokio::sync::mpsc;

/// Lists that are requested at once.
const REQUESTS_MAX: usize = 8;
/// The admin API's largest page.
const PAGE_IDS: usize = 1_000;

#[derive(Deserialize)]
struct Listed {
    #[serde(alias = "rooms")]
    accounts: Vec<String>,
    next: Option<String>,
}

/// Answers until the reader ends. Returns whether the cluster has any of the source's accounts.
pub(super) async fn answer(
    sender: &Sender,
    mut questions: mpsc::Receiver<Question>,
    progress: &Progress<'_>,
) -> Outcome<bool> {
    let failed = |reason: String| stopped(format!("cannot list the cluster's relations: {reason}"));
    let mut has_accounts = false;
    // A reader that no longer waits for its reply has failed, and reports that itself.
    while let Some(question) = questions.recv().await {
        match question {
            Question::Accounts(accounts, reply) => {
                let existing = sender.existing(accounts).await.map_err(failed)?;
                if !has_accounts && !existing.is_empty() {
                    has_accounts = true;
                    progress.message("Listing the cluster's relations");
                }
                let _ = reply.send(existing);
            }
            Question::Pages(queries, reply) => {
                let requests: Vec<_> = queries.into_iter().map(|query| page(sender, query)).collect();
                let pages = futures::stream::iter(requests).buffered(REQUESTS_MAX);
                let pages: Result<Vec<Page>, String> = pages.try_collect().await;
                let _ = reply.send(pages.map_err(failed)?);
            }
        }
    }
    Ok(has_accounts)
}

async fn page(sender: &Sender, query: Query) -> Result<Page, String> {
    let (owners, list) = match query.list {
        List::Friends => ("accounts", "roster"),
        List::BlockedAccounts => ("accounts", "blocked-accounts"),
        List::BlockedRooms => ("accounts", "blocked-rooms"),
        List::Members => ("rooms", "members"),
        List::Banned => ("rooms", "banned"),
    };
    let cursor = query.cursor.as_deref().map_or_else(String::new, |cursor| {
        format!("&cursor={}", utf8_percent_encode(cursor, NON_ALPHANUMERIC))
    });
    let path = format!("/{owners}/{}/{list}?limit={PAGE_IDS}{cursor}", query.owner);
    let listed: Option<Listed> = sender.find(&path).await?;
    match listed {
        None => Ok(Page::default()),
        Some(listed) if listed.next.is_some() && listed.next == query.cursor => {
            Err(format!("{path} returned its own cursor"))
        }
        Some(Listed { accounts, next }) => Ok(Page { ids: accounts, next }),
    }
}
