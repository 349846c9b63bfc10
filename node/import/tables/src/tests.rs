mod dates;
mod dialects;
mod flags;
mod forms;
mod refusals;

use crate::{Options, from_bytes};
use tim_import_format::{Account, Id, Record};

const HASH: &str = "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$aGFzaGhhc2hoYXNoaGFzaA";
const BCRYPT: &str = "$2b$04$abcdefghijklmnopqrstuuabcdefghijklmnopqrstuvwxyz01234";

/// Returns the records, or the first error with its place. `BCRYPT` in the text stands for a hash.
fn read_with(text: &str, options: &Options) -> Result<Vec<Record>, String> {
    let table = from_bytes(text.replace("BCRYPT", BCRYPT).as_bytes(), options);
    let items = table.map_err(|error| error.to_string())?;
    items
        .map(|item| item.record.map_err(|reason| format!("{}: {reason}", item.place)))
        .collect()
}

fn read(text: &str) -> Result<Vec<Record>, String> {
    read_with(text, &Options::default())
}

fn account(record: Record) -> Account {
    match record {
        Record::Account(account) => *account,
        other => panic!("{other:?}"),
    }
}

fn accounts(text: &str) -> Vec<Account> {
    read(text).unwrap().into_iter().map(account).collect()
}

fn named(name: &str) -> Id {
    Id::Name {
        name: name.to_owned(),
        domain: String::new(),
    }
}
