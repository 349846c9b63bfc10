//! Decides which commands the send hook sees, and applies its verdicts.
//!
//! A replaced message keeps the content hash of what its sender wrote, so its home recognises a retry
//! whatever the hook returns.

use super::SendPath;
use crate::chat::Chat;
use crate::command::{Body, Command};
use crate::content::allow_list;
use crate::draft::Draft;
use crate::error::Error;
use crate::policy::WritePath;
use crate::principal::Principal;
use crate::send_hook::{Item, Kind, SendHook, Verdict};
use crate::tenants::settings::tenant_for;
use bytes::Bytes;
use tim_catalogue::protocol::REFUSED_BY_HOOK;
use tim_core::conversation::{Operation, RoomOperation, RoomProfile};
use tim_core::tenant::Tenant;
use tim_node_runtime::session::Envelope;
use tim_telemetry::Trace;
use tim_telemetry::waits::{self, Cause};
use tim_wire::structs::operation::BUSINESS;
use tim_wire::{ErrorCode, IdScheme, TimMessage, TimPresence};
use tokio::time::Instant;

/// An authorised draft that must pass [`SendPath::call_send_hook`].
#[derive(Debug)]
pub struct Unmoderated {
    pub(crate) draft: Draft,
    subject: Subject,
}

impl Unmoderated {
    /// Returns the draft as its sender wrote it. Moderation changes only its body.
    pub fn draft(&self) -> &Draft {
        &self.draft
    }
}

/// The details of a command that the hook needs besides its draft.
#[derive(Debug)]
pub(crate) struct Subject {
    kind: Kind,
    by_administrator: bool,
    /// Selects the hook.
    tenant: Option<Tenant>,
    /// The content of a notice, whose body need not be a message.
    notice: Option<Box<TimMessage>>,
}

impl Subject {
    /// Returns `None` for a command that the hook does not see.
    pub(crate) fn of(principal: &Principal, tenant: Option<Tenant>, command: &Command) -> Option<Self> {
        let sets_details = !principal.is_administered && command.write_path() == Some(WritePath::RoomDetails);
        // The hook is the backend's, which need not approve its own messages.
        if principal.account.is_reserved() && matches!(command, Command::SendToRoom { .. }) {
            return None;
        }
        let (kind, notice) = match command {
            Command::SendDirect { operation, body, .. } => (kind(*operation, body)?, None),
            Command::SendToRoom { operation, body, .. } => (kind(Operation::Room(*operation), body)?, None),
            Command::Roster {
                operation: Operation::AddFriend,
                text,
                ..
            }
            | Command::Membership { text, .. }
                if !text.is_empty() =>
            {
                (Kind::Notice, Some(notice(text.clone())))
            }
            Command::CreateRoom { topic, .. } if sets_details => (Kind::Notice, Some(notice(topic.clone()))),
            Command::UpdateRoom { change, .. } if sets_details => {
                (Kind::Notice, Some(details(&change.profile)))
            }
            Command::Roster { .. }
            | Command::Membership { .. }
            | Command::Relay { .. }
            | Command::Notify { .. }
            | Command::CreateRoom { .. }
            | Command::UpdateRoom { .. } => return None,
        };
        Some(Self {
            kind,
            by_administrator: principal.is_administered,
            tenant,
            notice: notice.map(Box::new),
        })
    }

    pub(crate) fn with(self, draft: Draft) -> Box<Unmoderated> {
        Box::new(Unmoderated { draft, subject: self })
    }

    fn item(&self, Draft { submission, room, .. }: &Draft) -> Result<Item, Error> {
        let content = match &self.notice {
            Some(notice) => TimMessage::clone(notice),
            None => decode(&submission.body)?,
        };
        let names_peer = room.is_none() || submission.peer != submission.sender;
        Ok(Item {
            kind: self.kind,
            by_administrator: self.by_administrator,
            from: submission.sender.clone(),
            to: names_peer.then(|| submission.peer.clone()),
            room: room.clone(),
            client_id: submission.client_id,
            target: submission.operation.target(),
            is_partial: false,
            content,
        })
    }
}

fn notice(text: String) -> TimMessage {
    TimMessage {
        od_type: BUSINESS,
        data_string: Some(text),
        ..TimMessage::default()
    }
}

/// Puts each text on a line of `dataString`, so that a hook that reads only that field sees them all.
fn details(profile: &RoomProfile) -> TimMessage {
    let texts = [&profile.topic, &profile.label, &profile.cover];
    let lines: Vec<&str> = texts.into_iter().filter_map(Option::as_deref).collect();
    TimMessage {
        extend: profile.extend.clone(),
        extra: profile.extra.clone(),
        ..notice(lines.join("\n"))
    }
}

/// Erasing a message and removing a reaction add no content, so they work while the hook is down.
fn kind(operation: Operation, Body(message): &Body) -> Option<Kind> {
    match operation {
        Operation::Edit(_) | Operation::Room(RoomOperation::Edit(_)) => Some(Kind::Edit),
        Operation::React(_) | Operation::Room(RoomOperation::React(_)) => {
            let has_text = message.data_string.as_ref().is_some_and(|text| !text.is_empty());
            (has_text || message.data_binary.is_some()).then_some(Kind::Reaction)
        }
        _ => operation.erases().is_none().then_some(Kind::Message),
    }
}

fn decode(body: &Bytes) -> Result<TimMessage, Error> {
    let opened = Envelope::open(body).and_then(Envelope::message);
    opened.map_err(|_| Error::Invalid("message: too complex to be moderated; send fewer fields".to_owned()))
}

/// Returns a body with other content.
fn replace(ids: &IdScheme, body: &Bytes, content: TimMessage) -> Result<Bytes, Error> {
    Ok(allow_list::replaced(ids, decode(body)?, content))
}

/// The reason of a refusal that the hook has not explained.
const NOT_ALLOWED: &str = "this content is not allowed";

fn refusal(reason: &str) -> Error {
    let detail = format!("refused by moderation: {reason}");
    Error::refused(ErrorCode::PermissionDenied, &REFUSED_BY_HOOK, detail)
}

/// Calls a hook for content that is not stored. Returns its replacement, if there is one.
async fn check_unstored(hook: &SendHook, item: Item) -> Result<Option<Box<TimMessage>>, Error> {
    match hook.check(item, Trace::current()).await? {
        Verdict::Allow => Ok(None),
        Verdict::Replace { content } => Ok(Some(content.0)),
        Verdict::Refuse { reason: Some(reason) } => Err(refusal(&reason.0)),
        Verdict::Refuse { reason: None } => Err(refusal(NOT_ALLOWED)),
    }
}

impl SendPath {
    /// Like [`Self::call_send_hook`], for a request whose task does nothing else meanwhile.
    pub(super) async fn await_send_hook(&self, unmoderated: Box<Unmoderated>) -> Result<Draft, Error> {
        let since = Instant::now();
        let draft = self.call_send_hook(unmoderated, Trace::current()).await;
        waits::note(Cause::SendHook, "", since, Instant::now());
        draft
    }

    /// Calls the send hook and returns the draft to submit. Calls may overlap, so the caller must restore
    /// their order.
    #[crate::boxed]
    pub async fn call_send_hook(
        &self,
        unmoderated: Box<Unmoderated>,
        trace: Option<Trace>,
    ) -> Result<Draft, Error> {
        let Unmoderated { mut draft, subject } = *unmoderated;
        let Some(hook) = self.send_hooks.of(subject.tenant.as_ref()) else {
            return Ok(draft);
        };
        draft.check_size()?;
        let verdict = hook.check(subject.item(&draft)?, trace).await;
        let submission = &draft.submission;
        // A sender can claim a key epoch in a plain conversation, so the original must not pass instead.
        let is_replaceable = matches!(subject.kind, Kind::Message | Kind::Edit)
            && submission.key_epoch.is_none()
            && submission.federated.is_none();
        let body = match verdict {
            Ok(Verdict::Allow) => return Ok(draft),
            Ok(Verdict::Replace { content }) if is_replaceable => {
                replace(&self.runtime.ids, &submission.body, *content.0)
            }
            Ok(Verdict::Refuse { reason: Some(reason) }) => Err(refusal(&reason.0)),
            Ok(Verdict::Refuse { reason: None } | Verdict::Replace { .. }) => Err(refusal(NOT_ALLOWED)),
            Err(error) => Err(error),
        };
        if body.as_ref().is_ok_and(|body| *body == submission.body) {
            return Ok(draft);
        }
        draft.submission.body = self.stored_body(&draft).await?.map_or(body, Ok)?;
        draft.check_size()?;
        Ok(draft)
    }

    /// Calls the send hook for the start of a streamed message, and returns the text that recipients may see.
    #[crate::boxed]
    pub(crate) async fn moderate_partial(
        &self,
        from: &Principal,
        chat: &Chat,
        message: TimMessage,
    ) -> Result<String, Error> {
        let text = message.data_string.clone().unwrap_or_default();
        let tenant = tenant_for(&self.runtime, from).await?;
        let Some(hook) = self.send_hooks.of(tenant.as_ref()) else {
            return Ok(text);
        };
        let (to, room) = match chat {
            Chat::Peer(peer) => (Some(peer), None),
            Chat::Room(room) => (None, Some(room)),
        };
        let item = Item {
            kind: Kind::Message,
            by_administrator: from.is_administered,
            from: from.account.clone(),
            to: to.cloned(),
            room: room.cloned(),
            client_id: message.id,
            target: None,
            is_partial: true,
            content: decode(&Body::new(message, room).seal(from, to, None).0)?,
        };
        let replacement = check_unstored(hook, item).await?;
        Ok(replacement.map_or(text, |content| content.data_string.unwrap_or_default()))
    }

    /// Calls the send hook for the text of a presence, which cannot be replaced.
    #[crate::boxed]
    pub(crate) async fn moderate_presence(
        &self,
        from: &Principal,
        presence: &TimPresence,
    ) -> Result<(), Error> {
        let tenant = tenant_for(&self.runtime, from).await?;
        let Some(hook) = self.send_hooks.of(tenant.as_ref()) else {
            return Ok(());
        };
        let item = Item {
            kind: Kind::Notice,
            by_administrator: from.is_administered,
            from: from.account.clone(),
            to: None,
            room: None,
            client_id: None,
            target: None,
            is_partial: false,
            content: TimMessage {
                from_tid: presence.from_tid.clone(),
                extend: presence.extend.clone(),
                extra: presence.extra.clone(),
                ..notice(presence.status.clone().unwrap_or_default())
            },
        };
        match check_unstored(hook, item).await? {
            None => Ok(()),
            Some(_) => Err(refusal(NOT_ALLOWED)),
        }
    }

    /// If a draft is the retry of a stored entry, returns that entry's body. A home of 0.3 delivers a retry's
    /// own body.
    #[crate::boxed]
    async fn stored_body(&self, Draft { submission, .. }: &Draft) -> Result<Option<Bytes>, Error> {
        Ok(match self.runtime.databases.repeated_entry(submission).await? {
            // The commit signs the body.
            Some(_) if submission.federated.is_some() => Some(submission.body.clone()),
            Some(erased) if erased.body.is_empty() => Some(replace(
                &self.runtime.ids,
                &submission.body,
                TimMessage::default(),
            )?),
            stored => stored.map(|entry| entry.body),
        })
    }
}
