//! Searches an account's messages for a text or for its mentions, in small slices.
//! [`tim_core::inbox::search`] orders the matches.

mod limits;
mod mentions;

use crate::access::AccessControl;
use crate::chat::{Chat, PAGE_MESSAGES_MAX, Visibility};
use crate::error::Error;
use crate::history::item::{RESPONSE_OVERHEAD_BYTES, encoded_bytes, item};
use crate::lists::Lists;
use crate::principal::Principal;
use crate::tenants::settings::tenant_for;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use limits::SearchLimits;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::Refusal;
use tim_core::id::{AccountId, Mid, Seq};
use tim_core::inbox::search::{Cursor, Position, Search as Merge, Step};
use tim_core::inbox::{BadToken, HistoryRange, Key};
use tim_node_runtime::Runtime;
use tim_store::search_filter::Sieve;
use tim_store::{AnnotatedPage, PageShape};
use tim_wire::extension::{Needle, TimHistoryItem, TimResponse};
use tokio::time::Instant;

/// The longest text to search for.
const TEXT_BYTES_MAX: usize = 256;
/// The size of a slice. Decrypting one occupies a worker thread, which delays the other tasks on it.
const SLICE_MESSAGES: u32 = 200;
const SLICE_BYTES: usize = 128 << 10;
/// An upper bound for the bytes by which a token grows per scanned conversation, and for the rest of a token.
const TOKEN_ENTRY_BYTES: usize = 36;
const TOKEN_OVERHEAD_BYTES: usize = 64;

/// The remaining budget of a request.
struct Budget {
    deadline: Instant,
    messages: u32,
    bytes: u64,
}

impl Budget {
    fn is_spent(&self) -> bool {
        self.messages == 0 || self.bytes == 0 || Instant::now() >= self.deadline
    }
}

/// What a request needs to read a conversation.
struct Access {
    visibility: Visibility,
    /// `None` if it is replicated.
    head: Option<Seq>,
    /// The account's last join.
    joined: Mid,
    /// `None` if it is replicated.
    sieve: Option<Sieve>,
}

/// The matches in a slice, newest first, and its last message unless none is older.
type Slice = (Vec<(Position, TimHistoryItem)>, Option<Position>);

/// One request.
struct Scanner<'a> {
    search: &'a Search,
    viewer: &'a AccountId,
    /// `None` for the mentions of the viewer.
    needle: Option<&'a Needle>,
    chats: Vec<Chat>,
    /// By index into `chats`.
    visibilities: HashMap<usize, Access>,
    merge: Merge<TimHistoryItem>,
    budget: Budget,
    limit: usize,
}

/// Runs searches within the limits of the account and the node.
#[derive(Debug)]
pub struct Search {
    runtime: Arc<Runtime>,
    access: Arc<AccessControl>,
    lists: Arc<Lists>,
    limits: SearchLimits,
}

impl Search {
    pub(crate) fn new(runtime: &Arc<Runtime>, access: &Arc<AccessControl>, lists: &Arc<Lists>) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            access: Arc::clone(access),
            lists: Arc::clone(lists),
            limits: SearchLimits::new(&runtime.config.search),
        }
    }

    /// Returns the messages that match `text`, newest first, from one conversation or from all. Encrypted
    /// conversations are skipped. The page ends early when a budget of `[search]` is spent.
    #[crate::boxed]
    pub async fn page(
        &self,
        principal: &Principal,
        chat: Option<Chat>,
        text: &str,
        token: Option<&str>,
        limit: u32,
        bytes_max: usize,
    ) -> Result<TimResponse, Error> {
        if !(1..=TEXT_BYTES_MAX).contains(&text.len()) {
            let problem = format!("text: {} bytes; valid: 1 to {TEXT_BYTES_MAX}", text.len());
            return Err(Error::Invalid(problem));
        }
        self.find(principal, (chat, Some(text)), token, limit, bytes_max)
            .await
    }

    /// Like [`Self::page`], for the messages that mention the account. It includes encrypted conversations.
    #[crate::boxed]
    pub async fn mentions(
        &self,
        principal: &Principal,
        chat: Option<Chat>,
        token: Option<&str>,
        limit: u32,
        bytes_max: usize,
    ) -> Result<TimResponse, Error> {
        self.find(principal, (chat, None), token, limit, bytes_max).await
    }

    #[crate::boxed]
    async fn find(
        &self,
        principal: &Principal,
        wanted: (Option<Chat>, Option<&str>),
        token: Option<&str>,
        limit: u32,
        bytes_max: usize,
    ) -> Result<TimResponse, Error> {
        let (chat, text) = wanted;
        let viewer = &principal.account;
        let config = &self.runtime.config.search;
        let scope = chat.as_ref().map(|chat| chat.conversation(viewer));
        let identity = [
            viewer.as_bytes(),
            b"|",
            &scope.unwrap_or_default().0,
            text.unwrap_or_default().as_bytes(),
        ]
        .concat();
        let token = token.unwrap_or_default();
        let cursor = decode(token, &identity)?;
        self.access.require_administered(principal).await?;
        if !principal.is_administered {
            self.limits.count(&self.runtime, viewer)?;
        }
        let turn = self
            .limits
            .turn(viewer, tenant_for(&self.runtime, principal).await?)
            .await;
        let _turn = turn.ok_or_else(|| limits::overloaded(&self.runtime))?;
        let budget = Budget {
            deadline: Instant::now() + Duration::from_millis(config.time_budget_millis),
            messages: config.messages_per_request_max,
            bytes: config.bytes_per_request_max,
        };
        let scope = match text {
            Some(_) => self.scope(viewer, chat, false).await?,
            None => self.mentioning_chats(viewer, chat).await?,
        };
        let (chats, bounds): (Vec<_>, Vec<_>) = scope.into_iter().unzip();
        let needle = text.map(Needle::new);
        let mut scanner = Scanner {
            search: self,
            viewer,
            needle: needle.as_ref(),
            chats,
            visibilities: HashMap::new(),
            merge: Merge::new(&bounds, cursor.as_ref()),
            budget,
            limit: limit.clamp(1, PAGE_MESSAGES_MAX) as usize,
        };
        let overhead = RESPONSE_OVERHEAD_BYTES + TOKEN_OVERHEAD_BYTES;
        let messages = scanner.page(overhead + token.len(), bytes_max).await?;
        let token = scanner
            .merge
            .cursor()
            .map(|cursor| BASE64.encode(cursor.encode(&identity)));
        if token
            .as_ref()
            .is_some_and(|token| overhead + token.len() > bytes_max)
        {
            return Err(Error::Invalid(format!(
                "search: too many conversations for this session's frames of {bytes_max} bytes; name a peer or a room"
            )));
        }
        Ok(TimResponse {
            messages: Some(messages),
            more: Some(token.is_some()),
            token,
            ..TimResponse::default()
        })
    }

    /// Returns the conversations to scan, each with its key and an upper bound for its timestamps.
    async fn scope(
        &self,
        viewer: &AccountId,
        chat: Option<Chat>,
        with_encrypted: bool,
    ) -> Result<Vec<(Chat, (Key, i64))>, Error> {
        let Some(chat) = chat else {
            return self.lists.searchable(viewer, with_encrypted).await;
        };
        let conversation = chat.conversation(viewer);
        let state = self.runtime.databases.conversation_state(&conversation);
        let (access, state) = futures::future::join(self.access.require_readable(viewer, &chat), state).await;
        access?;
        let state = state?;
        let only = (chat, (Key([0; 6]), i64::MAX));
        Ok(Vec::from_iter(
            (with_encrypted || state.key_epoch == 0).then_some(only),
        ))
    }
}

fn decode(token: &str, identity: &[u8]) -> Result<Option<Cursor>, Error> {
    let cursor = match token {
        "" => return Ok(None),
        _ if token.len() > (Cursor::MAX_BYTES * 4).div_ceil(3) => Err(BadToken::Format),
        _ => BASE64
            .decode(token)
            .map_or(Err(BadToken::Damaged), |bytes| Cursor::decode(&bytes, identity)),
    };
    cursor.map(Some).map_err(|_| {
        Error::Invalid("token: damaged, or from another search; omit it to start again".to_owned())
    })
}

impl Scanner<'_> {
    /// Collects matches while the response, which begins with `bytes`, stays within `bytes_max`. The first
    /// scan and the first match ignore the limits, so that every request makes progress.
    #[crate::boxed]
    async fn page(&mut self, mut bytes: usize, bytes_max: usize) -> Result<Vec<TimHistoryItem>, Error> {
        let mut page = Vec::new();
        let mut pause = None;
        while page.len() < self.limit {
            match self.merge.step() {
                Some(Step::Match(item)) => {
                    bytes += encoded_bytes(item);
                    if bytes > bytes_max && !page.is_empty() {
                        break;
                    }
                    page.extend(self.merge.take());
                }
                Some(Step::Scan(index, up_to)) => {
                    if !self.visibilities.contains_key(&index) {
                        bytes += TOKEN_ENTRY_BYTES;
                    }
                    if let Some(pause) = pause {
                        if self.budget.is_spent() || bytes > bytes_max {
                            break;
                        }
                        // Pausing for as long as the last slice took leaves half of a core and of a
                        // connection to others.
                        tokio::time::sleep_until(self.budget.deadline.min(Instant::now() + pause)).await;
                    }
                    let began = Instant::now();
                    self.scan(index, up_to).await?;
                    pause = Some(began.elapsed());
                }
                None => break,
            }
        }
        Ok(page)
    }

    /// Scans one slice of a conversation.
    async fn scan(&mut self, index: usize, up_to: Mid) -> Result<(), Error> {
        let chat = self.chats[index].clone();
        let mut access = match self.visibilities.remove(&index) {
            Some(access) => access,
            None => match self.search.access.readable_with_rows(self.viewer, &chat).await {
                // The account has left since its list was read.
                Err(Error::Rule(Refusal::NotAMember)) => {
                    self.merge.scanned(Vec::new(), None);
                    return Ok(());
                }
                Err(error) => return Err(error),
                Ok((visibility, reader)) => Access {
                    visibility,
                    head: reader.head,
                    joined: reader.member.as_ref().map_or(Mid(0), mentions::last_join),
                    sieve: reader.head.map(Sieve::new),
                },
            },
        };
        let (matches, last) = match self.needle {
            Some(needle) => match self.skip_segments(needle, &chat, &mut access, up_to).await? {
                Some(first) if first.mid > Mid(1) => (Vec::new(), Some(first)),
                Some(_) => (Vec::new(), None),
                None => self.scan_text(needle, &chat, &access, up_to).await?,
            },
            None => self.scan_mentions(&chat, &access, up_to).await?,
        };
        self.visibilities.insert(index, access);
        self.merge.scanned(matches, last);
        Ok(())
    }

    /// Returns the start of the segments from `up_to` backwards that their filters rule out, if any.
    async fn skip_segments(
        &mut self,
        needle: &Needle,
        chat: &Chat,
        access: &mut Access,
        up_to: Mid,
    ) -> Result<Option<Position>, Error> {
        let Some(sieve) = &mut access.sieve else {
            return Ok(None);
        };
        let up_to = Seq(up_to.0);
        if let Some(query) = sieve.query(needle.words(), &access.visibility, up_to) {
            let conversation = chat.conversation(self.viewer);
            let databases = &self.search.runtime.databases;
            let sifted = databases.sift_segments(&conversation, query).await?;
            self.budget.bytes = self.budget.bytes.saturating_sub(sifted.bytes as u64);
            sieve.add(sifted);
        }
        Ok(sieve.skip(up_to))
    }

    async fn scan_text(
        &mut self,
        needle: &Needle,
        chat: &Chat,
        access: &Access,
        up_to: Mid,
    ) -> Result<Slice, Error> {
        let conversation = chat.conversation(self.viewer);
        let range = HistoryRange::up_to(Some(up_to));
        let databases = &self.search.runtime.databases;
        let count = SLICE_MESSAGES.min(self.budget.messages);
        // Only a match needs all of its reactions.
        let shape = PageShape {
            accepts_counts: true,
            ..PageShape::MESSENGER.up_to(access.head)
        };
        let read = databases.annotated_history(
            &conversation,
            &access.visibility,
            range,
            count,
            SLICE_BYTES,
            shape,
        );
        let AnnotatedPage { messages, is_cut } = read.await?;
        let sizes = messages
            .iter()
            .map(|(entry, annotated)| entry.body.len() + annotated.bytes());
        self.budget.bytes = self.budget.bytes.saturating_sub(sizes.sum::<usize>() as u64);
        self.budget.messages = self.budget.messages.saturating_sub(messages.len().max(1) as u32);
        let mut matches = Vec::new();
        let mut last = None;
        let mut done = 0;
        for (entry, annotated) in &messages {
            if matches.len() == self.limit {
                break;
            }
            let position = Position {
                timestamp_ns: entry.timestamp_ns,
                mid: entry.mid(),
            };
            last = Some(position);
            done += 1;
            let found = item(entry, annotated, self.viewer).filter(|item| needle.is_in(&item.message));
            if found.is_some() && !annotated.annotations.unlisted.is_empty() {
                let mids = [entry.mid()];
                let read = databases.messages_by_mid(&conversation, &access.visibility, &mids, SLICE_BYTES);
                let whole = read.await?.messages.pop();
                let found = whole.and_then(|(entry, annotated)| item(&entry, &annotated, self.viewer));
                let bytes = found.as_ref().map_or(0, encoded_bytes);
                self.budget.bytes = self.budget.bytes.saturating_sub(bytes as u64);
                // The slice ends here, so that it holds only one long list.
                matches.extend(found.map(|item| (position, in_chat(item, chat))));
                break;
            }
            matches.extend(found.map(|item| (position, in_chat(item, chat))));
        }
        Ok((matches, last.filter(|_| is_cut || done < messages.len())))
    }
}

fn in_chat(mut item: TimHistoryItem, chat: &Chat) -> TimHistoryItem {
    match chat {
        Chat::Peer(peer) => item.peer = Some(peer.to_string()),
        Chat::Room(room) => item.room = Some(room.to_string()),
    }
    item
}
