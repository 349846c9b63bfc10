//! Compares this data centre's attachments with a peer's, queues the missing ones, and decides when the peer may be retired.
//!
//! One node does this for all peers, so that a file which several of them have is copied once.

use crate::Border;
use bytes::Bytes;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::{ATTACHMENT_COPY_STALLED, DATA_CENTER_RETIRING};
use tim_core::backoff::Backoff;
use tim_core::duty::Duty;
use tim_core::feature::Feature;
use tim_core::id::{AccountId, ConversationId, MessageKey, Mid, ViewHash};
use tim_node_runtime::datacenters::{Link, Member, Retirement};
use tim_node_service::attachments::{SentFile, Standing, file_name};
use tim_proto::border::v1::attachments_client::AttachmentsClient;
use tim_proto::border::v1::{ListAttachmentsRequest, ListedAttachment};
use tim_store::attachment::Obstacle;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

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
    last: Tally,
    /// When the next one begins. `None` means at once.
    due: Option<Instant>,
    /// Doubles while files are missing and none arrives.
    backoff: Duration,
    unreachable_since: Option<Instant>,
    is_retiring: bool,
    /// The nodes of this data centre at the last tick.
    view: Option<ViewHash>,
}

/// Never returns.
#[crate::boxed]
pub(super) async fn repeatedly(border: &Border, peer: Member) {
    let mut comparisons = Comparisons {
        border,
        peer,
        last: Tally::default(),
        due: None,
        backoff: TICK,
        unreachable_since: None,
        is_retiring: false,
        view: None,
    };
    loop {
        comparisons.tick().await;
        sleep(TICK).await;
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
        let runtime = &self.border.runtime;
        runtime
            .databases
            .store()
            .features()
            .enables(Feature::ReplicatedAttachments)
            && runtime.owns(Duty::AttachmentCopies)
    }

    #[crate::boxed]
    async fn tick(&mut self) {
        let (data_centers, number) = (&self.border.data_centers, self.peer.number);
        if !self.is_responsible() {
            self.last = Tally::default();
            self.due = None;
            self.unreachable_since = None;
            self.is_retiring = false;
            return self.report(None);
        }
        // A node that stops or restarts loses its queue of copies.
        let view = Some(self.border.runtime.view.load().hash());
        if view != self.view {
            self.view = view;
            self.due = None;
        }
        let is_retiring = data_centers.retirement(number) != Retirement::NotRequested;
        if is_retiring != self.is_retiring {
            self.is_retiring = is_retiring;
            self.due = None;
            self.backoff = TICK;
            self.report(self.retiring("its attachments are being compared"));
        }
        match data_centers.channel(number) {
            Some(channel) => {
                self.unreachable_since = None;
                if self.due.is_none_or(|due| due <= Instant::now()) {
                    self.compare_and_report(channel).await;
                }
            }
            None if matches!(data_centers.link(number), Link::Connecting) => {}
            None => self.while_unreachable(),
        }
    }

    fn while_unreachable(&mut self) {
        self.due = None;
        self.backoff = TICK;
        let elapsed = self.unreachable_since.get_or_insert_with(Instant::now).elapsed();
        let grace = match self.last.missing {
            _ if !self.border.runtime.config.attachments.is_enabled() => Duration::ZERO,
            0 => GRACE,
            _ => GRACE_WITH_FILES,
        };
        if self.is_retiring && elapsed >= grace {
            self.release();
        } else {
            let seconds = grace.saturating_sub(elapsed).as_secs();
            self.report(self.retiring(&format!("it is unreachable, and is given up in {seconds} s")));
        }
    }

    #[crate::boxed]
    async fn compare_and_report(&mut self, channel: Channel) {
        let (started, before) = (Instant::now(), self.last);
        let result = self.compare(channel).await;
        match &result {
            Ok(tally) => {
                self.last = *tally;
                self.report(tally.cause(&self.peer.name, self.is_retiring));
                if self.is_retiring && *tally == Tally::default() {
                    self.release();
                }
            }
            Err(reason) => {
                tracing::debug!(
                    data_center = self.peer.name.as_str(),
                    reason,
                    "cannot compare attachments"
                );
                self.report(self.retiring(&format!("its attachments cannot be compared: {reason}")));
            }
        }
        let interval = Duration::from_secs(self.border.runtime.config.attachments.sweep_interval_seconds);
        let longest = if self.is_retiring {
            RETIRING_PAUSE_MAX
        } else {
            interval
        };
        // It grows from its last value, because the maximum changes.
        let growth = Backoff {
            min: self.backoff,
            max: longest,
        };
        self.backoff = if self.last.missing == before.missing {
            growth.delay(1)
        } else {
            TICK
        };
        let is_settled = result.is_ok() && self.last.missing == 0 && !self.is_retiring;
        let pause = if is_settled { interval } else { self.backoff };
        self.due = Some(Instant::now() + pause.max(started.elapsed()));
    }

    async fn compare(&self, channel: Channel) -> Result<Tally, String> {
        let (mut client, mut tally, mut after) =
            (AttachmentsClient::new(channel), Tally::default(), Bytes::new());
        while self.is_responsible() {
            let page = Box::pin(client.list_attachments(ListAttachmentsRequest { after }));
            let page = timeout(PAGE_TIMEOUT, page)
                .await
                .map_err(|error| error.to_string())?;
            let page = page.map_err(|status| status.message().to_owned())?.into_inner();
            for listed in page.attachments {
                let file = decode(listed).ok_or("the list is malformed")?;
                let message = file.message;
                let standing = self
                    .border
                    .service
                    .attachments
                    .want_listed(file, Some(self.peer.number));
                match standing.await.map_err(|error| error.to_string())? {
                    Standing::Held | Standing::Unneeded => {}
                    Standing::NoMessage => {
                        tally.missing += 1;
                        tally.without_message += 1;
                    }
                    Standing::Missing(obstacle) => {
                        tally.missing += 1;
                        tally.stalled = tally.stalled.or(obstacle.zip(Some(message)));
                    }
                }
            }
            if page.next.is_empty() {
                return Ok(tally);
            }
            after = page.next;
            sleep(PAGE_PAUSE).await;
        }
        Err("another node has taken over".to_owned())
    }

    fn retiring(&self, detail: &str) -> Option<Report> {
        let observed = || format!("the retirement of {} waits: {detail}", self.peer.name);
        self.is_retiring
            .then(|| Report::new(&DATA_CENTER_RETIRING, observed()))
    }

    fn report(&self, cause: Option<Report>) {
        let data_centers = &self.border.data_centers;
        data_centers.report_files(self.peer.number, self.last.missing, cause);
    }

    fn release(&self) {
        let (data_centers, number) = (&self.border.data_centers, self.peer.number);
        if self.last.missing > 0 && data_centers.retirement(number) == Retirement::Waiting {
            let (data_center, missing) = (self.peer.name.as_str(), self.last.missing);
            tracing::warn!(
                data_center,
                missing,
                "retiring an unreachable data centre without some attachments"
            );
        }
        data_centers.change_retirement(number, &[Retirement::Waiting], Retirement::Ready);
    }
}
