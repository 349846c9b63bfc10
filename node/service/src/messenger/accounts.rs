//! Operations on accounts: finding one by name, issuing its mailbox tokens, and deleting it.
//!
//! It also declares the operations of a mailbox connection, which spend those tokens.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::accounts::Requester;
use crate::error::Error;
use crate::fields::required;
use crate::policy::{
    Carries, Exclusive, MailboxOp, NoBots, NoContent, NoFetch, NoSuchRoom, Route, WritePath,
};
use crate::principal::Principal;
use crate::service::Service;
use bytes::Bytes;
use tim_catalogue::protocol::NO_SUCH_OBJECT;
use tim_wire::ErrorCode;
use tim_wire::extension::{TimRequest, TimResponse, op};

pub(super) enum Request {
    Find { name: String, domain: Option<String> },
    MailboxTokens { blinded: Vec<Bytes> },
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(
            op::FIND_ACCOUNT,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| {
            let name = required(fields.name.clone(), "name")?;
            let domain = fields.domain.clone();
            Ok(Self::Find { name, domain })
        }),
        declare(
            op::MAILBOX_TOKENS,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| {
            let blinded = fields.mailbox.as_ref().and_then(|given| given.blinded.clone());
            let blinded = blinded.unwrap_or_default();
            Ok(Self::MailboxTokens { blinded })
        }),
        declare(
            op::DELETE_ACCOUNT,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .routed(Route::DeleteAccount),
        declare(
            op::MAILBOX_INFO,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .routed(Route::MailboxInfo),
        declare(
            op::CREATE_MAILBOX,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .routed(Route::Mailbox(MailboxOp::Create)),
        declare(
            op::PUT,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Mailbox),
        )
        .routed(Route::Mailbox(MailboxOp::Put)),
        declare(op::FETCH, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent)
            .routed(Route::Mailbox(MailboxOp::Fetch)),
        declare(op::TRIM, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent)
            .routed(Route::Mailbox(MailboxOp::Trim)),
        declare(
            op::DELETE_MAILBOX,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .routed(Route::Mailbox(MailboxOp::Delete)),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        let mut response = TimResponse::default();
        match self {
            Self::Find { name, domain } => {
                let found = service.accounts.find_by_name(principal, &name, domain.as_deref());
                let account = found.await?.ok_or_else(|| {
                    let detail = "no account has this login name: check its spelling and its domain";
                    Error::refused(ErrorCode::NotExist, &NO_SUCH_OBJECT, detail)
                })?;
                response.account = Some(account.as_str().to_owned());
            }
            Self::MailboxTokens { blinded } => {
                let tokens = service.mailboxes.issue_tokens(&principal.account, &blinded);
                response.mailbox_tokens = Some(tokens.await?);
            }
        }
        Ok(response)
    }
}

impl Service {
    /// Runs a `deleteAccount` request. After sending the response, the adapter must close the account's
    /// sessions with [`crate::accounts::endings::Endings::notify_deleted`].
    #[crate::boxed]
    pub async fn delete_account(
        &self,
        principal: &Principal,
        requester: Requester,
        request: &TimRequest,
    ) -> Result<TimResponse, Error> {
        let password = request.password.as_deref();
        let name = request.name.as_deref();
        self.accounts
            .delete_own(principal, requester, name, password)
            .await?;
        Ok(TimResponse {
            id: Some(request.id),
            ..TimResponse::default()
        })
    }
}
