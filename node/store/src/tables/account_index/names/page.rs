//! Reads subjects with their names, within one range and with one statement.

use sea_orm::Value;
use tim_core::id::{Epoch, Slot};
use tim_core::placement::SLOT_COUNT;

use super::{Named, Source, Term};
use crate::sql::column::Sealed;
use crate::sql::contents::unless_damaged;
use crate::sql::dsn::Engine;
use crate::sql::entity::{ACCOUNT_INDEX, NAME_TERM};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::{param, params};
use crate::sql::store::Database;
use crate::tables::account_index::page::page_query;
use crate::tables::account_row::{self, AccountPosition};
use crate::tables::room;

const COLUMNS: &str = "d.slot, d.subject, \
     (SELECT i.version FROM tim_directory i WHERE i.slot = d.slot AND i.subject = d.subject), \
     (SELECT a.credential FROM tim_account a WHERE a.slot = d.slot AND a.account = d.subject), \
     (SELECT a.profile FROM tim_account a WHERE a.slot = d.slot AND a.account = d.subject), \
     (SELECT r.sealed FROM tim_room r WHERE r.slot = d.slot AND r.conversation = d.subject)";
const FOLLOWING: &str = "slot >= ? AND (slot > ? OR subject > ?)";

type Columns = (
    Slot,
    RowKey,
    Option<i64>,
    Option<Sealed>,
    Option<Sealed>,
    Option<Sealed>,
);

/// Returns the parameters of [`FOLLOWING`].
fn following(after: AccountPosition) -> Vec<Value> {
    params![after.slot, after.slot, after.key]
}

/// Keeps the planner from choosing the primary key, which has the same order within a term.
fn term_query(engine: Engine, term: Term, after: AccountPosition, limit: usize) -> (String, Vec<Value>) {
    let mut values = following(after);
    values.push(param(term.0));
    let rows = match engine {
        Engine::Sqlite => format!("INDEXED BY tim_name_term_order WHERE {FOLLOWING} AND term = ?"),
        Engine::MySql => format!("FORCE INDEX (tim_name_term_order) WHERE {FOLLOWING} AND term = ?"),
        Engine::Postgres => {
            values[0] = term.0.into();
            "WHERE (term, slot, subject) > (?, ?, ?) AND term <= ?".to_owned()
        }
    };
    let text =
        format!("SELECT {COLUMNS} FROM tim_name_term d {rows} ORDER BY term, slot, subject LIMIT {limit}");
    (text, values)
}

/// Returns up to `limit` subjects that follow `after` in its range, and the end of that range.
pub async fn list_in_range(
    database: &Database,
    epoch: Epoch,
    source: Source<'_>,
    after: AccountPosition,
    limit: usize,
) -> Result<(Vec<Named>, Slot), StoreError> {
    let (table, query) = match source {
        Source::All => {
            let text = format!(
                "SELECT {COLUMNS} FROM tim_directory d WHERE {FOLLOWING} ORDER BY slot, subject LIMIT {limit}"
            );
            (&ACCOUNT_INDEX, (text, following(after)))
        }
        Source::List(filter) => (
            &ACCOUNT_INDEX,
            page_query(database, COLUMNS, filter, after, limit),
        ),
        Source::Term(term) => (&NAME_TERM, term_query(database.engine(), term, after, limit)),
    };
    let summary = table.select();
    let (text, values) = &query;
    database
        .read(async |transaction| {
            let range = transaction
                .admit_range(after.slot, Slot(SLOT_COUNT), epoch)
                .await?;
            let rows: Vec<Columns> = transaction.query(summary, text, values.clone()).await?;
            Ok((decode_named(database, rows, range.until)?, range.until))
        })
        .await
}

fn decode_named(database: &Database, rows: Vec<Columns>, until: Slot) -> Result<Vec<Named>, StoreError> {
    let mut page = Vec::with_capacity(rows.len());
    for (slot, key, version, credential, profile, room) in rows {
        if slot >= until {
            break;
        }
        let account = match credential.zip(profile) {
            Some((credential, profile)) => {
                account_row::decode_with_profile(database, &key, credential, profile)?
            }
            None => None,
        };
        let room = match room {
            Some(sealed) => unless_damaged(room::decode(database, &key, sealed))?,
            None => None,
        };
        page.push(Named {
            position: AccountPosition { slot, key },
            account,
            room: room.filter(|room| !room.cancelled),
            version,
        });
    }
    Ok(page)
}
