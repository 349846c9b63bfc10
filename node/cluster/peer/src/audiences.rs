//! Encodes the messages of audiences, which travel with those of live streams.

use crate::deliveries::{entry, to_entry};
use crate::{audience, conversation, to_audience, to_bytes};
use std::sync::Arc;
use tim_core::id::Version;
use tim_core::stream::audience::{Commit, Message};
use tim_proto::peer::v1 as peer;
use tim_proto::peer::v1::stream_item::Item;

pub(crate) fn item(message: Message) -> Item {
    match message {
        Message::Announce { counts, wants_reply } => {
            let counts = counts.into_iter().map(|(room, sessions)| peer::AudienceCount {
                conversation: to_bytes(room.0),
                sessions,
            });
            Item::AudienceAnnounce(peer::AudienceAnnounce {
                counts: counts.collect(),
                wants_reply,
            })
        }
        Message::Noted(rooms) => Item::AudienceNoted(peer::AudienceNoted {
            conversations: rooms.into_iter().map(|room| to_bytes(room.0)).collect(),
        }),
        Message::Commit(commit) => {
            let entries = commit.entries.iter().map(|entry| to_entry(entry, &Vec::new()));
            Item::AudienceCommit(peer::AudienceCommit {
                conversation: to_bytes(commit.conversation.0),
                version: commit.version.0,
                entries: entries.collect(),
                concerned: to_audience(&commit.concerned),
                changes_room: commit.changes_room,
                changes_pins: commit.changes_pins,
                ends_audience: commit.ends_audience,
            })
        }
    }
}

pub(crate) fn announcement(announce: &peer::AudienceAnnounce) -> Option<Message> {
    let count = |count: &peer::AudienceCount| Some((conversation(&count.conversation)?, count.sessions));
    Some(Message::Announce {
        counts: announce.counts.iter().map(count).collect::<Option<_>>()?,
        wants_reply: announce.wants_reply,
    })
}

pub(crate) fn noted(noted: &peer::AudienceNoted) -> Option<Message> {
    let rooms = noted.conversations.iter().map(conversation);
    rooms.collect::<Option<_>>().map(Message::Noted)
}

pub(crate) fn commit(commit: &peer::AudienceCommit) -> Option<Message> {
    let entries = commit.entries.iter().map(|sent| entry(sent).map(Arc::new));
    Some(Message::Commit(Arc::new(Commit {
        conversation: conversation(&commit.conversation)?,
        version: Version(commit.version),
        entries: entries.collect::<Option<_>>()?,
        concerned: audience(&commit.concerned)?,
        changes_room: commit.changes_room,
        changes_pins: commit.changes_pins,
        ends_audience: commit.ends_audience,
    })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::streams;
    use bytes::Bytes;
    use tim_core::conversation::{Entry, EntryKind};
    use tim_core::id::{AccountId, ConversationId, DeviceClass, MessageKey, Seq};
    use tim_core::stream;

    #[test]
    fn audience_messages_round_trip() {
        let room = ConversationId([7; 16]);
        let alice = AccountId::new("alice").unwrap();
        let entry = Entry {
            seq: Seq(3),
            mid: None,
            kind: EntryKind::RoomMessage,
            key: MessageKey([1; 16]),
            sender: alice.clone(),
            sender_class: DeviceClass(1),
            client_id: Some(9),
            timestamp_ns: 5,
            audience: Vec::new(),
            body: Bytes::from_static(b"hello"),
        };
        let mut messages = vec![
            Message::Announce {
                counts: vec![(room, 5)],
                wants_reply: true,
            },
            Message::Noted(vec![room]),
        ];
        for flag in 0..3 {
            messages.push(Message::Commit(Arc::new(Commit {
                entries: vec![Arc::new(entry.clone())],
                concerned: vec![alice.clone()],
                changes_room: flag == 0,
                changes_pins: flag == 1,
                ends_audience: flag == 2,
                ..Commit::empty(room, Version(4))
            })));
        }
        for sent in messages.into_iter().map(stream::Message::Audience) {
            assert_eq!(streams::message(streams::item(sent.clone()).unwrap()), Some(sent));
        }
    }
}
