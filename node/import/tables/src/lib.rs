//! Reads accounts and relations from CSV and JSON exports. `docs/reference/import.md` lists the accepted
//! forms.
//!
//! Opening a table reads the whole file, to check its syntax and to settle what only a whole column shows,
//! such as the order of day and month. Iterating reads it again. Only one row is in memory at a time.

mod csv;
mod error;
mod header;
mod identifier;
mod json;
mod layout;
mod options;
mod record;
mod row;
mod survey;
mod text;
mod time;
mod words;

pub use error::{ENCODING_REMEDY, Error};
pub use json::is_json_lines;
pub use options::{DateOrder, Kind, Options};

use layout::Layout;
use row::Rows;
use std::path::Path;
use text::{Input, Source};
use tim_import_format::Item;

/// The records of one file, in its order.
pub struct Table {
    /// `None` after an error that ends the file.
    rows: Option<Box<dyn Rows>>,
    layout: Layout,
}

/// Opens a CSV or JSON file. This blocks while it reads the whole file.
///
/// # Errors
/// The file is unreadable, empty, malformed or in another encoding, or its columns are ambiguous. An error in
/// a single row is returned as that row's [`Item`] instead.
pub fn open(path: &Path, options: &Options) -> Result<Table, Error> {
    if !std::fs::metadata(path)?.is_file() {
        return Err(Error::NotAFile);
    }
    Table::new(Source::File(path.to_owned()), options)
}

/// Like [`open`], for the content of a file.
///
/// # Errors
/// As for [`open`].
pub fn from_bytes(bytes: &[u8], options: &Options) -> Result<Table, Error> {
    Table::new(Source::Bytes(bytes.into()), options)
}

fn rows(input: &Input) -> Result<Box<dyn Rows>, Error> {
    Ok(match json::Reader::open(input)? {
        Some(reader) => Box::new(reader),
        None => Box::new(csv::Reader::open(input)?),
    })
}

impl Table {
    fn new(source: Source, options: &Options) -> Result<Self, Error> {
        let input = Input {
            source,
            encoding: options.encoding,
        };
        let mut first_pass = rows(&input)?;
        let columns = survey::columns(&mut *first_pass)?;
        let notes = Vec::from_iter(first_pass.note());
        Ok(Self {
            layout: Layout::new(&columns, options, notes)?,
            rows: Some(rows(&input)?),
        })
    }

    /// Returns the kind of the file's records.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.layout.kind
    }

    /// Returns the names of the columns that are not imported.
    #[must_use]
    pub fn ignored_columns(&self) -> &[String] {
        &self.layout.ignored
    }

    /// Returns the assumptions that the user should see, such as skipped lines.
    #[must_use]
    pub fn notes(&self) -> &[String] {
        &self.layout.notes
    }
}

impl std::fmt::Debug for Table {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Table({})", self.kind())
    }
}

impl Iterator for Table {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        let rows = self.rows.as_mut()?;
        let (line, record) = match rows.next_row().transpose()? {
            Ok(row) => {
                let record = row.cells.and_then(|cells| record::read(&self.layout, &cells));
                (row.line, record)
            }
            // The file has changed or become unreadable since it was opened.
            Err(error) => {
                let line = rows.line();
                self.rows = None;
                (line, Err(format!("the rest of the file was not read: {error}")))
            }
        };
        let place = format!("line {line}");
        Some(Item { place, record })
    }
}

#[cfg(test)]
mod tests;
