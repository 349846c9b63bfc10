//! The rows of the tables, and how each withdraws access.

use super::client::Secret;
use super::user::{Group, User};
use super::world::World;
use crate::support::messenger::request;
use crate::support::provider::{back_channel, step, text};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use tim_core::proof::Proof;
use tim_wire::extension::{TimRequest, login, op};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    ForcedLogout,
    Ban,
    PasswordReset,
    PasswordChange,
    Deletion,
    Removal,
    RemovalByAddress,
    RemovalAtStandby,
    Unlinking,
    Logout,
    BackChannel,
    Disabling,
    LostClaim,
    Expiry,
}

impl Way {
    /// With the labels of their rows.
    pub(super) const ALL: [(Self, &str); 14] = [
        (Self::ForcedLogout, "Forced logout"),
        (Self::Ban, "Ban, even after it is lifted"),
        (Self::PasswordReset, "Password reset"),
        (Self::PasswordChange, "Password change"),
        (Self::Deletion, "Account deletion"),
        (Self::Removal, "Removal of the device"),
        (Self::RemovalByAddress, "Removal in the address's session"),
        (Self::RemovalAtStandby, "Removal at the standby"),
        (Self::Unlinking, "Unlinking the identity"),
        (Self::Logout, "Logout on the device"),
        (Self::BackChannel, "Back-channel logout"),
        (Self::Disabling, "Disabling at the provider"),
        (Self::LostClaim, "Loss of a required claim"),
        (Self::Expiry, "Expiry"),
    ];

    pub(super) fn needs_address(self) -> bool {
        matches!(self, Self::RemovalByAddress | Self::RemovalAtStandby)
    }

    pub(super) fn removes_devices(self) -> bool {
        self.needs_address() || matches!(self, Self::Removal | Self::Logout)
    }

    /// Whether it is a request to the home, which then closes the sessions of named devices at once.
    pub(super) fn is_immediate(self) -> bool {
        !matches!(
            self,
            Self::RemovalAtStandby | Self::Disabling | Self::LostClaim | Self::Expiry
        )
    }
}

impl User {
    #[tim_macros::boxed]
    pub(super) async fn withdraw(&self, world: &World) {
        let provider = &world.provider;
        let name = self.cookie.user.clone();
        match self.way {
            Way::ForcedLogout => self.delete(world, "/sessions").await,
            Way::Ban => {
                self.admin(world, "PUT", "/block", json!({"seconds": 60})).await;
                self.delete(world, "/block").await;
            }
            Way::PasswordReset => {
                let password = json!({"password": "another secret"});
                self.admin(world, "PUT", "/password", password).await;
            }
            Way::PasswordChange => {
                let mut session = Raw::logged_in(world.port(0), &self.password("changing")).await;
                session.change_password("secret", "another secret").await;
            }
            Way::Deletion => self.delete(world, "").await,
            Way::Removal => self.remove_own_devices(world).await,
            Way::RemovalByAddress | Way::RemovalAtStandby => self.remove_address_devices(world).await,
            Way::Unlinking => {
                let listed = self.admin(world, "GET", "/identities", Value::Null).await;
                let path = format!("/identities/{}", text(&listed["identities"][0], "id"));
                self.delete(world, &path).await;
            }
            Way::Logout => self.end_sign_ons(world).await,
            Way::BackChannel => {
                let token = provider.logout_token(&self.cookie, Some(&self.cookie.sid));
                assert_eq!(back_channel(world.port(0), &token).await, 200);
            }
            Way::Disabling => _ = provider.records().disabled.insert(name),
            Way::LostClaim => _ = provider.records().without_group.insert(name),
            // Its logins are older than those of the other ways.
            Way::Expiry => {}
        }
    }

    /// Makes an administrator's call below the account's path.
    #[tim_macros::boxed]
    pub(super) async fn admin(&self, world: &World, method: &str, path: &str, body: Value) -> Value {
        let path = format!("/accounts/{}{path}", self.account);
        world.admin(0, method, &path, body).await
    }

    #[tim_macros::boxed]
    pub(super) async fn delete(&self, world: &World, path: &str) {
        self.admin(world, "DELETE", path, Value::Null).await;
    }

    /// The groups share the two places from which that is possible: the admin API and the owner's session.
    #[tim_macros::boxed]
    async fn remove_own_devices(&self, world: &World) {
        let devices = self
            .logins
            .iter()
            .filter_map(|login| login.client.device.as_deref());
        match self.group {
            Group::Own | Group::ClosedAddress => {
                for device in devices {
                    self.delete(world, &format!("/devices/{device}")).await;
                }
            }
            Group::OpenAddress | Group::Standby => {
                let mut session = Raw::logged_in(world.port(0), &self.password("remover")).await;
                for device in devices {
                    session.call(removal(device)).await;
                }
            }
        }
    }

    /// Removes one device of the address for each login of the owner. The other ones must follow.
    #[tim_macros::boxed]
    async fn remove_address_devices(&self, world: &World) {
        let mut session = self.remover.as_ref().unwrap().log_in(world).await;
        for login in &self.logins {
            let client = match login.counterpart() {
                Some(client) => client,
                // Only the home lists the devices that have never logged in as the address.
                None if self.way == Way::RemovalAtStandby => continue,
                None => &login.client,
            };
            // A refusal shows in the cells.
            session.try_call(removal(client.device.as_deref().unwrap())).await;
        }
    }

    #[tim_macros::boxed]
    async fn end_sign_ons(&self, world: &World) {
        for client in self.clients() {
            match (client.proof, &client.secret) {
                (Proof::SignOn, Secret::Login(auth)) => {
                    let credential = &auth.extend.as_ref().unwrap()[login::CREDENTIAL];
                    step(world.port(0), "end", json!({"credential": credential})).await;
                }
                (Proof::Console, Secret::Bearer { token, .. }) => {
                    world.console_step("end", token, json!({})).await;
                }
                _ => {}
            }
        }
    }
}

pub(super) fn removal(device: &str) -> TimRequest {
    TimRequest {
        device: Some(device.to_owned()),
        ..request(op::REMOVE_DEVICE)
    }
}
