//! Who may mention everyone in a room.
//!
//! The setting is a key in the `extend` of the room's details, which every version stores, replicates and
//! returns.

use super::SendPath;
use crate::command::Command;
use crate::error::Error;
use crate::principal::Principal;
use std::collections::BTreeMap;
use tim_catalogue::protocol::MENTION_RESTRICTED;
use tim_core::conversation::{Rank, Room, RoomChange, RoomOperation};
use tim_core::id::{AccountId, RoomId};
use tim_wire::ErrorCode;
use tim_wire::extension::message::{ADDED_MENTIONS, EVERYONE, MENTIONS};
use tim_wire::extension::room::{LEADERS, MEMBERS, MENTION_EVERYONE};

type Keys = BTreeMap<String, String>;

/// Whether a message or an edit with this `extend` needs [`SendPath::check_mention_rule`].
pub(crate) fn mentions_everyone(extend: Option<&Keys>) -> bool {
    let mut lists = [MENTIONS, ADDED_MENTIONS]
        .into_iter()
        .filter_map(|key| extend?.get(key));
    lists.any(|list| list.split(',').any(|id| id == EVERYONE))
}

/// Returns the setting, if `extend` has it.
fn given_rule(extend: Option<&Keys>) -> Result<Option<&'static str>, Error> {
    let rule = extend.and_then(|extend| extend.get(MENTION_EVERYONE));
    parse_rule(rule, "extend: tim.mention_everyone")
}

/// Returns the setting of a `configureRoom` request.
pub(crate) fn requested_rule(
    rule: Option<&String>,
    extend: Option<&Keys>,
) -> Result<Option<&'static str>, Error> {
    // A room's details have the setting in `extend`. Ignoring it here would leave the room unrestricted.
    if rule.is_none() && given_rule(extend)?.is_some() {
        return Err(Error::Invalid(format!(
            "request.extend: configureRoom does not read {MENTION_EVERYONE}; set request.mentionEveryone"
        )));
    }
    parse_rule(rule, "request.mentionEveryone")
}

/// Validates the setting. `field` names it in the error.
fn parse_rule(rule: Option<&String>, field: &str) -> Result<Option<&'static str>, Error> {
    match rule.map(String::as_str) {
        None => Ok(None),
        Some(MEMBERS) => Ok(Some(MEMBERS)),
        Some(LEADERS) => Ok(Some(LEADERS)),
        Some(_) => Err(Error::Invalid(format!("{field} must be {MEMBERS} or {LEADERS}"))),
    }
}

fn is_restricted(room: &Room) -> bool {
    matches!(given_rule(room.profile.extend.as_ref()), Ok(Some(LEADERS)))
}

impl SendPath {
    /// Fails if the account may not mention everyone. Membership is for the caller to check.
    #[crate::boxed]
    pub(crate) async fn check_mention_rule(&self, room: &RoomId, account: &AccountId) -> Result<(), Error> {
        let found = self.access.room(room).await?;
        if found.is_some_and(|found| is_restricted(&found) && found.rank(account) < Rank::Manager) {
            let detail = "only the founder and the managers can mention everyone in this room; mention accounts instead";
            return Err(Error::refused(
                ErrorCode::PermissionDenied,
                &MENTION_RESTRICTED,
                detail,
            ));
        }
        Ok(())
    }

    /// Changes the setting, and keeps the other keys of the room's `extend`. The principal is a leader.
    #[crate::boxed]
    pub(crate) async fn set_mention_rule(
        &self,
        principal: &Principal,
        room: &RoomId,
        rule: &str,
    ) -> Result<(), Error> {
        self.accounts
            .refuse_address(&principal.account, "restricting mentions")?;
        let found = self.access.room(room).await?;
        let found = found.ok_or(Error::NoSuchRoom(Some(RoomOperation::Modify)))?;
        let mut extend = found.profile.extend.clone().unwrap_or_default();
        extend.insert(MENTION_EVERYONE.to_owned(), rule.to_owned());
        let mut change = Box::<RoomChange>::default();
        change.profile.extend = Some(extend);
        let room = room.clone();
        self.submit(principal, Command::UpdateRoom { room, change })
            .await
            .map(drop)
    }

    /// An application that replaces a room's `extend` must not lift the restriction by accident.
    #[crate::boxed]
    pub(super) async fn keep_mention_rule(&self, room: &RoomId, extend: &mut Keys) -> Result<(), Error> {
        if given_rule(Some(&*extend))?.is_none()
            && self
                .access
                .room(room)
                .await?
                .is_some_and(|room| is_restricted(&room))
        {
            extend.insert(MENTION_EVERYONE.to_owned(), LEADERS.to_owned());
        }
        Ok(())
    }
}
