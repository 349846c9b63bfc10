//! Validates the fields of the requests for encryption keys.

use crate::error::Error;
use crate::fields::{Fields, invalid, required};
use crate::tim;
use bytes::Bytes;
use tim_core::account_keys::{DISPLACED_MAX, KeysUpdate, RECORD_BYTES_MAX, VAULT_BYTES_MAX};
use tim_core::conversation::{
    Grants, MAX_BOX_BYTES, MAX_BOXES, MAX_HEADER_BYTES, MAX_MEMBER_LIST_BYTES, MAX_SESSION_BYTES, MemberList,
};
use tim_core::id::AccountId;

/// The most accounts in a `records` request.
const ACCOUNTS_MAX: usize = 256;
/// The most sessions in a `grants` request.
const SESSIONS_MAX: usize = 100;

pub(super) fn keys_update(fields: &Fields<'_>) -> Result<KeysUpdate, Error> {
    Ok(KeysUpdate {
        token: fields.token.clone().filter(|token| !token.is_empty()),
        record: bytes(fields.record.as_ref(), "record", RECORD_BYTES_MAX)?,
        vault: bytes(fields.vault.as_ref(), "vault", VAULT_BYTES_MAX)?,
        rekey: fields.rekey.unwrap_or(false),
        merged: match fields.merged.as_deref() {
            None | Some([]) => Vec::new(),
            merged => items(merged, "merged", DISPLACED_MAX)?.to_vec(),
        },
    })
}

pub(super) fn accounts(fields: &Fields<'_>) -> Result<Vec<AccountId>, Error> {
    let accounts = items(fields.accounts.as_deref(), "accounts", ACCOUNTS_MAX)?.iter();
    accounts
        .map(|account| tim::account(fields.ids, Some(account), "request.accounts"))
        .collect()
}

pub(super) fn member_list(fields: &Fields<'_>) -> Result<MemberList, Error> {
    Ok(MemberList {
        version: required(fields.version, "version")?,
        list: bytes(fields.member_list.as_ref(), "memberList", MAX_MEMBER_LIST_BYTES)?,
    })
}

pub(super) fn grants(fields: &Fields<'_>) -> Result<Grants, Error> {
    let mut boxes = Vec::new();
    for one in items(fields.boxes.as_deref(), "boxes", MAX_BOXES)? {
        let account = tim::account(fields.ids, Some(&one.account), "request.boxes.account")?;
        boxes.push((account, bytes(Some(&one.data), "boxes.data", MAX_BOX_BYTES)?));
    }
    Ok(Grants {
        sender: fields.caller.clone(),
        session: session(required(fields.session.as_deref(), "session")?, "session")?,
        header: bytes(fields.header.as_ref(), "header", MAX_HEADER_BYTES)?,
        boxes,
    })
}

pub(super) fn sessions(fields: &Fields<'_>) -> Result<Vec<(AccountId, String)>, Error> {
    let mut sessions = Vec::new();
    for name in items(fields.sessions.as_deref(), "sessions", SESSIONS_MAX)? {
        let sender = tim::account(fields.ids, Some(&name.sender), "request.sessions.sender")?;
        sessions.push((sender, session(&name.session, "sessions.session")?));
    }
    Ok(sessions)
}

pub(super) fn epoch(fields: &Fields<'_>) -> Result<u64, Error> {
    let epoch = required(fields.epoch.as_deref(), "epoch")?.parse();
    epoch.map_err(|_| invalid("epoch", "not a key epoch; use the value from conversationKeys"))
}

fn session(id: &str, field: &str) -> Result<String, Error> {
    check_length(id.len(), "bytes", field, MAX_SESSION_BYTES).map(|()| id.to_owned())
}

fn bytes(value: Option<&Bytes>, field: &str, max: usize) -> Result<Bytes, Error> {
    let value = required(value, field)?;
    check_length(value.len(), "bytes", field, max).map(|()| value.clone())
}

fn items<'a, T>(value: Option<&'a [T]>, field: &str, max: usize) -> Result<&'a [T], Error> {
    let value = required(value, field)?;
    check_length(value.len(), "items", field, max).map(|()| value)
}

fn check_length(length: usize, unit: &str, field: &str, max: usize) -> Result<(), Error> {
    if (1..=max).contains(&length) {
        Ok(())
    } else {
        Err(invalid(field, &format!("{length} {unit}; must be 1 to {max}")))
    }
}
