//! An account's named devices.

use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::extension::TimDevice;

impl Service {
    /// Returns the caller's named devices, most recent login first.
    #[crate::boxed]
    pub async fn devices(&self, principal: &Principal) -> Result<Vec<TimDevice>, Error> {
        let list = Box::pin(self.runtime.databases.device_list(&principal.account)).await?;
        let devices = list.devices().into_iter().map(|(class, device)| TimDevice {
            id: device.identity.id.clone(),
            resource: device.identity.resource.clone(),
            last_login: device.changed_ms.saturating_mul(1_000_000),
            current: class == principal.class,
        });
        Ok(devices.collect())
    }

    /// Removes one of the caller's devices and logs it out. It can be repeated.
    #[crate::boxed]
    pub async fn remove_device(&self, principal: &Principal, id: &str) -> Result<(), Error> {
        match self.accounts.remove_device(&principal.account, id).await? {
            true => Ok(()),
            false => Err(Error::Invalid(
                "device: the account has no such device; the op \"devices\" lists their IDs".to_owned(),
            )),
        }
    }
}
