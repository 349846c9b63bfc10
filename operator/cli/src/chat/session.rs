//! The chat loop: handles input lines and client events, and prints the conversation. The app layer's
//! [`Transcript`] has the timelines and the outbox.
//!
//! ```text
//!   opening ──▶ session ◀── typed (lines)
//!                  ▲─────── arrived (events)
//! ```

mod account;
mod address;
mod arrived;
mod contacts;
mod encrypted;
mod history;
mod invitations;
mod selection;
mod sending;
mod typed;
mod waiting;

pub(super) use address::run as run_as_address;

use super::kept::KeptLines;
use super::keys::KeyFiles;
use super::opening::{self, Login, Password, Purpose};
use super::people::NameResolver;
use super::traces::{KEPT_LINES, Traces};
use super::{Place, ended, file_name};
use crate::arguments::ChatArguments;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::servers;
use crate::terminal::{Terminal, sanitize};
use account::Prompt;
use address::AddressChat;
use encrypted::Keys;
use futures::future::BoxFuture;
use invitations::Invitations;
use selection::Selection;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tim_app::transcript::{Connection, Stored, Transcript};
use tim_catalogue::command_line;
use tim_client::encryption;
use tim_client::messenger::Chat;
use tim_client::network::display_address;
use tim_client::{Client, Event, Events};
use tokio::io::{AsyncBufReadExt, BufReader};

type SendResult = Result<Stored, encryption::Error>;
type InFlight = Option<(Instant, BoxFuture<'static, SendResult>)>;

/// Retry interval of a friend request that is unanswered or whose account does not exist yet.
const FRIEND_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit for storing the queued lines after the input has ended.
const FINISH_MAX: Duration = Duration::from_secs(30);
/// The time limit for storing read positions, reloading private names, and storing keys before the exit.
const MARK_READ_MAX: Duration = Duration::from_secs(2);
const KEPT: &str =
    "your lines are kept; run tim chat again on this machine to send them once the peer has accepted";

struct Session<'a> {
    terminal: &'a Terminal,
    client: Client,
    people: NameResolver<'a>,
    /// Empty without a peer, as is `peer_node`.
    peer: String,
    peer_node: String,
    /// Whether the peer has no account yet.
    peer_is_missing: bool,
    /// URL of the browser chat page.
    chat_page: String,
    /// The current room, which replaces the peer as the recipient.
    room: Option<String>,
    /// The room that is being joined.
    joining: Option<String>,
    selection: Selection,
    invitations: Invitations,
    accounts: Names,
    transcript: Transcript,
    /// Whether the peer has refused a line, and has accepted none since.
    peer_refuses: bool,
    kept: KeptLines,
    /// By ID, whether writing a line to disk has succeeded.
    keeping: HashMap<i64, bool>,
    on_its_way: InFlight,
    /// Set if this device uses end-to-end encryption.
    keys: Option<Keys>,
    key_files: KeyFiles,
    /// Set if the session is that of the account's address.
    address: Option<AddressChat>,
    traces: Traces,
    name: String,
    password: Password,
    /// The question that the next line answers.
    prompt: Option<Prompt>,
    is_changing_password: bool,
    /// Set once the login is no longer valid.
    is_logged_out: bool,
    input_ended: Option<Instant>,
    /// The input has ended with `/quit`.
    has_quit: bool,
    offline_shown: bool,
    friends_said: bool,
    missing_said: bool,
    lost: Option<Instant>,
}

/// Display names by account ID.
struct Names {
    known: Vec<(String, String)>,
    /// Those from the vault, which take precedence.
    private: Vec<(String, String)>,
}

impl Names {
    fn learn(&mut self, node: &str, name: &str) {
        if self.of(node) != name && self.node(name) != node {
            self.known.push((node.to_owned(), name.to_owned()));
        }
    }

    fn of(&self, node: &str) -> String {
        (self.private.iter().chain(&self.known))
            .find(|(known, _)| known == node)
            .map_or_else(|| display_address(node), |(_, name)| name.clone())
    }

    /// Returns the ID for a known name. Any other text is treated as an ID.
    fn node<'a>(&'a self, name: &'a str) -> &'a str {
        (self.private.iter().chain(&self.known))
            .find(|(_, known)| known == name)
            .map_or(name, |(node, _)| node)
    }
}

/// Runs until the input ends or the connection closes permanently.
pub(super) async fn run(terminal: &Terminal, place: Place, arguments: &ChatArguments) -> Outcome {
    let account = arguments.login.account.as_str();
    let peer = arguments.peer.as_deref();
    let key_files = KeyFiles::of(&place, &arguments.login);
    let must_set_up = arguments.encrypt || key_files.are_named;
    let purpose = if must_set_up || key_files.device.exists() {
        Purpose::EncryptedChat(&key_files)
    } else {
        Purpose::Chat
    };
    let mut login = opening::open(terminal, &place, account, purpose).await?;
    let mut keys = None;
    if let Some((encryption, is_shared)) = login.encryption.take() {
        if arguments.reset_identity {
            key_files.reset(terminal, &encryption, is_shared).await?;
        } else if must_set_up {
            key_files.set_up(terminal, &encryption, is_shared).await?;
        } else if let Err(error) = encryption.device().await.sync().await {
            terminal.message(sanitize(&format!("Cannot load the encryption keys: {error}")));
        }
        keys = Some(Keys::new(encryption, arguments.encrypt));
    }
    let mut people = NameResolver::seen_from(&place, account, login.client.node());
    let peer_node = match peer {
        Some(peer) => people.find(&login.client, peer).await,
        None => String::new(),
    };
    let start = Start {
        name: account,
        peer: peer.unwrap_or_default().to_owned(),
        peer_node,
        login,
        key_files,
        keys,
        address: None,
    };
    Session::start(terminal, &place, start).await
}

/// The login and peer that a session starts with.
struct Start<'a> {
    name: &'a str,
    peer: String,
    peer_node: String,
    login: Login,
    key_files: KeyFiles,
    keys: Option<Keys>,
    address: Option<AddressChat>,
}

impl<'a> Session<'a> {
    async fn start(terminal: &'a Terminal, place: &'a Place, start: Start<'_>) -> Outcome {
        let Start { name, login, .. } = start;
        let accounts = Names {
            known: vec![
                (start.peer_node.clone(), start.peer.clone()),
                (login.client.node().to_owned(), name.to_owned()),
            ],
            private: Vec::new(),
        };
        let chat_page = place.server.addresses.first().map(servers::chat_page);
        let kept = place
            .account_directory(name)
            .join(KEPT_LINES)
            .join(file_name(login.client.node()));
        let session = Self {
            terminal,
            people: NameResolver::seen_from(place, name, login.client.node()),
            transcript: Transcript::new(login.client.node()),
            client: login.client,
            peer: start.peer,
            peer_node: start.peer_node,
            peer_is_missing: false,
            chat_page: chat_page.unwrap_or_default(),
            room: None,
            joining: None,
            selection: Selection::Made,
            invitations: Invitations::default(),
            accounts,
            peer_refuses: false,
            kept: KeptLines(kept),
            keeping: HashMap::new(),
            on_its_way: None,
            keys: start.keys,
            traces: place.traces(name, &start.key_files),
            key_files: start.key_files,
            address: start.address,
            name: name.to_owned(),
            password: login.password,
            prompt: None,
            is_changing_password: false,
            is_logged_out: false,
            input_ended: None,
            has_quit: false,
            offline_shown: false,
            friends_said: false,
            missing_said: false,
            lost: None,
        };
        Box::pin(session.run(login.events)).await
    }
}

impl Session<'_> {
    async fn run(mut self, mut events: Events) -> Outcome {
        self.load_names().await;
        self.queue_kept();
        if !self.has_peer() {
            self.note(contacts::NO_PEER);
        }
        self.befriend().await;
        // Request offline messages before reading input, so that they are shown first.
        self.client.request_offline().await.ok();
        self.start_encryption().await;
        let mut input = BufReader::new(tokio::io::stdin()).lines();
        let mut friend_timer = tokio::time::interval(FRIEND_INTERVAL);
        loop {
            if self.is_logged_out {
                self.client.close().await;
                return Ok(Exit::Done);
            }
            if self.peer_refuses {
                self.keep_lines(&self.peer_node.clone());
            }
            self.send_next();
            if let Some(exit) = self.is_over() {
                self.mark_read().await;
                self.store_keys().await;
                self.client.close().await;
                return exit;
            }
            let reading = self.input_ended.is_none() && !self.selection.is_pending();
            tokio::select! {
                line = input.next_line(), if reading => match line {
                    Ok(Some(line)) if self.prompt.is_some() => self.answer(&line).await,
                    Ok(Some(line)) if line.trim().is_empty() => {}
                    Ok(Some(line)) => {
                        self.terminal.erase_typed(&line);
                        Box::pin(self.typed(&line)).await;
                    }
                    // Treat a read error as the end of the input.
                    Ok(None) | Err(_) => self.input_ended = Some(Instant::now()),
                },
                event = events.next() => match event {
                    Some(Event::Closed(reason)) => return ended(&reason, &self.client, &self.traces),
                    Some(event) => Box::pin(self.event(event)).await,
                    None => return Ok(Exit::Done),
                },
                outcome = outcome(&mut self.on_its_way) => self.outcome(outcome).await,
                () = self.invitations.await_sync() => self.show_new_invitations(),
                _ = friend_timer.tick() => {
                    self.selection.expire(Instant::now());
                    tokio::spawn(self.mark_read());
                    self.ask_again().await;
                    if self.requires_encryption() {
                        self.start_encryption().await;
                    }
                }
            }
        }
    }

    /// Stores the read positions. Failures are ignored, because other tim servers have none.
    fn mark_read(&mut self) -> impl Future<Output = ()> + use<> {
        let client = self.client.clone();
        let shown = self.transcript.take_read_positions();
        async move {
            let requests = async {
                for (chat, mid) in shown {
                    client.mark_read(&chat, mid).await.ok();
                }
            };
            tokio::time::timeout(MARK_READ_MAX, requests).await.ok();
        }
    }

    /// Returns the outcome once the input has ended, every line has an outcome, and the offline messages have
    /// been shown.
    fn is_over(&self) -> Option<Outcome> {
        let since = self.input_ended?;
        let is_sent = self.on_its_way.is_none() && self.transcript.unsent().next().is_none();
        let is_idle = is_sent && !self.is_changing_password;
        if is_idle && (self.offline_shown || since.elapsed() > FRIEND_INTERVAL) {
            return Some(Ok(Exit::Done));
        }
        let is_kept = self.peer_refuses
            && !self.is_changing_password
            && self.transcript.unsent().all(|(_, line)| self.is_kept(line.id));
        let is_late = since.elapsed() >= FINISH_MAX;
        // A script waits for its peer, which may be just starting. An interactive user does not.
        if is_kept && self.has_quit && (is_late || self.terminal.can_ask()) {
            self.note(KEPT);
            return Some(Ok(Exit::Done));
        }
        if !is_late {
            return None;
        }
        let observed = format!(
            "{} lines could not be sent in {} s",
            self.transcript.unsent().count(),
            FINISH_MAX.as_secs()
        );
        let failure = Failure::new(&command_line::WAIT_RAN_OUT, observed).exit(Exit::TimedOut);
        Some(Err(if is_kept { failure.remedy(KEPT) } else { failure }))
    }

    /// Repeats the friend request and retries held lines, since the peer may have registered or accepted
    /// meanwhile.
    async fn ask_again(&mut self) {
        let is_missing = std::mem::take(&mut self.peer_is_missing);
        if let Some(address) = &self.address {
            if !address.has_asked {
                self.befriend().await;
            }
            return self.transcript.release();
        }
        if is_missing {
            let guessed = self.peer_chat();
            self.peer_node = self.people.find(&self.client, &self.peer).await;
            let found = self.peer_chat();
            self.transcript.redirect(&guessed, &found);
            self.accounts.learn(&self.peer_node, &self.peer);
        } else if !self.transcript.is_held(&self.peer_chat()) {
            return;
        }
        self.befriend().await;
        self.transcript.release();
    }

    /// Records that the peer has no account, and reports it once. The timer retries.
    fn peer_is_missing(&mut self) {
        self.peer_is_missing = true;
        if std::mem::replace(&mut self.missing_said, true) {
            return;
        }
        let peer = &self.peer;
        let own = self.accounts.of(self.client.node());
        if self.address.is_some() {
            self.note(&format!("the hosts of {peer} do not know that address"));
            return;
        }
        let mut text = format!(
            "{peer} is not registered yet: run tim chat --as {peer} {own} in another terminal, or \
             register as {peer} at {}",
            self.chat_page
        );
        // The server may not find accounts by name.
        if self.people.names_tell_nothing() {
            text += &format!(" (if it is, use its address; yours is {})", self.client.node());
        }
        self.note(&text);
    }

    async fn befriend(&mut self) {
        if !self.has_peer() {
            return;
        }
        // A friend request to another cluster cannot carry text.
        let greeting = if self.address.is_some() { "" } else { "hello" };
        // Without a connection, the timer or the next reconnect repeats the request.
        let sent = self.client.add_friend(&self.peer_node, greeting).await;
        let is_stored = sent.is_ok() && self.address.is_some() && self.has_friend_request().await;
        self.set_asked(sent.is_ok(), is_stored);
    }

    fn set_asked(&mut self, has_asked: bool, is_answered: bool) {
        if let Some(address) = &mut self.address {
            address.has_asked = has_asked;
            address.is_answered = is_answered;
        }
    }

    fn connection(&self) -> Connection {
        Connection {
            client: self.client.clone(),
            encryption: self.keys.as_ref().map(|keys| keys.encryption.clone()),
        }
    }

    fn peer_chat(&self) -> Chat {
        Chat::Peer(self.peer_node.clone())
    }

    /// Returns the conversation that typed lines go to.
    fn chat(&self) -> Chat {
        self.room.clone().map_or_else(|| self.peer_chat(), Chat::Room)
    }

    /// Returns the ID of an account that the user has named.
    async fn resolve(&mut self, name: &str) -> String {
        let node = match self.accounts.node(name) {
            known if known != name => known.to_owned(),
            _ => self.people.find(&self.client, name).await,
        };
        if node != name {
            self.accounts.learn(&node, name);
        }
        node
    }

    fn note(&self, text: &str) {
        self.terminal.message(format!("· {}", sanitize(text)));
    }
}

/// Waits for the outcome of the message in flight. Never completes if there is none.
async fn outcome(on_its_way: &mut InFlight) -> (Instant, SendResult) {
    match on_its_way {
        Some((sent, receipt)) => {
            let sent = *sent;
            (sent, receipt.await)
        }
        None => std::future::pending().await,
    }
}
