//! The older forms of command 98: version 0.4.0 carries six values in fields that are meant for something
//! else.
//!
//! A sender calls `add_older_forms`, and a receiver `read_older_forms`, so all other code uses only the
//! proper fields. Both calls can be repeated, and remove nothing. If both forms arrive, the proper field
//! applies.

use crate::complete::message::{EXPIRED_MID, REVISION};
use crate::complete::room::MENTION_EVERYONE;
use crate::complete::{
    TimConversation, TimEvent, TimIce, TimInvitation, TimLinkPreview, TimRequest, TimResponse, event, op,
};
use crate::{Encoding, WireStruct as _};

impl TimRequest {
    /// Repeats fields in the form that an older node reads.
    pub fn add_older_forms(&mut self) {
        if let Some(rule) = self.mention_everyone.clone() {
            let extend = self.extend.get_or_insert_default();
            extend.insert(MENTION_EVERYONE.to_owned(), rule);
        }
    }

    /// Sets the fields that an older client has sent in another form.
    pub fn read_older_forms(&mut self) {
        if self.op == op::CONFIGURE_ROOM
            && self.mention_everyone.is_none()
            && let Some(extend) = &self.extend
        {
            self.mention_everyone = extend.get(MENTION_EVERYONE).cloned();
        }
    }
}

impl TimResponse {
    /// Repeats fields in the form that an older client reads.
    pub fn add_older_forms(&mut self) {
        if let Some(event) = &mut self.event {
            event.mid = event.rewind_epoch.or(event.mid);
        }
        for conversation in self.conversations.iter_mut().flatten() {
            conversation.add_older_forms();
        }
        if let Some(ice) = &self.ice {
            self.token = String::from_utf8(ice.encode_payload(Encoding::Json).into()).ok();
        }
        if let Some(invitations) = &self.invitations {
            let item = |invitation: &TimInvitation| TimConversation {
                peer: Some(invitation.account.clone()),
                invited_by: invitation.invited_by.clone(),
                timestamp: invitation.timestamp,
                ..TimConversation::default()
            };
            self.conversations = Some(invitations.iter().map(item).collect());
        }
        if let Some(preview) = self.link_preview.clone() {
            self.conversations = Some(vec![TimConversation {
                room: Some(preview.room),
                topic: preview.topic,
                members: Some(preview.members),
                invited_by: Some(preview.invited_by),
                ..TimConversation::default()
            }]);
        }
    }

    /// Sets the fields that an older node has sent in another form, given the request's operation.
    pub fn read_older_forms(&mut self, operation: &str) {
        let mut items = self.conversations.iter_mut().flatten();
        match operation {
            op::CONVERSATIONS => items.for_each(TimConversation::read_older_forms),
            op::ICE_SERVERS if self.ice.is_none() => {
                let json = self.token.clone();
                self.ice = json.and_then(|json| TimIce::decode_payload(&json.into(), Encoding::Json).ok());
            }
            op::INVITATIONS if self.invitations.is_none() => {
                let invitations = items.map(|item| TimInvitation {
                    account: item.peer.clone().unwrap_or_default(),
                    invited_by: item.invited_by.clone(),
                    timestamp: item.timestamp,
                });
                self.invitations = Some(invitations.collect());
            }
            op::PREVIEW_LINK if self.link_preview.is_none() => {
                self.link_preview = items.next().and_then(|item| {
                    Some(TimLinkPreview {
                        room: item.room.clone()?,
                        topic: item.topic.clone(),
                        members: item.members.unwrap_or_default(),
                        invited_by: item.invited_by.clone().unwrap_or_default(),
                    })
                });
            }
            _ => {}
        }
    }
}

impl TimConversation {
    /// Repeats the markers in the preview, if there is one.
    pub fn add_older_forms(&mut self) {
        let Some(preview) = &mut self.preview else { return };
        let expired_mid = self.expired_mid.map(|mid| mid.to_string());
        for (key, value) in [(REVISION, self.revision.clone()), (EXPIRED_MID, expired_mid)] {
            if let Some(value) = value {
                let extend = preview.extend.get_or_insert_default();
                extend.insert(key.to_owned(), value);
            }
        }
    }

    /// Sets the markers that an older node has sent in the preview.
    pub fn read_older_forms(&mut self) {
        let value = |key: &str| self.preview.as_ref()?.extend.as_ref()?.get(key);
        self.revision = self.revision.take().or_else(|| value(REVISION).cloned());
        self.expired_mid = self.expired_mid.or_else(|| value(EXPIRED_MID)?.parse().ok());
    }
}

impl TimEvent {
    /// Sets the rewind epoch that an older node has sent as `mid`.
    pub fn read_older_forms(&mut self) {
        if self.kind == event::REWIND {
            self.rewind_epoch = self.rewind_epoch.or(self.mid);
        }
    }
}

#[cfg(test)]
mod tests;
