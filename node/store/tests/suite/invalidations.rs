//! The change journal: every commit that changes a cached row records that row's invalidation.

use std::collections::BTreeSet;

use bytes::Bytes;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tim_core::conversation::{
    MemberState, Operation, RoomBody, RoomConfiguration, RoomMute, RoomOperation, SentMessages, Submission,
};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, DeviceClass, Seq};
use tim_core::journal::{DeliveryRecord, Invalidation, Kind, Recipients, Record, Target, member_key};
use tim_core::placement;
use tim_store::{
    CursorAdvance, DeletedId, Deletion, Keep, ListEntry, Listed, ListedConversation, Removal, Retention,
    append, cursor, erase, inbox, load, member_state, migration, retention, room, roster,
};

use crate::journal::{changes, follow};
use crate::member_state::{change, id, pin};
use crate::replication::site::{Site, now_ns};
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, Pair, on_every_engine, submission, whole};

on_every_engine!(every_change_invalidates_and_messages_only_invalidate_activity);

/// The index of an account.
type Who = usize;
const OWNER: Who = 0;
const GUEST: Who = 1;

/// The index of a conversation.
type Which = usize;
const DIRECT: Which = 0;
const ROOM: Which = 1;

#[derive(Debug, Clone, Copy)]
enum Step {
    Direct(Who, Operation),
    InRoom(Who, RoomOperation),
    /// An operation in the direct conversation and a room message, in one commit.
    Together(Operation),
    List(Who, Which),
    Pin(Who, Which),
    MergePin(Who, Which),
    /// Moves a cursor on from a position.
    Confirm(Which, u64),
    Trim,
    DetachFromChat,
    DetachFromRoom(Who),
    EraseEntries(Which),
    RemoveTraces(Which),
    HideHistory,
    RemoveListing(Who, Which),
    RemoveChat,
    FinishDeletion(Who),
}

const SETUP: [Step; 7] = [
    Step::List(OWNER, DIRECT),
    Step::List(OWNER, ROOM),
    Step::List(GUEST, ROOM),
    Step::Direct(OWNER, Operation::AddFriend),
    Step::Direct(GUEST, Operation::AddFriend),
    Step::InRoom(OWNER, RoomOperation::Create),
    Step::InRoom(OWNER, RoomOperation::Pull),
];

/// In this order, every step but [`Step::Confirm`] changes a cached row.
const STEPS: [Step; 33] = [
    Step::Direct(OWNER, Operation::Message),
    Step::Direct(GUEST, Operation::Application),
    Step::InRoom(GUEST, RoomOperation::Message),
    Step::InRoom(OWNER, RoomOperation::Application),
    Step::Confirm(DIRECT, 0),
    Step::Confirm(DIRECT, 1),
    Step::Confirm(ROOM, 0),
    Step::Pin(GUEST, DIRECT),
    Step::Pin(GUEST, ROOM),
    Step::MergePin(GUEST, DIRECT),
    Step::MergePin(OWNER, ROOM),
    Step::Together(Operation::RemoveFriend),
    Step::Direct(GUEST, Operation::BlockAccount),
    Step::InRoom(OWNER, RoomOperation::Configure),
    Step::InRoom(OWNER, RoomOperation::Kick),
    Step::InRoom(GUEST, RoomOperation::Join),
    Step::InRoom(OWNER, RoomOperation::Pull),
    Step::InRoom(GUEST, RoomOperation::Leave),
    Step::InRoom(OWNER, RoomOperation::Ban),
    Step::InRoom(OWNER, RoomOperation::Pull),
    Step::InRoom(OWNER, RoomOperation::Mute),
    Step::Trim,
    Step::DetachFromChat,
    Step::DetachFromRoom(GUEST),
    Step::EraseEntries(DIRECT),
    Step::EraseEntries(ROOM),
    Step::RemoveTraces(DIRECT),
    Step::RemoveTraces(ROOM),
    Step::HideHistory,
    Step::RemoveListing(GUEST, ROOM),
    Step::RemoveChat,
    Step::DetachFromRoom(OWNER),
    Step::FinishDeletion(OWNER),
];

/// Two accounts, their direct conversation and a room.
struct World<'a> {
    site: &'a Site,
    pair: Pair,
    room: Room,
}

impl World<'_> {
    fn account(&self, who: Who) -> &AccountId {
        [&self.pair.one, &self.pair.other][who]
    }

    fn conversation(&self, which: Which) -> ConversationId {
        [self.pair.id, self.room.conversation][which]
    }

    fn direct(&self, who: Who, operation: Operation) -> Submission {
        let sender = self.account(who);
        let peer = self.account(1 - who);
        submission(&self.pair, sender, peer, operation, b"text")
    }

    fn in_room(&self, who: Who, operation: RoomOperation) -> Submission {
        let configuration = RoomConfiguration {
            history_hidden: Some(true),
            ..RoomConfiguration::default()
        };
        let body = match operation {
            RoomOperation::Create => self.room.creation(),
            RoomOperation::Mute => RoomMute { until_ms: i64::MAX }.to_body(),
            RoomOperation::Configure => configuration.to_body(),
            _ => Bytes::from_static(b"text"),
        };
        let sender = self.account(who);
        let target = self.account(1 - who);
        self.room.submission(sender, target, operation, body)
    }

    /// Returns all that nodes cache, each value with the invalidations that apply to it.
    async fn observe(&self) -> Vec<(Vec<Invalidation>, String)> {
        let database = &self.site.database;
        let ids = [self.pair.id, self.room.conversation];
        let keys = ids.map(|id| (inbox::key(database, id), EPOCH));
        let mut values = Vec::new();
        for account in [&self.pair.one, &self.pair.other] {
            let list = inbox::list(database, EPOCH, account, None).await.unwrap();
            values.push((
                covering(Kind::Membership, account.as_bytes()),
                format!("{list:?}"),
            ));
            let summaries = inbox::summaries(database, account, &keys).await.unwrap();
            for (id, summary) in ids.iter().zip(summaries) {
                let mut invalidations = covering(Kind::Activity, &id.0);
                invalidations.push(member_invalidation(*id, account));
                values.push((invalidations, format!("{:?}", summary.unwrap())));
            }
        }
        let wanted = ids.map(|id| (id, EPOCH));
        let states = load::open_conversations(database, &wanted).await.unwrap();
        for (id, state) in ids.iter().zip(states) {
            let state = state.unwrap();
            let members = room::members(database, id, EPOCH).await.unwrap();
            let membership = (state.relations, state.room, members);
            values.push((covering(Kind::Membership, &id.0), format!("{membership:?}")));
        }
        values
    }

    async fn run(&self, step: Step) {
        let site = self.site;
        let database = &self.site.database;
        let guest = self.account(GUEST);
        match step {
            Step::Direct(who, operation) => drop(site.submit(vec![self.direct(who, operation)]).await),
            Step::InRoom(who, operation) => drop(site.submit(vec![self.in_room(who, operation)]).await),
            Step::Together(operation) => {
                let direct = site.batch(vec![self.direct(OWNER, operation)]).await;
                let message = self.in_room(OWNER, RoomOperation::Message);
                let batches = [direct, site.batch(vec![message]).await];
                append::commit(database, &batches, now_ns()).await.unwrap();
            }
            Step::List(who, which) => {
                let what = match which {
                    DIRECT => Listed::Direct(self.account(1 - who).clone()),
                    _ => Listed::Room(self.room.id.clone()),
                };
                let conversation = self.conversation(which);
                let entry = ListEntry {
                    account: self.account(who).clone(),
                    epoch: EPOCH,
                    listed: ListedConversation { conversation, what },
                };
                roster::list_conversations(database, &[entry]).await.unwrap();
            }
            Step::Pin(who, which) => {
                let id = id(self.conversation(which), self.account(who));
                change(site, vec![(id, pin(true))]).await;
            }
            Step::MergePin(who, which) => {
                let mut state = MemberState::default();
                state.pinned = state.pinned.with(true, now_ns() / 1_000_000);
                let states = vec![((id(self.conversation(which), self.account(who)), state), EPOCH)];
                let merged = member_state::merge(database, DataCenterNumber(2), &states);
                merged.await.unwrap().remove(0).unwrap();
            }
            Step::Confirm(which, from) => {
                let advance = CursorAdvance {
                    conversation: self.conversation(which),
                    epoch: EPOCH,
                    account: guest.clone(),
                    class: DeviceClass(1),
                    from: Seq(from),
                    to: Seq(from + 1),
                };
                cursor::advance(database, &[advance]).await.unwrap();
            }
            Step::Trim => {
                let keep = Keep {
                    age_ns: Some(1),
                    ..Keep::default()
                };
                let retention = Retention {
                    direct: keep,
                    room: keep,
                    system: keep,
                };
                retention::trim_page(database, &retention, None, now_ns())
                    .await
                    .unwrap();
            }
            Step::DetachFromChat => erase::detach_from_chat(database, EPOCH, &self.pair.id)
                .await
                .unwrap(),
            Step::DetachFromRoom(who) => {
                let account = self.account(who);
                let detached =
                    erase::detach_from_room(database, EPOCH, &self.room.id, account, now_ns(), false);
                detached.await.unwrap();
            }
            Step::EraseEntries(which) => {
                let deletion = Deletion {
                    account: guest.clone(),
                    begun_ms: 1,
                    sent: SentMessages::Erased,
                    foreign: false,
                    is_lost: false,
                };
                let id = self.conversation(which);
                let mut next = Some(Seq(0));
                while let Some(behind) = next {
                    let erased = erase::entries(database, EPOCH, &id, &deletion, behind);
                    next = erased.await.unwrap().next;
                }
            }
            Step::RemoveTraces(which) => {
                let id = self.conversation(which);
                erase::remove_traces(database, EPOCH, &id, guest).await.unwrap();
            }
            Step::HideHistory => erase::hide_history(database, EPOCH, &self.pair.id, guest)
                .await
                .unwrap(),
            Step::RemoveListing(who, which) => {
                let account = self.account(who);
                let id = self.conversation(which);
                erase::remove_listing(database, EPOCH, account, &id)
                    .await
                    .unwrap();
            }
            Step::RemoveChat => {
                while erase::remove_conversation(database, EPOCH, &self.pair.id)
                    .await
                    .unwrap()
                    == Removal::Some
                {}
            }
            Step::FinishDeletion(who) => {
                let finished = erase::finish_deletion(database, EPOCH, self.account(who), DeletedId::Free);
                finished.await.unwrap();
            }
        }
    }

    /// Returns the only invalidations that a frequent step may record. `None` allows any.
    fn allowed_invalidations(&self, step: Step) -> Option<Vec<Invalidation>> {
        let activity = |which| invalidation(Kind::Activity, &self.conversation(which).0);
        Some(match step {
            Step::Confirm(..) => Vec::new(),
            Step::Direct(_, Operation::Message | Operation::Application) => vec![activity(DIRECT)],
            Step::InRoom(_, RoomOperation::Message | RoomOperation::Application) => vec![activity(ROOM)],
            Step::Together(_) => vec![
                activity(DIRECT),
                activity(ROOM),
                invalidation(Kind::Membership, &self.pair.id.0),
            ],
            Step::List(who, _) => vec![invalidation(Kind::Membership, self.account(who).as_bytes())],
            Step::Pin(who, which) | Step::MergePin(who, which) => {
                vec![
                    activity(which),
                    member_invalidation(self.conversation(which), self.account(who)),
                ]
            }
            _ => return None,
        })
    }

    /// Returns the hashes of the room's members.
    async fn members(&self) -> BTreeSet<u64> {
        let rows = room::members(&self.site.database, &self.room.conversation, EPOCH)
            .await
            .unwrap();
        let members = rows.iter().filter(|row| row.standing.is_member());
        members
            .map(|row| placement::hash(row.account.as_bytes()))
            .collect()
    }
}

/// The first history has the order of [`STEPS`], and the others are shuffled.
async fn every_change_invalidates_and_messages_only_invalidate_activity(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::of(&fresh.raw_node().0, "d0", EPOCH, 1);
    migration::prepare(&site.database).await.unwrap();
    migration::create_fences(&site.database, &whole("d0"))
        .await
        .unwrap();
    let mut reader = follow(&site.database).await;
    for seed in 0..3 {
        let world = World {
            site: &site,
            pair: Pair::new(&format!("owner{seed}"), &format!("guest{seed}")),
            room: Room::named(&format!("room{seed}")),
        };
        let mut steps = STEPS.to_vec();
        if seed > 0 {
            steps.shuffle(&mut StdRng::seed_from_u64(seed));
        }
        let mut before = Box::pin(world.observe()).await;
        for step in SETUP.into_iter().chain(steps) {
            let members = world.members().await;
            Box::pin(world.run(step)).await;
            let after = Box::pin(world.observe()).await;
            let record = changes(&site.database, &mut reader).await;
            let invalidations = invalidations_of(&record);
            let context = format!("seed {seed}, {step:?}, {invalidations:?}");
            for ((wanted, old), (_, new)) in before.iter().zip(&after) {
                let is_covered = old == new
                    || wanted
                        .iter()
                        .any(|invalidation| invalidations.contains(invalidation));
                assert!(is_covered, "{context}: none of {wanted:?} for {old} -> {new}");
            }
            for moved in &members ^ &world.members().await {
                let names = |delivery: &DeliveryRecord| matches!(&delivery.recipients, Recipients::Accounts(all) if all.contains(&moved));
                assert!(
                    record.deliveries.iter().any(names),
                    "{context}: a member has no delivery record"
                );
            }
            if let Some(allowed) = world.allowed_invalidations(step) {
                assert!(
                    invalidations
                        .iter()
                        .all(|invalidation| allowed.contains(invalidation)),
                    "{context}"
                );
            }
            let may_change_nothing = seed > 0 || matches!(step, Step::Confirm(..));
            assert!(may_change_nothing || before != after, "{context}: no effect");
            before = after;
        }
    }
}

fn invalidation(kind: Kind, id: &[u8]) -> Invalidation {
    let target = Target::Key(placement::hash(id));
    Invalidation { kind, target }
}

/// Returns the invalidations of a record, with those that its delivery records imply.
fn invalidations_of(record: &Record) -> Vec<Invalidation> {
    let implied = record
        .deliveries
        .iter()
        .map(|delivery| invalidation(Kind::Activity, &delivery.conversation.0));
    implied.chain(record.invalidations.iter().copied()).collect()
}

/// Returns the invalidations that apply to an ID.
fn covering(kind: Kind, id: &[u8]) -> Vec<Invalidation> {
    let target = Target::Slot(placement::slot(id));
    vec![invalidation(kind, id), Invalidation { kind, target }]
}

fn member_invalidation(conversation: ConversationId, account: &AccountId) -> Invalidation {
    let key = member_key(
        placement::hash(&conversation.0),
        placement::hash(account.as_bytes()),
    );
    Invalidation {
        kind: Kind::Activity,
        target: Target::Key(key),
    }
}
