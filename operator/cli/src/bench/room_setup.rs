//! Creates and fills benchmark rooms. Later runs reuse them, because each offline member costs a password
//! hash and a notification.

use super::Bench;
use super::accounts::LoggedIn;
use super::measured::Live;
use crate::failure::{Failure, Outcome};
use futures::stream::{self, StreamExt, TryStreamExt as _};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_client::wire::structs::{business, operation};
use tim_client::wire::{ErrorCode, TimAck, TimMessage};
use tim_client::{Advice, Event, SendError};

/// Maximum number of members that are added, or that fetch offline messages, concurrently.
const AT_ONCE: usize = 256;
/// Maximum number of members that add others concurrently. A server handles one connection's requests
/// serially.
const FILLERS_MAX: usize = 32;
/// The founder adds fewer members than this alone.
const FILLED_BY_ONE: usize = 200;
/// Timeout of one request during setup. Some servers respond only after the added member has confirmed the
/// notification, or had time to.
const ANSWER_MAX: Duration = Duration::from_secs(60);
/// Timeout of the probe message to a reused room.
const PROBE_MAX: Duration = Duration::from_secs(10);
/// Offline delivery counts as complete after this long without a message, since some servers do not mark its
/// end.
const QUIET_MAX: Duration = Duration::from_secs(5);
/// Time limit for one member's offline messages. The rest arrive during the run.
const WAITED_MAX: Duration = Duration::from_secs(30);

/// Returns the IDs of the rooms, creating those that do not exist.
pub(super) async fn rooms(bench: &Bench<'_>) -> Outcome<Vec<String>> {
    let mut ids = Vec::new();
    for number in 0..usize::try_from(bench.arguments.rooms).unwrap_or(usize::MAX) {
        if let Some(id) = bench.accounts.existing_room(number) {
            ids.push(id);
            continue;
        }
        let members = bench.arguments.members;
        let absent = bench.arguments.absent;
        let made_for = format!("{members} online, {absent} not, number {number}");
        let remembered = match bench.accounts.room(&made_for) {
            Some(id) => is_there(bench, number, &id).await?.then_some(id),
            None => None,
        };
        let id = match remembered {
            Some(id) => id,
            None => {
                let id = make(bench, number).await?;
                bench.accounts.remember_room(made_for, id.clone())?;
                id
            }
        };
        ids.push(id);
    }
    Ok(ids)
}

/// Returns the number of online members per room.
fn online(bench: &Bench<'_>) -> usize {
    usize::try_from(bench.arguments.members).unwrap_or(usize::MAX)
}

/// Returns whether a room still accepts its founder's messages. The server's data may have been reset.
async fn is_there(bench: &Bench<'_>, number: usize, room: &str) -> Outcome<bool> {
    let first = number * online(bench);
    bench.ensure_accounts(first + 1).await?;
    let founder = bench.log_in(first).await?;
    let probe = TimMessage {
        data_string: Some("probe".into()),
        ..TimMessage::to_room(room, operation::NORMAL)
    };
    let sent = tokio::time::timeout(PROBE_MAX, founder.client.send_message(probe)).await;
    founder.client.close().await;
    match sent {
        Ok(Err(SendError::Rejected(rejection))) => Ok(rejection.advice() != Advice::DoNotRetry),
        // Assume that it exists; the run will fail otherwise.
        _ => Ok(true),
    }
}

/// Creates a room with all its members.
async fn make(bench: &Bench<'_>, number: usize) -> Outcome<String> {
    let online = online(bench);
    let server = |number: usize| bench.server(number);
    let known = || Live::raise(&bench.live.accounts);
    let first = number * online;
    bench.ensure_accounts(first + 1).await?;
    let mut ids = bench
        .accounts
        .ids(first + 1..first + online, &server, known)
        .await?;
    let absent = usize::try_from(bench.arguments.absent).unwrap_or(usize::MAX);
    // All rooms share the same offline members.
    let rooms = usize::try_from(bench.arguments.rooms).unwrap_or(usize::MAX);
    let beyond = rooms * online;
    ids.extend(
        bench
            .accounts
            .ids(beyond..beyond + absent, &server, known)
            .await?,
    );
    let mut founder = bench.log_in(first).await?;
    let made = founder.client.create_room("bench", false).await;
    made.map_err(|error| Failure::new(&command_line::SERVER_UNREACHABLE, error.to_string()))?;
    let room = answer(&mut founder, business::NEW_ROOM, "creating a room")
        .await?
        .n;
    let room = room.filter(|room| !room.is_empty()).ok_or_else(|| {
        Failure::new(
            &command_line::ACCOUNT_REFUSED,
            "the server created a room but returned no ID",
        )
    })?;
    let (probe, rest) = ids.split_at(ids.len().min(1));
    fill_by(bench, &mut founder, &room, probe).await?;
    if probe.is_empty() || is_member(&mut founder, &room, &probe[0]).await? {
        fill(bench, founder, first, &room, rest).await?;
    } else {
        // The server requires consent, and has only invited the account.
        founder.client.close().await;
        let numbers = (first + 1..first + online).chain(beyond..beyond + absent);
        let joins = stream::iter(numbers).map(|number| join(bench, number, &room));
        joins.buffer_unordered(FILLERS_MAX).try_collect::<()>().await?;
    }
    Ok(room)
}

async fn is_member(founder: &mut LoggedIn, room: &str, id: &str) -> Outcome<bool> {
    // Without a connection, the wait fails.
    founder.client.request_room_members(room).await.ok();
    let is_listed = |event: Event| match event {
        Event::Nodes(nodes) => Some(nodes.nodelist.iter().flatten().any(|member| member == id)),
        _ => None,
    };
    wait_for(founder, "listing a room's members", is_listed).await
}

/// Makes an account join the open room by itself.
async fn join(bench: &Bench<'_>, number: usize, room: &str) -> Outcome<()> {
    const WHAT: &str = "joining a room";
    let mut member = bench.log_in(number).await?;
    member.client.join_room(room, "").await.ok();
    Live::raise(&bench.live.sent);
    let has_joined =
        |notice: &TimMessage| notice.bn_type == Some(business::PASS_ROOM) && notice.room_node() == Some(room);
    let outcome = |event: Event| match event {
        Event::Ack(ack) => Some(checked(ack, business::ADD_ROOM, WHAT).map(drop)),
        Event::Echo(notice) => has_joined(&notice).then_some(Ok(())),
        other => other.messages().iter().any(has_joined).then_some(Ok(())),
    };
    wait_for(&mut member, WHAT, outcome).await??;
    Live::raise(&bench.live.answered);
    member.client.close().await;
    Ok(())
}

/// Adds the accounts after the founder, who has the number `first`, and the first member.
async fn fill(
    bench: &Bench<'_>,
    mut founder: LoggedIn,
    first: usize,
    room: &str,
    ids: &[String],
) -> Outcome<()> {
    let helpers = if ids.len() >= FILLED_BY_ONE {
        FILLERS_MAX.min(online(bench)) - 1
    } else {
        0
    };
    let (first_in, others) = ids.split_at(helpers.saturating_sub(1));
    fill_by(bench, &mut founder, room, first_in).await?;
    let mut fillers = vec![founder];
    for number in 1..=helpers {
        fillers.push(bench.log_in(first + number).await?);
    }
    let share = others.len().div_ceil(fillers.len()).max(1);
    let filling = others
        .chunks(share)
        .zip(&mut fillers)
        .map(|(ids, filler)| fill_by(bench, filler, room, ids));
    futures::future::try_join_all(filling).await?;
    for filler in fillers {
        filler.client.close().await;
    }
    Ok(())
}

/// Adds accounts to a room through the member `by`.
async fn fill_by(bench: &Bench<'_>, by: &mut LoggedIn, room: &str, ids: &[String]) -> Outcome<()> {
    let mut asked = ids.iter();
    let mut under_way = 0;
    loop {
        while under_way < AT_ONCE
            && let Some(id) = asked.next()
        {
            let pulled = by.client.pull_into_room(room, id).await;
            pulled.map_err(|error| Failure::new(&command_line::SERVER_UNREACHABLE, error.to_string()))?;
            Live::raise(&bench.live.sent);
            under_way += 1;
        }
        if under_way == 0 {
            return Ok(());
        }
        answer(by, business::PULL_ROOM, "adding a room member").await?;
        Live::raise(&bench.live.answered);
        under_way -= 1;
    }
}

/// Waits for the response to a room request.
pub(super) async fn answer(founder: &mut LoggedIn, request: i32, what: &str) -> Outcome<TimAck> {
    let ack = |event: Event| match event {
        Event::Ack(ack) => Some(ack),
        _ => None,
    };
    checked(wait_for(founder, what, ack).await?, request, what)
}

/// Skips events until `select` accepts one.
async fn wait_for<T>(login: &mut LoggedIn, what: &str, select: impl Fn(Event) -> Option<T>) -> Outcome<T> {
    let waiting = async {
        while let Some(event) = login.events.next().await {
            match event {
                Event::Reconnecting { reason, .. } => return Err(format!("connection lost: {reason}")),
                Event::Closed(reason) => return Err(reason.to_string()),
                other => {
                    if let Some(selected) = select(other) {
                        return Ok(selected);
                    }
                }
            }
        }
        Err("the client stopped".to_owned())
    };
    let answered = tokio::time::timeout(ANSWER_MAX, waiting).await;
    let seconds = ANSWER_MAX.as_secs();
    let answered = answered.unwrap_or_else(|_| Err(format!("no response within {seconds} s")));
    answered.map_err(|why| refused(what, &why))
}

fn refused(what: &str, why: &str) -> Failure {
    Failure::new(&command_line::ACCOUNT_REFUSED, format!("{what}: {why}"))
}

fn checked(ack: TimAck, request: i32, what: &str) -> Outcome<TimAck> {
    if ack.ok && ack.t == Some(i64::from(request)) {
        return Ok(ack);
    }
    let error = ack.error.clone().unwrap_or_default();
    let code = error.code.and_then(ErrorCode::from_number);
    // An interrupted run has already added the account.
    if matches!(code, Some(ErrorCode::HasExist | ErrorCode::Repeated)) {
        return Ok(ack);
    }
    let why = error
        .info
        .unwrap_or_else(|| format!("unexpected response {ack:?}"));
    Err(refused(what, &why))
}

/// Logs in the online members of each room, the founder first.
pub(super) async fn log_in(bench: &Bench<'_>, rooms: usize) -> Outcome<Vec<Vec<LoggedIn>>> {
    let online = online(bench);
    let all = rooms * online;
    bench.ensure_accounts(all).await?;
    let in_flight = bench.in_flight_max();
    let adjust = move |options: &mut tim_client::Options| {
        bench.adjust(options);
        options.limits.in_flight_max = in_flight;
        options.limits.events_max = 1_024;
        options.limits.remembered_max = 0;
        options.limits.read_buffer_bytes = 4 << 10;
    };
    let at = |number: usize| bench.server(number);
    let live = &bench.live;
    let clients = bench
        .accounts
        .log_in_all(all, &at, &adjust, || Live::raise(&live.sessions))
        .await?;
    live.to_settle.store(all as u64, Ordering::Relaxed);
    let mut settled: Vec<(usize, LoggedIn)> = stream::iter(clients.into_iter().enumerate())
        .map(|(number, member)| async move { (number, take_what_waited(member).await) })
        .buffer_unordered(AT_ONCE)
        .inspect(|_| Live::raise(&live.settled))
        .collect()
        .await;
    settled.sort_unstable_by_key(|(number, _)| *number);
    let mut members = settled.into_iter().map(|(_, member)| member);
    Ok((0..rooms)
        .map(|_| members.by_ref().take(online).collect())
        .collect())
}

/// Fetches a member's offline messages, as clients do after a login, so that live messages do not queue
/// behind them.
async fn take_what_waited(mut member: LoggedIn) -> LoggedIn {
    let until_the_end = async {
        member.client.request_offline().await.ok();
        loop {
            match tokio::time::timeout(QUIET_MAX, member.events.next()).await {
                Ok(Some(Event::OfflineEnd) | None) | Err(_) => return,
                Ok(Some(_)) => {}
            }
        }
    };
    let _ = tokio::time::timeout(WAITED_MAX, until_the_end).await;
    member
}
