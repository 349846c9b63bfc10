//! End-to-end encryption: the size of a message, history on a new device, and the first message to a room.

use super::accounts::LoggedIn;
use super::measured::{Live, Times};
use super::report::{Checks, EncryptionFigures, Figures};
use super::server_load::ServerLoad;
use super::{Bench, payload, room_setup};
use crate::failure::{Failure, Outcome};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::fmt::Display;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tim_catalogue::command_line;
use tim_checker::Findings;
use tim_client::encryption::{Content, DeviceStore, Encryption, RecoveryKey};
use tim_client::messenger::Chat;
use tim_client::wire::extension::TimHistoryItem;
use tim_client::wire::structs::business;

const PAGE_SIZE: usize = 30;
const PAGE_SAMPLES_MAX: usize = 300;
const ROOM_SAMPLES: usize = 5;
const SETUPS_AT_ONCE: usize = 16;
const ADMISSIONS_AT_ONCE: usize = 100;
const DEVICE_NAME: &str = "tim bench";

fn failed(error: impl Display) -> Failure {
    Failure::new(&command_line::ENCRYPTION_FAILED, error.to_string())
}

/// A directory for a device's key file, which is deleted when it is dropped.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Registers new accounts in each run, because the keys of earlier ones are gone.
pub(super) async fn run(bench: &Bench<'_>, server: &ServerLoad) -> Outcome<Figures> {
    let first = bench.accounts.n_known();
    let numbers = first..first + bench.arguments.members as usize;
    let registered = || Live::raise(&bench.live.accounts);
    let servers = |number| bench.server(number);
    let ids = bench.accounts.ids(numbers.clone(), &servers, registered).await?;
    let mut login = bench.log_in(first).await?;
    let (sender, _) = set_up(&login).await?;
    let setups = stream::iter(numbers.skip(1)).map(|number| set_up_member(bench, number, &ids[0]));
    let keys: Vec<RecoveryKey> = setups.buffered(SETUPS_AT_ONCE).try_collect().await?;

    let chat = Chat::Peer(ids[1].clone());
    sender.client().add_friend(&ids[1], "").await.map_err(failed)?;
    sender.enable(&chat).await.map_err(failed)?;
    let started = Instant::now();
    let before = server.look();
    let (mids, echo, (ciphertext_bytes, frame_bytes)) = send(bench, &sender, &chat).await?;
    let seconds = started.elapsed().as_secs_f64();
    let server = server.since(&before);

    let scratch = Scratch(std::env::temp_dir().join(format!("tim-bench-{:x}", rand::random::<u128>())));
    let file = scratch.0.join("device.json");
    let client = bench.log_in(first + 1).await?.client;
    let open = || Encryption::new(client.clone(), DeviceStore::open(&file).map_err(failed)?).map_err(failed);
    let reader = open()?;
    let added = reader.device().await.add_device(&keys[0], DEVICE_NAME).await;
    added.map_err(failed)?;
    let (pages, page_requests, mut lost) =
        read_pages(&bench.live, open, &Chat::Peer(ids[0].clone()), &mids).await?;
    let (room, room_lost) = first_room_messages(&mut login, &sender, &reader, &ids[1..]).await?;
    lost += room_lost;
    Ok(Figures {
        seconds,
        operations: mids.len() as u64,
        echo: echo.percentiles(),
        checks: Checks {
            stored: mids.len() as u64,
            lost,
            ..Checks::of(Findings::default(), &bench.live)
        },
        server,
        encryption: Some(EncryptionFigures {
            ciphertext_bytes: ciphertext_bytes as u64,
            frame_bytes: frame_bytes as u64,
            history_page: pages.percentiles(),
            history_page_requests: page_requests,
            first_room_message: room.percentiles(),
        }),
        ..Figures::default()
    })
}

pub(super) async fn set_up(login: &LoggedIn) -> Outcome<(Encryption, RecoveryKey)> {
    let encryption = Encryption::new(login.client.clone(), DeviceStore::in_memory()).map_err(failed)?;
    let key = RecoveryKey::generate();
    let created = encryption.device().await.create(&key, DEVICE_NAME).await;
    created.map_err(failed)?;
    Ok((encryption, key))
}

/// Requests the sender's friendship, creates the account's keys, and logs out.
async fn set_up_member(bench: &Bench<'_>, number: usize, sender: &str) -> Outcome<RecoveryKey> {
    let login = bench.log_in(number).await?;
    login.client.add_friend(sender, "").await.map_err(failed)?;
    let (_, key) = set_up(&login).await?;
    login.client.close().await;
    Live::raise(&bench.live.sessions);
    Ok(key)
}

/// Returns the messages' `mid`s, their latencies and the sizes of the largest ciphertext and its frame.
async fn send(
    bench: &Bench<'_>,
    sender: &Encryption,
    chat: &Chat,
) -> Outcome<(Vec<i64>, Times, (usize, usize))> {
    let mut mids = Vec::new();
    let mut times = Times::new();
    let mut sizes = (0, 0);
    for sequence in 0..u64::from(bench.arguments.messages) {
        let text = payload::write(sequence, Duration::ZERO, bench.payload_bytes());
        let started = Instant::now();
        Live::raise(&bench.live.sent);
        let outcome = sender.send(chat, Content::text(&text)).await.map_err(failed)?;
        Live::raise(&bench.live.answered);
        times.record(started.elapsed());
        mids.extend(outcome.sent.mid);
        sizes = sizes.max((outcome.ciphertext_bytes, outcome.frame_bytes));
    }
    Ok((mids, times, sizes))
}

/// Reads pages from all over the history, each on a device without cached keys. Returns their latencies, the
/// most requests that one took, and the number of messages that were missing or unreadable.
async fn read_pages(
    live: &Live,
    open: impl Fn() -> Outcome<Encryption>,
    chat: &Chat,
    mids: &[i64],
) -> Outcome<(Times, u64, u64)> {
    let mut times = Times::new();
    let mut requests = 0;
    let mut lost = 0;
    let samples = mids.len().div_ceil(PAGE_SIZE).min(PAGE_SAMPLES_MAX);
    for sample in 1..=samples {
        let end = (mids.len() * sample).div_ceil(samples);
        let before = mids[..end].last().map(|mid| mid + 1);
        let device = open()?;
        let started = Instant::now();
        let page = device.history_page(chat, before, PAGE_SIZE as u32).await;
        times.record(started.elapsed());
        requests = requests.max(device.request_count());
        let mut items = page.map_err(failed)?.messages.into_iter();
        for expected in (end.saturating_sub(PAGE_SIZE)..end).rev() {
            lost += u64::from(items.next().and_then(sequence) != Some(expected as u64));
            Live::raise(&live.delivered);
        }
    }
    Ok((times, requests, lost))
}

fn sequence(item: TimHistoryItem) -> Option<u64> {
    Some(payload::read(&item.message.data_string?)?.0)
}

/// Times messages that start a session, and so store a grant for every member. Also returns how many of them
/// `reader` could not decrypt.
async fn first_room_messages(
    login: &mut LoggedIn,
    founder: &Encryption,
    reader: &Encryption,
    members: &[String],
) -> Outcome<(Times, u64)> {
    // A server that requires consent adds only friends at once. Each member has sent its request.
    for member in members.iter().skip(1) {
        login.client.add_friend(member, "").await.map_err(failed)?;
    }
    login
        .client
        .create_room(DEVICE_NAME, true)
        .await
        .map_err(failed)?;
    let created = room_setup::answer(login, business::NEW_ROOM, "creating a room").await?;
    let room = created.n.unwrap_or_default();
    let chat = Chat::Room(room.clone());
    founder.enable(&chat).await.map_err(failed)?;
    for accounts in members.chunks(ADMISSIONS_AT_ONCE) {
        founder.add_members(&room, accounts).await.map_err(failed)?;
        for _ in accounts {
            room_setup::answer(login, business::PULL_ROOM, "adding a member").await?;
        }
    }
    let mut times = Times::new();
    let mut lost = 0;
    for sample in 0..ROOM_SAMPLES as u64 {
        founder.device().await.invalidate(&(&chat).into());
        let text = payload::write(sample, Duration::ZERO, 0);
        let started = Instant::now();
        let outcome = founder.send(&chat, Content::text(&text)).await.map_err(failed)?;
        times.record(started.elapsed());
        let item = reader
            .fetch_message(&chat, outcome.sent.mid.unwrap_or_default())
            .await;
        let is_read = item.map_err(failed)?.and_then(sequence) == Some(sample);
        lost += u64::from(!is_read) + outcome.excluded.len() as u64;
    }
    Ok((times, lost))
}
