//! Reports of abuse. Filing one writes to no conversation and sends no event, so no other account can observe it.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::content::allow_list::is_encrypted;
use crate::error::{Error, Limit};
use crate::fields::{Fields, invalid, required};
use crate::history::item::item;
use crate::policy::{Exclusive, NoBots, NoFetch, NoSuchRoom};
use crate::principal::Principal;
use crate::service::Service;
use tim_core::conversation::Refusal;
use tim_core::feature::Feature;
use tim_core::id::{AccountId, Mid};
use tim_core::rate::RateLimited;
use tim_node_runtime::clock;
use tim_store::report::{AbuseReport, Evidence, Filed, Filing, Resolution, Terms};
use tim_telemetry::{attribute, counter, names};
use tim_wire::complete::report::{COMMENT_BYTES_MAX, REASONS, TEXT_BYTES_MAX};
use tim_wire::complete::{TimResponse, op};
use tim_wire::extension::message::{ATTACHMENT, KEY_EPOCH};

const DAY_MS: i64 = 86_400_000;

pub(super) struct Request {
    chat: Chat,
    mid: Option<Mid>,
    reason: &'static str,
    comment: String,
    disclosed_text: Option<String>,
}

fn limited(text: Option<&str>, field: &str, bytes_max: usize) -> Result<Option<String>, Error> {
    match text {
        Some(text) if text.len() > bytes_max => Err(invalid(
            field,
            &format!("longer than {bytes_max} bytes; shorten it"),
        )),
        text => Ok(text.filter(|text| !text.is_empty()).map(str::to_owned)),
    }
}

fn decode(fields: &Fields<'_>) -> Result<Request, Error> {
    let (chat, mid) = (fields.chat()?, fields.optional_mid()?);
    let given = required(fields.reason.as_deref(), "reason")?;
    let reason = REASONS.iter().copied().find(|known| *known == given);
    Ok(Request {
        chat,
        mid,
        reason: reason
            .ok_or_else(|| invalid("reason", &format!("unknown; valid: {}", REASONS.join(", "))))?,
        comment: limited(fields.comment.as_deref(), "comment", COMMENT_BYTES_MAX)?.unwrap_or_default(),
        disclosed_text: limited(fields.disclosed_text.as_deref(), "disclosedText", TEXT_BYTES_MAX)?,
    })
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] =
        &[declare(op::REPORT, Exclusive, NoBots, NoFetch, NoSuchRoom).decode(decode)];

    async fn run(self, service: &Service, principal: &Principal, _bytes_max: usize) -> Reply {
        service.access.require_feature(Feature::Reports)?;
        let report = service.compose_report(&principal.account, self).await?;
        let (config, now_ms) = (&service.runtime.config.reports, clock::wall_ms());
        let terms = Terms {
            now_ms,
            expires_ms: now_ms + i64::from(config.retention_days) * DAY_MS,
            per_day: config.per_account_per_day,
        };
        match service.runtime.databases.file_report(&report, terms).await? {
            Filing::Stored => count("created"),
            Filing::Repeated => {}
            Filing::TooMany { wait_ms } => {
                let limit = Limit {
                    key: "reports.per_account_per_day",
                    value: terms.per_day,
                };
                return Err(limit.exceeded(RateLimited { wait_ms }, &service.runtime.metrics));
            }
        }
        Ok(TimResponse::default())
    }
}

fn count(event: &'static str) {
    counter(&names::REPORTS).add(1, &[attribute(&names::REPORT_EVENT, event)]);
}

impl Service {
    /// Records an administrator's decision. Returns `None` if the report has been deleted since it was read.
    #[crate::boxed]
    pub async fn resolve_report(
        &self,
        filed: &Filed,
        resolution: &Resolution,
    ) -> Result<Option<Filed>, Error> {
        let resolved = self
            .runtime
            .databases
            .resolve_report(filed.id, resolution)
            .await?;
        if resolved.is_some() && filed.resolution.is_none() {
            count(if resolution.is_actioned {
                "actioned"
            } else {
                "dismissed"
            });
        }
        Ok(resolved)
    }

    /// An account or a room needs no relation to the reporter, who may have been blocked, removed or only invited.
    #[crate::boxed]
    async fn compose_report(&self, reporter: &AccountId, request: Request) -> Result<AbuseReport, Error> {
        self.access.check_chat(reporter, &request.chat)?;
        let (mut account, room) = match &request.chat {
            Chat::Peer(peer) => (Some(peer.clone()), None),
            Chat::Room(room) => {
                self.access.room(room).await?.ok_or(Error::NoSuchRoom(None))?;
                (None, Some(room.clone()))
            }
        };
        let mut message = None;
        if let Some(mid) = request.mid {
            let (author, evidence) = self.evidence(reporter, &request, mid).await?;
            (account, message) = (Some(author), Some(evidence));
        } else if let Some(peer) = &account
            && !self.accounts.is_address(peer)
        {
            self.accounts.require(peer).await?;
        }
        if account.as_ref() == Some(reporter) {
            let field = if message.is_some() { "mid" } else { "peer" };
            return Err(invalid(
                field,
                "an account cannot report itself or its own message",
            ));
        }
        // Also with tenants off, so that turning them on shows each report to the right one.
        let tenant = self.runtime.databases.recorded_tenant(reporter).await?;
        Ok(AbuseReport {
            reporter: reporter.clone(),
            domain: tenant.unwrap_or_default().as_str().to_owned(),
            account,
            room,
            message,
            reason: request.reason.to_owned(),
            comment: request.comment,
        })
    }

    /// Returns the author of a message, and its text as the reporter's history shows it.
    #[crate::boxed]
    async fn evidence(
        &self,
        reporter: &AccountId,
        request: &Request,
        mid: Mid,
    ) -> Result<(AccountId, Evidence), Error> {
        let visibility = self.access.readable(reporter, &request.chat).await?;
        let (conversation, mids) = (request.chat.conversation(reporter), [mid]);
        let databases = &self.runtime.databases;
        let mut page = databases
            .messages_by_mid(&conversation, &visibility, &mids, TEXT_BYTES_MAX)
            .await?;
        let (entry, annotated) = page.messages.pop().ok_or(Refusal::NoSuchMessage)?;
        let message = item(&entry, &annotated, reporter)
            .ok_or(Refusal::NoSuchMessage)?
            .message;
        let has = |key: &str| {
            message
                .extend
                .as_ref()
                .is_some_and(|extend| extend.contains_key(key))
        };
        // A sender could put a harmless text in place of the placeholder.
        let is_encrypted =
            is_encrypted(&message) || (has(KEY_EPOCH) && databases.key_epoch(&conversation).await? != 0);
        let text = match is_encrypted {
            true => request.disclosed_text.as_deref(),
            false => message.data_string.as_deref(),
        };
        let evidence = Evidence {
            mid,
            sent_ms: entry.timestamp_ns / 1_000_000,
            text: text.map(|text| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()),
            is_truncated: text.is_some_and(|text| text.len() > TEXT_BYTES_MAX),
            is_encrypted,
            has_attachment: has(ATTACHMENT),
        };
        Ok((entry.sender, evidence))
    }
}
