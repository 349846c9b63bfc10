//! Rows as the CSV and JSON readers produce them.

use crate::error::Error;

/// Maximum number of columns.
pub(crate) const COLUMNS_MAX: usize = 1_000;

/// Unquoted spellings of a missing value.
const NULLS: [&str; 9] = [
    "NULL", "null", "\\N", "(null)", "(NULL)", "<null>", "[NULL]", "NaN", "<NA>",
];

/// One value.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cell {
    pub(crate) text: String,
    /// A quoted CSV field or a JSON string, which is neither trimmed nor a spelling of NULL.
    pub(crate) is_quoted: bool,
    /// Spaces were trimmed, although the header has no padding.
    pub(crate) is_trimmed: bool,
}

impl Cell {
    /// Returns the text, unless it is empty or a spelling of NULL.
    pub(crate) fn value(&self) -> Option<&str> {
        let is_null = self.text.is_empty() || (!self.is_quoted && NULLS.contains(&self.text.as_str()));
        (!is_null).then_some(&self.text)
    }
}

pub(crate) struct Row {
    /// The line on which it starts.
    pub(crate) line: u64,
    /// The values by column. Those at the end may be absent.
    pub(crate) cells: Result<Vec<Cell>, String>,
}

pub(crate) trait Rows: Send {
    fn next_row(&mut self) -> Result<Option<Row>, Error>;

    /// Returns the names of the columns so far. A JSON object may add some.
    fn columns(&self) -> &[String];

    /// Returns the line that has been reached.
    fn line(&self) -> u64;

    /// Describes the lines so far that were skipped although they have text.
    fn note(&self) -> Option<String> {
        None
    }
}

pub(crate) fn too_many_columns(line: u64) -> Error {
    Error::syntax(
        line,
        format!("more than {COLUMNS_MAX} columns; export only those to import"),
    )
}
