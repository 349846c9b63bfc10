//! An account's profile as others see it.

use super::records::is_bot;
use tim_core::border::account::profile::{self as stored, Attested};
use tim_store::{ADDRESS_CREDENTIAL, Account};
use tim_wire::extension::message::BOT;
use tim_wire::extension::profile::{DEACTIVATED, DECLARED_NAME, DELETED, HANDLE, NAME_LOCKED};
use tim_wire::{Encoding, TimUserBean, WireStruct};

/// The keys of `extend` that only the server sets.
pub const SERVER_KEYS: [&str; 6] = [DELETED, DECLARED_NAME, BOT, HANDLE, NAME_LOCKED, DEACTIVATED];

/// Returns the stored profile with the account's creation time. The keys that only the server sets have their
/// true values. An unreadable profile counts as empty, so that it can be overwritten.
pub fn profile(account: &Account) -> TimUserBean {
    let stored = TimUserBean::decode_payload(&account.profile.clone().into(), Encoding::Thrift);
    let mut shown = stored.unwrap_or_default();
    shown.create_time = Some(account.created_ns);
    let attested = attested(account);
    let flag = |is_set: bool| is_set.then(|| "1".to_owned());
    for (key, value) in [
        (DELETED, None),
        (DECLARED_NAME, None),
        (BOT, flag(is_bot(account))),
        (HANDLE, attested.handle),
        (NAME_LOCKED, flag(attested.locked_name.is_some())),
        (DEACTIVATED, flag(attested.is_deactivated)),
    ] {
        match value {
            Some(value) => shown.extend.get_or_insert_default().insert(key.to_owned(), value),
            None => shown.extend.as_mut().and_then(|extend| extend.remove(key)),
        };
    }
    shown
}

/// Returns what a sign-on provider has stated about an account. An address has nothing, because another
/// cluster may have written its profile.
pub fn attested(account: &Account) -> Attested {
    if account.password_hash == ADDRESS_CREDENTIAL {
        Attested::default()
    } else {
        Attested::of(&account.profile)
    }
}

/// Returns the name under which a backend has declared an account. An address has none, as for [`attested`].
pub fn declared_name(account: &Account) -> Option<String> {
    stored::declared_name(&account.profile).filter(|_| account.password_hash != ADDRESS_CREDENTIAL)
}
