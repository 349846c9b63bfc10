//! Advances delivery cursors in batches. Each update is a compare-and-swap on the value that its session saw
//! last.

mod conditional;
mod positions;

use std::collections::HashMap;

use sea_orm::{DbErr, QueryResult};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, DeviceClass, Epoch, Seq, Slot};
use tim_core::placement;

use crate::sql::admit::Admitted;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::dsn::Engine;
use crate::sql::entity::{self, MEMBER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::projection::{Projection, Selected};
use crate::sql::queries::Query;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::ids::CursorId;
use crate::tables::owed::{self, Subject};
pub use positions::{SavedPositions, save_positions};

/// One cursor update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CursorAdvance {
    pub conversation: ConversationId,
    /// The expected epoch of its range.
    pub epoch: Epoch,
    pub account: AccountId,
    pub class: DeviceClass,
    /// The value that the caller saw. If the class has no row yet, its starting position.
    pub from: Seq,
    /// The new value. If it equals `from`, the row is only created, which fixes the class's starting
    /// position.
    pub to: Seq,
}

/// The result of one cursor update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Advanced {
    /// The cursor has the new value.
    Moved,
    /// The cursor had this value instead of the expected one, and is unchanged.
    Elsewhere(Seq),
}

/// The condition under which an existing cursor moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// It is at [`CursorAdvance::from`].
    Local,
    /// It is behind [`CursorAdvance::to`], which this data centre has confirmed.
    Foreign(DataCenterNumber),
}

impl Rule {
    fn allows(self, position: Seq, advance: &CursorAdvance) -> bool {
        match self {
            Self::Local => position == advance.from,
            Self::Foreign(_) => position <= advance.to,
        }
    }
}

/// Advances cursors. Returns one result each, in order. After [`StoreError::CommitInDoubt`], read the cursors
/// again.
pub async fn advance(
    database: &Database,
    advances: &[CursorAdvance],
) -> Result<Vec<Admitted<Advanced>>, StoreError> {
    let saved = database.transact(Access::Write, async |transaction| {
        positions::save_in(transaction, advances, &[]).await
    });
    Ok(saved.await?.cursors)
}

/// Applies the cursors that another data centre has confirmed.
pub(crate) async fn merge(
    database: &Database,
    advances: &[CursorAdvance],
    from: DataCenterNumber,
) -> Result<Vec<Admitted<Advanced>>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let rows = member_keys(transaction, advances);
            let is_moved = vec![false; advances.len()];
            write_in(transaction, advances, &rows, &is_moved, Rule::Foreign(from)).await
        })
        .await
}

/// Position and version of a member row.
type Held = (Seq, i64);

/// The key of a member row, in the order of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct MemberKey {
    slot: Slot,
    conversation: RowKey,
    account: RowKey,
    class: i8,
}

impl MemberKey {
    fn row(&self, position: Seq, version: i64) -> entity::Member {
        entity::Member {
            slot: RowSlot(self.slot),
            conversation: KeyedId(self.conversation),
            account: KeyedId(self.account),
            class: self.class.into(),
            position: position.0 as i64,
            version,
        }
    }
}

const HELD_COLUMNS: Projection<3> = Projection([
    Selected::Big("k.place"),
    Selected::Big("m.position"),
    Selected::Big("m.version"),
]);

/// Reads and writes the cursors, except those that the transaction has moved already.
async fn write_in(
    transaction: &mut Transaction,
    advances: &[CursorAdvance],
    rows: &[MemberKey],
    is_moved: &[bool],
    rule: Rule,
) -> Result<Vec<Admitted<Advanced>>, StoreError> {
    if advances.is_empty() {
        return Ok(Vec::new());
    }
    let uses: Vec<_> = slots_and_epochs(rows, advances).collect();
    let (admitted, [members]) = transaction
        .admit_and_read(&uses, Access::Write, |transaction, is_read| {
            [member_query(transaction, rows, |place| {
                is_read(place) && !is_moved[place]
            })]
        })
        .await?;
    let held = members_held(transaction, rows, &members);
    let mut held = held.map_err(|error| transaction.database.error(error))?;
    let mut writes: HashMap<MemberKey, Held> = HashMap::with_capacity(rows.len());
    let mut moved = Vec::new();
    let answers = admitted
        .into_iter()
        .enumerate()
        .map(|(place, admitted)| {
            admitted?;
            let advance = &advances[place];
            let key = rows[place];
            if is_moved[place] {
                moved.push(advance);
                return Ok(Advanced::Moved);
            }
            let version = match held.get(&key) {
                Some((position, _)) if !rule.allows(*position, advance) => {
                    return Ok(Advanced::Elsewhere(*position));
                }
                Some((position, _)) if *position == advance.to => return Ok(Advanced::Moved),
                Some((_, version)) => version + 1,
                None => 1,
            };
            held.insert(key, (advance.to, version));
            writes.insert(key, (advance.to, version));
            moved.push(advance);
            Ok(Advanced::Moved)
        })
        .collect();
    let writes = writes
        .into_iter()
        .map(|(key, (position, version))| key.row(position, version))
        .collect();
    transaction.upsert(writes).await?;
    owe_cursors(transaction, &moved, rule).await?;
    Ok(answers)
}

async fn owe_cursors(
    transaction: &mut Transaction,
    moved: &[&CursorAdvance],
    rule: Rule,
) -> Result<(), StoreError> {
    if transaction.database.topology().is_none() && !transaction.database.is_federated() {
        return Ok(());
    }
    let subject = |advance: &&CursorAdvance| {
        Subject::Cursor(CursorId {
            conversation: advance.conversation,
            account: advance.account.clone(),
            class: advance.class,
        })
    };
    let subjects: Vec<Subject> = moved.iter().map(subject).collect();
    let informed = match rule {
        Rule::Local => None,
        Rule::Foreign(from) => Some(from),
    };
    owed::mark_changed(transaction, &subjects, informed).await
}

fn member_keys(transaction: &Transaction, advances: &[CursorAdvance]) -> Vec<MemberKey> {
    let keys = transaction.database.keys();
    // A room's members confirm together, and a lookup is much cheaper than an HMAC.
    let mut conversations = HashMap::new();
    let key = |advance: &CursorAdvance| MemberKey {
        slot: placement::slot(&advance.conversation.0),
        conversation: *conversations
            .entry(advance.conversation)
            .or_insert_with(|| keys.conversation(&advance.conversation)),
        account: keys.account(&advance.account),
        class: advance.class.0,
    };
    advances.iter().map(key).collect()
}

fn slots_and_epochs(rows: &[MemberKey], advances: &[CursorAdvance]) -> impl Iterator<Item = (Slot, Epoch)> {
    rows.iter()
        .zip(advances)
        .map(|(key, advance)| (key.slot, advance.epoch))
}

/// Returns the query that locks and reads the selected member rows in key order.
fn member_query(
    transaction: &Transaction,
    rows: &[MemberKey],
    is_read: impl Fn(usize) -> bool,
) -> Option<Query> {
    let mut order: Vec<usize> = (0..rows.len()).filter(|place| is_read(*place)).collect();
    order.sort_unstable_by_key(|place| &rows[*place]);
    order.dedup_by_key(|place| &rows[*place]);
    let mut keys = KeyRows::new();
    for place in order {
        let row = &rows[place];
        keys.row()
            .number(place as i64)
            .number(i64::from(row.slot.0))
            .bytes(&row.conversation)
            .bytes(&row.account)
            .number(i64::from(row.class));
    }
    let engine = transaction.engine();
    let suffix = match engine {
        Engine::Sqlite => "",
        Engine::Postgres => " FOR UPDATE OF m",
        Engine::MySql => " FOR UPDATE",
    };
    let columns = [
        KeyColumn::Number("place"),
        KeyColumn::Number("slot"),
        KeyColumn::Bytes("conversation"),
        KeyColumn::Bytes("account"),
        KeyColumn::Number("class"),
    ];
    Query::over(keys, MEMBER.select(), || {
        format!(
            "SELECT {selected} FROM {keys} {join} tim_member m ON m.slot = k.slot \
             AND m.conversation = k.conversation AND m.account = k.account AND m.class = k.class{suffix}",
            selected = HELD_COLUMNS.list(engine),
            keys = key_rows(engine, &columns),
            join = join(engine),
        )
    })
}

/// Decodes the result of [`member_query`].
fn members_held(
    transaction: &Transaction,
    rows: &[MemberKey],
    found: &[QueryResult],
) -> Result<HashMap<MemberKey, Held>, DbErr> {
    let mut held = HashMap::with_capacity(rows.len());
    for [place, position, version] in HELD_COLUMNS.read(transaction.engine(), found)? {
        let key = rows[place.number::<usize>()?];
        held.insert(key, (Seq(position.number()?), version.number()?));
    }
    Ok(held)
}
