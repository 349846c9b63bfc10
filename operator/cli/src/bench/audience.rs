//! The audience workload: guests watch a declared room, while a member writes or the guests change.
//!
//! `e2e/benchmarks` samples the server at the progress lines of this file.

use super::accounts::LoggedIn;
use super::measured::Live;
use super::report::{Checks, Figures};
use super::sending::sleep_until;
use super::server_load::ServerLoad;
use super::{Bench, rooms};
use crate::failure::{Failure, Outcome};
use futures::stream::{self, StreamExt, TryStreamExt as _};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tim_catalogue::command_line;
use tim_checker::Findings;
use tim_client::messenger::{Attend, Chat};
use tim_client::wire::Token;
use tim_client::{Client, Credentials, Options, RequestError};

/// Default of `--rate`.
pub(super) const MESSAGES_PER_SECOND: u32 = 5;
/// Maximum number of guests that are arriving concurrently.
const AT_ONCE: usize = 256;
/// Messages in the page that each guest loads.
const PAGE_SIZE: u32 = 30;
/// Time for an observer to sample the server between two steps.
const PAUSE: Duration = Duration::from_secs(1);

/// Connects the guests of one room.
struct Guests<'a> {
    bench: &'a Bench<'a>,
    room: String,
    token: String,
}

pub(super) async fn run(bench: &Bench<'_>, server: &ServerLoad) -> Outcome<Figures> {
    let guests = Guests::of(bench)?;
    let without = server.look();
    announce(bench, "guests will arrive").await;
    let mut watching = match bench.arguments.arrival {
        Some(period) => spread_over(period, bench.n_sessions(), |number| guests.arrive(number)).await?,
        None => guests.arrive_in_steps().await?,
    };
    announce(bench, "guests are watching").await;
    if let Some(rate) = bench.arguments.churn {
        return guests.replace(watching, rate, server).await;
    }
    // The first of a room's sessions writes.
    watching.insert(0, bench.log_in(0).await?);
    rooms::measure(bench, (server, &without), &[guests.room], vec![watching]).await
}

async fn announce(bench: &Bench<'_>, step: &str) {
    bench.terminal.message(step);
    tokio::time::sleep(PAUSE).await;
}

/// Starts `count` steps at equal intervals.
async fn spread_over<T, Step: Future<Output = Outcome<T>>>(
    period: Duration,
    count: usize,
    step: impl Fn(usize) -> Step,
) -> Outcome<Vec<T>> {
    let start = Instant::now();
    let steps = stream::iter(0..count).map(|number| {
        let due = start + period.mul_f64(number as f64 / count as f64);
        let pending = step(number);
        async move {
            sleep_until(Some(due)).await;
            pending.await
        }
    });
    steps.buffer_unordered(AT_ONCE).try_collect().await
}

impl<'a> Guests<'a> {
    fn of(bench: &'a Bench<'a>) -> Outcome<Self> {
        let named = bench.accounts.existing_room(0).zip(bench.accounts.guest_token());
        let (room, token) = named.ok_or_else(|| {
            Failure::usage("the audience workload needs a declared room and a guest's token")
                .remedy("set rooms and guest in the file of --accounts")
        })?;
        Ok(Self { bench, room, token })
    }

    async fn connect(&self, number: usize) -> Outcome<LoggedIn> {
        let credentials = Credentials::Token {
            token: Token::Text(self.token.clone()),
            name: None,
            domain: None,
        };
        let mut options = Options::new(self.bench.server(number), credentials);
        options.encoding = self.bench.accounts.encoding();
        options.login_wait = self.bench.arguments.login_wait;
        // A guest that loses its connection must show as lost messages.
        options.reconnect = None;
        options.limits.remembered_max = 0;
        options.limits.read_buffer_bytes = 4 << 10;
        let (client, events) = Client::connect(options).await.map_err(|error| {
            Failure::new(
                &command_line::SERVER_UNREACHABLE,
                format!("logging in a guest: {error}"),
            )
        })?;
        Live::raise(&self.bench.live.sessions);
        let node = client.node().to_owned();
        Ok(LoggedIn { client, events, node })
    }

    /// Attends the room and loads its newest page, as an app does.
    async fn watch(&self, guest: LoggedIn) -> Outcome<LoggedIn> {
        let refused = |error: RequestError| {
            Failure::new(
                &command_line::ACCOUNT_REFUSED,
                format!("watching the room: {error}"),
            )
            .remedy("check that the room has an audience, and that the guest's token names it")
        };
        let chat = Chat::Room(self.room.clone());
        let client = &guest.client;
        client.attend(Attend::Id(&self.room)).await.map_err(refused)?;
        client
            .history_page(&chat, None, PAGE_SIZE)
            .await
            .map_err(refused)?;
        Ok(guest)
    }

    async fn arrive(&self, number: usize) -> Outcome<LoggedIn> {
        let guest = self.connect(number).await?;
        self.watch(guest).await
    }

    /// Connects all guests before any attends, which separates the cost of watching from that of a session.
    async fn arrive_in_steps(&self) -> Outcome<Vec<LoggedIn>> {
        let count = self.bench.n_sessions();
        let idle = spread_over(Duration::ZERO, count, |number| self.connect(number)).await?;
        announce(self.bench, "guests are idle").await;
        let watching = stream::iter(idle).map(|guest| self.watch(guest));
        watching.buffer_unordered(AT_ONCE).try_collect().await
    }

    /// Replaces `rate` guests per second, those first that have stayed longest.
    async fn replace(&self, watching: Vec<LoggedIn>, rate: u32, server: &ServerLoad) -> Outcome<Figures> {
        let bench = self.bench;
        let duration = bench.arguments.duration;
        let count = (f64::from(rate) * duration.as_secs_f64()) as usize;
        // Dropping the event queues keeps them from filling.
        let clients: VecDeque<Client> = watching.into_iter().map(|guest| guest.client).collect();
        let clients = &Mutex::new(clients);
        let before = server.look();
        let begun = Instant::now();
        bench.terminal.message("measurement started");
        let was_connected = spread_over(duration, count, |number| async move {
            let guest = self.arrive(number).await?;
            clients.lock().push_back(guest.client);
            let oldest = clients.lock().pop_front();
            let is_connected = oldest.as_ref().is_some_and(Client::is_connected);
            if let Some(oldest) = oldest {
                oldest.close().await;
            }
            Ok(is_connected)
        })
        .await?;
        let seconds = begun.elapsed().as_secs_f64();
        let taken = server.since(&before);
        announce(bench, "phase ended").await;
        let lost = was_connected.iter().filter(|was| !**was).count()
            + clients.lock().iter().filter(|it| !it.is_connected()).count();
        Ok(Figures {
            seconds,
            operations: count as u64,
            checks: Checks {
                lost: lost as u64,
                ..Checks::of(Findings::default(), &bench.live)
            },
            server: taken,
            ..Figures::default()
        })
    }
}
