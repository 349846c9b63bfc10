//! Push registrations, and the reads that decide whether a device needs a wake.

use super::Databases;
use super::forward::forward;
use crate::clock;
use tim_catalogue::Report;
use tim_core::id::{AccountId, ConversationId};
use tim_core::push::{Change, Registration};
use tim_store::push::{self, DeviceId};
use tim_store::{Position, PositionQuery, load, room};

forward! {
    pub fn register_push(device: &DeviceId, registration: &Registration) -> bool
        => push::register, write(device.account.as_bytes());
}

impl Databases {
    /// Returns the members of each room that are not suspended.
    #[crate::boxed]
    pub async fn members_of_rooms(&self, rooms: &[ConversationId]) -> Result<Vec<Vec<AccountId>>, Report> {
        let stored = self
            .of_each(
                rooms,
                |room| &room.0[..],
                |database, rooms| async move { room::members_of_each(&database, &rooms).await },
            )
            .await?;
        let mut active = Vec::with_capacity(rooms.len());
        for (room, members) in rooms.iter().zip(stored) {
            active.push(self.active_in_room(room, members).await?);
        }
        Ok(active)
    }

    /// Applies changes to registrations. The changes of one device keep their order.
    #[crate::boxed]
    pub async fn change_push(&self, changes: &[(DeviceId, Change)]) -> Result<(), Report> {
        let changed = self.of_each(
            changes,
            |(device, _)| device.account.as_bytes(),
            |database, changes| async move { push::change(&database, &changes, clock::wall_ms()).await },
        );
        changed.await.map(drop)
    }

    /// Returns the registrations of each account.
    #[crate::boxed]
    pub async fn push_registrations(
        &self,
        accounts: &[AccountId],
    ) -> Result<Vec<Vec<(DeviceId, Registration)>>, Report> {
        self.of_each(accounts, AccountId::as_bytes, |database, accounts| async move {
            push::registrations(&database, &accounts, clock::wall_ms()).await
        })
        .await
    }

    /// Returns the cursors of accounts in conversations, in order.
    #[crate::boxed]
    pub async fn member_positions(
        &self,
        members: &[(ConversationId, AccountId)],
    ) -> Result<Vec<Position>, Report> {
        self.of_each(
            members,
            |(conversation, _)| &conversation.0[..],
            |database, members| async move {
                let query = |((conversation, account), epoch)| PositionQuery {
                    conversation,
                    epoch,
                    account,
                };
                let queries: Vec<PositionQuery> = members.into_iter().map(query).collect();
                load::positions(&database, &queries).await
            },
        )
        .await
    }
}
