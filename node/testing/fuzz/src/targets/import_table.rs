//! Exported tables: a file that opens is read to its end, in order and in bounded memory.

use super::mutation::bounded;
use tim_import_tables::{Options, from_bytes, is_json_lines};

pub(super) fn check(bytes: &[u8]) {
    bounded(bytes.len(), || {
        let _ = is_json_lines(bytes);
        let mut previous = 1;
        for item in from_bytes(bytes, &Options::default()).into_iter().flatten() {
            let line: usize = item.place.strip_prefix("line ").unwrap().parse().unwrap();
            assert!((previous..=bytes.len()).contains(&line), "{item:?}");
            previous = line;
            let stopped = |reason: &String| reason.starts_with("the rest of the file");
            assert!(!item.record.as_ref().is_err_and(stopped), "{item:?}");
        }
    });
}
