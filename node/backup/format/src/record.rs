//! The plaintext of a segment: records in the postcard encoding. The order of variants is part of the format.

use crate::{Error, Manifest};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const MALFORMED: Error = Error::Damaged("a record is malformed");
const INCOMPLETE_FILE: Error = Error::Damaged("an attachment does not have its declared size");

/// The value of one column.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cell {
    /// `NULL`.
    Null,
    /// An integer.
    Number(i64),
    /// A binary string.
    Bytes(Bytes),
}

/// One unit of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The next rows of a table. Format 2 has only this record.
    Rows {
        /// The table's code.
        table: i16,
        /// The rows, each with all columns.
        rows: Vec<Vec<Cell>>,
    },
    /// Begins the file of an attachment.
    File {
        /// The attachment's ID.
        id: [u8; 16],
        /// The total size of the `Content` records that follow.
        size: u64,
    },
    /// The next bytes of the file, as the attachment store holds them.
    Content(Bytes),
}

impl Record {
    /// Appends the record to a segment's plaintext.
    ///
    /// # Errors
    /// None in practice: a record is plain data.
    pub fn encode(&self, plain: &mut Vec<u8>) -> Result<(), Error> {
        postcard::to_io(self, plain).map(drop).map_err(|_| MALFORMED)
    }

    /// Decodes the record at the start of `plain`, and returns it with the rest.
    ///
    /// # Errors
    /// The record is malformed.
    pub fn decode(plain: &[u8]) -> Result<(Self, &[u8]), Error> {
        postcard::take_from_bytes(plain).map_err(|_| MALFORMED)
    }
}

/// Counts records, and checks that each file is complete before anything else follows.
#[derive(Debug, Default)]
pub struct Tally {
    /// The rows so far.
    pub rows: u64,
    /// The files so far.
    pub files: u64,
    /// The bytes that the current file still lacks.
    pub remaining: u64,
}

impl Tally {
    /// Counts the next record.
    ///
    /// # Errors
    /// A file is shorter or longer than declared.
    pub fn add(&mut self, record: &Record) -> Result<(), Error> {
        match record {
            Record::Content(bytes) => {
                self.remaining = (self.remaining.checked_sub(bytes.len() as u64)).ok_or(INCOMPLETE_FILE)?;
            }
            _ if self.remaining > 0 => return Err(INCOMPLETE_FILE),
            Record::Rows { rows, .. } => self.rows += rows.len() as u64,
            Record::File { size, .. } => {
                self.files += 1;
                self.remaining = *size;
            }
        }
        Ok(())
    }

    /// Checks the totals after the last record.
    ///
    /// # Errors
    /// They differ from the manifest's.
    pub fn finish(&self, manifest: &Manifest) -> Result<(), Error> {
        if (self.rows, self.files, self.remaining) == (manifest.rows, manifest.attachments, 0) {
            Ok(())
        } else {
            Err(Error::Damaged(
                "its records do not add up to the manifest's totals",
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_must_have_exactly_its_declared_size() {
        let file = || Record::File { id: [0; 16], size: 3 };
        let content = |size| Record::Content(vec![0; size].into());
        let manifest = Manifest {
            attachments: 1,
            ..Manifest::default()
        };
        for (records, is_valid) in [
            (vec![file(), content(1), content(2)], true),
            (vec![file(), content(2)], false),
            (vec![file(), content(4)], false),
            (vec![file(), file(), content(3)], false),
            (vec![content(3)], false),
            (vec![], false),
        ] {
            let mut tally = Tally::default();
            let added = records.iter().try_for_each(|record| tally.add(record));
            assert_eq!(
                added.and(tally.finish(&manifest)).is_ok(),
                is_valid,
                "{records:?}"
            );
        }
    }
}
