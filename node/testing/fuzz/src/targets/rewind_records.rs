//! The stored records of rewinds. Copies must merge in any order, whatever they hold.

use tim_core::rewind::Ledger;

use super::mutation::bounded;

pub(super) fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let ledger = bounded(text.len(), || Ledger::parse(&text));
    assert_eq!(Ledger::parse(&ledger.to_string()), ledger);
    let mut merged = Ledger::default();
    for line in text.split_inclusive('\n').rev() {
        merged.merge(Ledger::parse(line).records());
    }
    assert_eq!(merged, ledger);
    for record in ledger.records() {
        let epoch = record.rewind.epoch;
        assert!(ledger.floor(&record.database).epoch() >= epoch);
        assert!(record.confirms_at(u32::MAX).is_none_or(|time| time > epoch));
    }
}
