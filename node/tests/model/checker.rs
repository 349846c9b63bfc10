//! Runs a history on the model and on real nodes, and compares them after every step.

use crate::action::{Action, Call, Chat, Device, Marker, Request, Role, RoomRequest, Step, USERS, User};
use crate::driver::{Driver, Received, markers};
use crate::rules::Denial;
use crate::state::Model;
use crate::subject::Subject;
use crate::support::{PATIENCE, http};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_core::conversation::ConversationState;
use tim_core::id::{AccountId, ConversationId, RoomId, Seq};
use tim_core::placement;
use tim_store::EntriesAfter;
use tim_wire::extension::{TimConversation, TimResponse};
use tim_wire::{Encoding, TimMessage, WireStruct as _};
use tokio::time::{Instant, sleep};

const DEVICES: [Device; 2] = [Device::Classic, Device::Modern];
/// Virtual time passes only once the nodes are idle.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a frame may take, in virtual time.
const FRAME_TIMEOUT: Duration = Duration::from_secs(5);
/// How long accounts and read positions may take to reach the other data centre, in virtual time.
const REPLICATION_DELAY: Duration = Duration::from_secs(2);

/// A difference between the model and the nodes.
#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) rule: &'static str,
    pub(crate) detail: String,
}

pub(crate) type Checked = Result<(), Violation>;

macro_rules! check {
    ($holds:expr, $rule:literal, $($detail:tt)+) => {
        if !$holds {
            return Err(Violation { rule: $rule, detail: format!($($detail)+) });
        }
    };
}
pub(crate) use check;

pub(crate) async fn run(subject: &Subject, history: &[Step]) -> Checked {
    let mut checker = Checker::start(subject).await;
    // At the end, every user reads everything in every way.
    let reads = devices().flat_map(|(user, device)| {
        let reads = chats()
            .map(Request::History)
            .chain((device == Device::Modern).then_some(Request::List));
        reads.map(move |request| (0, Action::As(user, device, request)))
    });
    checker.steps(history.iter().copied().chain(reads)).await?;
    checker.check_paths().await?;
    checker
        .check_rows(|marker| checker.model.texts.contains_key(&marker))
        .await
}

fn devices() -> impl Iterator<Item = (User, Device)> {
    (0..USERS).flat_map(|user| DEVICES.map(|device| (user, device)))
}

pub(crate) fn chats() -> impl Iterator<Item = Chat> {
    let direct = (0..USERS).flat_map(|one| (one..USERS).map(move |other| Chat::Direct(one, other)));
    direct.chain([Chat::Room(0), Chat::Room(1)])
}

fn marker_of(message: &TimMessage) -> Option<Marker> {
    markers(&message.encode_payload(Encoding::Json)).pop()
}

pub(crate) struct Checker<'a> {
    pub(crate) driver: Driver<'a>,
    pub(crate) model: Model,
}

impl<'a> Checker<'a> {
    pub(crate) async fn start(subject: &'a Subject) -> Self {
        let mut checker = Self {
            driver: Driver::start(subject).await,
            model: Model::new(),
        };
        checker.await_replication().await;
        // A device that logs in for the first time skips what the others have confirmed.
        for (user, device) in devices() {
            checker.driver.connect(user, device).await;
        }
        checker.await_replication().await;
        checker
    }

    pub(crate) async fn steps(&mut self, steps: impl Iterator<Item = Step>) -> Checked {
        for (marker, action) in steps {
            Box::pin(self.step(marker, action))
                .await
                .map_err(|violation| Violation {
                    detail: format!("at {:?}: {}", (marker, action), violation.detail),
                    ..violation
                })?;
        }
        Ok(())
    }

    fn is_replicated(&self) -> bool {
        self.driver.subject.deployment.is_some()
    }

    async fn await_replication(&self) {
        if self.is_replicated() {
            sleep(REPLICATION_DELAY).await;
        }
    }

    /// Waits until both data centres hold the same events of a conversation.
    pub(crate) async fn await_events(&self, chat: Chat) -> Checked {
        // The side that has received the newest event has a superset of the other's.
        let heads = async |site| {
            let state = self.state(site, chat).await;
            (state.head, state.last_timestamp_ns)
        };
        let deadline = Instant::now() + PATIENCE;
        while self.is_replicated() && heads(0).await != heads(1).await {
            check!(
                Instant::now() < deadline,
                "convergence",
                "the events of {chat:?} differ"
            );
            sleep(2 * POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn step(&mut self, marker: Marker, action: Action) -> Checked {
        let (next, denial) = match self.model.after(marker, action) {
            Ok(next) => (next, None),
            Err(Denial::Skipped) => return Ok(()),
            Err(denial) => (self.model.clone(), Some(denial)),
        };
        // A data centre stores an allowed request even then, because it may override a concurrent one.
        let stores_nothing =
            next == self.model && !renews_mute(action) && (denial.is_some() || !self.is_replicated());
        let (chat, unchanged) = (
            self.chat_of(action),
            self.chat_of(action).filter(|_| stores_nothing),
        );
        let head = self.head(unchanged).await;
        let before = std::mem::replace(&mut self.model, next);
        match action {
            Action::Connect(user, device) => self.driver.connect(user, device).await,
            Action::Disconnect(user, device) => self.driver.disconnect(user, device).await,
            Action::As(user, device, request) => {
                self.driver.connect(user, device).await;
                self.request(marker, (user, device), request, denial).await?;
            }
            Action::Api(role, call) => self.call(marker, role, call, denial).await?,
        }
        check!(
            head == self.head(unchanged).await,
            "an action without effect stores nothing",
            "an entry was stored"
        );
        if let Some(chat) = chat {
            self.await_events(chat).await?;
            sleep(POLL_INTERVAL).await;
        }
        if let Action::As(_, _, Request::MarkRead(_)) = action {
            self.await_replication().await;
        }
        self.await_delivery(marker, action).await?;
        for event in self.driver.subject.webhooks.take_events() {
            let event = event.to_string();
            let exists =
                |marker: &Marker| before.texts.contains_key(marker) || self.model.texts.contains_key(marker);
            let is_own = self.driver.accounts.iter().any(|account| event.contains(account));
            check!(
                !is_own || markers(event.as_bytes()).iter().all(exists),
                "visibility to webhooks",
                "{event}"
            );
        }
        self.driver.receive().await;
        let Received { markers, errors, .. } = std::mem::take(&mut self.driver.received);
        for (user, device, seen) in markers {
            let is_allowed = before.may_see(user, seen) || self.model.may_see(user, seen);
            check!(
                is_allowed,
                "visibility",
                "text {seen} reached {:?}",
                (user, device)
            );
        }
        check!(errors.is_empty(), "permission", "unexpected {errors:?}");
        Ok(())
    }

    /// Receives frames until a condition holds. Returns whether it does.
    async fn until(&mut self, holds: impl Fn(&Received) -> bool) -> bool {
        let deadline = Instant::now() + FRAME_TIMEOUT;
        loop {
            self.driver.receive().await;
            if holds(&self.driver.received) || Instant::now() > deadline {
                return holds(&self.driver.received);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A new message or reaction reaches all online devices of its recipients, and an edit at least those of its author.
    async fn await_delivery(&mut self, marker: Marker, action: Action) -> Checked {
        let (Action::As(author, _, request), Some(text)) = (action, self.model.texts.get(&marker)) else {
            return Ok(());
        };
        let is_due = |(user, device): &&(User, Device)| match request {
            Request::Send(..) => text.recipients.contains(user),
            Request::React(_) => text.recipients.contains(user) && *device == Device::Modern,
            Request::Edit(_) => (*user, *device) == (author, Device::Modern),
            _ => false,
        };
        let due = self.driver.online.keys().filter(is_due);
        let due: BTreeSet<_> = due.map(|&(user, device)| (user, device, marker)).collect();
        let has_arrived = self.until(|received| due.is_subset(&received.markers)).await;
        check!(
            has_arrived,
            "delivery",
            "missing: {:?}",
            Vec::from_iter(due.difference(&self.driver.received.markers))
        );
        Ok(())
    }

    async fn request(
        &mut self,
        marker: Marker,
        caller: (User, Device),
        request: Request,
        denial: Option<Denial>,
    ) -> Checked {
        let response = self.driver.send(&self.model, marker, caller, request).await;
        let Some(denial) = denial else {
            let error = response.as_ref().and_then(|response| response.error.as_ref());
            check!(error.is_none(), "permission", "refused with {error:?}");
            self.driver.receive().await;
            check!(
                self.driver.received.errors.is_empty(),
                "permission",
                "refused with {:?}",
                self.driver.received.errors
            );
            return match (request, response) {
                (Request::History(chat), response) => self.check_history(caller.0, chat, response).await,
                (Request::List, Some(response)) => {
                    self.check_list(caller.0, response.conversations.unwrap_or_default())
                }
                (Request::Download(target), Some(response)) => {
                    let path = response.attachment.unwrap().path;
                    let found = self.download(caller.1, &path).await;
                    check!(found == [target], "download", "the file holds {found:?}");
                    self.driver.paths.push((caller.0, target, path));
                    Ok(())
                }
                _ => Ok(()),
            };
        };
        let error = match response {
            Some(response) => response.error,
            None => {
                self.until(|received| !received.errors.is_empty()).await;
                let errors = std::mem::take(&mut self.driver.received.errors);
                let is_numbered = matches!(request, Request::Send(..) | Request::Edit(_) | Request::React(_));
                let is_named = errors
                    .iter()
                    .all(|(_, _, ack)| !is_numbered || ack.t2 == Some(marker as i64));
                check!(is_named, "a refusal names its request", "{errors:?}");
                errors.into_iter().next().and_then(|(_, _, ack)| ack.error)
            }
        };
        check!(error.is_some(), "permission", "it was allowed");
        let code = error.as_ref().and_then(|error| error.code);
        check!(
            denial != Denial::NoSuchMessage || code == Some(4104),
            "a hidden message is not found",
            "{error:?}"
        );
        Ok(())
    }

    async fn call(&mut self, marker: Marker, role: Role, call: Call, denial: Option<Denial>) -> Checked {
        if let (Call::DeleteAccount(user), None) = (call, denial) {
            for device in DEVICES {
                self.driver.disconnect(user, device).await;
            }
        }
        let (status, body) = self.driver.call(&self.model, marker, role, call).await;
        let expected = if denial.is_some() { 400..500 } else { 200..300 };
        check!(
            expected.contains(&status),
            "permission of a role",
            "{status} {body}"
        );
        let chat = match call {
            Call::ReadMessages(chat) if denial.is_none() => Some(chat),
            _ => None,
        };
        let messages = self
            .model
            .messages
            .values()
            .filter(|message| Some(message.chat) == chat);
        let expected: BTreeSet<Marker> = messages.flat_map(|message| message.markers()).collect();
        let found = BTreeSet::from_iter(markers(body.to_string().as_bytes()));
        check!(
            found == expected,
            "visibility to a role",
            "texts {found:?} instead of {expected:?}"
        );
        match call {
            Call::DeleteAccount(_) => self.await_deletions().await,
            _ => Ok(()),
        }
    }

    async fn await_deletions(&self) -> Checked {
        self.await_replication().await;
        let deadline = Instant::now() + PATIENCE;
        for site in 0..2 {
            while self.driver.subject.get(site, "/deletions").await.1["deletions"] != json!([]) {
                check!(
                    Instant::now() < deadline,
                    "a deletion completes",
                    "it is still running"
                );
                sleep(10 * POLL_INTERVAL).await;
            }
        }
        self.await_replication().await;
        Ok(())
    }

    async fn download(&self, device: Device, path: &str) -> Vec<Marker> {
        let port = self.driver.subject.sites[device as usize].client_port;
        markers(&http::request(port, "GET", path, &[]).await.unwrap().1)
    }

    /// A download path ends with its user's access to the message.
    async fn check_paths(&self) -> Checked {
        for (user, target, path) in &self.driver.paths {
            let message = self
                .model
                .messages
                .get(target)
                .filter(|_| !self.model.deleted.contains(user));
            let is_readable = message.is_some_and(|message| self.model.can_read(*user, message));
            for device in DEVICES {
                check!(
                    is_readable || self.download(device, path).await.is_empty(),
                    "visibility of files",
                    "user {user} can still download {target}"
                );
            }
        }
        Ok(())
    }

    /// A message keeps its ID and has its latest text. Only command 98 returns reactions.
    async fn check_history(&mut self, user: User, chat: Chat, response: Option<TimResponse>) -> Checked {
        let has_reactions = response.is_some();
        let found: Vec<_> = match response {
            Some(response) => response
                .messages
                .unwrap_or_default()
                .into_iter()
                .map(|item| {
                    let reactions = item.reactions.into_iter().flatten();
                    (
                        item.message,
                        reactions
                            .flat_map(|reaction| markers(reaction.text.as_bytes()))
                            .collect(),
                    )
                })
                .collect(),
            None => {
                self.until(|received| !received.pages.is_empty()).await;
                self.driver
                    .received
                    .pages
                    .drain(..)
                    .flatten()
                    .map(|message| (message, BTreeSet::new()))
                    .collect()
            }
        };
        let (ids, found): (Vec<_>, Vec<_>) = found
            .into_iter()
            .map(|(message, reactions)| (message.id, (marker_of(&message), reactions)))
            .unzip();
        let (expected_ids, expected): (Vec<_>, Vec<_>) = self
            .model
            .history(user, chat)
            .map(|(marker, message)| {
                let reactions = message.reactions.values().copied().filter(|_| has_reactions);
                (
                    Some(marker as i64),
                    (Some(message.text), reactions.collect::<BTreeSet<_>>()),
                )
            })
            .unzip();
        check!(found == expected, "history", "{found:?} instead of {expected:?}");
        check!(
            ids == expected_ids,
            "every copy has the same ID",
            "{ids:?} instead of {expected_ids:?}"
        );
        Ok(())
    }

    /// Order, previews and unread counts follow from the messages that the user can read.
    fn check_list(&self, user: User, list: Vec<TimConversation>) -> Checked {
        let position = |all: &[String], id: &String| all.iter().position(|one| one == id).unwrap();
        let mut found = Vec::new();
        for item in list {
            let chat = match (&item.room, &item.peer) {
                (Some(room), _) => Chat::Room(position(&self.driver.rooms, room)),
                (None, peer) => Chat::between(user, position(&self.driver.accounts, peer.as_ref().unwrap())),
            };
            check!(
                self.model.participants(chat).contains(&user),
                "conversation list",
                "it holds {chat:?}"
            );
            found.push((
                chat,
                item.preview.as_ref().and_then(marker_of),
                item.unread as usize,
            ));
        }
        let newest = chats().filter_map(|chat| self.model.history(user, chat).next());
        let mut newest: Vec<_> = newest.collect();
        newest.sort_by_key(|(marker, _)| std::cmp::Reverse(*marker));
        let mut expected: Vec<_> = newest
            .iter()
            .map(|(_, message)| {
                (
                    message.chat,
                    Some(message.text),
                    self.model.unread(user, message.chat),
                )
            })
            .collect();
        // An open friend request takes the place of the preview.
        let is_plain = |(chat, ..): &(Chat, _, _)| {
            !chat
                .peer_of(user)
                .is_some_and(|peer| self.model.has_open_request(user, peer))
        };
        found.retain(|item| is_plain(item) && (item.1.is_some() || item.2 > 0));
        expected.retain(is_plain);
        check!(
            found == expected,
            "conversation list",
            "{found:?} instead of {expected:?}"
        );
        Ok(())
    }

    /// A text that was refused, erased or replaced is in no entry and no annotation. A room that has ended keeps its rows.
    pub(crate) async fn check_rows(&self, exists: impl Fn(Marker) -> bool) -> Checked {
        let sites = &self.driver.subject.sites[usize::from(!self.is_replicated())..];
        for (site, chat) in sites.iter().flat_map(|site| {
            chats()
                .filter(|chat| !self.model.has_ended(*chat))
                .map(move |chat| (site, chat))
        }) {
            let conversation = self.conversation(chat);
            let (database, epoch) = site.databases.at(&conversation.0);
            let query = EntriesAfter {
                conversation,
                epoch,
                after: Seq(0),
                limit: 500,
                max_bytes: 1 << 24,
            };
            let entries = database.entries_after(query).await.unwrap();
            let places: Vec<_> = entries
                .iter()
                .map(|entry| ((conversation, entry.seq), epoch))
                .collect();
            let annotated = database
                .annotations(&places, 1 << 24)
                .await
                .unwrap()
                .into_iter()
                .flatten()
                .flatten();
            let reactions = annotated.flat_map(|one| one.annotations.reactions.into_values());
            let bodies = reactions
                .map(|reaction| reaction.body)
                .chain(entries.into_iter().map(|entry| entry.body));
            let mut found = bodies.flat_map(|body| markers(&body));
            let stale = found.find(|marker| !exists(*marker));
            check!(stale.is_none(), "erasure", "text {stale:?} is stored in {chat:?}");
        }
        Ok(())
    }

    fn conversation(&self, chat: Chat) -> ConversationId {
        let account = |user: User| AccountId::new(&self.driver.accounts[user]).unwrap();
        match chat {
            Chat::Direct(one, other) => placement::direct_conversation(&account(one), &account(other)),
            Chat::Room(room) => placement::room_conversation(&RoomId::new(&self.driver.rooms[room]).unwrap()),
        }
    }

    async fn state(&self, site: usize, chat: Chat) -> ConversationState {
        let conversation = self.conversation(chat);
        let (database, epoch) = self.driver.subject.sites[site].databases.at(&conversation.0);
        let mut states = database
            .open_conversations(&[(conversation, epoch)])
            .await
            .unwrap();
        states.remove(0).unwrap()
    }

    async fn head(&self, chat: Option<Chat>) -> Option<Seq> {
        Some(self.state(0, chat?).await.head)
    }

    /// Returns the conversation that an action could write to.
    fn chat_of(&self, action: Action) -> Option<Chat> {
        match action {
            Action::As(
                user,
                _,
                Request::AddFriend(peer, _) | Request::RemoveFriend(peer) | Request::Block(peer),
            )
            | Action::Api(_, Call::Greet(user, peer)) => Some(Chat::between(user, peer)),
            _ if action.target().is_some() => action.target().map(|target| self.model.sent[&target].0),
            Action::As(_, _, Request::Send(chat, _)) => Some(chat),
            Action::As(_, _, Request::In(room, _)) => Some(Chat::Room(room)),
            Action::Api(_, call) => call.room().map(Chat::Room),
            _ => None,
        }
    }
}

/// The model does not know when a mute ends.
fn renews_mute(action: Action) -> bool {
    matches!(
        action,
        Action::As(_, _, Request::In(_, RoomRequest::Mute(_, true)))
            | Action::Api(_, Call::Silence(_, _, true))
    )
}
