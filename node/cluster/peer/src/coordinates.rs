//! Gossip of session lists, within and between data centres.

use crate::{class, data_center};
use tim_core::border::coordinates::{Delta, ListId, Message, Page, Session, Summary};
use tim_core::id::{AccountId, Generation, NodeName, SessionId};
use tim_proto::peer::v1 as peer;
use tim_proto::peer::v1::session_gossip::Kind;

/// Encodes a message of this node.
#[must_use]
pub fn encode(message: Message) -> peer::SessionGossip {
    let kind = match message {
        Message::Digest(summaries) => Kind::Digest(peer::SessionDigest {
            lists: summaries.into_iter().map(encode_summary).collect(),
        }),
        Message::Delta(summary, delta) => {
            let closed = |(version, session): (u64, SessionId)| peer::ClosedSession {
                version,
                session: session.0,
            };
            Kind::Delta(peer::SessionDelta {
                summary: Some(encode_summary(summary)),
                after: delta.after,
                through: delta.through,
                opened: delta.opened.into_iter().map(encode_session).collect(),
                closed: delta.closed.into_iter().map(closed).collect(),
            })
        }
        Message::Request {
            list,
            version,
            cursor,
        } => Kind::Request(peer::SessionListRequest {
            list: Some(encode_list(list)),
            version,
            cursor,
        }),
        Message::Page(summary, page) => Kind::Page(peer::SessionPage {
            summary: Some(encode_summary(summary)),
            version: page.version,
            after: page.after,
            through: page.through,
            sessions: page.sessions.into_iter().map(encode_session).collect(),
        }),
    };
    peer::SessionGossip {
        kind: Some(kind),
        data_center: 0,
    }
}

/// Returns `None` for a malformed message or one of an unknown kind.
#[must_use]
pub fn decode(gossip: peer::SessionGossip) -> Option<Message> {
    Some(match gossip.kind? {
        Kind::Digest(digest) => Message::Digest(decode_all(digest.lists, decode_summary)?),
        Kind::Delta(delta) => {
            let closed = |closed: peer::ClosedSession| (closed.version, SessionId(closed.session));
            Message::Delta(
                decode_summary(delta.summary?)?,
                Delta {
                    after: delta.after,
                    through: delta.through,
                    opened: decode_all(delta.opened, decode_session)?,
                    closed: delta.closed.into_iter().map(closed).collect(),
                },
            )
        }
        Kind::Request(request) => Message::Request {
            list: decode_list(request.list?)?,
            version: request.version,
            cursor: request.cursor,
        },
        Kind::Page(page) => Message::Page(
            decode_summary(page.summary?)?,
            Page {
                version: page.version,
                after: page.after,
                through: page.through,
                sessions: decode_all(page.sessions, decode_session)?,
            },
        ),
    })
}

fn decode_all<A, B>(items: Vec<A>, decode: fn(A) -> Option<B>) -> Option<Vec<B>> {
    items.into_iter().map(decode).collect()
}

fn encode_list(list: ListId) -> peer::SessionListId {
    peer::SessionListId {
        data_center: list.data_center.0.into(),
        node: list.node.into(),
        generation: list.generation.0,
    }
}

fn decode_list(list: peer::SessionListId) -> Option<ListId> {
    Some(ListId {
        data_center: data_center(list.data_center)?,
        node: NodeName::new(list.node).ok()?,
        generation: Generation(list.generation),
    })
}

fn encode_summary(summary: Summary) -> peer::SessionListSummary {
    peer::SessionListSummary {
        list: Some(encode_list(summary.list)),
        heartbeat: summary.heartbeat,
        version: summary.version,
        floor: summary.floor,
        complete: summary.complete,
    }
}

fn decode_summary(summary: peer::SessionListSummary) -> Option<Summary> {
    Some(Summary {
        list: decode_list(summary.list?)?,
        heartbeat: summary.heartbeat,
        version: summary.version,
        floor: summary.floor,
        complete: summary.complete,
    })
}

fn encode_session((version, session): (u64, Session)) -> peer::OpenedSession {
    peer::OpenedSession {
        version,
        session: session.id.0,
        account: session.account.into(),
        device_class: session.class.0.into(),
        logged_in_ms: session.logged_in_ms,
    }
}

fn decode_session(opened: peer::OpenedSession) -> Option<(u64, Session)> {
    let session = Session {
        id: SessionId(opened.session),
        account: AccountId::new(opened.account).ok()?,
        class: class(opened.device_class)?,
        logged_in_ms: opened.logged_in_ms,
    };
    Some((opened.version, session))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::{DataCenterNumber, DeviceClass};

    #[test]
    fn messages_round_trip() {
        let list = ListId {
            data_center: DataCenterNumber(255),
            node: NodeName::new("chat-0").unwrap(),
            generation: Generation(1),
        };
        let summary = Summary {
            list: list.clone(),
            heartbeat: 2,
            version: 9,
            floor: 3,
            complete: true,
        };
        let session = Session {
            id: SessionId(10),
            account: AccountId::new("alice").unwrap(),
            class: DeviceClass(-1),
            logged_in_ms: 11,
        };
        let delta = Delta {
            after: 4,
            through: 7,
            opened: vec![(5, session.clone())],
            closed: vec![(6, SessionId(12))],
        };
        let page = Page {
            version: 8,
            after: 4,
            through: 7,
            sessions: vec![(5, session)],
        };
        for message in [
            Message::Digest(vec![summary.clone()]),
            Message::Delta(summary.clone(), delta),
            Message::Page(summary, page),
            Message::Request {
                list,
                version: 8,
                cursor: Some(7),
            },
        ] {
            assert_eq!(decode(encode(message.clone())), Some(message));
        }
        assert_eq!(decode(peer::SessionGossip::default()), None);
    }
}
