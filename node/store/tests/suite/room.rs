//! Rooms: storing each decision, and the reads of homes, sessions and lists.

use std::sync::Arc;

use bytes::Bytes;
use tim_core::conversation::{
    ConversationBatch, ConversationOutcome, ConversationState, EntryKind, Operation, Refusal, RoomBody,
    RoomCreation, RoomOperation, RoomProfile, Standing, Submission, Verdict,
};
use tim_core::id::{AccountId, ContentHash, ConversationId, DeviceClass, Epoch, RoomId, Seq, Version};
use tim_core::placement;
use tim_store::{
    CursorAdvance, Database, EntriesAfter, HistoryQuery, PositionQuery, StandingQuery, cursor, history, load,
    room,
};

use crate::support::{EPOCH, Engine, Fresh, account, append_one, next_key, on_every_engine};

on_every_engine!(
    room_stores_its_members_and_messages,
    removed_member_sees_only_earlier_messages,
    large_room_is_read_in_pages,
    room_retries_are_recognised_and_rows_are_encrypted,
);

/// A room, as its home tracks it.
pub(crate) struct Room {
    pub(crate) id: RoomId,
    pub(crate) conversation: ConversationId,
    epoch: Epoch,
    version: u64,
}

impl Room {
    pub(crate) fn named(name: &str) -> Self {
        let id = RoomId::new(name).unwrap();
        Self {
            conversation: placement::room_conversation(&id),
            id,
            epoch: EPOCH,
            version: 0,
        }
    }

    pub(crate) fn creation(&self) -> Bytes {
        let made = RoomCreation {
            id: self.id.clone(),
            private: true,
            profile: RoomProfile {
                topic: Some("the topic of the room".to_owned()),
                ..RoomProfile::default()
            },
        };
        made.to_body()
    }

    pub(crate) fn submission(
        &self,
        sender: &AccountId,
        target: &AccountId,
        operation: RoomOperation,
        body: Bytes,
    ) -> Submission {
        Submission {
            key: next_key(),
            conversation: self.conversation,
            sender: sender.clone(),
            peer: target.clone(),
            sender_class: DeviceClass(1),
            operation: Operation::Room(operation),
            client_id: None,
            content_hash: ContentHash([7; 16]),
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body,
            replicated: None,
            federated: None,
            claim: None,
        }
    }

    pub(crate) fn batch(&self, submissions: Vec<Submission>) -> ConversationBatch {
        ConversationBatch {
            conversation: self.conversation,
            expected_version: Version(self.version),
            epoch: self.epoch,
            room_members_max: 100_000,
            encrypted_members_max: 100,
            last_sent_ns: std::collections::BTreeMap::new(),
            submissions: submissions.into_iter().map(Arc::new).collect(),
        }
    }

    pub(crate) async fn run(&mut self, database: &Database, submissions: Vec<Submission>) -> Vec<Verdict> {
        let outcome = append_one(database, self.batch(submissions)).await;
        let ConversationOutcome::Done {
            verdicts,
            version,
            cursors,
        } = outcome
        else {
            panic!("not done: {outcome:?}");
        };
        assert_eq!(cursors, [], "a room may have any number of members");
        self.version = version.0;
        verdicts
    }

    /// Submits one operation, and returns the position of its entry.
    pub(crate) async fn ask(
        &mut self,
        database: &Database,
        sender: &str,
        target: &str,
        operation: RoomOperation,
    ) -> Result<Seq, Refusal> {
        let body = match operation {
            RoomOperation::Create => self.creation(),
            _ => Bytes::from_static(b"something said in the room"),
        };
        let submission = self.submission(&account(sender), &account(target), operation, body);
        match self.run(database, vec![submission]).await.remove(0) {
            Verdict::Store { entry, .. } => Ok(entry.seq),
            Verdict::Refuse(refusal) => Err(refusal),
            Verdict::Known(known) => panic!("known: {known:?}"),
        }
    }

    pub(crate) async fn state(&self, database: &Database) -> ConversationState {
        let asked = [(self.conversation, self.epoch)];
        load::open_conversations(database, &asked)
            .await
            .unwrap()
            .remove(0)
            .unwrap()
    }

    async fn position(&self, database: &Database, of: &str) -> tim_store::Position {
        let query = PositionQuery {
            conversation: self.conversation,
            epoch: self.epoch,
            account: account(of),
        };
        load::positions(database, &[query])
            .await
            .unwrap()
            .remove(0)
            .unwrap()
    }
}

async fn room_stores_its_members_and_messages(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let mut room = Room::named("room");
    assert_eq!(
        room.ask(&database, "f", "f", RoomOperation::Message).await,
        Err(Refusal::NoSuchRoom)
    );
    room.ask(&database, "f", "f", RoomOperation::Create)
        .await
        .unwrap();
    for member in ["p", "q"] {
        room.ask(&database, "f", member, RoomOperation::Pull)
            .await
            .unwrap();
    }
    assert_eq!(
        room.ask(&database, "s", "s", RoomOperation::Message).await,
        Err(Refusal::NotAMember)
    );
    let said = room
        .ask(&database, "p", "p", RoomOperation::Message)
        .await
        .unwrap();
    let applied = room.ask(&database, "a", "a", RoomOperation::Join).await.unwrap();
    let state = room.state(&database).await;
    assert_eq!((state.head, state.version), (applied, Version(room.version)));
    let stored = state.room.unwrap();
    assert_eq!((stored.members, stored.members_since), (3, Seq(3)));
    assert_eq!(stored.profile.topic.as_deref(), Some("the topic of the room"));
    let query = EntriesAfter {
        conversation: room.conversation,
        epoch: EPOCH,
        after: Seq(0),
        limit: 10,
        max_bytes: usize::MAX,
    };
    let entries = load::entries_after(&database, query).await.unwrap();
    let kinds: Vec<EntryKind> = entries.iter().map(|entry| entry.kind).collect();
    assert_eq!(
        kinds,
        [
            EntryKind::Unannounced,
            EntryKind::RoomPulled,
            EntryKind::RoomPulled,
            EntryKind::RoomMessage,
            EntryKind::RoomApplied
        ]
    );
    assert_eq!(entries[4].audience, [account("f")]);
    let quiet = room::quiet_runs(&database, &room.conversation, EPOCH, &account("nobody"))
        .await
        .unwrap();
    let founder = room.position(&database, "f").await.windows.unwrap();
    assert_eq!(
        quiet.pass(&founder, Seq(1)),
        Seq(3),
        "joins are invisible to the founder"
    );
    assert_eq!(quiet.pass(&founder, Seq(3)), Seq(3));
    let query = HistoryQuery {
        conversation: room.conversation,
        epoch: EPOCH,
        up_to: None,
        not_after_ns: None,
        limit: 10,
        max_bytes: 1 << 20,
    };
    let history = history::page(&database, query).await.unwrap();
    assert_eq!(history.iter().map(|entry| entry.seq).collect::<Vec<_>>(), [said]);
    room.ask(&database, "p", "p", RoomOperation::Revoke(said.into()))
        .await
        .unwrap();
    assert!(history::page(&database, query).await.unwrap().is_empty());
    let standings = ["f", "a", "s"].map(|name| StandingQuery {
        conversation: room.conversation,
        epoch: EPOCH,
        account: account(name),
    });
    let found = room::standings(&database, &standings).await.unwrap();
    let found: Vec<Option<Standing>> = found
        .into_iter()
        .map(|row| row.unwrap().map(|row| row.standing))
        .collect();
    assert_eq!(found, [Some(Standing::MEMBER), Some(Standing::APPLIED), None]);
}

async fn removed_member_sees_only_earlier_messages(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let mut room = Room::named("room");
    room.ask(&database, "f", "f", RoomOperation::Create)
        .await
        .unwrap();
    let came = room.ask(&database, "f", "p", RoomOperation::Pull).await.unwrap();
    let position = room.position(&database, "p").await;
    let p = account("p");
    let class = DeviceClass(1);
    assert_eq!(
        (position.cursor(&p, class), position.head),
        (Seq(came.0 - 1), came),
        "it begins where it came"
    );
    room.ask(&database, "f", "f", RoomOperation::Message)
        .await
        .unwrap();
    let kicked = room.ask(&database, "f", "p", RoomOperation::Kick).await.unwrap();
    for _ in 0..3 {
        room.ask(&database, "f", "f", RoomOperation::Message)
            .await
            .unwrap();
    }
    assert_eq!(room.position(&database, "p").await.head, kicked);
    assert_eq!(
        room.position(&database, "stranger").await.head,
        Seq(0),
        "a room is nothing to who has nothing to do with it"
    );
    let again = room.ask(&database, "f", "p", RoomOperation::Pull).await.unwrap();
    let position = room.position(&database, "p").await;
    assert_eq!(position.head, again);
    let behind = position.windows.unwrap().next_behind(kicked).unwrap();
    assert_eq!(
        behind.after,
        Seq(again.0 - 1),
        "what was said meanwhile is left out"
    );
    let advance = CursorAdvance {
        conversation: room.conversation,
        epoch: EPOCH,
        account: p.clone(),
        class,
        from: Seq(came.0 - 1),
        to: kicked,
    };
    cursor::advance(&database, &[advance]).await.unwrap();
    assert_eq!(room.position(&database, "p").await.cursor(&p, class), kicked);
}

async fn large_room_is_read_in_pages(engine: Engine) {
    const MEMBERS: usize = 12_000;
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let mut room = Room::named("room");
    room.ask(&database, "f", "f", RoomOperation::Create)
        .await
        .unwrap();
    let first = room.ask(&database, "f", "f", RoomOperation::Message).await;
    let founder = account("f");
    let accounts: Vec<AccountId> = (0..MEMBERS)
        .map(|number| account(&format!("m{number}")))
        .collect();
    for some in accounts.chunks(1_000) {
        let pulls = some
            .iter()
            .map(|member| room.submission(&founder, member, RoomOperation::Pull, Bytes::new()));
        let pulls = pulls.collect();
        room.run(&database, pulls).await;
    }
    let mut found = room::accounts(&database, &room.conversation, EPOCH, &[Standing::MEMBER])
        .await
        .unwrap();
    found.sort();
    let mut expected = accounts;
    expected.push(founder);
    expected.sort();
    assert_eq!(found, expected);
    let before = database.statements_sent();
    room.ask(&database, "f", "f", RoomOperation::Message)
        .await
        .unwrap();
    let statements = database.statements_sent() - before;
    assert!(
        statements < 16,
        "{statements} statements for one message to {MEMBERS}"
    );
    let query = HistoryQuery {
        conversation: room.conversation,
        epoch: EPOCH,
        up_to: None,
        not_after_ns: None,
        limit: 10,
        max_bytes: 1 << 20,
    };
    let before = database.statements_sent();
    let history = history::page(&database, query).await.unwrap();
    let statements = database.statements_sent() - before;
    assert_eq!(history.len(), 2);
    assert_eq!(history[1].seq, first.unwrap());
    assert!(
        statements <= 8,
        "{statements} statements to pass over {MEMBERS} who came"
    );
}

async fn room_retries_are_recognised_and_rows_are_encrypted(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let mut room = Room::named("room-with-a-name");
    let creation = room.creation();
    let founder = account("the-founder");
    let made = room.submission(&founder, &founder, RoomOperation::Create, creation);
    let applicant = account("the-applicant");
    let applied = room.submission(
        &applicant,
        &applicant,
        RoomOperation::Join,
        Bytes::from_static(b"let me in"),
    );
    let verdicts = room.run(&database, vec![made.clone(), applied.clone()]).await;
    let Verdict::Store { entry, .. } = &verdicts[1] else {
        panic!("{verdicts:?}");
    };
    let again = room.run(&database, vec![made, applied]).await;
    let Verdict::Known(known) = &again[1] else {
        panic!("{again:?}");
    };
    assert_eq!((known.seq, &known.audience), (entry.seq, &entry.audience));
    assert!(matches!(&again[0], Verdict::Known(known) if known.seq == Seq(1)));
    database.close().await;
    let dump = crate::secrets::dump(&fresh).await;
    for readable in [
        "the-founder",
        "the-applicant",
        "let me in",
        "the topic",
        "room-with-a-name",
    ] {
        let found = crate::secrets::contains(&dump, readable.as_bytes());
        assert!(!found, "{readable} is readable");
    }
}
