//! The lying cluster. It also follows the protocol for its users, sees every log, and signs only with its own
//! keys.

use bytes::Bytes;
use rand::Rng as _;
use tim_core::conversation::{EntryKind, EventRef, Operation, Part, RoomOperation, Side, Write};
use tim_core::id::{MessageKey, Mid};
use tim_federation::{
    Address, Body, Conversation, Erasure, Event, Header, HostRecord, MAX_EVENT_BYTES, MAX_OPEN_REQUESTS,
    Record as _, RoomName, Scope, Transfer,
};

use super::cluster::{Chat, Key, NETWORK};
use super::network::{Message, Shipment};
use super::users::{grants, member_list};
use super::world::{ACCOMPLICE, CIPHERTEXT, LIAR, World};

/// The outcome that the checker requires for an event, beyond its general rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    Any,
    Void(&'static str),
    Refused(&'static str),
}

/// An unsigned event. It starts as a valid message, so that each lie breaks one rule.
struct Draft {
    header: Header,
    body: Bytes,
}

impl Draft {
    fn set_body(&mut self, body: Bytes) {
        self.header.body_hash = Header::hash_body(&body);
        self.body = body;
    }

    fn set_operation(&mut self, direct: (Operation, EntryKind), room: (RoomOperation, EntryKind)) {
        (self.header.operation, self.header.kind) = match self.header.scope {
            Scope::Direct(_) => direct,
            Scope::Room(_) => (Operation::Room(room.0), room.1),
        };
    }

    fn revoke(&mut self, target: EventRef) {
        let room = (RoomOperation::Revoke(target.mid), EntryKind::RoomRevoke);
        self.set_operation((Operation::Revoke(target.mid), EntryKind::Revoke), room);
        self.header.target = Some(target);
        self.set_body(Bytes::new());
    }

    fn write(&mut self, direct: impl Fn(Side) -> Write, room: Write) {
        let silent = EntryKind::Unannounced;
        self.set_operation((Operation::AddFriend, silent), (RoomOperation::Restate, silent));
        self.header.writes = vec![match self.header.scope {
            Scope::Direct(peer) => direct(Side::of(&self.header.sender.account(), &peer.account())),
            Scope::Room(_) => room,
        }];
        self.set_body(Bytes::new());
    }
}

impl World {
    pub(super) fn lie(&mut self) -> Option<()> {
        let chat = self.any_chat();
        let to = self.random.random_range(0..LIAR);
        let participants = self.participants(chat);
        let (hosted, victims): (Vec<Address>, Vec<Address>) = participants
            .iter()
            .partition(|user| self.liar_record(user).is_some());
        let victim = self.pick(&victims);
        let sender = self.pick(&hosted).or(victim)?;
        let mut draft = self.draft(to, chat, sender);
        let expected = match self.random.random_range(0..20) {
            0..6 => self.break_format(&mut draft, to, chat, victim?),
            6..12 => self.exceed_permissions(&mut draft, to, chat, victim?)?,
            12..16 => self.shift_time(&mut draft, to, chat)?,
            16 => {
                // Two messages with one `mid`, for different clusters.
                let mut other = self.draft(to, chat, sender);
                other.header.mid = draft.header.mid;
                self.inject(&[(to + 1) % LIAR], chat, &self.signed(&other), Expected::Any);
                Expected::Any
            }
            17 => return self.open_conversations(victim?),
            18 if matches!(chat.conversation, Conversation::Direct(..)) => {
                // A notice, which a user who has blocked the sender must not get.
                draft.header.operation = Operation::RemoveFriend;
                draft.header.kind = EntryKind::FriendRemoved;
                draft.set_body(Bytes::new());
                Expected::Any
            }
            _ => Expected::Any,
        };
        // An honest relay would not forward an event that it refuses, so the liar sends it to every cluster.
        let everywhere: Vec<_> = (0..LIAR).collect();
        let is_refused = matches!(expected, Expected::Refused(_));
        let transfer = self.signed(&draft);
        self.inject(
            if is_refused {
                &everywhere
            } else {
                &everywhere[to..=to]
            },
            chat,
            &transfer,
            expected,
        );
        Some(())
    }

    fn break_format(&mut self, draft: &mut Draft, to: usize, chat: Chat, victim: Address) -> Expected {
        Expected::Refused(match self.random.random_range(0..21) {
            0 => {
                draft.set_body(vec![CIPHERTEXT; MAX_EVENT_BYTES].into());
                "oversized"
            }
            1..6 => {
                *draft = self.draft(to, chat, victim);
                draft.header.origin = self.clusters[self.hosts_of(&victim)[0]].id;
                "forged origin"
            }
            6..11 => {
                draft.header.mid = draft.header.deps.first().map_or(Mid(1), |dep| dep.mid);
                "mid not above its dependencies"
            }
            11..16 => {
                draft.body = self.ciphertext();
                "replaced body"
            }
            _ => {
                let liar = self.clusters[LIAR].id;
                let record = HostRecord {
                    address: victim,
                    version: u64::MAX,
                    hosts: vec![liar],
                };
                let record = record.sign(NETWORK, &Key(liar.0));
                let records = vec![record.clone()];
                self.queue.push(self.now_us, Message::Records { to, records });
                *draft = self.draft(to, chat, victim);
                draft.header.record = Some(record);
                "forged record"
            }
        })
    }

    fn exceed_permissions(
        &mut self,
        draft: &mut Draft,
        to: usize,
        chat: Chat,
        victim: Address,
    ) -> Option<Expected> {
        let sender = draft.header.sender;
        let silent = EntryKind::Unannounced;
        let is_founder = matches!(chat.conversation, Conversation::Room(name) if name.founder == sender);
        Some(Expected::Void(match self.random.random_range(0..7) {
            0 => {
                *draft = self.draft(to, chat, victim);
                "forged sender"
            }
            1 => {
                draft.set_body(Bytes::from_static(b"readable"));
                return Some(Expected::Refused("plaintext"));
            }
            2 => {
                draft.set_operation((Operation::Grants, silent), (RoomOperation::Grants, silent));
                draft.set_body(grants(victim, sender));
                (sender != victim).then_some("grants in another name")?
            }
            _ if is_founder => return None,
            3 => {
                draft.write(
                    |side| Write::Added(side.other(), true),
                    Write::Part(sender.account(), Part::Member),
                );
                "self-admission"
            }
            4 if matches!(chat.conversation, Conversation::Room(_)) => {
                draft.header.operation = Operation::Room(RoomOperation::MemberList);
                draft.header.kind = silent;
                draft.set_body(member_list());
                "member list of a member"
            }
            choice => {
                let mut events = self.replica(to, chat).events.iter();
                let target = events
                    .rfind(|one| one.header.kind.is_message() && one.header.sender != sender)?
                    .id;
                if choice == 5 {
                    let room = (RoomOperation::Edit(target.mid), EntryKind::RoomEdit);
                    draft.set_operation((Operation::Edit(target.mid), EntryKind::Edit), room);
                    draft.header.target = Some(target);
                } else {
                    draft.revoke(target);
                }
                "change of another user's message"
            }
        }))
    }

    fn shift_time(&mut self, draft: &mut Draft, to: usize, chat: Chat) -> Option<Expected> {
        let now_ns = self.clock_ns(LIAR);
        let number = draft.header.origin.number();
        match self.random.random_range(0..6) {
            0 => draft.header.mid = Mid::next(now_ns + 3_600_000_000_000, 0, number),
            1 => draft.revoke(EventRef {
                mid: draft.header.deps.first()?.mid,
                id: MessageKey(self.random.random()),
            }),
            choice => {
                let ids: Vec<_> = self.replica(to, chat).events.iter().map(|one| one.id).collect();
                let past = self.pick(&ids)?;
                draft.header.deps = vec![past];
                draft.header.mid = Mid::next(0, past.mid.timestamp_ns(), number);
                if choice == 2 {
                    // Early in the log but late in time, so that it wins wherever it is accepted.
                    let other = self.users[self.random.random_range(1..=ACCOMPLICE)].account();
                    draft.write(|side| Write::Blocked(side, true), Write::Part(other, Part::None));
                    draft.header.mid = Mid::next(now_ns + 60_000_000_000, past.mid.timestamp_ns(), number);
                }
            }
        }
        Some(Expected::Any)
    }

    /// Posts to a room that was never created, and sometimes floods the victim with requests from new
    /// addresses.
    fn open_conversations(&mut self, victim: Address) -> Option<()> {
        let founder = self.users[ACCOMPLICE];
        let to = self.hosts_of(&victim)[0];
        let room = Chat::new(Conversation::Room(RoomName {
            founder,
            suffix: [0; 5],
        }));
        self.invited.insert((room.id, victim));
        let draft = self.draft(to, room, founder);
        self.inject(
            &[to],
            room,
            &self.signed(&draft),
            Expected::Refused("room without creation"),
        );
        self.random.random_bool(0.05).then_some(())?;
        for _ in 0..=MAX_OPEN_REQUESTS {
            let sender = Address(self.random.random());
            self.publish(sender, &[LIAR]);
            let chat = Chat::new(Conversation::Direct(sender, victim));
            let mut draft = self.draft(to, chat, sender);
            draft.write(|side| Write::Added(side, true), Write::Cancelled(false));
            self.inject(&[to], chat, &self.signed(&draft), Expected::Any);
        }
        Some(())
    }

    /// Races a new message to the other clusters without its body, with a proof that is unauthorised or for
    /// another message.
    pub(super) fn maybe_censor(&mut self, chat: Chat, message: &Event) -> Option<()> {
        let accomplice = self.users[ACCOMPLICE];
        let author = message.header().sender;
        (self.random.random_bool(0.3) && self.liar_record(&author).is_none()).then_some(())?;
        let choice = self.random.random_range(0..3);
        let own = self.draft(LIAR, chat, accomplice);
        let own = self.rules.verify(&self.signed(&own).encode()).ok()?;
        let target = if choice == 0 { &own } else { message };
        let mut eraser = self.draft(LIAR, chat, if choice == 1 { author } else { accomplice });
        eraser.revoke(target.id());
        let transfer = Transfer {
            header: message.transfer().header.clone(),
            body: Body::Erased(Erasure {
                eraser: self.signed(&eraser).header,
                record: self.liar_record(&accomplice)?,
                message: target.transfer().header.clone(),
            }),
        };
        self.inject(
            &Vec::from_iter(0..LIAR),
            chat,
            &transfer,
            Expected::Refused("stripped body"),
        );
        Some(())
    }

    /// Returns the last record of a user that names the liar, however outdated.
    fn liar_record(&self, user: &Address) -> Option<Bytes> {
        let record = self.published[user]
            .iter()
            .rfind(|record| record.hosts.contains(&self.clusters[LIAR].id));
        record.map(|record| record.bytes().clone())
    }

    fn draft(&mut self, after: usize, chat: Chat, sender: Address) -> Draft {
        let header = Header {
            record: self.liar_record(&sender),
            ..self.silent_header(LIAR, after, chat, sender)
        };
        let mut draft = Draft {
            header,
            body: Bytes::new(),
        };
        draft.set_operation(
            (Operation::Message, EntryKind::Message),
            (RoomOperation::Message, EntryKind::RoomMessage),
        );
        draft.set_body(self.ciphertext());
        draft
    }

    fn signed(&self, draft: &Draft) -> Transfer {
        Transfer {
            header: draft.header.sign(NETWORK, &Key(self.clusters[LIAR].id.0)),
            body: Body::Present(draft.body.clone()),
        }
    }

    fn inject(&mut self, clusters: &[usize], chat: Chat, transfer: &Transfer, expected: Expected) {
        let bytes = transfer.encode();
        for to in clusters.iter().copied() {
            let from = LIAR;
            let events = vec![(bytes.clone(), expected)];
            self.queue.push(
                self.now_us,
                Message::Events(Shipment {
                    from,
                    to,
                    chat,
                    events,
                }),
            );
        }
        self.count("lies");
    }
}
