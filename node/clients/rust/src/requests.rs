//! Requests other than sending: revokes, friends, profiles, presence and password changes.
//!
//! These calls do not wait for a response. It arrives as an [`crate::Event::Ack`] (`tim_type` is the command
//! and `t` the operation), or as the resulting notice, list or profiles.

use std::collections::BTreeMap;

use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{Tid, TimMessage, TimNodes, TimPresence, TimReq, TimUserBean};

use crate::{Client, SendError, Sent};

impl Client {
    /// Revokes a message that this account has sent to another, by its number (`mid`). Its text is erased,
    /// and both sides get a notice.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn revoke(&self, to: &str, mid: i64) -> Result<Sent, SendError> {
        self.erase(to, mid, operation::REVOKE).await
    }

    /// Burns a message, by its number (`mid`), after it was read: it is erased on both sides. By default, its
    /// sender must have marked it; see [`Self::send_burnable`].
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn burn(&self, to: &str, mid: i64) -> Result<Sent, SendError> {
        self.erase(to, mid, operation::BURN).await
    }

    async fn erase(&self, to: &str, mid: i64, kind: i8) -> Result<Sent, SendError> {
        self.send_message(TimMessage {
            mid: Some(mid),
            ..TimMessage::direct(to, kind)
        })
        .await
    }

    /// Ends a friendship; the other side gets a notice.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn remove_friend(&self, node: &str) -> Result<(), SendError> {
        self.about(business::REMOVE_ROSTER, node).await
    }

    /// Blocks an account from sending to this one, until this one adds it as a friend again.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn block(&self, node: &str) -> Result<(), SendError> {
        self.about(business::BLOCK_ROSTER, node).await
    }

    /// Requests the accounts that this one has blocked, which arrive as an [`crate::Event::Nodes`].
    ///
    /// # Errors
    /// There is no connection.
    pub async fn request_blocked(&self) -> Result<(), SendError> {
        self.send_business(TimReq {
            rtype: Some(business::BLOCK_ROSTER_LIST),
            ..TimReq::default()
        })
        .await
    }

    async fn about(&self, rtype: i32, node: &str) -> Result<(), SendError> {
        self.send_business(TimReq {
            rtype: Some(rtype),
            node: Some(node.to_owned()),
            ..TimReq::default()
        })
        .await
    }

    /// Changes the password. This session stays logged in.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn change_password(&self, old: &str, new: &str) -> Result<(), SendError> {
        self.send_business(TimReq {
            rtype: Some(business::MODIFY_AUTH),
            req_str: Some(old.to_owned()),
            req_str2: Some(new.to_owned()),
            ..TimReq::default()
        })
        .await
    }

    /// Requests profiles, which arrive as an [`crate::Event::Nodes`]. Accounts that do not exist are omitted.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn request_profiles(&self, nodes: &[&str]) -> Result<(), SendError> {
        self.send_nodes(&TimNodes {
            ntype: node_kind::USER_INFO,
            nodelist: Some(nodes.iter().map(|node| (*node).to_owned()).collect()),
            ..TimNodes::default()
        })
        .await
    }

    /// Updates the given fields of this account's profile, and leaves the others unchanged.
    ///
    /// # Errors
    /// There is no connection, or the profile exceeds the frame size limit.
    pub async fn change_profile(&self, profile: TimUserBean) -> Result<(), SendError> {
        self.send_nodes(&TimNodes {
            ntype: node_kind::MODIFY_USER,
            // The server ignores the key, and uses the session's account.
            usermap: Some(BTreeMap::from([(String::new(), profile)])),
            ..TimNodes::default()
        })
        .await
    }

    /// Sends an application-defined status to all online friends, or only to the account `to`.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn tell_status(&self, to: Option<&str>, status: &str) -> Result<(), SendError> {
        self.send_presence(&TimPresence {
            to_tid: to.map(Tid::of),
            status: Some(status.to_owned()),
            ..TimPresence::default()
        })
        .await
    }
}
