//! Encodes the messages between lanes and homes: submissions and their responses.

use crate::{
    audience, bytes16, class, conversation, kind, refusal, to_audience, to_bytes, to_kind, to_refusal,
};
use std::sync::Arc;
use tim_core::conversation::{Entry, KnownEntry, Operation, Refusal, Replicated, RoomOperation, Submission};
use tim_core::engine::PeerMessage;
use tim_core::id::{AccountId, ContentHash, DeviceClass, MessageKey, Mid, Seq, SessionId, Tenure};
use tim_core::submit::{Answer, LaneId, LaneStamp, OpenRefusal};
use tim_proto::peer::v1 as peer;
use tim_proto::peer::v1::answer::Answer as AnswerKind;
use tim_proto::peer::v1::append_reply::Reply;
use tim_proto::peer::v1::append_request::Request;

fn to_lane(lane: LaneId, attempt: u64) -> Option<peer::Lane> {
    Some(peer::Lane {
        session: lane.session.0,
        conversation: to_bytes(lane.conversation.0),
        attempt,
    })
}

fn lane(lane: &peer::Lane) -> Option<LaneId> {
    Some(LaneId {
        session: SessionId(lane.session),
        conversation: conversation(&lane.conversation)?,
    })
}

/// Encodes a lane's message to a home. Returns `None` for any other message.
pub fn to_request(message: &PeerMessage, trace: Option<peer::TraceContext>) -> Option<peer::AppendRequest> {
    let (lane, request) = match message {
        PeerMessage::Open(lane, attempt) => (to_lane(*lane, *attempt), Request::Open(peer::Open {})),
        PeerMessage::Submit(stamp, submission) => (
            to_lane(stamp.lane, stamp.attempt),
            Request::Submit(to_submit(stamp, submission)),
        ),
        _ => return None,
    };
    let request = Some(request);
    Some(peer::AppendRequest { lane, request, trace })
}

fn to_submit(stamp: &LaneStamp, submission: &Submission) -> peer::Submit {
    peer::Submit {
        tenure: stamp.tenure.0,
        index: stamp.index,
        operation: to_operation(submission.operation).into(),
        sender: submission.sender.as_str().to_owned(),
        recipient: submission.peer.as_str().to_owned(),
        sender_class: i32::from(submission.sender_class.0),
        message_key: to_bytes(submission.key.0),
        client_id: submission.client_id,
        content_hash: to_bytes(submission.content_hash.0),
        body: submission.body.clone(),
        sent: submission.attempt,
        target: submission.operation.target().map_or(0, |target| target.0),
        vouched: submission.vouched,
        key_epoch: submission.key_epoch,
        federated: submission.federated.clone().unwrap_or_default(),
        claim: submission
            .claim
            .map(|claim| to_bytes(claim.0))
            .unwrap_or_default(),
        replicated: submission
            .replicated
            .as_deref()
            .map(Replicated::encode)
            .unwrap_or_default(),
    }
}

fn to_operation(operation: Operation) -> peer::Operation {
    match operation {
        Operation::Message => peer::Operation::Message,
        Operation::Application => peer::Operation::Application,
        Operation::AddFriend => peer::Operation::AddFriend,
        Operation::RemoveFriend => peer::Operation::RemoveFriend,
        Operation::BlockAccount => peer::Operation::BlockAccount,
        Operation::Revoke(_) => peer::Operation::Revoke,
        Operation::Burn(_) => peer::Operation::Burn,
        Operation::System => peer::Operation::System,
        Operation::Edit(_) => peer::Operation::Edit,
        Operation::React(_) => peer::Operation::React,
        Operation::Delete(_) => peer::Operation::Delete,
        Operation::Encrypt => peer::Operation::Encrypt,
        Operation::Rekey => peer::Operation::Rekey,
        Operation::Grants => peer::Operation::Grants,
        Operation::Pin => peer::Operation::Pin,
        Operation::Room(operation) => match operation {
            RoomOperation::Message => peer::Operation::RoomMessage,
            RoomOperation::Revoke(_) => peer::Operation::RoomRevoke,
            RoomOperation::Create => peer::Operation::RoomCreate,
            RoomOperation::Join => peer::Operation::RoomJoin,
            RoomOperation::Refuse => peer::Operation::RoomRefuse,
            RoomOperation::Pull => peer::Operation::RoomPull,
            RoomOperation::Kick => peer::Operation::RoomKick,
            RoomOperation::Block => peer::Operation::RoomBlock,
            RoomOperation::Ban => peer::Operation::RoomBan,
            RoomOperation::Leave => peer::Operation::RoomLeave,
            RoomOperation::Cancel => peer::Operation::RoomCancel,
            RoomOperation::Modify => peer::Operation::RoomModify,
            RoomOperation::Admit => peer::Operation::RoomAdmit,
            RoomOperation::Dismiss => peer::Operation::RoomDismiss,
            RoomOperation::Restate => peer::Operation::RoomRestate,
            RoomOperation::Edit(_) => peer::Operation::RoomEdit,
            RoomOperation::React(_) => peer::Operation::RoomReact,
            RoomOperation::Delete(_) => peer::Operation::RoomDelete,
            RoomOperation::Application => peer::Operation::RoomApplication,
            RoomOperation::Mute => peer::Operation::RoomMute,
            RoomOperation::Configure => peer::Operation::RoomConfigure,
            RoomOperation::Encrypt => peer::Operation::RoomEncrypt,
            RoomOperation::Rekey => peer::Operation::RoomRekey,
            RoomOperation::Grants => peer::Operation::RoomGrants,
            RoomOperation::MemberList => peer::Operation::RoomMemberList,
            RoomOperation::Pin => peer::Operation::RoomPin,
            RoomOperation::Invite => peer::Operation::RoomInvite,
            RoomOperation::Accept => peer::Operation::RoomAccept,
            RoomOperation::Decline => peer::Operation::RoomDecline,
            RoomOperation::JoinByLink => peer::Operation::RoomJoinByLink,
            RoomOperation::Unreact(_) => peer::Operation::RoomUnreact,
        },
    }
}

fn operation(operation: peer::Operation, target: u64) -> Option<Operation> {
    let room = |operation| Some(Operation::Room(operation));
    match operation {
        peer::Operation::Unspecified => None,
        peer::Operation::Message => Some(Operation::Message),
        peer::Operation::Application => Some(Operation::Application),
        peer::Operation::AddFriend => Some(Operation::AddFriend),
        peer::Operation::RemoveFriend => Some(Operation::RemoveFriend),
        peer::Operation::BlockAccount => Some(Operation::BlockAccount),
        peer::Operation::Revoke => Some(Operation::Revoke(Mid(target))),
        peer::Operation::Burn => Some(Operation::Burn(Mid(target))),
        peer::Operation::System => Some(Operation::System),
        peer::Operation::Edit => Some(Operation::Edit(Mid(target))),
        peer::Operation::React => Some(Operation::React(Mid(target))),
        peer::Operation::Delete => Some(Operation::Delete(Mid(target))),
        peer::Operation::RoomMessage => room(RoomOperation::Message),
        peer::Operation::RoomRevoke => room(RoomOperation::Revoke(Mid(target))),
        peer::Operation::RoomCreate => room(RoomOperation::Create),
        peer::Operation::RoomJoin => room(RoomOperation::Join),
        peer::Operation::RoomRefuse => room(RoomOperation::Refuse),
        peer::Operation::RoomPull => room(RoomOperation::Pull),
        peer::Operation::RoomKick => room(RoomOperation::Kick),
        peer::Operation::RoomBlock => room(RoomOperation::Block),
        peer::Operation::RoomBan => room(RoomOperation::Ban),
        peer::Operation::RoomLeave => room(RoomOperation::Leave),
        peer::Operation::RoomCancel => room(RoomOperation::Cancel),
        peer::Operation::RoomModify => room(RoomOperation::Modify),
        peer::Operation::RoomAdmit => room(RoomOperation::Admit),
        peer::Operation::RoomDismiss => room(RoomOperation::Dismiss),
        peer::Operation::RoomRestate => room(RoomOperation::Restate),
        peer::Operation::RoomEdit => room(RoomOperation::Edit(Mid(target))),
        peer::Operation::RoomReact => room(RoomOperation::React(Mid(target))),
        peer::Operation::RoomDelete => room(RoomOperation::Delete(Mid(target))),
        peer::Operation::RoomApplication => room(RoomOperation::Application),
        peer::Operation::RoomMute => room(RoomOperation::Mute),
        peer::Operation::RoomConfigure => room(RoomOperation::Configure),
        peer::Operation::Encrypt => Some(Operation::Encrypt),
        peer::Operation::Rekey => Some(Operation::Rekey),
        peer::Operation::Grants => Some(Operation::Grants),
        peer::Operation::RoomEncrypt => room(RoomOperation::Encrypt),
        peer::Operation::RoomRekey => room(RoomOperation::Rekey),
        peer::Operation::RoomGrants => room(RoomOperation::Grants),
        peer::Operation::RoomMemberList => room(RoomOperation::MemberList),
        peer::Operation::Pin => Some(Operation::Pin),
        peer::Operation::RoomPin => room(RoomOperation::Pin),
        peer::Operation::RoomInvite => room(RoomOperation::Invite),
        peer::Operation::RoomAccept => room(RoomOperation::Accept),
        peer::Operation::RoomDecline => room(RoomOperation::Decline),
        peer::Operation::RoomJoinByLink => room(RoomOperation::JoinByLink),
        peer::Operation::RoomUnreact => room(RoomOperation::Unreact(Mid(target))),
    }
}

/// Decodes a lane's message to a home, with its trace context.
pub fn append_request(request: peer::AppendRequest) -> Option<(PeerMessage, Option<peer::TraceContext>)> {
    let header = request.lane.as_ref()?;
    let lane = lane(header)?;
    let attempt = header.attempt;
    let message = match request.request? {
        Request::Open(_) => PeerMessage::Open(lane, attempt),
        Request::Submit(submit) => {
            let stamp = LaneStamp {
                lane,
                tenure: Tenure(submit.tenure),
                attempt,
                index: submit.index,
            };
            PeerMessage::Submit(stamp, Arc::new(submission(lane, submit)?))
        }
    };
    Some((message, request.trace))
}

fn submission(lane: LaneId, submit: peer::Submit) -> Option<Submission> {
    Some(Submission {
        operation: operation(submit.operation(), submit.target)?,
        key: MessageKey(bytes16(&submit.message_key)?),
        conversation: lane.conversation,
        sender: AccountId::new(&submit.sender).ok()?,
        peer: AccountId::new(&submit.recipient).ok()?,
        sender_class: class(submit.sender_class)?,
        client_id: submit.client_id,
        content_hash: ContentHash(bytes16(&submit.content_hash)?),
        attempt: submit.sent,
        vouched: submit.vouched,
        key_epoch: submit.key_epoch,
        body: submit.body,
        federated: Some(submit.federated).filter(|encoded| !encoded.is_empty()),
        claim: match submit.claim.as_ref() {
            [] => None,
            _ => Some(ContentHash(bytes16(&submit.claim)?)),
        },
        replicated: match submit.replicated.as_ref() {
            [] => None,
            encoded => Some(Arc::new(Replicated::decode(encoded).ok()?)),
        },
    })
}

/// Encodes a home's message to a lane. Returns `None` for any other message.
pub fn to_reply(message: PeerMessage) -> Option<peer::AppendReply> {
    let (lane, reply) = match message {
        PeerMessage::Opened(lane, attempt, Tenure(tenure)) => {
            (to_lane(lane, attempt), Reply::Opened(peer::Opened { tenure }))
        }
        PeerMessage::OpenRefused(lane, attempt, reason) => {
            let busy = reason == OpenRefusal::Busy;
            (
                to_lane(lane, attempt),
                Reply::OpenRefused(peer::OpenRefused { busy }),
            )
        }
        PeerMessage::Answer(lane, attempt, index, answer) => {
            let answer = Some(to_answer(answer));
            (
                to_lane(lane, attempt),
                Reply::Answer(peer::Answer { index, answer }),
            )
        }
        _ => return None,
    };
    let reply = Some(reply);
    Some(peer::AppendReply {
        lane,
        reply,
        ..peer::AppendReply::default()
    })
}

fn to_answer(answer: Answer) -> AnswerKind {
    match answer {
        Answer::Stored {
            entry,
            refusal,
            cursor,
        } => AnswerKind::Stored(peer::Stored {
            seq: entry.seq.0,
            mid: entry.mid.map(|mid| mid.0),
            kind: to_kind(entry.kind).into(),
            timestamp_ns: entry.timestamp_ns,
            audience: to_audience(&entry.audience),
            refusal: to_refusal(refusal).into(),
            cursor: cursor.map(|cursor| cursor.0),
        }),
        Answer::Known { known, cursor } => AnswerKind::Known(peer::Known {
            message_key: to_bytes(known.key.0),
            sender: known.sender.as_str().to_owned(),
            client_id: known.client_id,
            content_hash: to_bytes(known.content_hash.0),
            seq: known.seq.0,
            mid: known.mid.map(|mid| mid.0),
            kind: to_kind(known.kind).into(),
            timestamp_ns: known.timestamp_ns,
            audience: to_audience(&known.audience),
            body: known.body,
            cursor: cursor.map(|cursor| cursor.0),
        }),
        Answer::Refused(Refusal::SlowMode { wait_ms }) => AnswerKind::SlowModeWaitMs(wait_ms),
        Answer::Refused(refusal) => AnswerKind::Refused(to_refusal(Some(refusal)).into()),
        Answer::Conflict => AnswerKind::Conflict(peer::Conflict {}),
        Answer::Busy => AnswerKind::Full(peer::Full {}),
    }
}

/// Decodes a home's message to a lane.
pub fn append_reply(reply: peer::AppendReply) -> Option<PeerMessage> {
    let header = reply.lane.as_ref()?;
    let lane = lane(header)?;
    let attempt = header.attempt;
    Some(match reply.reply? {
        Reply::Opened(opened) => PeerMessage::Opened(lane, attempt, Tenure(opened.tenure)),
        Reply::OpenRefused(refused) if refused.busy => {
            PeerMessage::OpenRefused(lane, attempt, OpenRefusal::Busy)
        }
        Reply::OpenRefused(_) => PeerMessage::OpenRefused(lane, attempt, OpenRefusal::NotHome),
        Reply::Answer(answer) => {
            PeerMessage::Answer(lane, attempt, answer.index, from_answer(answer.answer?)?)
        }
    })
}

fn from_answer(answer: AnswerKind) -> Option<Answer> {
    Some(match answer {
        AnswerKind::Stored(stored) => Answer::Stored {
            refusal: refusal(stored.refusal()),
            cursor: stored.cursor.map(Seq),
            entry: Arc::new(Entry {
                seq: Seq(stored.seq),
                mid: stored.mid.map(Mid),
                kind: kind(stored.kind)?,
                timestamp_ns: stored.timestamp_ns,
                audience: audience(&stored.audience)?,
                ..unfilled()?
            }),
        },
        AnswerKind::Known(known) => Answer::Known {
            cursor: known.cursor.map(Seq),
            known: Box::new(KnownEntry {
                key: MessageKey(bytes16(&known.message_key)?),
                sender: AccountId::new(&known.sender).ok()?,
                client_id: known.client_id,
                content_hash: ContentHash(bytes16(&known.content_hash)?),
                seq: Seq(known.seq),
                mid: known.mid.map(Mid),
                kind: kind(known.kind)?,
                timestamp_ns: known.timestamp_ns,
                audience: audience(&known.audience)?,
                body: known.body,
            }),
        },
        AnswerKind::Refused(code) => Answer::Refused(refusal(peer::Refusal::try_from(code).ok()?)?),
        AnswerKind::SlowModeWaitMs(wait_ms) => Answer::Refused(Refusal::SlowMode { wait_ms }),
        AnswerKind::Conflict(_) => Answer::Conflict,
        AnswerKind::Full(_) => Answer::Busy,
    })
}

/// Returns placeholders for the fields that the lane fills in from its own submission, so that they are not
/// sent back.
fn unfilled() -> Option<Entry> {
    Some(Entry {
        seq: Seq(0),
        mid: None,
        kind: tim_core::conversation::EntryKind::Message,
        key: MessageKey::default(),
        sender: AccountId::new("-").ok()?,
        sender_class: DeviceClass(0),
        client_id: None,
        timestamp_ns: 0,
        audience: Vec::new(),
        body: bytes::Bytes::new(),
    })
}
