//! Merges the server's search results with those from encrypted conversations, whose history is scanned here.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use tim_wire::ErrorCode;
use tim_wire::extension::{Needle, TimHistoryItem, TimRequest, TimResponse, op};
use tokio::time::Instant;

use super::{Chat, request};
use crate::{Client, Rejection, RequestError};

/// One call ends after this many requests, or with the first response after [`BUDGET`].
const REQUESTS_MAX: usize = 10;
const BUDGET: Duration = Duration::from_millis(500);
const PAGE_SIZE: i32 = 100;
const TEXT_BYTES_MAX: usize = 256;

/// A search for the words of a [`Needle`], and its cursor. Pass it to [`Client::search`] or
/// [`Encryption::search`](crate::encryption::Encryption::search) until it [is finished](Self::is_finished).
#[derive(Clone)]
pub struct Search {
    text: String,
    chat: Option<Chat>,
    /// `None` until the first call.
    sources: Option<Vec<Source>>,
    /// The next page, which survives a failed call.
    found: Vec<TimHistoryItem>,
}

#[derive(Clone)]
struct Source {
    /// The request for the next page of `search` or `history`, if there is one.
    next: Option<TimRequest>,
    /// No match that is still to be fetched is newer.
    newest: i64,
    matches: VecDeque<TimHistoryItem>,
}

impl fmt::Debug for Search {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Search").finish_non_exhaustive()
    }
}

impl Search {
    /// Searches one conversation, or all of the account's, for a text of 1 to 256 bytes.
    #[must_use]
    pub fn new(text: &str, chat: Option<&Chat>) -> Self {
        Self {
            text: text.to_owned(),
            chat: chat.cloned(),
            sources: None,
            found: Vec::new(),
        }
    }

    /// Whether the last page has been returned.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.sources.as_ref().is_some_and(Vec::is_empty)
    }

    pub(crate) const fn is_started(&self) -> bool {
        self.sources.is_some()
    }

    pub(crate) const fn chat(&self) -> Option<&Chat> {
        self.chat.as_ref()
    }

    /// `encrypted` has the conversations to scan, each with the time of its newest message.
    pub(crate) fn start(&mut self, encrypted: Vec<(Chat, i64)>) -> Result<(), RequestError> {
        if !(1..=TEXT_BYTES_MAX).contains(&self.text.len()) {
            return Err(RequestError::Rejected(Rejection {
                number: ErrorCode::Parameters.number(),
                info: format!("a search needs a text of 1 to {TEXT_BYTES_MAX} bytes"),
            }));
        }
        let server = match &self.chat {
            None => Some(request(op::SEARCH)),
            Some(chat) => encrypted.is_empty().then(|| chat.request(op::SEARCH)),
        };
        let text = Some(self.text.clone());
        let server = server.map(|request| (TimRequest { text, ..request }, i64::MAX));
        let scans = (encrypted.iter()).map(|(chat, newest)| (chat.request(op::HISTORY), *newest));
        let source = |(request, newest)| Source {
            next: Some(TimRequest {
                limit: Some(PAGE_SIZE),
                ..request
            }),
            newest,
            matches: VecDeque::new(),
        };
        self.sources = Some(server.into_iter().chain(scans).map(source).collect());
        Ok(())
    }

    /// `fetch` returns decrypted messages.
    pub(crate) async fn page<E, F>(
        &mut self,
        limit: usize,
        fetch: impl Fn(TimRequest) -> F,
    ) -> Result<Vec<TimHistoryItem>, E>
    where
        F: Future<Output = Result<TimResponse, E>>,
    {
        let needle = Needle::new(&self.text);
        let deadline = Instant::now() + BUDGET;
        let mut requests = 0;
        let sources = self.sources.get_or_insert_default();
        while self.found.len() < limit.max(1)
            && let Some(source) = sources.iter_mut().max_by_key(|source| source.upper_bound())
        {
            if let Some(item) = source.matches.pop_front() {
                self.found.push(item);
            } else if requests >= REQUESTS_MAX || (requests > 0 && Instant::now() >= deadline) {
                break;
            } else if let Some(request) = source.next.clone() {
                requests += 1;
                let page = fetch(request.clone()).await?;
                source.advance(request, page, &needle);
            }
            sources.retain(|source| source.next.is_some() || !source.matches.is_empty());
        }
        Ok(std::mem::take(&mut self.found))
    }
}

impl Source {
    fn upper_bound(&self) -> i64 {
        let first = self.matches.front();
        first
            .and_then(|item| item.message.timestamp)
            .unwrap_or(self.newest)
    }

    fn advance(&mut self, mut request: TimRequest, page: TimResponse, needle: &Needle) {
        let mut items = page.messages.unwrap_or_default();
        let mut more = page.more == Some(true);
        let oldest = items.last().map(|item| &item.message);
        self.newest = oldest
            .and_then(|message| message.timestamp)
            .unwrap_or(self.newest);
        if request.op == op::HISTORY {
            let lowest = oldest.and_then(|message| message.mid);
            more &= lowest.is_some_and(|mid| mid < request.mid.unwrap_or(i64::MAX));
            request.mid = lowest;
            items.retain_mut(|item| {
                item.peer = request.peer.clone();
                item.room = request.room.clone();
                needle.is_in(&item.message)
            });
        } else {
            request.token = page.token;
        }
        self.matches = items.into();
        self.next = more.then_some(request);
    }
}

impl Client {
    /// Returns up to `limit` further matches in plain conversations, newest first, each with its `peer` or
    /// `room`. A page can be short or empty before the last.
    ///
    /// # Errors
    /// As [`Self::call`]. The call can be repeated, and loses no match.
    pub async fn search(
        &self,
        search: &mut Search,
        limit: usize,
    ) -> Result<Vec<TimHistoryItem>, RequestError> {
        if !search.is_started() {
            search.start(Vec::new())?;
        }
        search.page(limit, |request| self.call(request)).await
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tim_wire::TimMessage;

    use super::*;

    /// The messages 1 to 900 take turns between the server and two encrypted rooms. Every seventh matches.
    fn respond(request: &TimRequest) -> TimResponse {
        let turn: i64 = request.room.as_ref().map_or(0, |room| room.parse().unwrap());
        let token = request.token.as_ref().map(|token| token.parse().unwrap());
        let older = (1..request.mid.or(token).unwrap_or(901)).rev();
        let mids: Vec<i64> = older.filter(|mid| mid % 3 == turn).take(20).collect();
        let item = |mid: &i64| TimHistoryItem {
            message: TimMessage {
                mid: Some(*mid),
                timestamp: Some(*mid),
                data_string: Some(if mid % 7 == 0 { "ΟΔΟΣΑ" } else { "other" }.to_owned()),
                ..TimMessage::default()
            },
            ..TimHistoryItem::default()
        };
        let returned = mids.iter().filter(|mid| turn != 0 || *mid % 7 == 0);
        TimResponse {
            messages: Some(returned.map(item).collect()),
            more: mids.last().map(|mid| *mid > 3),
            token: mids.last().map(i64::to_string),
            ..TimResponse::default()
        }
    }

    #[tokio::test]
    async fn sources_are_merged_newest_first_despite_failures() {
        for limit in [1, 7, 1000] {
            let mut search = Search::new("οδος", None);
            let mut found = Vec::new();
            let requests = Cell::new(0);
            let rooms = [("1", 898), ("2", 899)].map(|(room, time)| (Chat::Room(room.to_owned()), time));
            search.start(rooms.into()).unwrap();
            let fetch = |request: TimRequest| {
                requests.set(requests.get() + 1);
                let page = (!usize::is_multiple_of(requests.get(), 13)).then(|| respond(&request));
                std::future::ready(page.ok_or(()))
            };
            while !search.is_finished() {
                let before = requests.get();
                let page = search.page(limit, fetch).await.unwrap_or_default();
                assert!(page.len() <= limit && requests.get() - before <= REQUESTS_MAX);
                found.extend(page.iter().filter_map(|item| item.message.mid));
            }
            assert_eq!(
                found,
                (1..=900).rev().filter(|mid| mid % 7 == 0).collect::<Vec<_>>()
            );
        }
    }

    #[test]
    fn the_server_gets_no_text_for_one_encrypted_conversation() {
        let chat = Chat::Peer("bob".to_owned());
        let mut search = Search::new("secret", Some(&chat));
        search.start(vec![(chat, 0)]).unwrap();
        let requests = search
            .sources
            .unwrap()
            .into_iter()
            .filter_map(|source| source.next);
        assert_eq!(requests.map(|request| request.text).collect::<Vec<_>>(), [None]);
    }
}
