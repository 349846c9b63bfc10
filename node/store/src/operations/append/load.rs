//! The reads and locks of a group commit.

use std::collections::{BTreeSet, HashMap, HashSet};

use sea_orm::{DbErr, QueryResult};
use tim_core::conversation::{
    Annotations, ConversationState, Entry, KnownEntry, KnownEvent, MemberCursor, Operation, RoomMember,
    UnlistedReaction, concerned,
};
use tim_core::id::{AccountId, ContentHash, DeviceClass, Mid, Seq, Version};
use tim_federation::presented_accounts;

use super::Prepared;
use super::events::{event_query, known_events};
use crate::sql::admit::{Admitted, BY_CONVERSATION};
use crate::sql::column::Sealed;
use crate::sql::damage::Damage;
use crate::sql::dsn::Engine;
use crate::sql::entity::{CONVERSATION, MEMBER, MESSAGE, REPLICA};
use crate::sql::entry::{SizedEntry, StoredEntry};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Form, SIZED_COLUMNS, SMALL_BYTES};
use crate::sql::projection::{Projection, Selected};
use crate::sql::queries::Query;
use crate::sql::read;
use crate::sql::schema::{ENCRYPTED, REPLICATED, SIGNED};
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::transaction::Transaction;
use crate::tables::{annotation, key_epoch, message, replica, room};

const STATE_COLUMNS: Projection<5> = Projection([
    Selected::Big("k.place"),
    Selected::Big("c.head"),
    Selected::Big("c.version"),
    Selected::Big("c.last_timestamp_ns"),
    Selected::Small("c.relations"),
]);

const CURSOR_COLUMNS: Projection<4> = Projection([
    Selected::Big("k.place"),
    Selected::Key("m.account"),
    Selected::Small("m.class"),
    Selected::Big("m.position"),
]);

/// Later commits report no cursors. A session takes only a cursor of 0 from a commit, which saves it a read
/// in a conversation that has begun since its login.
const NEW_VERSION_MAX: Version = Version(8);

/// Values by the index of their conversation in the call.
type ByPlace<T> = HashMap<usize, T>;

/// Returns the values of one conversation.
pub(super) fn at<T>(values: &ByPlace<Vec<T>>, place: usize) -> &[T] {
    values.get(&place).map_or(&[], Vec::as_slice)
}

/// A message that may be erased or annotated.
pub(super) struct Target {
    pub(super) known: KnownEntry,
    pub(super) form: Form,
    /// The entry without its body.
    pub(super) tombstone: Entry,
    /// The whole entry if it is small. A batch of small submissions can name hundreds of large ones.
    pub(super) small: Option<Entry>,
    /// Its stored annotations, with the version of their row.
    pub(super) annotations: Option<(Annotations, i64)>,
    pub(super) has_damaged_annotations: bool,
    /// See [`annotation::AnnotationRow::separate`].
    pub(super) separate: Vec<UnlistedReaction>,
}

impl Target {
    pub(super) fn annotated(&self) -> Option<(Seq, Annotations)> {
        let (annotations, _) = self.annotations.as_ref()?;
        Some((self.known.seq, annotations.clone()))
    }
}

/// The rows that every group commit reads.
#[derive(Default)]
pub(super) struct Loaded {
    /// Whether the fence admits each conversation.
    pub(super) admitted: Vec<Admitted<()>>,
    /// The conversations that have a row.
    pub(super) states: ByPlace<ConversationState>,
    /// The stored entries that submissions may duplicate.
    pub(super) known: ByPlace<Vec<KnownEntry>>,
    /// The cursors of the accounts that submissions name.
    pub(super) cursors: ByPlace<Vec<MemberCursor>>,
    /// The conversations that are flagged as replicated.
    pub(super) replicated: HashSet<usize>,
    /// The versions of their replicas.
    pub(super) replica_versions: ByPlace<i64>,
    /// The conversations that are flagged as signed.
    pub(super) signed: HashSet<usize>,
    /// The conversations that are flagged as encrypted.
    encrypted: Vec<usize>,
    /// The stored events that submissions look up.
    pub(super) events: ByPlace<Vec<KnownEvent>>,
    /// The rows of [`Prepared::named_members`].
    members: Vec<(usize, RoomMember)>,
}

impl Prepared<'_> {
    fn is_of_room(&self) -> bool {
        let mut submissions = self.batch.submissions.iter();
        submissions.any(|one| matches!(one.operation, Operation::Room(_)))
    }

    /// Returns the accounts whose member rows are needed whatever is stored.
    fn named_members(&self) -> BTreeSet<AccountId> {
        self.batch
            .submissions
            .iter()
            .flat_map(|one| concerned(one))
            .collect()
    }
}

impl Loaded {
    /// Returns the entries that a conversation's submissions may erase or annotate.
    fn erasure_targets(&self, one: &Prepared<'_>, place: usize) -> BTreeSet<Seq> {
        let submissions = &one.batch.submissions;
        let mids: BTreeSet<Mid> = submissions
            .iter()
            .filter_map(|one| one.operation.target())
            .collect();
        let events = at(&self.events, place)
            .iter()
            .filter(|known| mids.contains(&known.event.mid));
        let mut targets: BTreeSet<Seq> = events.map(|known| known.content).collect();
        targets.extend(mids.iter().filter_map(|mid| mid.as_seq()));
        // An event of this batch can turn out to be the twin of a stored message.
        let mut arriving = submissions.iter().filter_map(|submission| submission.event());
        if arriving.any(|(event, _)| mids.contains(&event.mid)) {
            targets.extend(at(&self.known, place).iter().map(|known| known.seq));
        }
        targets
    }
}

/// Takes the fences, locks the conversation rows in key order, and reads the rows that nearly every decision
/// needs.
pub(super) async fn load(
    transaction: &mut Transaction,
    prepared: &[Prepared<'_>],
    replicates: bool,
) -> Result<Loaded, StoreError> {
    let uses: Vec<_> = prepared.iter().map(|one| (one.slot, one.batch.epoch)).collect();
    let (admitted, [heads, by_key, by_id, cursors, replicas, events, rooms, members]) = transaction
        .admit_and_read(&uses, Access::Write, |transaction, is_read| {
            let (by_key, by_id) = known_queries(transaction, prepared, is_read);
            // The first query takes the locks, under which the others read.
            let heads = conversation_query(transaction, prepared, is_read);
            let cursors = cursor_query(transaction, prepared, is_read);
            let may_have_events = |place: usize| {
                // A claim has no submission that would show a signed conversation, whose row must keep its
                // flags.
                let may_be_signed = prepared[place].is_signed || prepared[place].batch.is_claim();
                (replicates || may_be_signed) && is_read(place)
            };
            let places = (0..prepared.len()).filter(|place| may_have_events(*place));
            let replicas = replica::query(transaction, conversation_keys(prepared, places));
            let events = event_query(transaction, prepared, &may_have_events);
            let places = (0..prepared.len()).filter(|place| is_read(*place));
            let named = places.clone().map(|at| (at, prepared[at].named_members()));
            let members = named_member_query(transaction, prepared, named);
            let rooms = places.filter(|place| prepared[*place].is_of_room());
            let rooms = room::query(transaction, conversation_keys(prepared, rooms));
            [heads, by_key, by_id, cursors, replicas, events, rooms, members]
        })
        .await?;
    let known: Vec<QueryResult> = by_key.into_iter().chain(by_id).collect();
    let known = known_entries(transaction, prepared, &known).await?;
    let mut loaded = Loaded {
        admitted,
        known,
        cursors: decode_cursors(transaction, prepared, &cursors)
            .map_err(|error| transaction.database.error(error))?,
        events: known_events(transaction, &events)?,
        members: room::members_found(transaction, &members, |place| prepared[place].conversation)?,
        ..Loaded::default()
    };
    load_states(transaction, prepared, [&heads, &rooms], &mut loaded).await?;
    for row in &replicas {
        let (place, sealed, version): (usize, Sealed, i64) = transaction.database.decode(row)?;
        if let Some(state) = loaded.states.get_mut(&place) {
            let conversation = &prepared[place].conversation;
            let stored = replica::decode(&transaction.database, conversation, sealed, version)?;
            state.replica = Some(stored.replica.into());
            loaded.replica_versions.insert(place, stored.version);
        }
    }
    if replicates
        && !loaded
            .replicated
            .iter()
            .all(|place| loaded.replica_versions.contains_key(place))
    {
        return Err(transaction.database.damaged(REPLICA.name));
    }
    Ok(loaded)
}

fn conversation_query(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    is_read: &dyn Fn(usize) -> bool,
) -> Option<Query> {
    let mut order: Vec<usize> = (0..prepared.len()).filter(|place| is_read(*place)).collect();
    order.sort_unstable_by_key(|place| (prepared[*place].slot, prepared[*place].conversation));
    let engine = transaction.engine();
    // Servers lock in the order of the key rows.
    let suffix = match engine {
        Engine::Sqlite => "",
        Engine::Postgres => " FOR UPDATE OF c",
        Engine::MySql => " FOR UPDATE",
    };
    let keys = conversation_keys(prepared, order);
    Query::over(keys, CONVERSATION.select(), || {
        format!(
            "SELECT {columns} FROM {keys} \
             {join} tim_conversation c ON c.slot = k.slot AND c.conversation = k.conversation{suffix}",
            columns = STATE_COLUMNS.list(engine),
            keys = key_rows(engine, &BY_CONVERSATION),
            join = join(engine),
        )
    })
}

/// Conversations without a row are left out.
async fn load_states(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    [rows, room_rows]: [&[QueryResult]; 2],
    loaded: &mut Loaded,
) -> Result<(), StoreError> {
    let mut rooms =
        read_states(transaction, rows, loaded).map_err(|error| transaction.database.error(error))?;
    let key_at = |place: usize| prepared[place].conversation;
    let mut found = room::found(transaction, room_rows, key_at)?;
    // A claim has no submission that would show a room.
    rooms.retain(|place| !prepared[*place].is_of_room());
    found.extend(room::find_by(transaction, conversation_keys(prepared, rooms), key_at).await?);
    for (place, room) in found {
        if let Some(state) = loaded.states.get_mut(&place) {
            state.room = Some(room.into());
        }
    }
    let key_of = |place: &usize| (prepared[*place].slot, prepared[*place].conversation);
    let encrypted: Vec<_> = loaded.encrypted.iter().map(key_of).collect();
    let epochs = key_epoch::read(transaction, &encrypted).await?;
    for (place, epoch) in loaded.encrypted.iter().zip(epochs) {
        if let Some(state) = loaded.states.get_mut(place) {
            state.key_epoch = epoch;
        }
    }
    Ok(())
}

/// Decodes conversation rows. Returns the indexes of the rooms among them.
fn read_states(
    transaction: &Transaction,
    rows: &[QueryResult],
    loaded: &mut Loaded,
) -> Result<Vec<usize>, DbErr> {
    let rows = STATE_COLUMNS.read(transaction.engine(), rows)?;
    loaded.states.reserve(rows.len());
    let mut rooms = Vec::new();
    for [place, head, version, last_timestamp_ns, relations] in rows {
        let place = place.number()?;
        let relations: i16 = relations.number()?;
        if relations & REPLICATED != 0 {
            loaded.replicated.insert(place);
        }
        if relations & SIGNED != 0 {
            loaded.signed.insert(place);
        }
        if relations & ENCRYPTED != 0 {
            loaded.encrypted.push(place);
        }
        let relations = read::decode_relations(relations)?;
        if relations.is_none() {
            rooms.push(place);
        }
        let state = ConversationState {
            head: Seq(head.number()?),
            version: Version(version.number()?),
            last_timestamp_ns: last_timestamp_ns.number()?,
            relations: relations.unwrap_or_default(),
            room: None,
            replica: None,
            key_epoch: 0,
            is_archived_without_room: false,
        };
        loaded.states.insert(place, state);
    }
    Ok(rooms)
}

/// Loads the member rows of the accounts that the submissions concern.
pub(super) async fn members_of(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    loaded: &Loaded,
) -> Result<ByPlace<Vec<RoomMember>>, StoreError> {
    let further = loaded.states.iter().map(|(&place, state)| {
        let submissions = prepared[place].batch.submissions.iter();
        let in_room = submissions.filter(|_| state.room.is_some());
        let mut accounts = BTreeSet::from_iter(in_room.flat_map(|one| presented_accounts(one)));
        let posted = at(&loaded.known, place).iter();
        let posted = posted.filter(|known| known.content_hash == ContentHash::ANY);
        accounts.extend(posted.map(|known| known.sender.clone()));
        (place, &accounts - &prepared[place].named_members())
    });
    let query = named_member_query(transaction, prepared, further);
    let rows = transaction.rows_found(query).await?;
    let found = room::members_found(transaction, &rows, |place| prepared[place].conversation)?;
    let mut members: ByPlace<Vec<RoomMember>> = HashMap::new();
    for (place, member) in loaded.members.iter().cloned().chain(found) {
        // A conversation without a row is not locked, so another writer may have created it since.
        if loaded.states.contains_key(&place) {
            members.entry(place).or_default().push(member);
        }
    }
    Ok(members)
}

fn named_member_query(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    wanted: impl Iterator<Item = (usize, BTreeSet<AccountId>)>,
) -> Option<Query> {
    let mut keys = KeyRows::new();
    for (place, accounts) in wanted {
        for account in accounts {
            keys.row()
                .number(place as i64)
                .number(i64::from(prepared[place].slot.0))
                .bytes(&prepared[place].conversation)
                .bytes(&transaction.database.keys().account(&account));
        }
    }
    room::member_rows(transaction, keys)
}

/// Returns the queries for stored duplicates of the submissions: by message key, and by client key for those
/// that have one.
fn known_queries(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    is_read: &dyn Fn(usize) -> bool,
) -> (Option<Query>, Option<Query>) {
    let mut by_message = KeyRows::new();
    let mut by_client = KeyRows::new();
    for (place, one) in prepared.iter().enumerate().filter(|(place, _)| is_read(*place)) {
        for (submission, message) in one.batch.submissions.iter().zip(&one.messages) {
            let (keys, wanted) = match &message.client_key {
                Some(client) => (&mut by_client, client),
                None => (&mut by_message, &submission.key.0),
            };
            for wanted in [wanted].into_iter().chain(&message.id_key) {
                keys.row()
                    .number(place as i64)
                    .bytes(&one.conversation)
                    .bytes(wanted);
            }
        }
    }
    (
        entries_by(transaction, "m.message", by_message),
        entries_by(transaction, "m.client_key", by_client),
    )
}

/// Omits the slot, so that the planner can use only the index on `column` (see
/// [`crate::sql::entity::MESSAGE`]).
pub(super) fn entries_by(transaction: &Transaction, column: &'static str, keys: KeyRows) -> Option<Query> {
    let engine = transaction.engine();
    let columns = [
        KeyColumn::Number("place"),
        KeyColumn::Bytes("conversation"),
        KeyColumn::Bytes("wanted"),
    ];
    Query::over(keys, MESSAGE.select(), || {
        let messages = message::entry_by(engine, column);
        format!(
            "SELECT k.place, {SIZED_COLUMNS} FROM {keys} {join} {messages}",
            keys = key_rows(engine, &columns),
            join = join(engine),
        )
    })
}

/// Decodes the rows of [`entries_by`]. Large entries are read one at a time.
pub(super) async fn known_entries(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    rows: &[QueryResult],
) -> Result<ByPlace<Vec<KnownEntry>>, StoreError> {
    let mut known: ByPlace<Vec<KnownEntry>> = HashMap::new();
    for row in rows {
        let (place, sized): (usize, SizedEntry) = transaction.database.decode(row)?;
        if at(&known, place).iter().any(|entry| entry.seq == sized.seq) {
            continue;
        }
        let one = &prepared[place];
        if let Some(stored) = transaction.stored_entry(&one.batch.conversation, sized).await? {
            let (mut entry, _) = transaction.database.known_entry(&one.conversation, stored)?;
            // Otherwise small retries could each keep, and return, an edit of 8 MiB.
            let retries = one.batch.submissions.iter().filter(|retry| {
                retry.sender == entry.sender
                    && (retry.key == entry.key
                        || retry.client_id.is_some() && retry.client_id == entry.client_id)
            });
            let bytes_max = SMALL_BYTES + retries.map(|retry| retry.body.len()).max().unwrap_or(0);
            entry.body.take_if(|body| body.len() > bytes_max);
            known.entry(place).or_default().push(entry);
        }
    }
    Ok(known)
}

/// Reads the messages that submissions erase or annotate. Without such submissions it runs no statement.
pub(super) async fn targets_of(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    loaded: &Loaded,
) -> Result<ByPlace<Vec<Target>>, StoreError> {
    let mut wanted = Vec::new();
    for place in (0..prepared.len()).filter(|place| loaded.states.contains_key(place)) {
        let targets = loaded.erasure_targets(&prepared[place], place);
        wanted.extend(targets.into_iter().map(|seq| (place, seq)));
    }
    let mut targets: ByPlace<Vec<Target>> = HashMap::new();
    for (place, target) in targets_at(transaction, prepared, &wanted).await? {
        targets.entry(place).or_default().push(target);
    }
    Ok(targets)
}

/// Reads entries with their annotations, by the index of their conversation and their `seq`.
pub(super) async fn targets_at(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    wanted: &[(usize, Seq)],
) -> Result<Vec<(usize, Target)>, StoreError> {
    let position =
        |(place, seq): &(usize, Seq)| ((prepared[*place].slot, prepared[*place].conversation), *seq);
    let positions = Vec::from_iter(wanted.iter().map(position));
    let mut targets = Vec::with_capacity(wanted.len());
    for ((place, _), found) in wanted
        .iter()
        .zip(log::annotated_at(transaction, &positions).await?)
    {
        let one = &prepared[*place];
        if let Some((sized, form, annotations)) = found
            && let Some(stored) = transaction.stored_entry(&one.batch.conversation, sized).await?
        {
            let mut damage = Damage::default();
            let target = decode_target(
                transaction,
                &one.conversation,
                (stored, form),
                annotations,
                &mut damage,
            )?;
            targets.extend(target.map(|target| (*place, target)));
            damage.report(&transaction.database, (one.slot, one.conversation));
        }
    }
    Ok(targets)
}

/// A damaged message counts as a missing one, so that only the submission that names it is refused. Damaged
/// annotations count as empty, so that their message can still be revoked.
fn decode_target(
    transaction: &Transaction,
    conversation: &RowKey,
    (stored, form): (StoredEntry, Form),
    annotations: Option<(Sealed, i64)>,
    damage: &mut Damage,
) -> Result<Option<Target>, StoreError> {
    let Some((mut known, entry)) = damage.pass(transaction.database.known_entry(conversation, stored))?
    else {
        return Ok(None);
    };
    known.body = None;
    let mut has_damaged_annotations = false;
    let annotations = match annotations {
        Some((sealed, version)) => {
            let opened = annotation::decrypt(&transaction.database, conversation, known.seq, sealed);
            let opened = damage.pass(opened)?;
            has_damaged_annotations = opened.is_none();
            Some((opened.unwrap_or_default(), version))
        }
        None => None,
    };
    Ok(Some(Target {
        known,
        form,
        tombstone: entry.erased(),
        small: (entry.body.len() <= SMALL_BYTES).then_some(entry),
        annotations,
        has_damaged_annotations,
        separate: Vec::new(),
    }))
}

/// Returns the query for the cursors in new direct conversations. Rooms are skipped, because they may have
/// any number of cursors.
fn cursor_query(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    is_read: &dyn Fn(usize) -> bool,
) -> Option<Query> {
    let is_wanted = |one: &Prepared<'_>| one.batch.expected_version <= NEW_VERSION_MAX && !one.is_of_room();
    let of_two = (0..prepared.len()).filter(|place| is_read(*place) && is_wanted(&prepared[*place]));
    let engine = transaction.engine();
    let keys = conversation_keys(prepared, of_two);
    Query::over(keys, MEMBER.select(), || {
        format!(
            "SELECT {columns} FROM {keys} {join} tim_member m \
             ON m.slot = k.slot AND m.conversation = k.conversation",
            columns = CURSOR_COLUMNS.list(engine),
            keys = key_rows(engine, &BY_CONVERSATION),
            join = join(engine),
        )
    })
}

fn decode_cursors(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    rows: &[QueryResult],
) -> Result<ByPlace<Vec<MemberCursor>>, DbErr> {
    let mut names: ByPlace<Vec<(RowKey, &AccountId)>> = HashMap::with_capacity(prepared.len());
    let mut cursors: ByPlace<Vec<MemberCursor>> = HashMap::with_capacity(prepared.len());
    for [place, account, class, position] in CURSOR_COLUMNS.read(transaction.engine(), rows)? {
        let place: usize = place.number()?;
        let Some(one) = prepared.get(place) else { continue };
        let names = names.entry(place).or_insert_with(|| names_in(transaction, one));
        let Some((_, account)) = names.iter().find(|(key, _)| *key == account.key()) else {
            continue;
        };
        cursors.entry(place).or_default().push(MemberCursor {
            account: AccountId::clone(account),
            class: DeviceClass(class.number()?),
            cursor: Seq(position.number()?),
        });
    }
    Ok(cursors)
}

/// Maps row keys to the accounts that the submissions name. Rows hold only the keys.
fn names_in<'a>(transaction: &Transaction, one: &Prepared<'a>) -> Vec<(RowKey, &'a AccountId)> {
    let mut names = Vec::new();
    for submission in &one.batch.submissions {
        for account in [&submission.sender, &submission.peer] {
            if !names.iter().any(|(_, known)| *known == account) {
                names.push((transaction.database.keys().account(account), account));
            }
        }
    }
    names
}

/// Returns key rows of [`BY_CONVERSATION`], in the given order.
fn conversation_keys(prepared: &[Prepared<'_>], places: impl IntoIterator<Item = usize>) -> KeyRows {
    let mut keys = KeyRows::new();
    for place in places {
        let one = &prepared[place];
        keys.row()
            .number(place as i64)
            .number(i64::from(one.slot.0))
            .bytes(&one.conversation);
    }
    keys
}
