//! Runs a history on the model and on real nodes, and compares them after every step.

use crate::model::action::{
    Action, Call, Chat, DEVICES, Device, Marker, OPEN, PRIVATE, Request, Role, RoomRequest, Step, USERS, User,
};
use crate::model::driver::{Driver, Received, markers};
use crate::model::lists::syncing_device;
use crate::model::retries::Accepted;
use crate::model::rules::Denial;
use crate::model::signals::{Expected, Signal};
use crate::model::state::Model;
use crate::model::subject::Subject;
use crate::support::caches::SyncedList;
use crate::support::{Wait, virtual_time};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// Virtual time passes only once the nodes are idle.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a frame may take, in virtual time.
const FRAME_TIMEOUT: Duration = Duration::from_secs(5);
/// How long accounts and read positions may take to reach the other data centre, in virtual time.
const REPLICATION_DELAY: Duration = Duration::from_secs(2);
/// Nodes pause for 100 ms after sending events or push notifications, and merge those of that time.
pub(crate) const BATCH_PAUSE: Duration = Duration::from_millis(120);
/// How long a node may take to decide that a message wakes no device.
const PUSH_DELAY: Duration = Duration::from_secs(1);
/// How long a streamed message may take to follow a change of its permission or its recipients.
const STREAM_DELAY: Duration = Duration::from_millis(1_100);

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
    for &step in history {
        checker.steps([step].into_iter()).await?;
        let report = checker.report_after(step);
        checker.steps(report.into_iter()).await?;
    }
    Box::pin(checker.check_reports()).await?;
    Box::pin(checker.finish()).await?;
    Box::pin(checker.check_erasure_of_recent_messages()).await
}

pub(crate) fn devices() -> impl Iterator<Item = (User, Device)> {
    (0..USERS).flat_map(|user| DEVICES.map(|device| (user, device)))
}

pub(crate) struct Checker<'a> {
    pub(crate) driver: Driver<'a>,
    pub(crate) model: Model,
    /// The devices' copies of their conversation lists.
    pub(crate) lists: BTreeMap<(User, Device), SyncedList>,
    /// The users that have ever blocked another.
    pub(crate) blockers: BTreeSet<User>,
    /// The steps that can be retried.
    pub(crate) accepted: BTreeMap<Marker, Accepted>,
    /// Until then, nodes may reuse the permission and the recipients of a transient message or a `typing`
    /// event.
    cached_until: Instant,
}

impl<'a> Checker<'a> {
    pub(crate) fn new(driver: Driver<'a>) -> Self {
        Self {
            model: Model::new(driver.subject.policy),
            driver,
            lists: BTreeMap::new(),
            accepted: BTreeMap::new(),
            blockers: BTreeSet::new(),
            cached_until: Instant::now(),
        }
    }

    pub(crate) async fn start(subject: &'a Subject) -> Self {
        let mut checker = Self::new(Driver::start(subject).await);
        checker.await_replication().await;
        // A device that logs in for the first time skips what the others have confirmed.
        for (user, device) in devices() {
            checker.driver.connect(user, device).await;
        }
        checker.await_replication().await;
        // The creation of the rooms has caused events.
        checker.drain(BATCH_PAUSE).await;
        checker.driver.received.signals.clear();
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

    /// Every user reads everything in every way.
    pub(crate) async fn finish(&mut self) -> Checked {
        let used = BTreeSet::from_iter(self.model.sent.values().map(|(chat, _)| *chat));
        let read = BTreeSet::from_iter(self.model.read.keys().map(|(_, chat)| *chat));
        let pinned = BTreeSet::from_iter(self.model.pins.iter().map(|pin| self.model.sent[pin].0));
        for (user, device) in devices() {
            let mut reads = Vec::from_iter(used.iter().copied().map(Request::History));
            match device {
                Device::Classic => {
                    reads.push(Request::Export);
                    reads.extend((syncing_device(user) == device).then_some(Request::List));
                }
                Device::Modern => {
                    reads.extend(read.iter().copied().map(Request::Receipts));
                    reads.extend(pinned.iter().copied().map(Request::Pins));
                    reads.extend([Request::List, Request::Search(None), Request::Mentions]);
                }
            }
            self.steps(
                reads
                    .into_iter()
                    .map(|request| (0, Action::As(user, device, request))),
            )
            .await?;
        }
        self.check_paths().await?;
        self.check_rows(|marker| self.model.texts.contains_key(&marker))
            .await
    }

    pub(crate) fn is_replicated(&self) -> bool {
        self.driver.subject.deployment.is_some()
    }

    async fn await_replication(&self) {
        if self.is_replicated() {
            sleep(REPLICATION_DELAY).await;
        }
    }

    async fn step(&mut self, marker: Marker, action: Action) -> Checked {
        if let Action::Retry(target, path) = action {
            return Box::pin(self.retry(target, path)).await;
        }
        let (next, denial) = match self.model.after(marker, action) {
            Ok(next) => (next, None),
            Err(Denial::Skipped) => return Ok(()),
            Err(denial) => (self.model.clone(), Some(denial)),
        };
        // A data centre stores an allowed request even then, because it may override a concurrent one.
        let stores_nothing =
            next == self.model && !renews_mute(action) && (denial.is_some() || !self.is_replicated());
        let chat = self.model.chat_of(action);
        let unchanged = self.model.chat_of(action).filter(|_| stores_nothing);
        let head = self.head(unchanged).await;
        let mut expected = match denial {
            None => Expected::of(&self.model, &next, (marker, action), &self.driver.mids),
            Some(_) => Expected::default(),
        };
        expected.of_stream(&self.model, &next, (marker, action));
        let before = std::mem::replace(&mut self.model, next);
        self.perform(marker, action, denial).await?;
        if denial.is_none() && before != self.model {
            self.keep_for_retries(&before, marker, action);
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
        for room in [PRIVATE, OPEN] {
            if before.rooms[room].invited.len() > self.model.rooms[room].invited.len() {
                // The home withdraws invitations after the commit that has ended them.
                sleep(2 * BATCH_PAUSE).await;
                self.await_events(Chat::Room(room)).await?;
            }
        }
        if let (Action::As(user, _, Request::Block(_)), None) = (action, denial) {
            self.blockers.insert(user);
        }
        if denial.is_none() && changes_an_account(action) {
            self.await_replication().await;
        }
        if before.stream.or(self.model.stream).is_some() {
            self.drain(STREAM_DELAY).await;
        }
        self.await_delivery(marker, action).await?;
        self.check_signals(action, &expected).await?;
        self.check_visibility(&before)?;
        if before != self.model {
            Box::pin(self.sync_outdated_lists()).await?;
        }
        Ok(())
    }

    async fn perform(&mut self, marker: Marker, action: Action, denial: Option<Denial>) -> Checked {
        match action {
            Action::Connect(user, device) => self.driver.connect(user, device).await,
            Action::Disconnect(user, device) => self.driver.disconnect(user, device).await,
            Action::As(user, device, request) => {
                self.driver.connect(user, device).await;
                self.request(marker, (user, device), request, denial).await?;
            }
            Action::Api(role, call) => self.call(marker, role, call, denial).await?,
            Action::RegisterPush(user) => {
                sleep(PUSH_DELAY).await;
                self.driver.register_push(user).await;
            }
            Action::Remember(user) => self.driver.remember(marker, user).await,
            Action::LogIn(credential) => {
                let found = self.driver.log_in(marker, credential).await;
                let expected = denial.is_none().then(|| self.model.credentials[&credential].user);
                check!(
                    found == expected,
                    "credentials",
                    "user {found:?} instead of {expected:?}"
                );
            }
            Action::Retry(..) | Action::Fault(_) => unreachable!("the model skips it"),
        }
        Ok(())
    }

    /// No text has reached a device or a webhook that may see it neither before the step nor after it.
    pub(crate) fn check_visibility(&mut self, before: &Model) -> Checked {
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

    /// Signals reach the online devices that the model names, and no others.
    async fn check_signals(&mut self, action: Action, expected: &Expected) -> Checked {
        let mut due = BTreeSet::new();
        let mut allowed = BTreeSet::new();
        for (&(user, signal), &is_due) in &expected.0 {
            let receives = |device: &Device| match signal {
                Signal::Wake => *device == Device::Modern,
                _ => {
                    let watched = self.driver.watched.get(&(user, *device));
                    self.driver.online.contains_key(&(user, *device))
                        && (*device == Device::Modern || !signal.is_event())
                        && watched.is_none_or(|shown| signal.passes_watch(user, *shown))
                }
            };
            for device in DEVICES.into_iter().filter(receives) {
                allowed.insert((user, device, signal));
                due.extend(is_due.then_some((user, device, signal)));
            }
        }
        self.until(|received| due.is_subset(&received.signals)).await;
        let is_muted = |chat| {
            self.model
                .wakeable
                .iter()
                .any(|user| self.model.muted_chats.contains(&(*user, chat)))
        };
        let pause = match action.destination() {
            Some((chat, _)) if is_muted(chat) => PUSH_DELAY,
            // An event for an offline device is queued too, and would reach it if it connected in the next
            // step.
            _ if expected.0.is_empty() => Duration::ZERO,
            _ => BATCH_PAUSE,
        };
        self.drain(pause).await;
        let found = &self.driver.received.signals;
        check!(
            due.is_subset(found),
            "delivery of signals",
            "missing: {:?}",
            &due - found
        );
        check!(
            found.is_subset(&allowed),
            "visibility of signals",
            "unexpected: {:?}",
            found - &allowed
        );
        Ok(())
    }

    /// Receives the frames that the nodes send within a time.
    pub(crate) async fn drain(&mut self, time: Duration) {
        if !time.is_zero() {
            sleep(time).await;
        }
        virtual_time::settle();
        self.driver.receive().await;
    }

    /// Receives frames until a condition holds. Returns whether it does.
    pub(crate) async fn until(&mut self, holds: impl Fn(&Received) -> bool) -> bool {
        let deadline = Instant::now() + FRAME_TIMEOUT;
        loop {
            self.driver.receive().await;
            if holds(&self.driver.received) || Instant::now() > deadline {
                return holds(&self.driver.received);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A new message or reaction reaches all online devices of its recipients, and an edit at least those of
    /// its author.
    async fn await_delivery(&mut self, marker: Marker, action: Action) -> Checked {
        let Some(text) = self.model.texts.get(&marker) else {
            return Ok(());
        };
        let shows = |user, target| !self.model.has_cleared(user, self.model.sent[&target].0, target);
        let is_due = |&&(user, device): &&(User, Device)| match action {
            Action::As(_, _, Request::React(target)) => {
                text.recipients.contains(&user) && device == Device::Modern && shows(user, target)
            }
            Action::As(author, _, Request::Edit(target)) => {
                (user, device) == (author, Device::Modern) && shows(user, target)
            }
            Action::As(_, _, Request::Signal(_)) => text.recipients.contains(&user),
            _ => action.destination().is_some() && text.recipients.contains(&user),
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
        let cached_millis = match request {
            Request::Stream(..) => Some(1_050),
            Request::Type(_) => Some(2_050),
            _ => None,
        };
        if cached_millis.is_some() {
            self.await_replication().await;
            sleep_until(self.cached_until).await;
        }
        let response = self.driver.send(&self.model, marker, caller, request).await;
        if let (Some(millis), None) = (cached_millis, denial) {
            self.cached_until = Instant::now() + Duration::from_millis(millis);
        }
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
            return self.check_response(marker, caller, request, response).await;
        };
        let error = match response {
            Some(response) => response.error,
            None => {
                self.until(|received| !received.errors.is_empty()).await;
                let errors = std::mem::take(&mut self.driver.received.errors);
                let is_numbered = matches!(
                    request,
                    Request::Send(..) | Request::Forward(..) | Request::Edit(_) | Request::React(_)
                );
                let is_named = errors
                    .iter()
                    .all(|(_, _, ack)| !is_numbered || ack.t2 == Some(marker as i64));
                check!(is_named, "a refusal names its request", "{errors:?}");
                errors.into_iter().next().and_then(|(_, _, ack)| ack.error)
            }
        };
        check!(error.is_some(), "permission", "it was allowed");
        let code = error.as_ref().and_then(|error| error.code);
        let expected = match denial {
            Denial::NoSuchMessage => Some(4104),
            Denial::Code(code) => Some(code),
            _ => code,
        };
        check!(
            code == expected,
            "error code",
            "{error:?} instead of {expected:?}"
        );
        Ok(())
    }

    async fn call(&mut self, marker: Marker, role: Role, call: Call, denial: Option<Denial>) -> Checked {
        if let (Call::DeleteAccount(user) | Call::LogOut(user) | Call::ResetPassword(user), None) =
            (call, denial)
        {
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
        let expected = denial.map_or_else(|| self.model.returned_by(marker, role, call), |_| BTreeSet::new());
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
        let mut wait = Wait::start();
        for site in 0..2 {
            while self.driver.subject.get(site, "/deletions").await.1["deletions"] != json!([]) {
                check!(wait.continues(), "a deletion completes", "it is still running");
                sleep(10 * POLL_INTERVAL).await;
            }
        }
        self.await_replication().await;
        Ok(())
    }
}

/// Whether an action changes state that is replicated apart from a conversation's events.
fn changes_an_account(action: Action) -> bool {
    use Request::{Clear, Forget, Hide, MarkRead, MarkUnread, MuteChat};
    matches!(
        action,
        Action::Remember(_)
            | Action::As(
                _,
                _,
                MarkRead(_) | MarkUnread(_) | MuteChat(..) | Clear(_) | Hide(_) | Forget
            )
            | Action::Api(
                _,
                Call::IssueBot(_) | Call::RemoveBot(_) | Call::LogOut(_) | Call::ResetPassword(_)
            )
    )
}

/// The model does not know when a mute ends.
fn renews_mute(action: Action) -> bool {
    matches!(
        action,
        Action::As(_, _, Request::In(_, RoomRequest::Mute(_, true)))
            | Action::Api(_, Call::Silence(_, _, true))
    )
}
