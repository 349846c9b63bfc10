//! Reads that carry their own credentials, for a process that must not replace its device's session.

use crate::accounts::login;
use crate::error::Error;
use crate::messenger;
use crate::policy::Fetchable;
use crate::principal::Principal;
use crate::service::Service;
use std::net::IpAddr;
use tim_core::id::DeviceClass;
use tim_node_runtime::session::Sender;
use tim_wire::Tid;
use tim_wire::extension::TimFetch;

impl Service {
    /// Checks a fetch's operation, credentials and rate. Returns the principal for [`Self::extension`].
    #[crate::boxed]
    pub async fn admit_fetch(&self, fetch: &TimFetch, from: IpAddr) -> Result<Principal, Error> {
        if messenger::policy(&fetch.request.op).fetch != Fetchable {
            return Err(Error::Invalid(format!(
                "request.op: needs a session; log in, or use one of {}",
                TimFetch::OPERATIONS.join(", ")
            )));
        }
        let account = match login::authenticate(&self.accounts, &fetch.auth, from).await {
            Ok(account) => account,
            Err(error) => return Err(self.addresses.explain_refused_login(&fetch.auth, error).await),
        };
        let tenant = self
            .runtime
            .tenant_of(&account)
            .await?
            .ok_or(Error::WrongPassword)?;
        let sender = Sender::new(Tid::of(account.as_str()));
        // No such operation depends on the device, so an account's fetches share one meter.
        let principal = Principal::user(account, &sender, DeviceClass(0)).in_tenant(tenant);
        self.count_bot_request(&principal)?;
        Ok(principal)
    }
}
