//! Turns one database's notices into pending wakes, a page at a time.

use super::positions::{Positions, member};
use super::silence::{self, Span, Wake};
use super::{POLL, Push, obsolete, ringing};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Seq};
use tim_core::push::{Audience, Change, GIVE_UP_MS, Missed, Notice, Registration};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::{Runtime, clock};
use tim_store::push::{self, Checked, DeviceId, QueuedNotice};
use tim_store::{Database, PollPosition};
use tracing::Instrument as _;

/// The most notices in a page.
const PAGE_MAX: usize = 512;
/// A page ends with the room that brings its members to this number.
const MEMBERS_MAX: u32 = 10_000;

/// A registered device, and the newest message of another account in one of its conversations.
struct Candidate<'a> {
    device: &'a DeviceId,
    registration: &'a Registration,
    notice: &'a Notice,
}

/// Runs until the process ends.
#[crate::boxed]
pub(super) async fn run(push: Arc<Push>, name: DatabaseName) {
    let position = PollPosition::default();
    Periodic::new(&push.runtime.health, "push checks", POLL)
        .subject(&name)
        .run_with(PAGE_MAX, |limit, task| step(&push, &name, limit, &position, task))
        .await;
}

#[crate::boxed]
async fn step(
    push: &Push,
    name: &DatabaseName,
    limit: &mut usize,
    position: &PollPosition,
    task: &mut Periodic<'_>,
) -> Result<(), Report> {
    task.set_interval(POLL);
    if let Some(database) = push.served(name)
        && check_page(push, &database, limit, position).await?
    {
        task.set_interval(Duration::ZERO);
    }
    Ok(())
}

/// Returns whether more notices may be due. Failures shrink `limit`, until a notice that always fails is
/// alone and is postponed.
#[crate::boxed]
async fn check_page(
    push: &Push,
    database: &Database,
    limit: &mut usize,
    position: &PollPosition,
) -> Result<bool, Report> {
    let now_ms = clock::wall_ms();
    let delay_ms = push.runtime.config.push.delay_millis.cast_signed();
    let read = push::notices(database, now_ms - delay_ms, now_ms, *limit, position).await;
    let mut page = read.map_err(|error| error.report())?;
    let count = page.len();
    page.truncate(fitting(&page));
    if page.is_empty() {
        return Ok(false);
    }
    let has_more = count == *limit || page.len() < count;
    let notices = page
        .iter()
        .filter_map(|queued| Some((queued.notice.as_ref()?, queued.checked)));
    let notices: Vec<(&Notice, Option<Seq>)> = notices
        .filter(|(notice, _)| now_ms - notice.stored_ms <= GIVE_UP_MS)
        .collect();
    let span = tracing::info_span!(
        "tim.push check",
        tim.database.name = database.name().as_str(),
        messaging.batch.message_count = page.len(),
    );
    let postponed = match schedule(push, &notices).instrument(span).await {
        Ok(postponed) => postponed,
        Err(report) if page.len() > 1 => {
            *limit = (page.len() / 8).max(1);
            return Err(report);
        }
        Err(report) => {
            tracing::debug!(%report, "the check of a conversation for missed messages is postponed");
            notices
                .iter()
                .map(|(notice, _)| notice.message.conversation)
                .collect()
        }
    };
    *limit = (*limit * 2).min(PAGE_MAX);
    let checked = |queued: QueuedNotice| match &queued.notice {
        Some(notice) if postponed.contains(&notice.message.conversation) => (queued, Checked::Postponed),
        _ => (queued, Checked::Done),
    };
    let checked: Vec<_> = page.into_iter().map(checked).collect();
    // The newer messages of a notice have already waited for part of the delay.
    let now_ms = clock::wall_ms();
    let settled = push::settle_notices(database, &checked, now_ms - delay_ms / 2, now_ms);
    let is_settled = settled.await.map_err(|error| error.report())?;
    Ok(has_more && is_settled && postponed.is_empty())
}

/// Returns how many notices stay within [`MEMBERS_MAX`].
fn fitting(page: &[QueuedNotice]) -> usize {
    let mut rooms = BTreeSet::new();
    let mut total = 0_u32;
    let fits = |queued: &&QueuedNotice| {
        let has_room = total < MEMBERS_MAX;
        if let Some(notice) = &queued.notice
            && let Audience::Room(members) = notice.audience
            && rooms.insert(notice.message.conversation)
        {
            total = total.saturating_add(members);
        }
        has_room
    };
    page.iter().take_while(fits).count()
}

/// Schedules the wakes for `notices`. Returns the conversations with a recipient whose database is down.
#[crate::boxed]
async fn schedule(
    push: &Push,
    notices: &[(&Notice, Option<Seq>)],
) -> Result<BTreeSet<ConversationId>, Report> {
    let runtime = &*push.runtime;
    let mut spans = BTreeMap::<ConversationId, Vec<Span>>::new();
    for (notice, checked) in notices {
        let span = Span::of(notice, *checked);
        spans.entry(notice.message.conversation).or_default().push(span);
    }
    let notices = &obsolete::live_notices(runtime, notices).await?;
    let mut recipients = BTreeMap::<AccountId, Vec<&Notice>>::new();
    let mut postponed = BTreeSet::new();
    for (account, notice) in recipients_of(runtime, notices).await? {
        if runtime.databases.is_down(account.as_bytes()) {
            postponed.insert(notice.message.conversation);
        } else {
            recipients.entry(account).or_default().push(notice);
        }
    }
    let accounts: Vec<AccountId> = recipients.keys().cloned().collect();
    let registered = runtime.databases.push_registrations(&accounts).await?;
    let mut candidates = Vec::new();
    for (notices, devices) in recipients.values().zip(&registered) {
        for (device, registration) in devices {
            let is_configured = push.providers.contains(&registration.provider);
            for notice in notices {
                if is_configured && registration.is_new(notice.stored_ms) {
                    candidates.push(Candidate {
                        device,
                        registration,
                        notice,
                    });
                }
            }
        }
    }
    let changes = changes_for(runtime, &candidates, &spans).await?;
    runtime.databases.change_push(&changes).await?;
    Ok(postponed)
}

/// Pairs each recipient with the newest notice of another account, per conversation.
async fn recipients_of<'a>(
    runtime: &Runtime,
    notices: &'a [Notice],
) -> Result<Vec<(AccountId, &'a Notice)>, Report> {
    let mut recipients = Vec::with_capacity(notices.len());
    let mut rooms: BTreeMap<ConversationId, Vec<&Notice>> = BTreeMap::new();
    for notice in notices {
        match &notice.audience {
            Audience::Account(account) => recipients.push((account.clone(), notice)),
            Audience::Room(_) => rooms.entry(notice.message.conversation).or_default().push(notice),
        }
    }
    let ids: Vec<ConversationId> = rooms.keys().copied().collect();
    let members = runtime.databases.members_of_rooms(&ids).await?;
    for (mut notices, members) in rooms.into_values().zip(members) {
        notices.sort_unstable_by_key(|notice| std::cmp::Reverse(notice.message.seq));
        for account in members {
            let newest = notices.iter().find(|notice| notice.sender != account);
            recipients.extend(newest.map(|notice| (account, *notice)));
        }
    }
    Ok(recipients)
}

/// Returns the invitations to calls among the missed direct messages whose wake the interval may defer.
#[crate::boxed]
async fn calls_among(
    runtime: &Runtime,
    candidates: &[Candidate<'_>],
    positions: &Positions<'_>,
    (interval_ms, now_ms): (i64, i64),
) -> Result<BTreeSet<ringing::Message>, Report> {
    let mut deferred = BTreeSet::new();
    for one in candidates {
        let device = one.device;
        let message = one.notice.message;
        let reason = one.registration.reason_to_check(interval_ms, now_ms);
        if matches!(one.notice.audience, Audience::Account(_))
            && reason.is_some_and(|reason| !positions.has_passed(device, reason))
            && !positions.has_passed(device, message)
        {
            deferred.insert((message.conversation, message.seq));
        }
    }
    ringing::among(runtime, deferred).await
}

/// Returns the changes for the devices that have missed their message. It omits those that would have no
/// effect.
#[crate::boxed]
async fn changes_for(
    runtime: &Runtime,
    candidates: &[Candidate<'_>],
    spans: &BTreeMap<ConversationId, Vec<Span>>,
) -> Result<Vec<(DeviceId, Change)>, Report> {
    let now_ms = clock::wall_ms();
    let interval_ms = runtime.config.push.interval_seconds.cast_signed() * 1_000;
    let mut members = BTreeSet::new();
    for one in candidates {
        let reason = one.registration.reason_to_check(interval_ms, now_ms);
        members.insert(member(one.device, one.notice.message));
        members.extend(reason.map(|reason| member(one.device, reason)));
    }
    let positions = Positions::read(runtime, members).await?;
    let calls = calls_among(runtime, candidates, &positions, (interval_ms, now_ms)).await?;
    let mut missed = Vec::new();
    let mut wakes = Vec::new();
    for one in candidates {
        let device = one.device;
        let message = one.notice.message;
        if positions.has_passed(device, message) {
            continue;
        }
        let reason = one.registration.reason;
        let change = Missed {
            message,
            stored_ms: one.notice.stored_ms,
            confirmed: reason.filter(|reason| positions.has_passed(device, *reason)),
            interval_ms: if calls.contains(&(message.conversation, message.seq)) {
                interval_ms.min(ringing::INTERVAL_MS)
            } else {
                interval_ms
            },
        };
        if Change::Missed(change)
            .apply(one.registration.clone(), now_ms)
            .as_ref()
            != Some(one.registration)
        {
            let spans = spans.get(&message.conversation).map_or(&[][..], Vec::as_slice);
            wakes.push(Wake {
                device,
                message,
                spans,
            });
            missed.push((device, change));
        }
    }
    let reasons = silence::reasons(runtime, &positions, &wakes).await?;
    let mut changes = Vec::new();
    for ((device, change), reason) in missed.into_iter().zip(reasons) {
        changes.extend(reason.map(|message| (device.clone(), Change::Missed(Missed { message, ..change }))));
    }
    Ok(changes)
}
