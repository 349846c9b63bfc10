//! The accounts and rooms that a request names. Their text is private to `access`, so a handler gets an ID
//! only from its [`Caller`], which resolves `name:NAME` and confines the ID to its tenant. It does not matter
//! where the reference stands in the request, or what its field is called.
//!
//! Each method takes the name of the field only for its error messages.

use super::Caller;
use super::names::Named;
use crate::operations::{self, rooms};
use crate::problem::Problem;
use axum::http::StatusCode;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use tim_catalogue::administration::NO_SUCH_ACCOUNT;
use tim_core::id::{AccountId, RoomId};
use tim_node_service::messenger::Chat;
use utoipa::ToSchema;

/// An account ID. An administrator can also write `name:NAME`, with a login name or the subject of a JWT,
/// or `name64:` and the name in base64url.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(transparent)]
#[schema(examples("name:alice"))]
pub struct AccountRef(pub(super) String);

/// A room ID. An administrator can also write `name:NAME`, with the name of a declared or imported room,
/// or `name64:` and the name in base64url.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(transparent)]
#[schema(examples("name:order-1001"))]
pub(crate) struct RoomRef(String);

/// The distinct recipients of a system message, sorted by ID.
#[derive(Debug)]
pub(crate) struct Recipients {
    pub(crate) visible: Vec<AccountId>,
    /// The IDs that do not exist for the caller. They are text, because they may only be reported.
    pub(crate) missing: Vec<String>,
}

/// The members of a room to declare.
#[derive(Debug, Default)]
pub(crate) struct Members {
    /// `None` leaves the members as they are.
    pub(crate) ids: Option<Vec<AccountId>>,
    /// The `name:NAME` that the request has used for an ID, for error messages.
    pub(crate) names: BTreeMap<AccountId, String>,
}

/// The references that are names, by their text.
#[derive(Debug, Default)]
struct ResolvedNames(BTreeMap<String, Named>);

impl ResolvedNames {
    fn id(&self, field: &str, reference: &AccountRef) -> Result<AccountId, Problem> {
        match self.0.get(&reference.0) {
            Some(Named::Account(id)) => Ok(id.clone()),
            Some(Named::Free(_)) => Err(Problem::no_such_account()),
            None => operations::account(field, &reference.0),
        }
    }

    fn ids(&self, field: &str, references: &[AccountRef]) -> Result<Vec<AccountId>, Problem> {
        let ids = references.iter().map(|reference| self.id(field, reference));
        ids.collect()
    }
}

impl<N> Caller<N> {
    /// Returns the ID of an account. For a caller with a tenant, another tenant's account and a missing one
    /// fail alike. For other callers, an ID need not have an account.
    #[crate::boxed]
    pub async fn account(&self, field: &str, reference: &AccountRef) -> Result<AccountId, Problem> {
        let names = self.resolve_names(&[(field, reference.0.as_str())]).await?;
        let account = names.id(field, reference)?;
        self.require_account(&account).await?;
        Ok(account)
    }

    /// [`Self::account`] for an optional field.
    #[crate::boxed]
    pub(crate) async fn optional_account(
        &self,
        field: &str,
        reference: Option<&AccountRef>,
    ) -> Result<Option<AccountId>, Problem> {
        match reference {
            Some(reference) => Ok(Some(self.account(field, reference).await?)),
            None => Ok(None),
        }
    }

    /// [`Self::account`] for both sides of a direct conversation, with one query for their names.
    #[crate::boxed]
    pub(crate) async fn account_and_peer(
        &self,
        account: &AccountRef,
        peer: &AccountRef,
    ) -> Result<(AccountId, AccountId), Problem> {
        let texts = [("account", account.0.as_str()), ("peer", peer.0.as_str())];
        let names = self.resolve_names(&texts).await?;
        let account = names.id("account", account)?;
        let peer = names.id("peer", peer)?;
        self.require_account(&account).await?;
        self.require_account(&peer).await?;
        Ok((account, peer))
    }

    /// [`Self::account`] for a list, with one query for its names and one for its tenants. It fails if any
    /// element does.
    #[crate::boxed]
    pub async fn accounts(&self, field: &str, references: &[AccountRef]) -> Result<Vec<AccountId>, Problem> {
        let names = self.resolve_list(field, references).await?;
        let accounts = names.ids(field, references)?;
        let visible = BTreeSet::from_iter(self.visible(accounts.clone()).await?);
        for account in &accounts {
            // The list was checked against the cache and this data centre. A refusal must rely on neither.
            if !visible.contains(account) {
                self.require_account(account).await?;
            }
        }
        Ok(accounts)
    }

    /// Returns the ID of a room, which is confined like that of [`Self::account`].
    #[crate::boxed]
    pub(crate) async fn room(&self, field: &str, reference: &RoomRef) -> Result<RoomId, Problem> {
        let named = match &self.names {
            Some(names) => names.room(field, &reference.0).await?,
            None => None,
        };
        let room = match named {
            Some(room) => room,
            None => rooms::room_id(&self.service, field, &reference.0)?,
        };
        if self.is_within_tenant(Chat::Room(room.clone())).await? {
            Ok(room)
        } else {
            Err(Problem::no_such_room())
        }
    }

    /// Like [`Self::accounts`], but a missing account does not fail the others.
    #[crate::boxed]
    pub(crate) async fn recipients(
        &self,
        field: &str,
        references: &[AccountRef],
    ) -> Result<Recipients, Problem> {
        let names = self.resolve_list(field, references).await?;
        let mut all = Vec::with_capacity(references.len());
        let mut free = BTreeSet::new();
        for reference in references {
            all.push(match names.0.get(&reference.0) {
                Some(Named::Free(id)) => {
                    free.insert(id.clone());
                    id.clone()
                }
                _ => names.id(field, reference)?,
            });
        }
        all.sort();
        all.dedup();
        let mut visible = self.visible(all.clone()).await?;
        visible.retain(|account| !free.contains(account));
        all.retain(|account| visible.binary_search(account).is_err());
        let missing = all.into_iter().map(String::from).collect();
        Ok(Recipients { visible, missing })
    }

    /// Returns the arguments for `Service::declare_room`, and is safe for nothing else. That function
    /// confines the members to the room's tenant, whoever the caller is, and its error names the member.
    #[crate::boxed]
    pub(crate) async fn members(
        &self,
        field: &str,
        references: Option<&[AccountRef]>,
    ) -> Result<Members, Problem> {
        let Some(references) = references else {
            return Ok(Members::default());
        };
        let names = self.resolve_list(field, references).await?;
        let mut texts = BTreeMap::new();
        for (text, named) in &names.0 {
            let Named::Account(id) = named else {
                let observed = format!(
                    "{field}: {text:?} has no account in the room's domain: declare it with PUT /accounts/name:NAME"
                );
                return Err(Problem::new(StatusCode::NOT_FOUND, &NO_SUCH_ACCOUNT, observed));
            };
            texts.insert(id.clone(), text.clone());
        }
        Ok(Members {
            ids: Some(names.ids(field, references)?),
            names: texts,
        })
    }

    /// Returns the mentions of a message as text, with IDs in place of names. They are content, like a
    /// client's: a mention reaches only a reader of its message, so it is not confined, and may be `*`.
    #[crate::boxed]
    pub(crate) async fn mentions(
        &self,
        field: &str,
        references: &[AccountRef],
    ) -> Result<Vec<String>, Problem> {
        let names = self.resolve_list(field, references).await?;
        let mut mentions = Vec::with_capacity(references.len());
        for AccountRef(text) in references {
            mentions.push(match names.0.get(text) {
                Some(Named::Account(id) | Named::Free(id)) => id.to_string(),
                None => text.clone(),
            });
        }
        Ok(mentions)
    }

    async fn resolve_list(&self, field: &str, references: &[AccountRef]) -> Result<ResolvedNames, Problem> {
        let mut texts = Vec::with_capacity(references.len());
        for reference in references {
            texts.push((field, reference.0.as_str()));
        }
        self.resolve_names(&texts).await
    }

    /// Takes each text with its field.
    async fn resolve_names(&self, texts: &[(&str, &str)]) -> Result<ResolvedNames, Problem> {
        match &self.names {
            Some(names) => Ok(ResolvedNames(names.accounts(texts).await?)),
            None => Ok(ResolvedNames::default()),
        }
    }

    async fn require_account(&self, account: &AccountId) -> Result<(), Problem> {
        if self.is_within_tenant(Chat::Peer(account.clone())).await? {
            Ok(())
        } else {
            Err(Problem::no_such_account())
        }
    }

    async fn is_within_tenant(&self, named: Chat) -> Result<bool, Problem> {
        match self.tenant() {
            Some(tenant) => Ok(self.service.access.is_within(tenant, &named).await?),
            None => Ok(true),
        }
    }
}
