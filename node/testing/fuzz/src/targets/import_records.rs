//! The JSON Lines of a bulk import. The command line encodes every record again, so the server must read the
//! same one.

use std::io::Cursor;
use tim_import_format::{Lines, Record};

pub(super) fn check(input: &[u8]) {
    for item in Lines::new(Box::new(Cursor::new(input.to_vec()))).map_while(Result::ok) {
        match item.record {
            Ok(record) => assert_eq!(Record::from_line(&record.to_line()), Ok(Some(record))),
            Err(cause) => assert!(!cause.is_empty()),
        }
    }
}
