//! Compares this data centre's attachments with a peer's, queues the missing ones, and decides when the peer
//! may be retired.
//!
//! One node does this for all peers, so that a file which several of them have is copied once.

use crate::Border;
use parking_lot::Mutex;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::{ATTACHMENT_COPY_STALLED, DATA_CENTER_RETIRING};
use tim_core::duty::Duty;
use tim_core::id::{AccountId, ConversationId, DatabaseName, MessageKey, Mid, ViewHash};
use tim_core::placement;
use tim_node_runtime::datacenters::{Link, Member, Retirement};
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::peers::malformed;
use tim_node_runtime::periodic::Periodic;
use tim_node_service::Error;
use tim_node_service::attachments::{SentFile, Standing, file_name};
use tim_proto::border::v1::attachments_client::AttachmentsClient;
use tim_proto::border::v1::{ListAttachmentsRequest, ListedAttachment};
use tim_store::attachment::Obstacle;
use tokio::time::{Instant, timeout};
use tonic::Status;

/// How often the link and the retirement are checked, and the shortest pause between two comparisons.
const TICK: Duration = Duration::from_secs(1);
const PAGE_PAUSE: Duration = Duration::from_millis(200);
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest pause between two comparisons with a retiring peer.
const RETIRING_PAUSE_MAX: Duration = Duration::from_secs(8);
/// A retiring peer counts as gone after it has been unreachable for this long.
const GRACE: Duration = Duration::from_mins(1);
/// The grace period if files are known to be missing.
const GRACE_WITH_FILES: Duration = Duration::from_mins(10);

/// The result of a comparison.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Tally {
    missing: u64,
    /// Those of them whose message has yet to arrive.
    without_message: u64,
    /// The first file that cannot be copied, by the key of its message.
    stalled: Option<(Obstacle, MessageKey)>,
}

impl Tally {
    fn add(&mut self, message: MessageKey, standing: Standing) {
        match standing {
            Standing::Held | Standing::Unneeded => return,
            Standing::NoMessage => self.without_message += 1,
            Standing::Missing(obstacle) => self.stalled = self.stalled.or(obstacle.zip(Some(message))),
        }
        self.missing += 1;
    }

    fn cause(&self, peer: &str, is_retiring: bool) -> Option<Report> {
        let missing = self.missing;
        let Some((obstacle, message)) = self.stalled else {
            let mut observed = format!("the retirement of {peer} waits for {missing} attachments");
            if self.without_message > 0 {
                observed += &format!(", and for the messages of {} of them", self.without_message);
            }
            return is_retiring.then(|| Report::new(&DATA_CENTER_RETIRING, observed));
        };
        let reason = match obstacle {
            Obstacle::NoStore => "this data centre has no attachment store".to_owned(),
            Obstacle::Unreadable => format!("{peer} cannot read the file {}", file_name(message)),
            _ => "this data centre's attachment store or database fails".to_owned(),
        };
        let effect = if is_retiring {
            ", so its retirement waits"
        } else {
            ""
        };
        let observed = format!("{missing} attachments of {peer} are missing{effect}: {reason}");
        Some(Report::new(&ATTACHMENT_COPY_STALLED, observed))
    }
}

/// The comparisons with one peer.
struct Comparisons<'a> {
    border: &'a Border,
    peer: Member,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last: Tally,
    /// The tally of the current pass. It is `None` if the pass cannot show that no file is missing: it began
    /// on another node, before the retirement, or before the peer was away.
    current: Option<Tally>,
    unreachable_since: Option<Instant>,
    is_retiring: bool,
    /// The nodes of this data centre at the last tick.
    view: Option<ViewHash>,
    /// Counts the changes of `is_retiring` and `view`.
    changes: u64,
}

/// Never returns.
#[crate::boxed]
pub(super) async fn repeatedly(border: &Border, peer: Member) {
    let job = Comparisons {
        border,
        peer,
        state: Mutex::default(),
    };
    let interval = Duration::from_secs(border.runtime.config.attachments.sweep_interval_seconds);
    tokio::join!(
        job.follow_peer(),
        jobs::repeat(&border.runtime, &job, Schedule::per_cluster(interval))
    );
}

impl Job for Comparisons<'_> {
    fn kind(&self) -> Kind {
        Kind::AttachmentComparison
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.is_responsible()
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.compare_and_report(run)
    }

    fn peer(&self) -> Option<&Member> {
        Some(&self.peer)
    }

    fn trigger(&self) -> u64 {
        self.state.lock().changes
    }

    fn handed_over(&self) {
        self.state.lock().current = None;
    }
}

fn decode(listed: ListedAttachment) -> Option<SentFile> {
    Some(SentFile {
        conversation: ConversationId(listed.conversation[..].try_into().ok()?),
        message: MessageKey(listed.message[..].try_into().ok()?),
        client_id: listed.client_id,
        mid: Mid(listed.mid),
        sender: AccountId::new(listed.sender).ok()?,
    })
}

impl Comparisons<'_> {
    fn is_responsible(&self) -> bool {
        self.border.runtime.owns(Duty::AttachmentCopies)
    }

    /// Follows the peer's link and retirement, whose deadlines must not wait for a comparison.
    #[crate::boxed]
    async fn follow_peer(&self) {
        Periodic::new(&self.border.runtime.health, "attachment peer", TICK)
            .run_sync(|| self.tick(&mut self.state.lock()))
            .await;
    }

    fn tick(&self, state: &mut State) {
        let data_centers = &self.border.data_centers;
        let number = self.peer.number;
        if !self.is_responsible() {
            *state = State::default();
            return self.report(state, None);
        }
        // A node that stops or restarts loses its queue of copies.
        let view = Some(self.border.runtime.view.load().hash());
        if view != state.view {
            state.view = view;
            state.changes += 1;
        }
        let is_retiring = data_centers.retirement(number) != Retirement::NotRequested;
        if is_retiring != state.is_retiring {
            state.is_retiring = is_retiring;
            state.current = None;
            state.changes += 1;
            self.report_retirement(state, "its attachments are being compared");
        }
        match data_centers.channel(number) {
            Some(_) => state.unreachable_since = None,
            None if matches!(data_centers.link(number), Link::Connecting) => {}
            None => self.while_unreachable(state),
        }
    }

    fn while_unreachable(&self, state: &mut State) {
        state.current = None;
        let elapsed = state.unreachable_since.get_or_insert_with(Instant::now).elapsed();
        let grace = match state.last.missing {
            _ if !self.border.runtime.config.attachments.is_enabled() => Duration::ZERO,
            0 => GRACE,
            _ => GRACE_WITH_FILES,
        };
        if state.is_retiring && elapsed >= grace {
            self.release(state);
        } else {
            let seconds = grace.saturating_sub(elapsed).as_secs();
            self.report_retirement(
                state,
                &format!("it is unreachable, and is given up in {seconds} s"),
            );
        }
    }

    #[crate::boxed]
    async fn compare_and_report(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let result = self.compare(run).await;
        let mut state = self.state.lock();
        if let Err(Stopped::Failed(report)) = &result {
            let detail = format!("its attachments cannot be compared: {}", report.observed());
            self.report_retirement(&state, &detail);
        }
        result?;
        let Some(tally) = state.current.take() else {
            run.repeat_within(TICK);
            return Ok(());
        };
        let before = std::mem::replace(&mut state.last, tally);
        self.report(&state, tally.cause(&self.peer.name, state.is_retiring));
        if state.is_retiring {
            run.repeat_within(RETIRING_PAUSE_MAX);
        }
        match tally.missing {
            0 if state.is_retiring => self.release(&state),
            0 => {}
            missing if missing == before.missing => run.repeat_soon(),
            _ => run.repeat_within(TICK),
        }
        Ok(())
    }

    async fn compare(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        loop {
            let after = run.position().await?;
            if after.is_empty() {
                self.state.lock().current = Some(Tally::default());
            }
            let page = self.list(after).await;
            let (files, next) = page.map_err(|status| crate::report(&self.peer.name, &status))?;
            let mut tally = self.state.lock().current.unwrap_or_default();
            for file in files {
                let message = file.message;
                let slot = placement::slot(file.sender.as_bytes());
                let standing = self
                    .border
                    .service
                    .attachments
                    .want_listed(file, Some(self.peer.number))
                    .await;
                let standing = run.item("a file", slot, standing.map_err(Error::into_report))?;
                // A skipped file counts as missing, so the peer is not retired without it.
                tally.add(
                    message,
                    standing.unwrap_or(Standing::Missing(Some(Obstacle::StoreFailed))),
                );
            }
            if let Some(current) = &mut self.state.lock().current {
                *current = tally;
            }
            if next.is_empty() {
                return Ok(());
            }
            run.set_position(next);
            run.pace_for(PAGE_PAUSE).await?;
        }
    }

    /// Returns a page of the peer's files, and the position of the next, which is empty after the last.
    #[crate::boxed]
    async fn list(&self, after: Vec<u8>) -> Result<(Vec<SentFile>, Vec<u8>), Status> {
        let channel = self.border.data_centers.channel(self.peer.number);
        let mut client = AttachmentsClient::new(channel.ok_or_else(|| Status::unavailable("not connected"))?);
        let page = client.list_attachments(ListAttachmentsRequest { after: after.into() });
        let page = timeout(PAGE_TIMEOUT, page).await;
        let page = page
            .map_err(|_| Status::deadline_exceeded("the peer did not answer"))??
            .into_inner();
        let files: Option<Vec<_>> = page.attachments.into_iter().map(decode).collect();
        Ok((files.ok_or_else(malformed)?, page.next.into()))
    }

    /// Reports why the retirement waits, or no cause if there is no retirement.
    fn report_retirement(&self, state: &State, detail: &str) {
        let observed = format!("the retirement of {} waits: {detail}", self.peer.name);
        self.report(
            state,
            state
                .is_retiring
                .then(|| Report::new(&DATA_CENTER_RETIRING, observed)),
        );
    }

    fn report(&self, state: &State, cause: Option<Report>) {
        let data_centers = &self.border.data_centers;
        data_centers.report_files(self.peer.number, state.last.missing, cause);
    }

    fn release(&self, state: &State) {
        let data_centers = &self.border.data_centers;
        let number = self.peer.number;
        let missing = state.last.missing;
        if missing > 0 && data_centers.retirement(number) == Retirement::Waiting {
            let data_center = self.peer.name.as_str();
            tracing::warn!(
                data_center,
                missing,
                "retiring an unreachable data centre without some attachments"
            );
        }
        data_centers.change_retirement(number, &[Retirement::Waiting], Retirement::Ready);
    }
}
