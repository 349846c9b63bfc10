//! Push registrations.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::error::Error;
use crate::fields::required;
use crate::policy::{Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom};
use crate::principal::Principal;
use crate::service::Service;
use crate::tenants::settings::tenant_of;
use tim_core::id::AccountId;
use tim_core::push::{Change, Provider, Registration};
use tim_node_runtime::clock;
use tim_push::Refusal;
use tim_store::push::DeviceId;
use tim_wire::extension::{TimResponse, op};

pub(super) enum Request {
    Register { provider: String, address: String },
    Unregister,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(
            op::REGISTER_PUSH,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| {
            let provider = required(fields.provider.clone(), "provider")?;
            let address = required(fields.address.clone(), "address")?;
            Ok(Self::Register { provider, address })
        }),
        declare(
            op::UNREGISTER_PUSH,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|_| Ok(Self::Unregister)),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        let account = principal.account.clone();
        let class = principal.class;
        let device = DeviceId { account, class };
        match self {
            Self::Register { provider, address } => {
                let stamp = service.accounts.stamp_of(principal).await?;
                service.register_push(&device, &provider, &address).await?;
                // Afterwards, so that no revocation falls between the check and the write.
                if service.accounts.is_outdated(&device.account, stamp).await? {
                    service.unregister_push(device).await?;
                    let detail = "device: its access has been revoked; log in again";
                    return Err(Error::Invalid(detail.to_owned()));
                }
            }
            Self::Unregister => service.unregister_push(device).await?,
        }
        Ok(TimResponse::default())
    }
}

impl Service {
    /// Registers a device for push notifications, or renews or replaces its registration.
    #[crate::boxed]
    pub async fn register_push(&self, device: &DeviceId, provider: &str, address: &str) -> Result<(), Error> {
        let unknown = || Error::Invalid("provider: unknown; valid: web, apns, fcm".to_owned());
        let known = Provider::named(provider).ok_or_else(unknown)?;
        let tenant = tenant_of(&self.runtime, &device.account).await?;
        match self.push.validate(tenant.as_ref(), provider, address) {
            Ok(()) => {}
            Err(Refusal::NotConfigured) => return Err(Error::PushNotConfigured(known.name())),
            Err(Refusal::Address(reason)) => return Err(Error::PushAddressRefused(reason)),
        }
        let registration = Registration::new(known, address.to_owned(), clock::wall_ms());
        if self
            .runtime
            .databases
            .register_push(device, &registration)
            .await?
        {
            Ok(self.addresses.sync_standby(&device.account).await?)
        } else {
            Err(Error::Invalid(
                "device: it has been removed, or its account deleted; log in again".to_owned(),
            ))
        }
    }

    /// Deletes a device's registration, if it has one.
    #[crate::boxed]
    pub async fn unregister_push(&self, device: DeviceId) -> Result<(), Error> {
        let account = device.account.clone();
        let databases = &self.runtime.databases;
        databases.change_push(&[(device, Change::Remove)]).await?;
        Ok(self.addresses.sync_standby(&account).await?)
    }

    /// Returns an account's registrations in this data centre.
    #[crate::boxed]
    pub async fn push_registrations(
        &self,
        account: &AccountId,
    ) -> Result<Vec<(DeviceId, Registration)>, Error> {
        let accounts = std::slice::from_ref(account);
        let mut found = self.runtime.databases.push_registrations(accounts).await?;
        Ok(found.pop().unwrap_or_default())
    }
}
