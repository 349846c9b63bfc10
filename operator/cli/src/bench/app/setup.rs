//! Logs the accounts in, and creates the friendships and rooms that their conversation lists lack.
//!
//! The lists are the only record of what exists, so a run continues an interrupted set-up and reuses a
//! complete one.

use super::directory::Directory;
use super::topology::{Conversation, Topology};
use crate::bench::Bench;
use crate::bench::measured::Live;
use crate::failure::{Failure, Outcome};
use crate::quantity::count;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::time::{Duration, Instant};
use tim_catalogue::command_line;
use tim_client::messenger::ConversationList;
use tim_client::wire::extension::contact;
use tim_client::wire::structs::operation;
use tim_client::wire::{ErrorCode, TimMessage};
use tim_client::{Advice, Client, Event, Events, Options, Rejection, RequestError};

/// Maximum number of accounts that send set-up requests or their last sync concurrently.
pub(super) const CONCURRENCY_MAX: usize = 64;
/// How long a step is retried without progress. The server's rate limits refill within a minute.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Delay between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The notices and events of the set-up count as delivered after this long without one.
const QUIET_TIME: Duration = Duration::from_millis(200);
/// Time limit of that wait. The rest arrive during the run.
const QUIET_WAIT_MAX: Duration = Duration::from_secs(60);

/// A logged-in account with its current list.
pub(super) struct Account {
    pub(super) number: usize,
    pub(super) client: Client,
    pub(super) events: Events,
    pub(super) list: ConversationList,
}

/// A request that an account must send to complete its list.
enum Change<'a> {
    AddFriend(&'a str),
    CreateRoom,
    JoinRoom(String),
}

struct Setup<'a> {
    bench: &'a Bench<'a>,
    topology: Topology,
    clients: &'a [Client],
    last_event: Cell<Instant>,
    rejection: RefCell<Option<Rejection>>,
}

/// Returns the accounts in numerical order.
pub(super) async fn prepare(bench: &Bench<'_>, topology: Topology) -> Outcome<(Vec<Account>, Directory)> {
    bench.ensure_accounts(topology.accounts).await?;
    let adjust = |options: &mut Options| {
        bench.adjust(options);
        options.limits.request_timeout = bench.arguments.answer_timeout;
        // The schedule is the only limit.
        options.limits.in_flight_max = usize::MAX;
        options.limits.events_max = 16_384;
        // Disable the client's deduplication, so that the checker sees every duplicate.
        options.limits.remembered_max = 0;
        // The WebSocket library zeroes its whole buffer before every read.
        options.limits.read_buffer_bytes = 2 << 10;
    };
    let server = |number: usize| bench.server(number);
    let count_login = || Live::raise(&bench.live.sessions);
    let logins = bench
        .accounts
        .log_in_all(topology.accounts, &server, &adjust, count_login)
        .await?;
    let (clients, mut events): (Vec<Client>, Vec<Events>) = logins
        .into_iter()
        .map(|login| (login.client, login.events))
        .unzip();
    let mut lists = vec![ConversationList::default(); clients.len()];
    let setup = Setup {
        bench,
        topology,
        clients: &clients,
        last_event: Cell::new(Instant::now()),
        rejection: RefCell::default(),
    };
    let directory = tokio::select! {
        directory = setup.run(&mut lists) => directory?,
        () = setup.consume(&mut events) => {
            return Err(Failure::new(&command_line::SERVER_UNREACHABLE, "all sessions have ended"));
        }
    };
    let accounts = clients.into_iter().zip(events).zip(lists).enumerate();
    let accounts = accounts.map(|(number, ((client, events), list))| Account {
        number,
        client,
        events,
        list,
    });
    Ok((accounts.collect(), directory))
}

impl<'a> Setup<'a> {
    async fn run(&self, lists: &mut [ConversationList]) -> Outcome<Directory> {
        for client in self.clients {
            // Without this request, the server pushes the offline messages a little later.
            client.request_offline().await.ok();
        }
        self.sync_all(lists).await?;
        let is_ready = self.bench.arguments.no_probes
            && (0..lists.len()).all(|account| self.missing(account, lists).0 == 0);
        self.complete(lists).await?;
        let accounts = self.clients.iter().map(|client| client.node().to_owned());
        let rooms = lists.iter().step_by(self.topology.room_size).filter_map(room_of);
        let directory = Directory::new(accounts.collect(), rooms.map(str::to_owned).collect());
        if !is_ready {
            concurrently((0..lists.len()).map(|account| self.warm_caches(account, &directory))).await?;
        }
        let deadline = Instant::now() + QUIET_WAIT_MAX;
        while self.last_event.get().elapsed() < QUIET_TIME && Instant::now() < deadline {
            tokio::time::sleep(QUIET_TIME / 4).await;
        }
        if !is_ready {
            self.sync_all(lists).await?;
        }
        Ok(directory)
    }

    /// Drains all clients' events until the clients have ended, and keeps the latest rejection.
    async fn consume(&self, events: &mut [Events]) {
        let mut events = stream::select_all(events);
        while let Some(event) = events.next().await {
            self.last_event.set(Instant::now());
            let Event::Ack(ack) = event else {
                continue;
            };
            let Some(error) = ack.error else {
                continue;
            };
            let rejection = Rejection {
                number: error.code.unwrap_or_default(),
                info: error.info.unwrap_or_default(),
            };
            // These mean that the friendship or membership exists.
            if !matches!(rejection.code(), Some(ErrorCode::Repeated | ErrorCode::HasExist)) {
                self.rejection.replace(Some(rejection));
            }
        }
    }

    async fn sync_all(&self, lists: &mut [ConversationList]) -> Outcome<()> {
        concurrently(
            self.clients
                .iter()
                .zip(lists)
                .map(|(client, list)| sync(client, list)),
        )
        .await
    }

    /// Sends the missing requests in rounds, until every list is complete.
    async fn complete(&self, lists: &mut [ConversationList]) -> Outcome<()> {
        let mut fewest = usize::MAX;
        let mut deadline = Instant::now();
        loop {
            let rounds: Vec<_> = (0..lists.len())
                .map(|account| self.missing(account, lists))
                .collect();
            let n_missing: usize = rounds.iter().map(|(n_missing, _)| n_missing).sum();
            if n_missing == 0 {
                return Ok(());
            }
            let rejection = self.rejection.take();
            let is_permanent = rejection
                .as_ref()
                .is_some_and(|last| last.advice() == Advice::DoNotRetry);
            let summary = format!(
                "{} friends and rooms are missing from the lists",
                count(n_missing as u64)
            );
            let reason = rejection.map_or_else(String::new, |last| format!(" (last rejection: {last})"));
            if n_missing < fewest {
                fewest = n_missing;
                deadline = Instant::now() + RETRY_MAX;
                self.bench
                    .terminal
                    .message(format!("  set-up: {summary}{reason}"));
            } else if is_permanent || Instant::now() >= deadline {
                return Err(failed(format!("{summary}{reason}")));
            } else {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            let accounts = self.clients.iter().zip(lists.iter_mut()).zip(rounds);
            let incomplete = accounts.filter(|(_, (n_missing, _))| *n_missing > 0);
            concurrently(incomplete.map(|((client, list), (_, changes))| apply(client, changes, list)))
                .await?;
        }
    }

    /// Returns how many friends and rooms an account's list lacks, and the requests that it can send now.
    fn missing(&self, account: usize, lists: &[ConversationList]) -> (usize, Vec<Change<'a>>) {
        let clients = self.clients;
        let items = lists[account].items();
        let with_contact = |wanted: &str| -> HashSet<&str> {
            let matching = items
                .iter()
                .filter(|item| item.contact.as_deref() == Some(wanted));
            matching.filter_map(|item| item.peer.as_deref()).collect()
        };
        let friends = with_contact(contact::FRIEND);
        let requested = with_contact(contact::OUTGOING);
        let wanted = self
            .topology
            .friends(account)
            .map(|friend| clients[friend].node());
        let absent: Vec<&'a str> = wanted.filter(|id| !friends.contains(id)).collect();
        let mut n_missing = absent.len();
        let unrequested = absent.into_iter().filter(|id| !requested.contains(id));
        let mut changes: Vec<Change<'a>> = unrequested.map(Change::AddFriend).collect();
        let founder = self.topology.founder(account);
        let room = room_of(&lists[founder]);
        if room.is_none() || !items.iter().any(|item| item.room.as_deref() == room) {
            n_missing += 1;
            match room {
                Some(room) => changes.push(Change::JoinRoom(room.to_owned())),
                None if account == founder => changes.push(Change::CreateRoom),
                None => {}
            }
        }
        (n_missing, changes)
    }

    /// Sends one message to each conversation that the run uses, so that the nodes have it cached.
    async fn warm_caches(&self, account: usize, directory: &Directory) -> Outcome<()> {
        let friends = self
            .topology
            .close_friends(account)
            .into_iter()
            .filter(|friend| *friend > account);
        let room = (self.topology.founder(account) == account).then(|| self.topology.room(account));
        for conversation in friends
            .map(|friend| Conversation::between(account, friend))
            .chain(room)
        {
            let probe = TimMessage {
                data_string: Some("probe".into()),
                ..directory.chat(account, conversation).message(operation::NORMAL)
            };
            let deadline = Instant::now() + RETRY_MAX;
            while let Err(error) = self.clients[account].send_message(probe.clone()).await {
                if error.advice() == Advice::DoNotRetry || Instant::now() >= deadline {
                    return Err(failed(format!("sending a first message: {error}")));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// Returns the room in a founder's list.
fn room_of(list: &ConversationList) -> Option<&str> {
    list.items().iter().filter_map(|item| item.room.as_deref()).min()
}

/// Sends the requests, and syncs the list, which then shows their effect.
async fn apply(client: &Client, changes: Vec<Change<'_>>, list: &mut ConversationList) -> Outcome<()> {
    for change in changes {
        // The next round repeats a request that is lost.
        match change {
            Change::AddFriend(id) => client.add_friend(id, "bench").await.ok(),
            Change::CreateRoom => client.create_room("bench", false).await.ok(),
            Change::JoinRoom(room) => client.join_room(&room, "").await.ok(),
        };
    }
    sync(client, list).await
}

/// Syncs a list, and retries after temporary errors.
pub(super) async fn sync(client: &Client, list: &mut ConversationList) -> Outcome<()> {
    let deadline = Instant::now() + RETRY_MAX;
    while let Err(error) = client.sync_conversations(list).await {
        let observed = format!("syncing a conversation list: {error}");
        let is_late = Instant::now() >= deadline;
        match error {
            RequestError::Rejected(rejection) if is_late || rejection.advice() == Advice::DoNotRetry => {
                return Err(failed(observed));
            }
            error if is_late || error == RequestError::Closed => {
                return Err(Failure::new(&command_line::SERVER_UNREACHABLE, observed));
            }
            _ => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
    Ok(())
}

async fn concurrently(steps: impl Iterator<Item = impl Future<Output = Outcome<()>>>) -> Outcome<()> {
    stream::iter(steps)
        .buffer_unordered(CONCURRENCY_MAX)
        .try_collect()
        .await
}

fn failed(observed: String) -> Failure {
    Failure::new(&command_line::ACCOUNT_REFUSED, observed).remedy(
        "raise the limit that the server names, or use smaller sizes; the server needs the messenger extension",
    )
}
