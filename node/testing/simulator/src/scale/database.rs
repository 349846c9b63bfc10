//! Databases without locks or faults.

use std::collections::BTreeMap;
use std::sync::Arc;

use tim_core::conversation::{
    BatchResult, ConversationBatch, ConversationOutcome, ConversationState, Decision, Entry, Found,
    KnownEntry, Mandates, QuietRuns, Relations, Room, RoomMember, RoomProfile, RoomSettings, SettledNotices,
    Standing, Verdict, decide,
};
use tim_core::home::Load;
use tim_core::id::{AccountId, ContentHash, ConversationId, DatabaseName, RoomId, Seq};
use tim_core::journal::{Record, Row};
use tim_core::placement;
use tim_core::session::{Event, Position};

type Conversation = (ConversationState, Vec<Arc<Entry>>);

pub(super) struct Databases {
    pub(super) room: ConversationId,
    /// The row of the room's only sender. The other members have the same windows.
    pub(super) founder: RoomMember,
    pub(super) journals: BTreeMap<DatabaseName, BTreeMap<u64, Row>>,
    members: Vec<AccountId>,
    conversations: BTreeMap<ConversationId, Conversation>,
}

impl Databases {
    pub(super) fn new(members: &[AccountId]) -> Self {
        let id = RoomId::new("large").unwrap();
        let room = placement::room_conversation(&id);
        let mut founder = RoomMember::non_member(members[0].clone());
        founder.standing = Standing::MEMBER;
        founder.windows.open(Seq(0));
        let state = ConversationState {
            room: Some(Arc::new(Room {
                id,
                private: false,
                founder: members[0].clone(),
                managers: Vec::new(),
                members: members.len() as u32,
                members_since: Seq(0),
                quiet: QuietRuns::default(),
                cancelled: false,
                created_ns: 0,
                profile: RoomProfile::default(),
                settings: RoomSettings::default(),
                mandates: Mandates::default(),
            })),
            ..ConversationState::default()
        };
        Self {
            room,
            founder,
            journals: BTreeMap::new(),
            members: members.to_vec(),
            conversations: BTreeMap::from([(room, (state, Vec::new()))]),
        }
    }

    fn conversation(&mut self, id: ConversationId) -> &mut Conversation {
        let friends = ConversationState {
            relations: Relations::FRIENDS,
            ..ConversationState::default()
        };
        self.conversations.entry(id).or_insert((friends, Vec::new()))
    }

    pub(super) fn load(&mut self, id: ConversationId) -> Load {
        let version = self.conversation(id).0.version;
        if id == self.room {
            Load::Room {
                version,
                members: self.members.clone(),
                members_since: Seq(0),
            }
        } else {
            Load::Version(version)
        }
    }

    /// Cursors are not stored, because every session logs in before the first message.
    pub(super) fn position(&mut self, conversation: ConversationId) -> Position {
        Position {
            conversation,
            cursor: Seq(0),
            floor: Seq(0),
            head: self.conversation(conversation).0.head,
            settled: SettledNotices::default(),
        }
    }

    pub(super) fn fetch(&mut self, conversation: ConversationId, after: Seq) -> Event {
        Event::Fetched {
            position: self.position(conversation),
            entries: self.conversation(conversation).1[after.0 as usize..].to_vec(),
            skip: None,
        }
    }

    pub(super) fn commit(&mut self, database: DatabaseName, batches: &[ConversationBatch]) -> BatchResult {
        let mut record = Record::default();
        let outcomes = batches
            .iter()
            .map(|batch| self.append(batch, &mut record))
            .collect();
        let journal = self.journals.entry(database).or_default();
        let id = journal.len() as u64 + 1;
        journal.insert(
            id,
            Row {
                id,
                tag: 0,
                step: 1,
                record: Some(record),
            },
        );
        BatchResult::Committed(outcomes)
    }

    fn append(&mut self, batch: &ConversationBatch, record: &mut Record) -> ConversationOutcome {
        let members = Vec::from_iter((batch.conversation == self.room).then(|| self.founder.clone()));
        let (stored, entries) = self.conversation(batch.conversation);
        let known = Vec::from_iter(
            entries
                .iter()
                .map(|entry| KnownEntry::of(entry, ContentHash::default())),
        );
        let found = Found {
            known: &known,
            members: &members,
            ..Found::default()
        };
        match decide(stored, found, batch, 1) {
            Decision::Conflict { known } => ConversationOutcome::Conflict { known },
            Decision::Apply { verdicts, state, .. } => {
                record.add_entries(batch, &verdicts);
                for verdict in &verdicts {
                    if let Verdict::Store { entry, .. } = verdict {
                        entries.push(Arc::clone(entry));
                    }
                }
                *stored = state;
                ConversationOutcome::Done {
                    verdicts,
                    version: stored.version,
                    cursors: Vec::new(),
                }
            }
        }
    }
}
