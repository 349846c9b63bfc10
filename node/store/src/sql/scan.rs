//! Reads a table in the order in which it is stored, a bounded batch at a time.
//!
//! PostgreSQL stores rows in order of arrival, so a scan goes through its pages. On the other engines, and
//! for a table that an administrator has partitioned, it follows the primary key.
//!
//! A row that nobody writes during a scan is returned exactly once. An update moves a row to any page, so
//! unless the scan has one snapshot, it may miss such a row or return it again. If the whole table is
//! rewritten, the scan starts over.

use sea_orm::Value;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::rows::{Behind, MAX_PIECE_BYTES, SlotRange, condition, encrypted_length};
use crate::sql::schema::Table;
use crate::sql::statement::Row;
use crate::sql::transaction::Transaction;

/// Most pages in one batch: 2 MiB.
pub(crate) const MAX_PAGES: u32 = 256;

/// Identifies the server's data directory, which its standbys share. A dump that is restored elsewhere can
/// get the same object IDs.
const SERVER: &str = "(SELECT system_identifier FROM pg_catalog.pg_control_system())";
/// Replaces [`SERVER`] for a user who may not read it. A scan then starts over after each restart.
const SERVER_START: &str = "extract(epoch FROM pg_postmaster_start_time())";

/// The rows that a scan reads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scan {
    pub(crate) table: &'static Table,
    pub(crate) range: SlotRange,
    /// Pages per batch on PostgreSQL.
    pub(crate) pages: u32,
}

impl Scan {
    pub(crate) fn new(table: &'static Table, range: SlotRange) -> Self {
        Self {
            table,
            range,
            pages: MAX_PAGES,
        }
    }

    /// Returns the condition for the rows in `[from, until)`. `IS TRUE` keeps the planner off the primary
    /// key.
    fn between(self, from: Address, until: Address) -> (String, Vec<Value>) {
        let text = "ctid >= ?::text::tid AND ctid < ?::text::tid AND (slot >= ? AND slot < ?) IS TRUE";
        let mut values = vec![from.value(), until.value()];
        values.extend(self.range.values());
        (text.to_owned(), values)
    }
}

/// A `ctid`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Address {
    page: u32,
    item: u16,
}

impl Address {
    fn value(self) -> Value {
        format!("({},{})", self.page, self.item).into()
    }

    fn parse(text: &str) -> Option<Self> {
        let (page, item) = text.trim_matches(['(', ')']).split_once(',')?;
        Some(Self {
            page: page.parse().ok()?,
            item: item.parse().ok()?,
        })
    }
}

/// A position in the file of a PostgreSQL table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InFile {
    /// A hash that changes when the table is rewritten.
    file: i64,
    /// Whether that hash includes [`SERVER`].
    knows_server: bool,
    next: Address,
    /// The number of pages when the scan began, so that writers cannot keep it from ending.
    end: u32,
}

/// Where a scan continues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Position {
    #[default]
    Start,
    /// After this primary key. The scan stays in key order on every engine.
    Key(Row),
    Page(InFile),
}

impl Position {
    /// Returns the columns `slot` and `row_key` of a checkpoint. A page has an odd length, which no key has,
    /// so a release that only knows keys starts the table again.
    pub(crate) fn to_columns(&self, table: &Table) -> (i32, Vec<u8>) {
        match self {
            Self::Start => (0, Vec::new()),
            Self::Key(key) => (key[0].as_number() as i32, table.row_key(key)),
            Self::Page(at) => {
                let mut bytes = at.file.to_be_bytes().to_vec();
                bytes.extend(at.next.page.to_be_bytes());
                bytes.extend(at.next.item.to_be_bytes());
                bytes.extend(at.end.to_be_bytes());
                bytes.push(at.knows_server.into());
                (0, bytes)
            }
        }
    }

    pub(crate) fn from_columns(table: &Table, slot: i32, bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::Start);
        }
        if bytes.len().is_multiple_of(2) {
            return table.parse_key(slot.into(), bytes).map(Self::Key);
        }
        let (file, rest) = bytes.split_first_chunk()?;
        let (page, rest) = rest.split_first_chunk()?;
        let (item, rest) = rest.split_first_chunk()?;
        let (end, rest) = rest.split_first_chunk()?;
        let at = InFile {
            file: i64::from_be_bytes(*file),
            knows_server: rest == [1],
            next: Address {
                page: u32::from_be_bytes(*page),
                item: u16::from_be_bytes(*item),
            },
            end: u32::from_be_bytes(*end),
        };
        (rest.len() == 1).then_some(Self::Page(at))
    }

    /// Returns at most 64 bytes.
    pub(crate) fn encode(&self, table: &Table) -> Vec<u8> {
        let (slot, key) = self.to_columns(table);
        [slot.to_be_bytes().as_slice(), &key].concat()
    }

    pub(crate) fn decode(table: &Table, bytes: &[u8]) -> Option<Self> {
        let (slot, key) = bytes.split_first_chunk()?;
        Self::from_columns(table, i32::from_be_bytes(*slot), key)
    }

    /// Returns where a scan in key order continues.
    pub(crate) fn behind(&self) -> Behind {
        match self {
            Self::Key(key) => Behind(Some(key.clone())),
            Self::Start | Self::Page(_) => Behind(None),
        }
    }
}

/// The pages of one batch. It is valid until its transaction ends, whose lock prevents a rewrite of the
/// table.
#[derive(Debug, Default)]
pub(crate) struct Span {
    /// Selects the batch in SQL, if `rows` is above 0.
    pub(crate) condition: String,
    pub(crate) values: Vec<Value>,
    pub(crate) rows: u64,
    /// `None` at the end of the table.
    pub(crate) next: Option<Position>,
    /// The table was rewritten, so `next` is its start.
    pub(crate) restarted: bool,
}

/// One batch. It may be empty before the end.
#[derive(Debug)]
pub(crate) struct Scanned {
    pub(crate) rows: Vec<Row>,
    /// `None` at the end of the table.
    pub(crate) next: Option<Position>,
    /// The table was rewritten, so the rows of earlier batches come again.
    pub(crate) restarted: bool,
}

/// Returns the SQL expression for [`InFile::file`].
fn file_hash(table: &Table, knows_server: bool) -> String {
    let server = if knows_server { SERVER } else { SERVER_START };
    let name = table.name;
    format!("hashtextextended(concat({server}, '/', pg_relation_filepath('{name}')), 0)")
}

impl Transaction {
    /// Reads the batch at a position.
    #[tim_macros::boxed]
    pub(crate) async fn scan(&self, scan: Scan, position: &Position) -> Result<Scanned, StoreError> {
        let table = scan.table;
        let Some(span) = self.page_span(scan, position).await? else {
            let piece = self.read_piece(table, scan.range, &position.behind()).await?;
            return Ok(Scanned {
                next: piece.continuation(table).0.map(Position::Key),
                rows: piece.rows,
                restarted: matches!(position, Position::Page(_)),
            });
        };
        let mut rows = Vec::new();
        if span.rows > 0 {
            let columns = table.column_list();
            let name = table.name;
            let text = format!("SELECT {columns} FROM {name} WHERE {}", span.condition);
            let found = self.rows(table.select(), &text, span.values).await?;
            rows = self.database.decode_rows(table, &found)?;
        }
        Ok(Scanned {
            rows,
            next: span.next,
            restarted: span.restarted,
        })
    }

    /// Reads up to `limit` primary keys in key order, on every engine. Unlike [`Self::scan`], it misses no
    /// row that is updated meanwhile. PostgreSQL reads only the index for the pages that a vacuum has marked
    /// as visible to all.
    #[tim_macros::boxed]
    pub(crate) async fn scan_keys(
        &self,
        scan: Scan,
        position: &Position,
        limit: usize,
    ) -> Result<Scanned, StoreError> {
        let table = scan.table;
        let key = scan.table.key_list();
        let (condition, values) = condition(self.engine(), table, scan.range, &position.behind());
        let text = format!(
            "SELECT {key} FROM {} WHERE {condition} ORDER BY {key} LIMIT {limit}",
            table.name
        );
        let rows = self.read_keys(table, &text, values).await?;
        Ok(Scanned {
            next: rows.get(limit - 1).cloned().map(Position::Key),
            rows,
            restarted: matches!(position, Position::Page(_)),
        })
    }

    /// Delimits the batch at a position. Returns `None` if the table is scanned in key order.
    #[tim_macros::boxed]
    pub(crate) async fn page_span(
        &self,
        scan: Scan,
        position: &Position,
    ) -> Result<Option<Span>, StoreError> {
        if self.is_unlocked {
            return Err(self.needs_transaction());
        }
        let at = match (self.engine(), position) {
            (Engine::Postgres, Position::Start) => self.start_of_file(scan.table).await?,
            (Engine::Postgres, Position::Page(at)) => Some(*at),
            _ => None,
        };
        match at {
            None => Ok(None),
            Some(at) if at.end == 0 => Ok(Some(Span::default())),
            Some(at) => self.span_at(scan, at).await.map(Some),
        }
    }

    /// Returns `None` unless all rows are in one ordinary file.
    async fn start_of_file(&self, table: &'static Table) -> Result<Option<InFile>, StoreError> {
        let name = table.name;
        // Naming the table in `FROM` locks it, so that its size and its hash belong to the same file.
        let text = format!(
            "SELECT pg_relation_size(oid) / current_setting('block_size')::int, \
             has_function_privilege('pg_catalog.pg_control_system()', 'EXECUTE') \
             FROM pg_catalog.pg_class WHERE oid = '{name}'::regclass AND relkind = 'r' AND NOT relhassubclass \
             AND relam = (SELECT oid FROM pg_catalog.pg_am WHERE amname = 'heap') \
             AND NOT EXISTS (SELECT FROM {name} WHERE false)"
        );
        let found: Option<(u64, bool)> = self.first(table.select(), &text, Vec::new()).await?;
        let Some((pages, knows_server)) = found else {
            return Ok(None);
        };
        let mut file = None;
        if pages > 0 {
            let text = format!("SELECT {}", file_hash(table, knows_server));
            file = self.first(table.select(), &text, Vec::new()).await?;
        }
        Ok(Some(InFile {
            file: file.unwrap_or(0),
            knows_server,
            next: Address::default(),
            end: u32::try_from(pages).unwrap_or(u32::MAX),
        }))
    }

    async fn span_at(&self, scan: Scan, at: InFile) -> Result<Span, StoreError> {
        let table = scan.table;
        let name = scan.table.name;
        let mut until = Address {
            page: at.next.page.saturating_add(scan.pages).min(at.end),
            item: 0,
        };
        let length = encrypted_length(table).unwrap_or_else(|| "0".to_owned());
        let (condition, values) = scan.between(at.next, until);
        let text = format!(
            "SELECT {}, COUNT(*), COALESCE(SUM({length}), 0) FROM {name} WHERE {condition}",
            file_hash(table, at.knows_server)
        );
        let found: Option<(i64, u64, u64)> = self.first(table.select(), &text, values.clone()).await?;
        let Some((_, mut rows, bytes)) = found.filter(|(file, ..)| *file == at.file) else {
            return Ok(Span {
                next: Some(Position::Start),
                restarted: true,
                ..Span::default()
            });
        };
        // Large values are stored outside the pages.
        if bytes > MAX_PIECE_BYTES {
            let text = format!(
                "SELECT ctid::text AS address, earlier FROM (SELECT ctid, COUNT(*) OVER w - 1 AS earlier, \
                 SUM({length}) OVER w AS bytes FROM {name} WHERE {condition} WINDOW w AS (ORDER BY ctid)) sized \
                 WHERE earlier > 0 AND bytes > {MAX_PIECE_BYTES} ORDER BY earlier LIMIT 1"
            );
            if let Some((address, earlier)) =
                self.first::<(String, u64)>(table.select(), &text, values).await?
            {
                until = Address::parse(&address).unwrap_or(until);
                rows = earlier;
            }
        }
        let (condition, values) = scan.between(at.next, until);
        Ok(Span {
            condition,
            values,
            rows,
            next: (until.page < at.end).then_some(Position::Page(InFile { next: until, ..at })),
            restarted: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::entity::MOVING;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn page_round_trips_and_is_never_taken_for_a_key(file: i64, knows_server: bool, page: u32, item: u16, end: u32) {
            let position = Position::Page(InFile { file, knows_server, next: Address { page, item }, end });
            for table in MOVING {
                prop_assert_eq!(Position::decode(table, &position.encode(table)), Some(position.clone()));
                prop_assert_eq!(table.parse_key(0, &position.to_columns(table).1), None);
            }
        }
    }
}
