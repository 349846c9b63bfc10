//! Reports of abuse. Filing one writes to no conversation and sends no event, so no other account can observe
//! it.

mod evidence;
mod subject;

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::error::{Error, Limit};
use crate::fields::{Fields, invalid, required};
use crate::policy::{Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom};
use crate::principal::Principal;
use crate::service::Service;
use bytes::Bytes;
use futures::future::join;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, Mid};
use tim_core::rate::RateLimited;
use tim_node_runtime::clock;
use tim_store::report::{AbuseReport, Details, Evidence, Filed, Filing, IfResolved, Resolution, Terms};
use tim_telemetry::{attribute, counter, names};
use tim_wire::extension::report::{COMMENT_BYTES_MAX, REASONS, TEXT_BYTES_MAX};
use tim_wire::extension::{TimResponse, op};

const DAY_MS: i64 = 86_400_000;
/// The most that a report keeps of a display name or a topic.
const NAME_BYTES_MAX: usize = 1_024;

pub(super) struct Request {
    chat: Chat,
    mid: Option<Mid>,
    reason: &'static str,
    comment: String,
    disclosed_text: Option<String>,
    /// An empty text also accepts a deleted message.
    seen_text: Option<String>,
}

fn limited(text: Option<&str>, field: &str, bytes_max: usize) -> Result<Option<String>, Error> {
    match text {
        Some(text) if text.len() > bytes_max => Err(invalid(
            field,
            &format!("longer than {bytes_max} bytes; shorten it"),
        )),
        text => Ok(text.map(str::to_owned)),
    }
}

fn shortened(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}

/// The key of an encrypted message's file never reaches a node.
fn has_readable_file(message: &Evidence) -> bool {
    message.has_attachment && !message.is_encrypted
}

fn decode(fields: &Fields<'_>) -> Result<Request, Error> {
    let chat = fields.chat()?;
    let mid = fields.optional_mid()?;
    let given = required(fields.reason.as_deref(), "reason")?;
    let reason = REASONS.iter().copied().find(|known| *known == given);
    Ok(Request {
        chat,
        mid,
        reason: reason
            .ok_or_else(|| invalid("reason", &format!("unknown; valid: {}", REASONS.join(", "))))?,
        comment: limited(fields.comment.as_deref(), "comment", COMMENT_BYTES_MAX)?.unwrap_or_default(),
        disclosed_text: limited(fields.disclosed_text.as_deref(), "disclosedText", TEXT_BYTES_MAX)?
            .filter(|text| !text.is_empty()),
        seen_text: limited(fields.seen_text.as_deref(), "seenText", TEXT_BYTES_MAX)?,
    })
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] =
        &[declare(op::REPORT, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent).decode(decode)];

    async fn run(self, service: &Service, principal: &Principal, _bytes_max: usize) -> Reply {
        let (report, with_file) = service.compose_report(&principal.account, self).await?;
        let config = &service.runtime.config.reports;
        let now_ms = clock::wall_ms();
        let terms = Terms {
            now_ms,
            expires_ms: now_ms + i64::from(config.retention_days) * DAY_MS,
            per_day: config.per_account_per_day,
        };
        let id = match service.runtime.databases.file_report(&report, terms).await? {
            Filing::Stored(id) => {
                count("created");
                id
            }
            Filing::Repeated(id) => id,
            Filing::TooMany { wait_ms } => {
                let limit = Limit {
                    key: "reports.per_account_per_day",
                    value: terms.per_day,
                };
                return Err(limit.exceeded(RateLimited { wait_ms }, &service.runtime.metrics));
            }
        };
        if let Some(message) = with_file {
            service.keep_reported_file(report.reporter, id, message).await;
        }
        Ok(TimResponse::default())
    }
}

fn count(event: &'static str) {
    counter(&names::REPORTS).add(1, &[attribute(&names::REPORT_EVENT, event)]);
}

impl Service {
    /// Records an administrator's decision, and returns the report with the one that stands. Returns `None`
    /// if the report has been deleted since it was read.
    #[crate::boxed]
    pub async fn resolve_report(
        &self,
        filed: &Filed,
        resolution: &Resolution,
        if_resolved: IfResolved,
    ) -> Result<Option<Filed>, Error> {
        let resolved = self
            .runtime
            .databases
            .resolve_report(filed.id, resolution, if_resolved)
            .await?;
        let standing = resolved.as_ref().and_then(|after| after.resolution.as_ref());
        if standing == Some(resolution) && filed.resolution.is_none() {
            count(if resolution.is_actioned {
                "actioned"
            } else {
                "dismissed"
            });
        }
        if filed.report.message.as_ref().is_some_and(has_readable_file) {
            self.attachments
                .release_evidence(&filed.report.reporter, filed.id);
        }
        Ok(resolved)
    }

    /// Returns a report, and its message if that has a file to keep. An account or a room needs no relation
    /// to the reporter, who may have been blocked, removed or only invited.
    #[crate::boxed]
    async fn compose_report(
        &self,
        reporter: &AccountId,
        request: Request,
    ) -> Result<(AbuseReport, Option<Entry>), Error> {
        self.access.check_chat(reporter, &request.chat)?;
        let mut details = Details::default();
        let (mut account, room) = match &request.chat {
            Chat::Peer(peer) => (Some(peer.clone()), None),
            Chat::Room(room) => {
                let found = self.access.room(room).await?.ok_or(Error::NoSuchRoom(None))?;
                details.room_topic = found
                    .profile
                    .topic
                    .as_deref()
                    .map(|topic| shortened(topic, NAME_BYTES_MAX));
                (None, Some(room.clone()))
            }
        };
        let mut message = None;
        let mut with_file = None;
        if let Some(mid) = request.mid {
            let (entry, evidence) = self.evidence(reporter, &request, mid, &mut details).await?;
            account = Some(entry.sender.clone());
            with_file = has_readable_file(&evidence).then(|| Entry {
                body: Bytes::new(),
                ..entry
            });
            message = Some(evidence);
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
        let tenant = self.runtime.databases.recorded_tenant(reporter);
        let (tenant, name) = join(tenant, self.reported_name(account.as_ref())).await;
        details.account_name = name;
        let report = AbuseReport {
            reporter: reporter.clone(),
            domain: tenant?.unwrap_or_default().as_str().to_owned(),
            account,
            room,
            message,
            reason: request.reason.to_owned(),
            comment: request.comment,
            details,
        };
        Ok((report, with_file))
    }

    /// An outage of the reported account's database costs a report only this name.
    #[crate::boxed]
    async fn reported_name(&self, account: Option<&AccountId>) -> Option<String> {
        let found = self.runtime.databases.find_account(account?).await.ok()??;
        let profile = crate::profiles::profile(&found);
        let name = profile
            .nick_name
            .filter(|name| !name.is_empty())
            .or(profile.name)?;
        Some(shortened(&name, NAME_BYTES_MAX))
    }
}
