//! The rooms workload: messages that are stored once and delivered to every member, including the sender.

use super::accounts::LoggedIn;
use super::arriving::{self, Inbox};
use super::measured::{Live, Times};
use super::report::{Checks, Figures};
use super::room_lane::RoomLane;
use super::sending::{Echoes, Period, Sender, sleep_until};
use super::server_load::{Sample, ServerLoad};
use super::{Bench, payload, room_setup};
use crate::failure::{Failure, Outcome};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;
use tim_checker::Findings;
use tim_client::wire::TimMessage;
use tim_client::wire::structs::operation;
use tokio::task::JoinHandle;

/// One room under load.
struct Room {
    lane: Mutex<RoomLane>,
    live: Arc<Live>,
    start: Instant,
}

pub(super) async fn run(bench: &Bench<'_>, server: &ServerLoad) -> Outcome<Figures> {
    let ids = room_setup::rooms(bench).await?;
    let without = server.look();
    let members = room_setup::log_in(bench, ids.len()).await?;
    measure(bench, (server, &without), &ids, members).await
}

/// Makes the first session of each room write, and times the deliveries to all. The sample `without` was
/// taken before the logins.
pub(super) async fn measure(
    bench: &Bench<'_>,
    (server, without): (&ServerLoad, &Sample),
    ids: &[String],
    members: Vec<Vec<LoggedIn>>,
) -> Outcome<Figures> {
    let period = Period::of(bench);
    let before = server.look();
    bench.terminal.message("measurement started");
    let mut sending = Vec::new();
    let mut silent = Vec::new();
    let mut rooms = Vec::new();
    for (number, (id, mut members)) in ids.iter().zip(members).enumerate() {
        // These stay connected but are never polled, so each stops reading once its event queue is full.
        silent.extend(members.split_off(readers(bench, members.len())));
        let room = Arc::new(Room::new(members.len(), &bench.live, period.start));
        if let Some(writer) = members.first() {
            let pace = bench.pace(number, ids.len(), period.start);
            sending.push(write(bench, (writer, id), pace, period, &room));
        }
        for (place, member) in members.into_iter().enumerate() {
            let at = Place {
                room: Arc::clone(&room),
                place,
            };
            tokio::spawn(arriving::receive(member, Arc::clone(&bench.live), at));
        }
        rooms.push(room);
    }
    let mut echoes = Echoes::new();
    for task in sending {
        echoes.add(&task.await.map_err(|error| Failure::unexpected(&error))?);
    }
    let elapsed = period.start.elapsed();
    let mut taken = server.since(&before);
    if let (Some(taken), Some(grown)) = (&mut taken, server.since(without)) {
        taken.resident_bytes_grown = grown.resident_bytes_grown;
    }
    // `e2e/benchmarks` takes its samples at this line, so it must come well before the logouts.
    sleep_until(Some(period.end)).await;
    bench.terminal.message("phase ended");
    arriving::await_all(
        || {
            rooms
                .iter()
                .map(|room| room.lane.lock().stream.found().delivered)
                .sum()
        },
        || rooms.iter().all(|room| room.lane.lock().stream.is_complete()),
    )
    .await;
    drop(silent);
    let mut found = Findings::default();
    let mut delivery = Times::new();
    let mut last = Times::new();
    for room in &rooms {
        room.add_to(&mut found, &mut delivery, &mut last);
    }
    Ok(Figures {
        seconds: elapsed.as_secs_f64(),
        operations: found.stored,
        echo: echoes.before.percentiles(),
        delivery: delivery.percentiles(),
        last_delivery: last.percentiles(),
        checks: Checks::of(found, &bench.live),
        server: taken,
        ..Figures::default()
    })
}

/// Returns how many of a room's members read. The sender always does.
fn readers(bench: &Bench<'_>, members: usize) -> usize {
    let silent = usize::try_from(bench.arguments.silent).unwrap_or(usize::MAX);
    members.saturating_sub(silent).max(1).min(members)
}

fn write(
    bench: &Bench<'_>,
    (writer, id): (&LoggedIn, &str),
    pace: super::pace::Pace,
    period: Period,
    room: &Arc<Room>,
) -> JoinHandle<Echoes> {
    let at = Arc::clone(room);
    let sender = Sender {
        client: writer.client.clone(),
        message: TimMessage::to_room(id, operation::NORMAL),
        pace,
        period,
        live: Arc::clone(&bench.live),
        payload_bytes: bench.payload_bytes(),
        answer_max: bench.arguments.answer_timeout,
        stored: move |sequence, mid, begun| at.stored(sequence, mid, begun),
    };
    tokio::spawn(sender.run())
}

impl Room {
    fn new(reading: usize, live: &Arc<Live>, start: Instant) -> Self {
        Self {
            lane: Mutex::new(RoomLane::new(reading)),
            live: Arc::clone(live),
            start,
        }
    }

    /// Records an acknowledgement, which also counts as the delivery to the sender.
    fn stored(&self, sequence: u64, mid: Option<i64>, begun: Instant) {
        let elapsed = begun.elapsed();
        let mut lane = self.lane.lock();
        if lane.stored(sequence, mid) {
            Live::raise(&self.live.delivered);
            lane.arrived(sequence, elapsed);
        }
    }

    fn add_to(&self, found: &mut Findings, delivery: &mut Times, last: &mut Times) {
        let lane = self.lane.lock();
        found.add(lane.stream.found());
        delivery.add(&lane.delivery);
        last.add(&lane.last);
    }
}

/// The inbox of one room member.
struct Place {
    room: Arc<Room>,
    place: usize,
}

impl Inbox for Place {
    fn arrived(&self, message: &TimMessage) {
        let room = &self.room;
        let elapsed = room.start.elapsed();
        let text = message.data_string.as_deref();
        let Some((sequence, sent)) = text.and_then(payload::read) else {
            return;
        };
        let mut lane = room.lane.lock();
        if lane.delivered(self.place, sequence, message.mid) {
            Live::raise(&room.live.delivered);
            lane.arrived(sequence, elapsed.saturating_sub(sent));
        }
    }

    fn reconnected(&self) {
        self.room.lane.lock().stream.reconnected(self.place);
    }
}
