//! End-to-end encryption: the key directory, and the keys of conversations. Nodes store key material without
//! parsing it.

mod input;

use super::operation::{Declaration, Handler, Reply, declare};
use crate::accounts::rekey::rekey;
use crate::chat::Chat;
use crate::draft::Draft;
use crate::error::Error;
use crate::listing::list_own;
use crate::network::Part;
use crate::policy::{
    BotsToo, Carries, Exclusive, Fetchable, NoBots, NoContent, NoFetch, NoSuchRoom, WritePath,
};
use crate::principal::Principal;
use crate::service::Service;
use bytes::Bytes;
use futures::future::{OptionFuture, join};
use std::collections::{BTreeMap, BTreeSet};
use tim_core::account_keys::KeysUpdate;
use tim_core::conversation::{Grants, MemberList, Operation, Refusal, RoomBody, RoomOperation, Standing};
use tim_core::id::{AccountId, ContentHash, RoomId};
use tim_node_runtime::databases::Databases;
use tim_store::PutKeys;
use tim_wire::extension::{TimGrant, TimKeyRecord, TimResponse, op};
use tim_wire::{Encoding, WireStruct};

/// An upper bound for the bytes of a response around its records and grants.
const RESPONSE_OVERHEAD_BYTES: usize = 96;

pub(super) enum Request {
    /// With a token, it selects displaced keys.
    Keys(Option<String>),
    PutKeys(KeysUpdate),
    Records(Vec<AccountId>),
    Encrypt(Chat),
    ConversationKeys(Chat),
    PutMemberList {
        room: RoomId,
        list: MemberList,
        epoch: u64,
    },
    PutGrants {
        chat: Chat,
        grants: Grants,
        epoch: u64,
    },
    Grants(Chat, Vec<(AccountId, String)>),
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::KEYS, Exclusive, NoBots, Fetchable, NoSuchRoom, NoContent)
            .decode(|fields| Ok(Self::Keys(fields.token.clone().filter(|token| !token.is_empty())))),
        declare(
            op::PUT_KEYS,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::KeyRecord),
        )
        .decode(|fields| input::keys_update(fields).map(Self::PutKeys)),
        declare(op::RECORDS, Exclusive, NoBots, Fetchable, NoSuchRoom, NoContent)
            .decode(|fields| input::accounts(fields).map(Self::Records)),
        declare(op::ENCRYPT, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent)
            .decode(|fields| fields.chat().map(Self::Encrypt)),
        // The SDKs of bots check with it that a conversation is not encrypted.
        declare(
            op::CONVERSATION_KEYS,
            Exclusive,
            BotsToo,
            Fetchable,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| fields.chat().map(Self::ConversationKeys)),
        declare(
            op::PUT_MEMBER_LIST,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::MemberList),
        )
        .decode(|fields| {
            let room = fields.room()?;
            let list = input::member_list(fields)?;
            let epoch = input::epoch(fields)?;
            Ok(Self::PutMemberList { room, list, epoch })
        }),
        declare(
            op::PUT_GRANTS,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Grants),
        )
        .decode(|fields| {
            let chat = fields.chat()?;
            let grants = input::grants(fields)?;
            let epoch = input::epoch(fields)?;
            Ok(Self::PutGrants { chat, grants, epoch })
        }),
        declare(op::GRANTS, Exclusive, NoBots, Fetchable, NoSuchRoom, NoContent)
            .decode(|fields| Ok(Self::Grants(fields.chat()?, input::sessions(fields)?))),
    ];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let account = &principal.account;
        let mut response = TimResponse::default();
        match self {
            Self::Keys(token) => response = own_keys(&service.runtime.databases, account, token).await?,
            Self::PutKeys(update) => {
                response.token = Some(service.put_keys(account, &update).await?);
                service
                    .events
                    .notify_keys_change(account, principal.session)
                    .await;
            }
            Self::Records(accounts) => {
                let accounts = service.access.accounts_for(account, accounts).await?;
                response = service.key_records(&accounts, bytes_max).await?;
            }
            Self::Encrypt(chat) => service.encrypt(principal, &chat).await?,
            Self::ConversationKeys(chat) => response = service.conversation_keys(account, &chat).await?,
            Self::PutMemberList { room, list, epoch } => {
                let target = (room, account.clone());
                let body = (list.to_body(), ContentHash::default());
                let draft = Draft::in_room(principal, target, RoomOperation::MemberList, body);
                service.commit_keys(draft, epoch).await?;
            }
            Self::PutGrants { chat, grants, epoch } => {
                let operations = (Operation::Grants, RoomOperation::Grants);
                let draft = service.key_draft(principal, &chat, operations, grants.to_body());
                service.commit_keys(draft.await?, epoch).await?;
            }
            Self::Grants(chat, mut sessions) => {
                let senders = sessions.iter().map(|(sender, _)| sender.clone()).collect();
                let senders = service.access.accounts_for(account, senders).await?;
                sessions.retain(|(sender, _)| senders.contains(sender));
                response = service.grants(account, &chat, &sessions, bytes_max).await?
            }
        }
        Ok(response)
    }
}

impl Service {
    /// Stores the caller's keys and returns their token, once every conversation that needs a new key epoch
    /// has one.
    async fn put_keys(&self, account: &AccountId, update: &KeysUpdate) -> Result<String, Error> {
        // An account with keys may have encrypted conversations, and an address needs keys.
        if let Err(refusal) = self.access.require_encryption()
            && !self.runtime.ids.has_addresses()
        {
            self.runtime
                .databases
                .account_keys(account)
                .await?
                .ok_or(refusal)?;
        }
        if update.rekey {
            self.budgets.admit_rekey(account).await?;
        }
        match self.runtime.databases.put_account_keys(account, update).await? {
            PutKeys::Stored {
                version,
                rekey_pending,
            } => {
                if rekey_pending && update.rekey {
                    rekey(
                        &self.runtime,
                        Some(&*self.addresses),
                        account,
                        version.generation(),
                    )
                    .await?;
                }
                Ok(version.token())
            }
            PutKeys::StaleToken => Err(Error::KeysChanged),
            PutKeys::NoAccount => Err(Error::NoSuchAccount),
        }
    }

    /// Returns the records that exist, in order, as far as they fit.
    async fn key_records(&self, accounts: &[AccountId], bytes_max: usize) -> Reply {
        let failed = self.addresses.refresh(accounts, Part::KeyRecord).await?;
        let found = self.runtime.databases.key_records(accounts).await?;
        let unavailable: Vec<String> = (accounts.iter().zip(&found))
            .filter(|(account, record)| record.is_none() && failed.contains(account))
            .map(|(account, _)| account.to_string())
            .collect();
        let unavailable_bytes: usize = unavailable.iter().map(|account| account.len() + 3).sum();
        let bytes_max = bytes_max.saturating_sub(unavailable_bytes);
        let records = accounts.iter().zip(found);
        let records = records.filter_map(|(account, record)| Some(key_record(account, record?)));
        let mut records: Vec<_> = records.collect();
        let count = fitting(records.iter().map(encoded_bytes), bytes_max);
        let more = count < records.len();
        records.truncate(count);
        Ok(TimResponse {
            records: Some(records),
            more: Some(more),
            unavailable: (!unavailable.is_empty()).then_some(unavailable),
            ..TimResponse::default()
        })
    }

    /// Makes a conversation encrypted. It succeeds if the conversation already is.
    async fn encrypt(&self, principal: &Principal, chat: &Chat) -> Result<(), Error> {
        self.access.check_chat(&principal.account, chat)?;
        if self.accounts.is_address(&principal.account) {
            return Ok(());
        }
        let operations = (Operation::Encrypt, RoomOperation::Encrypt);
        let draft = self.key_draft(principal, chat, operations, Bytes::new()).await?;
        if let Err(refusal) = self.access.require_encryption() {
            let epoch = self
                .runtime
                .databases
                .key_epoch(&draft.submission.conversation)
                .await?;
            if epoch == 0 {
                return Err(refusal);
            }
        }
        let parties = [principal.account.clone(), draft.submission.peer.clone()];
        let records = self.runtime.databases.key_records(&parties).await?;
        for (record, party) in records.iter().zip(["the caller", "the peer"]) {
            if record.is_none() {
                return Err(Error::EncryptionNotSetUp(party));
            }
        }
        match self.send_path.commit(draft).await {
            Ok(_) | Err(Error::Rule(Refusal::AlreadyEncrypted)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns what a sender needs to start a session. The response is empty for a plain conversation.
    async fn conversation_keys(&self, account: &AccountId, chat: &Chat) -> Reply {
        let databases = &self.runtime.databases;
        let conversation = chat.conversation(account);
        self.access.check_chat(account, chat)?;
        // The epoch is read first: if the members change before they are read, the home refuses this epoch.
        let room = match chat {
            Chat::Room(id) => Some(self.access.room_of_member(id, account)),
            Chat::Peer(_) => None,
        };
        let (epoch, room) = join(databases.key_epoch(&conversation), OptionFuture::from(room)).await;
        let mut epoch = epoch?;
        if self.accounts.is_address(account) {
            epoch = epoch.max(tim_federation::initial_state().key_epoch);
        }
        let mut response = TimResponse::default();
        let members = match chat {
            Chat::Peer(_) if epoch == 0 => return Ok(response),
            Chat::Peer(peer) => Vec::from_iter(BTreeSet::from([account.clone(), peer.clone()])),
            Chat::Room(id) => {
                let room = room.transpose()?;
                if epoch == 0 {
                    return Ok(response);
                }
                response.founder = room.map(|room| room.founder.to_string());
                response.member_list = databases.member_list(&conversation).await?.map(|list| list.list);
                // Clients drop any account that is missing here from the signed list, so an invitee could not
                // read after accepting.
                databases
                    .room_accounts(id, &[Standing::MEMBER, Standing::INVITED])
                    .await?
            }
        };
        response.epoch = Some(epoch.to_string());
        response.members = Some(members.iter().map(AccountId::to_string).collect());
        Ok(response)
    }

    /// Commits a draft unless the conversation's key epoch has changed.
    async fn commit_keys(&self, draft: Draft, epoch: u64) -> Result<(), Error> {
        let draft = draft.with_key_epoch(Some(epoch));
        self.send_path.commit(draft).await.map(drop)
    }

    /// Returns the caller's grants in order, as far as they fit, with the records of their senders.
    ///
    /// It needs no membership: a grant is addressed to the caller, and a removed member may still have
    /// messages to receive.
    async fn grants(
        &self,
        account: &AccountId,
        chat: &Chat,
        sessions: &[(AccountId, String)],
        bytes_max: usize,
    ) -> Reply {
        let databases = &self.runtime.databases;
        let found = match sessions {
            // The senders may all belong to another tenant.
            [] => Vec::new(),
            _ => {
                databases
                    .grants(&chat.conversation(account), account, sessions)
                    .await?
            }
        };
        let senders: BTreeSet<AccountId> = found.iter().map(|grant| grant.sender.clone()).collect();
        let senders = Vec::from_iter(senders);
        self.addresses.refresh(&senders, Part::KeyRecord).await?;
        let records = databases.key_records(&senders).await?;
        let mut records: BTreeMap<_, _> = senders.into_iter().zip(records).collect();
        let mut items = Vec::with_capacity(found.len());
        for grant in found {
            let record = records.remove(&grant.sender).flatten();
            let record = record.map(|record| key_record(&grant.sender, record));
            let grant = TimGrant {
                sender: grant.sender.to_string(),
                session: grant.session,
                header: grant.header,
                data: grant.data,
            };
            items.push((grant, record));
        }
        let sizes = items.iter();
        let sizes =
            sizes.map(|(grant, record)| encoded_bytes(grant) + record.as_ref().map_or(0, encoded_bytes));
        let count = fitting(sizes, bytes_max);
        let more = count < items.len();
        let (grants, records): (Vec<_>, Vec<_>) = items.into_iter().take(count).unzip();
        Ok(TimResponse {
            grants: Some(grants),
            records: Some(records.into_iter().flatten().collect()),
            more: Some(more),
            ..TimResponse::default()
        })
    }

    /// Authorises an operation like a message, and leaves the rest to the conversation's home.
    async fn key_draft(
        &self,
        principal: &Principal,
        chat: &Chat,
        operations: (Operation, RoomOperation),
        body: Bytes,
    ) -> Result<Draft, Error> {
        let mut draft = Draft::in_chat(principal, chat, operations, body);
        draft.submission.vouched = match chat {
            Chat::Room(_) => false,
            Chat::Peer(peer) if *peer == principal.account => {
                list_own(&self.runtime.databases, peer).await?;
                true
            }
            Chat::Peer(peer) => Box::pin(self.access.authorise(principal, peer, None, None)).await?,
        };
        Ok(draft)
    }
}

/// Returns the caller's record and vault, and the token for replacing them. With the token of displaced keys,
/// it returns those instead, so that no response holds two vaults.
async fn own_keys(databases: &Databases, account: &AccountId, wanted: Option<String>) -> Reply {
    let keys = databases.account_keys(account).await?;
    let mut displaced = keys.iter().flat_map(|keys| keys.history.displaced());
    let tokens = Vec::from_iter(displaced.clone().map(|keys| keys.version.token()));
    let selected = match wanted {
        Some(token) => displaced
            .find(|keys| keys.version.token() == token)
            .map(|keys| (keys.version, &keys.record, &keys.vault)),
        None => keys
            .as_ref()
            .map(|keys| (keys.version, &keys.record, &keys.vault)),
    };
    let record = selected.map(|(_, record, _)| key_record(account, record.clone()));
    Ok(TimResponse {
        records: Some(Vec::from_iter(record)),
        token: selected.map(|(version, ..)| version.token()),
        vault: selected.map(|(.., vault)| vault.clone()),
        displaced: Some(tokens).filter(|tokens| !tokens.is_empty()),
        ..TimResponse::default()
    })
}

fn key_record(account: &AccountId, record: Bytes) -> TimKeyRecord {
    TimKeyRecord {
        account: account.to_string(),
        record,
    }
}

/// Measures JSON, which is the longer encoding, with a separator.
fn encoded_bytes(item: &impl WireStruct) -> usize {
    item.encode_payload(Encoding::Json).len() + 1
}

/// Returns how many items of these sizes fit a response, but at least one.
fn fitting(sizes: impl Iterator<Item = usize>, bytes_max: usize) -> usize {
    let mut bytes = RESPONSE_OVERHEAD_BYTES;
    let fit = sizes.take_while(|size| {
        bytes += size;
        bytes <= bytes_max
    });
    fit.count().max(1)
}
