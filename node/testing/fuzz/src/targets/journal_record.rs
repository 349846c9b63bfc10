//! Decrypted rows of the change journal.

use tim_core::journal::Record;

use super::mutation::bounded;

pub(super) fn check(bytes: &[u8]) {
    let Some(record) = bounded(bytes.len(), || Record::decode(bytes)) else {
        return;
    };
    let mut again = Record::default();
    for row in record.encode() {
        again.append(Record::decode(&row).expect("its own row"));
    }
    assert_eq!(again, record);
}
