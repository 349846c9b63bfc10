//! Rows as PostgreSQL parameters: one binary array per column, so that one prepared statement takes any
//! number of rows.

use sea_orm::Value;
use sea_orm::sea_query::ArrayType;

use crate::sql::schema::{Column, Kind};
use crate::sql::statement::{Cell, Row};

fn types(kind: Kind) -> (&'static str, ArrayType) {
    match kind {
        Kind::Small => ("int2", ArrayType::SmallInt),
        Kind::Int => ("int4", ArrayType::Int),
        Kind::Big => ("int8", ArrayType::BigInt),
        Kind::Key | Kind::KeyOptional | Kind::Sealed | Kind::RowKey => ("bytea", ArrayType::Bytes),
    }
}

/// Returns a query that yields the rows, in order. It takes the parameters of [`values`].
///
/// The subqueries hide the arrays' lengths from the planner, which would otherwise replan every small batch.
pub(crate) fn select(columns: &[Column]) -> String {
    let list = |item: fn(&Column) -> String| columns.iter().map(item).collect::<Vec<_>>().join(", ");
    format!(
        "SELECT {} FROM unnest({}) AS j({})",
        list(|column| match column.kind {
            Kind::KeyOptional => format!("NULLIF(j.{0}, '') AS {0}", column.name),
            _ => format!("j.{}", column.name),
        }),
        list(|column| format!("(SELECT ?::{}[])", types(column.kind).0)),
        list(|column| column.name.to_owned()),
    )
}

/// Returns `None` for a cell that does not fit its column.
fn element(cell: Cell, kind: Kind) -> Option<Value> {
    Some(match (cell, kind) {
        (Cell::Number(number), Kind::Small) => i16::try_from(number).ok()?.into(),
        (Cell::Number(number), Kind::Int) => i32::try_from(number).ok()?.into(),
        (Cell::Number(number), Kind::Big) => number.into(),
        (Cell::Bytes(bytes), Kind::Key | Kind::KeyOptional | Kind::Sealed | Kind::RowKey) => bytes.into(),
        // The driver cannot send a null in an array. No key is empty.
        (Cell::Nothing, Kind::KeyOptional) => Vec::<u8>::new().into(),
        _ => return None,
    })
}

/// Returns one array per column. A column with a cell that does not fit is null, which a table's constraints
/// reject.
pub(crate) fn values(columns: &[Column], mut rows: Vec<Row>) -> Vec<Value> {
    let array = |(index, column): (usize, &Column)| {
        let take =
            |row: &mut Row| element(std::mem::replace(row.get_mut(index)?, Cell::Nothing), column.kind);
        let elements: Option<Vec<Value>> = rows.iter_mut().map(take).collect();
        Value::Array(types(column.kind).1, elements.map(Box::new))
    };
    columns.iter().enumerate().map(array).collect()
}
