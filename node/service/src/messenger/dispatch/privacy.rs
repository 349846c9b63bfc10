//! Validates the requests for encryption keys and account deletion.

use super::{OPS, chat, invalid, required, room};
use crate::accounts::Asker;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use crate::tim;
use bytes::Bytes;
use tim_core::account_keys::{KeysUpdate, RECORD_BYTES_MAX, VAULT_BYTES_MAX};
use tim_core::conversation::{
    Grants, MAX_BOX_BYTES, MAX_BOXES, MAX_HEADER_BYTES, MAX_MEMBER_LIST_BYTES, MAX_SESSION_BYTES, MemberList,
};
use tim_core::id::AccountId;
use tim_wire::IdScheme;
use tim_wire::extension::{TimRequest, TimResponse, op};

/// The most accounts in a `records` request.
const ACCOUNTS_MAX: usize = 256;
/// The most sessions in a `grants` request.
const SESSIONS_MAX: usize = 100;

impl Service {
    /// Runs a request for encryption keys. Any other op is unknown.
    pub(super) async fn key_request(
        &self,
        principal: &Principal,
        request: &TimRequest,
        bytes_max: usize,
    ) -> Result<TimResponse, Error> {
        self.require_privacy()?;
        let (ids, account) = (&self.runtime.ids, &principal.account);
        let mut response = TimResponse::default();
        match request.op.as_str() {
            op::KEYS => response = self.own_keys(account).await?,
            op::PUT_KEYS => response.token = Some(self.put_keys(account, &keys_update(request)?).await?),
            op::RECORDS => response = self.key_records(&accounts(ids, request)?, bytes_max).await?,
            op::ENCRYPT => self.encrypt(principal, &chat(ids, request)?).await?,
            op::CONVERSATION_KEYS => response = self.conversation_keys(account, &chat(ids, request)?).await?,
            op::PUT_MEMBER_LIST => {
                let (room, list) = (room(ids, request)?, member_list(request)?);
                self.put_member_list(principal, room, &list, epoch(request)?)
                    .await?;
            }
            op::PUT_GRANTS => {
                let (chat, grants) = (chat(ids, request)?, grants(ids, account, request)?);
                self.put_grants(principal, &chat, &grants, epoch(request)?)
                    .await?;
            }
            op::GRANTS => {
                let (chat, sessions) = (chat(ids, request)?, sessions(ids, request)?);
                response = self.grants(account, &chat, &sessions, bytes_max).await?;
            }
            _ => return Err(invalid("op", &format!("unknown; valid: {}", OPS.join(", ")))),
        }
        Ok(response)
    }

    /// Runs a `deleteAccount` request. After sending the response, the adapter must close the account's sessions with
    /// [`crate::accounts::blocks::tell_deleted`].
    #[crate::boxed]
    pub async fn delete_account(
        &self,
        principal: &Principal,
        asker: Asker,
        request: &TimRequest,
    ) -> Result<TimResponse, Error> {
        self.require_privacy()?;
        let (name, password) = (
            request.name.as_deref(),
            required(request.password.as_deref(), "password")?,
        );
        self.accounts.delete_own(principal, asker, name, password).await?;
        Ok(TimResponse {
            id: Some(request.id),
            ..TimResponse::default()
        })
    }
}

fn keys_update(request: &TimRequest) -> Result<KeysUpdate, Error> {
    Ok(KeysUpdate {
        token: request.token.clone().filter(|token| !token.is_empty()),
        record: bytes(request.record.as_ref(), "record", RECORD_BYTES_MAX)?,
        vault: bytes(request.vault.as_ref(), "vault", VAULT_BYTES_MAX)?,
        rekey: request.rekey.unwrap_or(false),
    })
}

fn accounts(ids: &IdScheme, request: &TimRequest) -> Result<Vec<AccountId>, Error> {
    let accounts = items(request.accounts.as_deref(), "accounts", ACCOUNTS_MAX)?.iter();
    accounts
        .map(|account| tim::account(ids, Some(account), "request.accounts"))
        .collect()
}

fn member_list(request: &TimRequest) -> Result<MemberList, Error> {
    Ok(MemberList {
        version: required(request.version, "version")?,
        list: bytes(request.member_list.as_ref(), "memberList", MAX_MEMBER_LIST_BYTES)?,
    })
}

fn grants(ids: &IdScheme, sender: &AccountId, request: &TimRequest) -> Result<Grants, Error> {
    let mut boxes = Vec::new();
    for one in items(request.boxes.as_deref(), "boxes", MAX_BOXES)? {
        let account = tim::account(ids, Some(&one.account), "request.boxes.account")?;
        boxes.push((account, bytes(Some(&one.data), "boxes.data", MAX_BOX_BYTES)?));
    }
    Ok(Grants {
        sender: sender.clone(),
        session: session(required(request.session.as_deref(), "session")?, "session")?,
        header: bytes(request.header.as_ref(), "header", MAX_HEADER_BYTES)?,
        boxes,
    })
}

fn sessions(ids: &IdScheme, request: &TimRequest) -> Result<Vec<(AccountId, String)>, Error> {
    let mut sessions = Vec::new();
    for name in items(request.sessions.as_deref(), "sessions", SESSIONS_MAX)? {
        let sender = tim::account(ids, Some(&name.sender), "request.sessions.sender")?;
        sessions.push((sender, session(&name.session, "sessions.session")?));
    }
    Ok(sessions)
}

fn epoch(request: &TimRequest) -> Result<u64, Error> {
    let epoch = required(request.epoch.as_deref(), "epoch")?.parse();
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
    match (1..=max).contains(&length) {
        true => Ok(()),
        false => Err(invalid(field, &format!("{length} {unit}; must be 1 to {max}"))),
    }
}
