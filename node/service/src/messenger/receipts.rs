//! An account's own state in a conversation: its read position and receipts, preferences, hiding and
//! clearing.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::access::Pace;
use crate::chat::Chat;
use crate::error::Error;
use crate::fields::Fields;
use crate::network::checkpoint::change_times;
use crate::policy::{Background, BotsToo, Exclusive, NoBots, NoContent, NoFetch, NotAMember};
use crate::principal::Principal;
use crate::service::Service;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use tim_core::conversation::{ChangeTimes, Entry, MemberState, MemberStateChange};
use tim_core::id::{AccountId, MAX_NAME_BYTES, Mid};
use tim_core::inbox::{HistoryRange, shares_receipts};
use tim_node_runtime::change_feed::Changes;
use tim_store::{MemberStateId, MemberStateOutcome};
use tim_wire::IdScheme;
use tim_wire::extension::{TimReceipt, TimResponse, op};

/// Maximum receipts in a page.
pub const PAGE_MAX: u32 = 1_000;
/// The JSON size of a receipt whose account ID is fully escaped. The rest of a response is smaller.
const RECEIPT_BYTES_MAX: usize = 6 * MAX_NAME_BYTES + 48;

pub(super) enum Request {
    Read(Chat, Mid, Option<ChangeTimes>),
    Receipts {
        chat: Chat,
        token: Option<String>,
        limit: u32,
    },
    Preferences(Chat, MemberStateChange),
    Hide(Chat, Option<Mid>, Option<ChangeTimes>),
    Clear(Chat, Mid),
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::READ, Background, BotsToo, NoFetch, NotAMember, NoContent)
            .decode(|fields| Ok(Self::Read(fields.chat()?, fields.mid()?, repeated(fields)?))),
        declare(op::RECEIPTS, Background, BotsToo, NoFetch, NotAMember, NoContent).decode(|fields| {
            let limit = fields.limit()?;
            let chat = fields.chat()?;
            let token = fields.token.clone();
            Ok(Self::Receipts { chat, token, limit })
        }),
        declare(op::PREFERENCES, Exclusive, NoBots, NoFetch, NotAMember, NoContent).decode(|fields| {
            let change = MemberStateChange {
                pinned: fields.pinned,
                muted: fields.muted,
                marked_unread: fields.marked_unread,
                repeated: repeated(fields)?,
                ..MemberStateChange::default()
            };
            Ok(Self::Preferences(fields.chat()?, change))
        }),
        declare(op::HIDE, Exclusive, NoBots, NoFetch, NotAMember, NoContent).decode(|fields| {
            let chat = fields.chat()?;
            Ok(match repeated(fields)? {
                None => Self::Hide(chat, fields.optional_mid()?, None),
                // The newest message may be later than the original.
                times => Self::Hide(chat, Some(fields.mid()?), times),
            })
        }),
        declare(
            op::CLEAR_HISTORY,
            Exclusive,
            NoBots,
            NoFetch,
            NotAMember,
            NoContent,
        )
        .decode(|fields| Ok(Self::Clear(fields.chat()?, fields.mid()?))),
    ];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        match self {
            Self::Read(chat, mid, times) => service.mark_read(principal, &chat, mid, times).await?,
            Self::Receipts { chat, token, limit } => {
                let fitting = (bytes_max / RECEIPT_BYTES_MAX).saturating_sub(1);
                let limit = limit.min(fitting.try_into().unwrap_or(u32::MAX));
                return service.receipts(principal, &chat, token.as_deref(), limit).await;
            }
            Self::Preferences(chat, change) => service.set_preferences(principal, &chat, change).await?,
            Self::Hide(chat, mid, times) => service.hide(principal, &chat, mid, times).await?,
            Self::Clear(chat, mid) => service.clear_history(principal, &chat, mid).await?,
        }
        Ok(TimResponse::default())
    }
}

/// Returns the original times of a request that a device repeats.
fn repeated(fields: &Fields<'_>) -> Result<Option<ChangeTimes>, Error> {
    fields.checkpoint.as_deref().map(change_times).transpose()
}

impl Service {
    /// Advances the account's read position. An earlier `mid` changes nothing.
    #[crate::boxed]
    pub async fn mark_read(
        &self,
        principal: &Principal,
        chat: &Chat,
        mid: Mid,
        repeated: Option<ChangeTimes>,
    ) -> Result<(), Error> {
        let change = MemberStateChange {
            read: Some(mid),
            repeated,
            ..MemberStateChange::default()
        };
        let known = self.authorise_member_state(principal, chat, change).await?;
        // The event shares the check's journal read. Without one, its own read overlaps the commit.
        let changes = async {
            if let Some(changes) = known {
                return changes;
            }
            let conversation = chat.conversation(&principal.account);
            self.runtime.changes_now([&conversation.0[..]]).await
        };
        let (changes, changed) =
            futures::future::join(changes, self.commit_member_state(principal, chat, change)).await;
        let (is_unmarked, receipt) = changed?;
        if is_unmarked {
            self.events.notify_own_change(&principal.account, chat);
        }
        if let Some(position) = receipt {
            self.events
                .notify_read(changes, &principal.account, chat, position)
                .await;
        }
        Ok(())
    }

    /// Sets the given preferences and keeps the others.
    #[crate::boxed]
    async fn set_preferences(
        &self,
        principal: &Principal,
        chat: &Chat,
        change: MemberStateChange,
    ) -> Result<(), Error> {
        if change.pinned.or(change.muted).or(change.marked_unread).is_none() {
            return Err(Error::Invalid(
                "pinned: missing; set pinned, muted or markedUnread".to_owned(),
            ));
        }
        self.change_view(principal, chat, change).await
    }

    /// Makes the messages up to `mid` unreadable for the account, on all its devices and for good.
    #[crate::boxed]
    pub async fn clear_history(&self, principal: &Principal, chat: &Chat, mid: Mid) -> Result<(), Error> {
        let change = MemberStateChange {
            clear: Some(mid),
            ..MemberStateChange::default()
        };
        self.change_view(principal, chat, change).await
    }

    /// Takes a conversation off the account's list until it has a message after `mid`, by default after its
    /// newest one.
    #[crate::boxed]
    pub async fn hide(
        &self,
        principal: &Principal,
        chat: &Chat,
        mid: Option<Mid>,
        repeated: Option<ChangeTimes>,
    ) -> Result<(), Error> {
        let mid = match mid {
            Some(mid) => mid,
            None => self.newest_visible(principal, chat).await?,
        };
        let change = MemberStateChange {
            hide: Some(mid),
            repeated,
            ..MemberStateChange::default()
        };
        self.change_view(principal, chat, change).await
    }

    #[crate::boxed]
    async fn newest_visible(&self, principal: &Principal, chat: &Chat) -> Result<Mid, Error> {
        let account = &principal.account;
        let newest = HistoryRange::up_to(None);
        let conversation = chat.conversation(account);
        let visibility = self.access.readable(account, chat).await?;
        let (page, _) = self
            .history
            .entries(&conversation, &visibility, newest, 1)
            .await?;
        Ok(page.first().map_or(Mid(0), Entry::mid))
    }

    /// Applies all fields of an administrator's change, or none. A `hide` of 0 stands for the newest message.
    #[crate::boxed]
    pub async fn change_conversation(
        &self,
        principal: &Principal,
        chat: &Chat,
        given: MemberStateChange,
    ) -> Result<(), Error> {
        let account = &principal.account;
        let mut change = given;
        if change.hide == Some(Mid(0)) {
            change.hide = Some(self.newest_visible(principal, chat).await?);
        }
        let (is_view_changed, receipt) = self.change_member_state(principal, chat, change).await?;
        if let Some(position) = receipt {
            let conversation = chat.conversation(account);
            let changes = self.runtime.changes_now([&conversation.0[..]]).await;
            self.events.notify_read(changes, account, chat, position).await;
        }
        if is_view_changed {
            self.events.notify_own_change(account, chat);
        }
        Ok(())
    }

    /// Makes a change of which only the account's own sessions are notified.
    async fn change_view(
        &self,
        principal: &Principal,
        chat: &Chat,
        change: MemberStateChange,
    ) -> Result<(), Error> {
        if let (true, _) = self.change_member_state(principal, chat, change).await? {
            self.events.notify_own_change(&principal.account, chat);
        }
        Ok(())
    }

    /// Returns a page of the members' read positions, including the caller's. A block hides the peer's.
    #[crate::boxed]
    pub async fn receipts(
        &self,
        principal: &Principal,
        chat: &Chat,
        token: Option<&str>,
        limit: u32,
    ) -> Result<TimResponse, Error> {
        let after = token.filter(|token| !token.is_empty());
        let after = after
            .map(|token| last_receipt(&self.runtime.ids, token))
            .transpose()?;
        self.access.require_administered(principal).await?;
        // The connection expedites the request unless its app can wait.
        let pace = match chat {
            Chat::Room(_) if !principal.is_administered => Pace::InCycle,
            _ => Pace::Now,
        };
        self.access
            .require_readable_at(pace, &principal.account, chat)
            .await?;
        let conversation = chat.conversation(&principal.account);
        let limit = limit.clamp(1, PAGE_MAX);
        let databases = &self.runtime.databases;
        let mut page = match chat {
            Chat::Peer(_)
                if !shares_receipts(databases.conversation_state(&conversation).await?.relations) =>
            {
                let mut page = databases.receipts(&conversation, None, 2).await?;
                page.receipts.retain(|(account, _)| *account == principal.account);
                page
            }
            _ => databases.receipts(&conversation, after.as_ref(), limit).await?,
        };
        let last = page.receipts.last().filter(|_| page.more);
        let token = last.map(|(account, _)| BASE64.encode(account.as_bytes()));
        if self.access.has_tenants() {
            let readers = page.receipts.iter().map(|(account, _)| account.clone()).collect();
            let readers = self.access.accounts_for(&principal.account, readers).await?;
            page.receipts.retain(|(account, _)| readers.contains(account));
        }
        let receipt = |(account, mid): &(AccountId, Mid)| TimReceipt {
            account: account.to_string(),
            mid: mid.0.cast_signed(),
        };
        Ok(TimResponse {
            more: Some(page.more),
            token,
            receipts: Some(page.receipts.iter().map(receipt).collect()),
            ..TimResponse::default()
        })
    }

    /// Authorises and [commits](Self::commit_member_state) a change.
    async fn change_member_state(
        &self,
        principal: &Principal,
        chat: &Chat,
        change: MemberStateChange,
    ) -> Result<(bool, Option<Mid>), Error> {
        self.authorise_member_state(principal, chat, change).await?;
        self.commit_member_state(principal, chat, change).await
    }

    /// Returns the changes that the check has waited for, if any.
    async fn authorise_member_state(
        &self,
        principal: &Principal,
        chat: &Chat,
        change: MemberStateChange,
    ) -> Result<Option<Changes<'_>>, Error> {
        self.access.require_administered(principal).await?;
        self.access.admit_chat(principal, chat).await?;
        let mut pace = Pace::Now;
        if change.read.is_some() && !principal.is_administered {
            self.runtime.databases.pacer.count(&principal.account);
            pace = Pace::InCycle;
        }
        self.access
            .require_readable_at(pace, &principal.account, chat)
            .await
    }

    /// Returns whether more than the read position has changed, and the position to report.
    async fn commit_member_state(
        &self,
        principal: &Principal,
        chat: &Chat,
        change: MemberStateChange,
    ) -> Result<(bool, Option<Mid>), Error> {
        let id = MemberStateId {
            conversation: chat.conversation(&principal.account),
            account: principal.account.clone(),
        };
        let problem = match self.runtime.databases.change_member_state(id, change).await? {
            MemberStateOutcome::Applied {
                before,
                after,
                receipt,
            } => {
                let read = before.read;
                let seen = before.seen;
                return Ok((before != MemberState { read, seen, ..after }, receipt));
            }
            MemberStateOutcome::Unreadable(cause) => return Err(Error::Database(cause)),
            MemberStateOutcome::NoConversation => {
                "peer: no conversation with this account; send a message or a friend request first"
            }
            MemberStateOutcome::BeyondNewest if change.read.is_none() => {
                "mid: later than the conversation's newest entry; name a message that was received"
            }
            MemberStateOutcome::BeyondNewest => {
                "read.mid: later than the conversation's newest entry; name a message that was received"
            }
        };
        Err(Error::Invalid(problem.to_owned()))
    }
}

/// Decodes a token, which names the last account of the previous page.
fn last_receipt(ids: &IdScheme, token: &str) -> Result<AccountId, Error> {
    let id = BASE64
        .decode(token)
        .ok()
        .and_then(|id| String::from_utf8(id).ok());
    let id = id.filter(|id| ids.is_valid(id) || ids.is_address(id));
    id.and_then(|id| AccountId::new(id).ok()).ok_or_else(|| {
        Error::Invalid("token: not from a page of receipts; omit it to start at the first page".to_owned())
    })
}
