//! Retries. One ID names one message on every path, a retry stores nothing, and it delivers only what is
//! stored.

use crate::model::action::{Action, Call, Chat, Device, Marker, Path, Request, Role, User};
use crate::model::calls::escape;
use crate::model::checker::{BATCH_PAUSE, Checked, Checker, Violation, check};
use crate::model::signals::Signal;
use crate::model::state::Model;
use serde_json::json;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::structs::operation;
use tim_wire::{Command, TimMessage};

/// A stored step, as the frame that has sent it or that equals it.
#[derive(Clone)]
pub(crate) struct Accepted {
    user: User,
    chat: Chat,
    /// `None` for an incomplete message, which no frame equals.
    command: Option<Command>,
    message: Box<TimMessage>,
}

/// Whether an action stores an entry under an ID that a client can repeat.
pub(crate) fn is_retryable(action: Action) -> bool {
    use Request::{Burn, Edit, React, Revoke};
    action.destination().is_some()
        || matches!(
            action,
            Action::As(_, Device::Modern, Edit(_) | React(_) | Revoke(_) | Burn(_))
        )
}

impl Checker<'_> {
    pub(crate) fn keep_for_retries(&mut self, before: &Model, marker: Marker, action: Action) {
        let sent = self.driver.last_message.take();
        let Some(chat) = self.model.chat_of(action).filter(|_| is_retryable(action)) else {
            return;
        };
        let equal = |user, started, suffix| {
            let mut message =
                self.driver
                    .message((marker, user, Device::Modern), operation::NORMAL, (chat, None));
            message.data_string = Some(self.driver.content(marker) + suffix);
            message.extend = Some(self.driver.extend(before, (started, marker), chat));
            message.extend.take_if(|extend| extend.is_empty());
            (user, (Command::Message, message))
        };
        // The step after the quoted message, which has the same quote as the stream's first step.
        let started = before
            .stream
            .and_then(|stream| stream.quote)
            .map_or(0, |quote| quote + 1);
        let (user, (command, message)) = match action {
            Action::As(user, _, Request::Finish(_)) => equal(user, started, "."),
            Action::As(user, _, Request::Abandon(_)) => equal(user, started, ""),
            Action::Api(_, Call::Post(user, _) | Call::Pipe(user, _)) => equal(user, marker, ""),
            Action::As(user, ..) => (user, sent.unwrap()),
            _ => return,
        };
        let accepted = Accepted {
            user,
            chat,
            command: (!matches!(action, Action::As(_, _, Request::Abandon(_)))).then_some(command),
            message,
        };
        self.accepted.insert(marker, accepted);
    }

    pub(crate) async fn retry(&mut self, target: Marker, path: Path) -> Checked {
        let is_possible = |one: &&Accepted| {
            let mut users = self.model.participants(one.chat).into_iter().chain([one.user]);
            !self.model.has_ended(one.chat) && users.all(|user| !self.model.deleted.contains(&user))
        };
        let Some(accepted) = self.accepted.get(&target).filter(is_possible).cloned() else {
            return Ok(());
        };
        let chat = Some(accepted.chat);
        let head = self.head(chat).await;
        match path {
            Path::Frame(device) => self.resend(target, device, accepted).await?,
            Path::Stream if self.model.sent.contains_key(&target) => self.restream(target, accepted).await?,
            Path::Stream => {}
        }
        check!(
            head == self.head(chat).await,
            "a retry stores nothing",
            "an entry was stored"
        );
        // An open streamed message sends its text to a device that has just connected.
        let open = self.model.stream.map(|stream| stream.id);
        let signals = &mut self.driver.received.signals;
        signals.retain(|(.., signal)| !matches!(signal, Signal::Piece(_, _, id) if Some(*id) == open));
        check!(signals.is_empty(), "a retry causes no signal", "{signals:?}");
        self.check_visibility(&self.model.clone())
    }

    /// The retry succeeds, also after the permission has ended.
    async fn resend(&mut self, target: Marker, device: Device, accepted: Accepted) -> Checked {
        let Accepted {
            user,
            chat,
            command,
            message,
        } = accepted;
        let stored = self.model.messages.get(&target).map(|message| message.text);
        // The file of an erased message is gone, so the node cannot tell whether the retry equals it.
        let Some(command) = command.filter(|_| stored.is_some() || !has_attachment(&message)) else {
            return Ok(());
        };
        self.driver.connect(user, device).await;
        self.drain(BATCH_PAUSE).await;
        self.driver.received.signals.clear();
        self.check_visibility(&self.model.clone())?;
        let client = self.driver.online.get_mut(&(user, device)).unwrap();
        client.send_struct(command, &*message).await;
        let echo = (user, device, target as i64);
        let has_response = self
            .until(|received| received.ids.contains(&echo) || !received.errors.is_empty())
            .await;
        check!(has_response, "a retry is acknowledged", "{chat:?} sent no echo");
        self.drain(BATCH_PAUSE).await;
        // The echo holds the stored text or, if there is none, what the device has just sent.
        let received = &mut self.driver.received;
        received.markers.remove(&(user, device, stored.unwrap_or(target)));
        let is_echo = |one: &(User, Device, Signal)| {
            (one.0, one.1) == (user, device) && matches!(one.2, Signal::Erased(..) | Signal::Unreacted(_))
        };
        received.signals.retain(|one| !is_echo(one));
        Ok(())
    }

    /// A stream needs the permission to write, and succeeds only if it equals the stored message.
    async fn restream(&mut self, target: Marker, accepted: Accepted) -> Checked {
        let Accepted {
            user,
            chat,
            command,
            message,
        } = accepted;
        let is_equal = command.is_some() && !has_attachment(&message) && self.model.sent[&target].1.is_none();
        let key = if matches!(chat, Chat::Room(_)) {
            "room"
        } else {
            "peer"
        };
        let mut extend = message.extend.unwrap_or_default();
        extend.remove(ATTACHMENT);
        let path = format!(
            "/accounts/{}/streamed-messages?{key}={}&id={target}&extend={}",
            self.driver.accounts[user],
            self.driver.name(user, chat),
            escape(&json!(extend))
        );
        let subject = self.driver.subject;
        let token = subject.token(Role::Admin);
        let text = message.data_string.into();
        let (status, body) = subject.call(target % 2, token, ("POST", &path), text).await;
        let expected = (is_equal && self.model.may_post(user, chat).is_ok())
            .then(|| self.driver.mids[&target].to_string());
        check!(
            status < 500 && body["number"].as_str() == expected.as_deref(),
            "one ID names one message",
            "{status} {body} instead of {expected:?}"
        );
        self.drain(BATCH_PAUSE).await;
        Ok(())
    }
}

fn has_attachment(message: &TimMessage) -> bool {
    let extend = message.extend.as_ref();
    extend.is_some_and(|extend| extend.contains_key(ATTACHMENT))
}
