//! The settings that keep kinds of content from users. They do not bind administrators.

use super::AccessControl;
use crate::error::Error;
use crate::policy::{Hook, WritePath};
use crate::principal::Principal;
use crate::tenants::settings::tenant_for;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_config::ProfileField;
use tim_wire::ErrorCode;

fn refused(action: &str, setting: &str, remedy: &str) -> Error {
    let detail = format!("users cannot {action} ({setting}): {remedy}");
    Error::refused(ErrorCode::PermissionDenied, &REFUSED_BY_A_RULE, detail)
}

fn is_user(from: &Principal) -> bool {
    !from.is_administered && !from.account.is_reserved()
}

impl AccessControl {
    /// Refuses a path that would bypass the sender's send hook, unless a setting allows that.
    pub(crate) async fn require_moderation(&self, from: &Principal, path: WritePath) -> Result<(), Error> {
        let rules = path.rules();
        let is_allowed =
            rules.hook != Hook::Unseen || self.runtime.config.accounts.allow_unmoderated_messages;
        if is_allowed || !is_user(from) || !self.has_send_hook(from).await? {
            return Ok(());
        }
        let action = format!("send content that the send hook does not see: {}", rules.name);
        Err(refused(
            &action,
            "accounts.allow_unmoderated_messages",
            "send an ordinary message",
        ))
    }

    /// Returns whether a send hook sees a principal's messages.
    #[crate::boxed]
    pub(crate) async fn has_send_hook(&self, principal: &Principal) -> Result<bool, Error> {
        let config = &self.runtime.config;
        let tenant = tenant_for(&self.runtime, principal).await?;
        let own = tenant.and_then(|tenant| config.tenants.find(tenant.as_str())?.send_hook.as_ref());
        Ok(!own.unwrap_or(&config.send_hook).url.is_empty())
    }

    /// Refuses a change to a detail of the caller's account that only the backend decides.
    pub(crate) fn require_editable(&self, from: &Principal, field: ProfileField) -> Result<(), Error> {
        if !is_user(from)
            || self
                .runtime
                .config
                .accounts
                .editable_profile_fields
                .contains(&field)
        {
            return Ok(());
        }
        let action = format!("change the field {}", field.as_str());
        let remedy = "leave it out, or ask the application's backend to change it";
        Err(refused(&action, "accounts.editable_profile_fields", remedy))
    }

    /// Refuses a direct message that a room would authorise.
    pub(super) fn require_private_messages(&self, from: &Principal) -> Result<(), Error> {
        if self.runtime.config.rooms.private_messages || !is_user(from) {
            return Ok(());
        }
        Err(refused(
            "write privately to a member",
            "rooms.private_messages",
            "send it to the room",
        ))
    }

    /// Refuses to start end-to-end encryption, for an account or in a conversation.
    pub(crate) fn require_encryption(&self) -> Result<(), Error> {
        if self.runtime.config.accounts.allow_encryption {
            return Ok(());
        }
        let remedy = "send plain messages, or ask an administrator to allow it";
        Err(refused(
            "start end-to-end encryption",
            "accounts.allow_encryption",
            remedy,
        ))
    }
}
