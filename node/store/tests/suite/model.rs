//! Compares group commits and cursor updates with a model in memory, under competing writers and changing
//! fences.

use std::collections::HashMap;

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{TestRng, TestRunner};
use tim_core::conversation::{
    Annotations, ConversationBatch, ConversationOutcome, ConversationState, Decision, EntryKind,
    FenceRefusal, Found, KnownEntry, Operation, RoomBody, RoomMember, RoomMute, RoomOperation, Submission,
    Verdict, concerned, decide,
};
use tim_core::id::{AccountId, ContentHash, ConversationId, DeviceClass, Epoch, MessageKey, Mid, Seq, Slot};
use tim_core::placement;
use tim_store::{Admitted, Advanced, CursorAdvance, Database, PlantedBug, Store, append, cursor};

use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Pair, Raw, database_name, migrate_online, submission};

/// One submission of a generated batch. The value ranges are small, so that every kind of duplicate occurs.
#[derive(Debug, Clone)]
struct Sent {
    key: u8,
    by_other: bool,
    operation: Operation,
    client_id: Option<i64>,
    content: u8,
    attempt: u32,
}

fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        6 => Just(Operation::Message),
        4 => Just(Operation::AddFriend),
        1 => Just(Operation::Application),
        1 => prop_oneof![Just(Operation::RemoveFriend), Just(Operation::BlockAccount)],
        3 => (0_u64..12).prop_map(|seq| Operation::Revoke(Mid(seq))),
        1 => (0_u64..12).prop_map(|seq| Operation::Burn(Mid(seq))),
        3 => (3_u64..6).prop_map(|seq| Operation::Edit(Mid(seq))),
        2 => (3_u64..6).prop_map(|seq| Operation::React(Mid(seq))),
    ]
}

fn sent(keys: u8, operation: impl Strategy<Value = Operation>) -> impl Strategy<Value = Sent> {
    let client_id = prop::option::weighted(0.4, 1_i64..4);
    (0..keys, any::<bool>(), operation, client_id, 0_u8..2, 1_u32..4).prop_map(
        |(key, by_other, operation, client_id, content, attempt)| Sent {
            key,
            by_other,
            operation,
            client_id,
            content,
            attempt,
        },
    )
}

/// The version that a home expects.
#[derive(Debug, Clone, Copy)]
enum Belief {
    Current,
    Ahead,
    /// The version after this node's last commit, which is also the one in its cache.
    Remembered,
}

/// The input of one conversation in a round.
#[derive(Debug, Clone)]
struct Turn {
    /// The other node commits this first.
    rival: Option<Sent>,
    sent: Vec<Sent>,
    belief: Belief,
}

/// The state of the database's fence during a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fence {
    Open,
    /// The upper part of the range is being copied.
    Copying,
    /// The upper part of the range is being cut over.
    Closing,
    Moved,
    NewEpoch,
}

impl Fence {
    fn statement(self, upper: Slot) -> String {
        let (state, epoch, copying, operation, moved_to) = match self {
            Self::Open => (1, 1, 0, "NULL", "NULL"),
            Self::Copying => (1, 1, 1, "'split'", "NULL"),
            Self::Closing => (2, 1, 1, "'split'", "NULL"),
            Self::Moved => (3, 2, 0, "NULL", "'d1'"),
            Self::NewEpoch => (1, 2, 0, "NULL", "NULL"),
        };
        format!(
            "UPDATE tim_fence SET state = {state}, epoch = {epoch}, copying = {copying}, operation = {operation}, \
             moved_to = {moved_to}, other = 'd1', moving_from = {}",
            upper.0
        )
    }

    fn admits(self, upper: Slot, conversation: ConversationId) -> Admitted<()> {
        match self {
            Self::Closing if placement::slot(&conversation.0) >= upper => Err(FenceRefusal::Closing),
            Self::Open | Self::Copying | Self::Closing => Ok(()),
            Self::Moved => Err(FenceRefusal::Moved {
                to: database_name("d1"),
                epoch: Epoch(2),
            }),
            Self::NewEpoch => Err(FenceRefusal::Stale),
        }
    }
}

/// A cursor update.
#[derive(Debug, Clone, Copy)]
struct Confirmed {
    conversation: usize,
    /// How far the session's view of the cursor lags.
    lag: u64,
    step: u64,
}

#[derive(Debug, Clone)]
struct Round {
    fence: Fence,
    /// For two direct conversations and a room.
    turns: Vec<Turn>,
    confirmed: Vec<Confirmed>,
}

fn round(batch: impl Strategy<Value = Vec<Sent>>) -> impl Strategy<Value = Round> {
    // A rejected retry raises the version and changes nothing else.
    let rejected = sent(64, Just(Operation::Revoke(Mid(1_000)))).prop_map(|sent| Sent { attempt: 2, ..sent });
    let rival = prop::option::weighted(0.2, prop_oneof![rejected, sent(64, operation())]);
    let belief =
        prop_oneof![4 => Just(Belief::Current), 1 => Just(Belief::Ahead), 5 => Just(Belief::Remembered)];
    let turn = (rival, batch, belief).prop_map(|(rival, sent, belief)| Turn { rival, sent, belief });
    let fence = prop_oneof![
        16 => Just(Fence::Open),
        1 => Just(Fence::Copying),
        1 => Just(Fence::Closing),
        1 => Just(Fence::Moved),
        1 => Just(Fence::NewEpoch),
    ];
    let lag = prop_oneof![3 => Just(0_u64), 1 => 1_u64..3];
    let confirmed = (0_usize..3, lag, 0_u64..4).prop_map(|(conversation, lag, step)| Confirmed {
        conversation,
        lag,
        step,
    });
    (
        fence,
        prop::collection::vec(turn, 3),
        prop::collection::vec(confirmed, 0..3),
    )
        .prop_map(|(fence, turns, confirmed)| Round {
            fence,
            turns,
            confirmed,
        })
}

fn rounds() -> impl Strategy<Value = Vec<Round>> {
    prop::collection::vec(round(prop::collection::vec(sent(24, operation()), 0..4)), 1..8)
}

/// Long histories in which many batches can be decided on a cached state.
fn mostly_messages() -> impl Strategy<Value = Vec<Round>> {
    let operation =
        prop_oneof![6 => Just(Operation::Message), 1 => Just(Operation::AddFriend), 1 => operation()];
    prop::collection::vec(round(prop::collection::vec(sent(64, operation), 1..3)), 60)
}

#[derive(Default)]
struct Model {
    states: HashMap<ConversationId, ConversationState>,
    entries: HashMap<ConversationId, Vec<KnownEntry>>,
    annotations: HashMap<ConversationId, Vec<(Seq, Annotations)>>,
    members: HashMap<(ConversationId, AccountId), RoomMember>,
    cursors: HashMap<ConversationId, Seq>,
}

impl Model {
    fn version(&self, conversation: ConversationId) -> u64 {
        self.states.get(&conversation).map_or(0, |state| state.version.0)
    }

    fn advance(&mut self, advance: &CursorAdvance) -> Advanced {
        let cursor = self.cursors.entry(advance.conversation).or_insert(advance.from);
        if *cursor != advance.from {
            return Advanced::Elsewhere(*cursor);
        }
        *cursor = advance.to;
        Advanced::Moved
    }

    /// Returns the expected result: the pure decision over all entries of the conversation.
    fn append(&mut self, batch: &ConversationBatch, now_ns: i64) -> Decision {
        let state = self.states.entry(batch.conversation).or_default();
        let entries = self.entries.entry(batch.conversation).or_default();
        let concerned = batch
            .submissions
            .iter()
            .flat_map(|submission| concerned(submission));
        let members: Vec<RoomMember> = concerned
            .filter_map(|account| self.members.get(&(batch.conversation, account)).cloned())
            .collect();
        let annotations = self.annotations.entry(batch.conversation).or_default();
        let found = Found {
            annotations,
            counts_reactions: false,
            known: entries,
            targets: entries,
            members: &members,
            replication: None,
        };
        let decision = decide(state, found, batch, now_ns);
        if let Decision::Apply {
            verdicts,
            state: after,
            members,
            annotations: changed,
            changed: true,
            ..
        } = &decision
        {
            *state = after.clone();
            for (seq, after) in changed {
                annotations.retain(|(known, _)| known != seq);
                annotations.extend(after.clone().map(|after| (*seq, after)));
            }
            for member in members {
                self.members
                    .insert((batch.conversation, member.account.clone()), member.clone());
            }
            for (verdict, submission) in verdicts.iter().zip(&batch.submissions) {
                if let Verdict::Store {
                    entry,
                    erases,
                    erases_edits,
                    ..
                } = verdict
                {
                    let is_erased = |seq| Some(seq) == *erases || erases_edits.contains(&seq);
                    for erased in entries.iter_mut().filter(|known| is_erased(known.seq)) {
                        erased.kind = EntryKind::Tombstone;
                        erased.body = Some(Vec::new().into());
                    }
                    entries.push(KnownEntry::of(entry, submission.content_hash));
                }
            }
        }
        decision
    }
}

fn made(pair: &Pair, sent: &Sent) -> Submission {
    let (sender, peer) = if sent.by_other {
        (&pair.other, &pair.one)
    } else {
        (&pair.one, &pair.other)
    };
    let mut made = submission(pair, sender, peer, sent.operation, &[sent.content]);
    // A message key identifies one message, so it encodes the sender, the content and the client ID.
    let mut key = [sent.key ^ u8::from(sent.by_other) << 6 ^ sent.content << 7; 16];
    key[0] = sent.client_id.map_or(0, |id| id.to_le_bytes()[0] + 1);
    made.key = MessageKey(key);
    made.client_id = sent.client_id;
    made.content_hash = ContentHash([sent.content; 16]);
    made.attempt = sent.attempt;
    made
}

/// Reinterprets a generated submission as a room operation.
fn in_room(room: &Room, mut made: Submission, sent: &Sent) -> Submission {
    use RoomOperation::*;
    let plain = [Message, Message, Join, Pull, Kick, Refuse, Block, Ban, Leave];
    let operation = match (sent.operation, sent.key) {
        (_, 0..6) => Create,
        (Operation::Revoke(seq), _) => Revoke(seq),
        (Operation::Edit(seq), _) => Edit(seq),
        (Operation::React(seq), _) => React(seq),
        // Only rivals and long histories have these keys, so that the latter often commit from the cache.
        (Operation::Message, 32..) => Message,
        (Operation::AddFriend, 24..44) => Pull,
        (Operation::AddFriend, 44..) => Mute,
        (_, key) => plain[usize::from(key) % plain.len()],
    };
    made.conversation = room.conversation;
    made.operation = Operation::Room(operation);
    if operation == Create {
        made.body = room.creation();
    } else if operation == Mute {
        let until_ms = i64::from(sent.content) * i64::MAX;
        made.body = RoomMute { until_ms }.to_body();
    }
    made
}

/// Two nodes on one database, and the model.
struct World {
    nodes: Vec<Database>,
    /// [`Belief::Remembered`] by node and conversation.
    remembered: HashMap<(usize, ConversationId), u64>,
    room: Room,
    pairs: [Pair; 3],
    /// The first slot of the range's upper part, which holds one of the direct conversations.
    upper: Slot,
    fence: Fence,
    now_ns: i64,
    model: Model,
}

impl World {
    fn new(nodes: Vec<Database>) -> Self {
        let room = Room::named("room");
        let mut pairs = ["x", "y", "z"].map(|name| Pair::new("hub", name));
        pairs[2].id = room.conversation;
        Self {
            nodes,
            remembered: HashMap::new(),
            room,
            upper: placement::slot(&pairs[0].id.0).max(placement::slot(&pairs[1].id.0)),
            pairs,
            fence: Fence::Open,
            now_ns: NOW_NS,
            model: Model::default(),
        }
    }

    fn batch(&self, node: usize, pair: &Pair, belief: Belief, sent: &[Sent]) -> ConversationBatch {
        let current = self.model.version(pair.id);
        let version = match belief {
            Belief::Current => current,
            Belief::Ahead => current + 1,
            Belief::Remembered => self
                .remembered
                .get(&(node, pair.id))
                .map_or(current, |version| *version),
        };
        let made = sent.iter().map(|sent| match made(pair, sent) {
            submission if pair.id == self.room.conversation => in_room(&self.room, submission, sent),
            submission => submission,
        });
        pair.batch(version, made.collect())
    }

    async fn commit(&mut self, node: usize, batches: &[ConversationBatch]) -> Result<(), TestCaseError> {
        let outcomes = append::commit(&self.nodes[node], batches, self.now_ns)
            .await
            .unwrap();
        prop_assert_eq!(outcomes.len(), batches.len());
        for (batch, outcome) in batches.iter().zip(outcomes) {
            if let Err(refusal) = self.fence.admits(self.upper, batch.conversation) {
                prop_assert_eq!(ConversationOutcome::Fenced(refusal), outcome);
                continue;
            }
            match (self.model.append(batch, self.now_ns), outcome) {
                (Decision::Conflict { known }, ConversationOutcome::Conflict { known: found }) => {
                    prop_assert_eq!(known, found);
                }
                (
                    Decision::Apply { verdicts, state, .. },
                    ConversationOutcome::Done {
                        verdicts: found,
                        version,
                        ..
                    },
                ) => {
                    prop_assert_eq!(verdicts, found);
                    prop_assert_eq!(state.version, version);
                }
                (expected, found) => prop_assert!(false, "{:?} / {:?}", expected, found),
            }
            let version = self.model.version(batch.conversation);
            self.remembered.insert((node, batch.conversation), version);
        }
        Ok(())
    }

    async fn confirm(&mut self, node: usize, confirmed: &[Confirmed]) -> Result<(), TestCaseError> {
        let mut advances = Vec::new();
        let mut expected = Vec::new();
        for &Confirmed {
            conversation,
            lag,
            step,
        } in confirmed
        {
            let pair = &self.pairs[conversation];
            let cursor = self.model.cursors.get(&pair.id).map_or(0, |cursor| cursor.0);
            let from = cursor.saturating_sub(lag);
            let advance = CursorAdvance {
                conversation: pair.id,
                epoch: EPOCH,
                account: pair.other.clone(),
                class: DeviceClass(2),
                from: Seq(from),
                to: Seq(from + step),
            };
            let admitted = self.fence.admits(self.upper, pair.id);
            expected.push(admitted.map(|()| self.model.advance(&advance)));
            advances.push(advance);
        }
        if !advances.is_empty() {
            prop_assert_eq!(
                expected,
                cursor::advance(&self.nodes[node], &advances).await.unwrap()
            );
        }
        Ok(())
    }

    /// The nodes take turns as the home, so that each also finds its cache stale after several commits.
    async fn run(&mut self, raw: &mut Raw, rounds: &[Round]) -> Result<(), TestCaseError> {
        for (number, round) in rounds.iter().enumerate() {
            self.now_ns = NOW_NS - i64::try_from(number % 3).unwrap();
            let node = number / 5 % 2;
            let mut rivals = Vec::new();
            let mut batches = Vec::new();
            for (pair, turn) in self.pairs.iter().zip(&round.turns) {
                if turn.rival.is_some() {
                    rivals.push(self.batch(1 - node, pair, Belief::Current, turn.rival.as_slice()));
                }
            }
            if !rivals.is_empty() {
                self.commit(1 - node, &rivals).await?;
            }
            if self.fence != round.fence {
                self.fence = round.fence;
                raw.run(&round.fence.statement(self.upper)).await;
            }
            for (pair, turn) in self.pairs.iter().zip(&round.turns) {
                batches.push(self.batch(node, pair, turn.belief, &turn.sent));
            }
            self.commit(node, &batches).await?;
            self.confirm(node, &round.confirmed).await?;
        }
        Ok(())
    }
}

/// Returns how many batches the caches have decided.
async fn compare(engine: Engine, rounds: &[Round], bug: Option<PlantedBug>) -> Result<u64, TestCaseError> {
    let fresh = Fresh::new(engine).await;
    let first = fresh.node().await;
    migrate_online(&first).await;
    first.close().await;
    let (stores, nodes): (Vec<Store>, Vec<Database>) = (0..2).map(|_| fresh.raw_node()).unzip();
    if let Some(bug) = bug {
        nodes.iter().for_each(|node| node.plant(bug));
    }
    let mut world = World::new(nodes);
    let result = world.run(&mut Raw::open(&fresh).await, rounds).await;
    for database in &world.nodes {
        database.close().await;
    }
    result.map(|()| stores.iter().map(Store::cached_batches).sum())
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(future)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn store_matches_the_model(rounds in rounds()) {
        block_on(compare(Engine::Sqlite, &rounds, None))?;
    }
}

/// The same histories in every run, so that the planted bugs show what the default run would find.
fn fixed_histories() -> impl Iterator<Item = Vec<Round>> {
    let config = ProptestConfig::default();
    let random = TestRng::deterministic_rng(config.rng_algorithm);
    let mut runner = TestRunner::new_with_rng(config, random);
    (0..5).map(move |_| mostly_messages().new_tree(&mut runner).unwrap().current())
}

#[test]
#[ignore = "needs a database server"]
fn cached_commits_match_the_model() {
    let run = |rounds: Vec<Round>| block_on(compare(Engine::Postgres, &rounds, None)).unwrap();
    let cached: u64 = fixed_histories().map(run).sum();
    assert!(cached >= 30, "only {cached} batches were decided on a cache");
}

fn assert_found(bug: PlantedBug) {
    let fails = |rounds: &[Round], bug| block_on(compare(Engine::Postgres, rounds, bug)).is_err();
    let found = fixed_histories().find(|rounds| fails(rounds, Some(bug)));
    let rounds = found.unwrap_or_else(|| panic!("the model missed {bug:?}"));
    assert!(!fails(&rounds, None), "the history also fails without the bug");
}

#[test]
#[ignore = "slow"]
fn full_commit_without_version_check_is_found() {
    assert_found(PlantedBug::SkipCondition("t.version = k.version"));
}

#[test]
#[ignore = "slow"]
fn full_commit_without_fence_check_is_found() {
    assert_found(PlantedBug::SkipCommitFence);
}

#[test]
#[ignore = "slow"]
fn full_cursor_update_without_condition_is_found() {
    assert_found(PlantedBug::SkipCondition("t.position = k.expected"));
}

#[test]
#[ignore = "slow"]
fn full_cursor_update_without_fence_check_is_found() {
    assert_found(PlantedBug::SkipCursorFence);
}

#[test]
#[ignore = "needs a database server"]
fn commit_that_trusts_a_cached_fence_is_found() {
    assert_found(PlantedBug::TrustCachedFence);
}
