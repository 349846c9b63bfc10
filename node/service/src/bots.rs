//! Requests that carry a bot's credential instead of belonging to a session.

use crate::accounts::Requester;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use crate::tenants::limits::require_listed;
use std::net::IpAddr;
use tim_node_runtime::clock;
use tim_node_runtime::session::Sender;
use tim_wire::Tid;

impl Service {
    /// Verifies a bot's credential, and returns its account as an ordinary user.
    #[crate::boxed]
    pub async fn authenticate_bot(&self, token: &str, from: IpAddr) -> Result<Principal, Error> {
        let holder = self
            .accounts
            .credentials
            .verify_bot_credential(token, Requester::client(from))
            .await?;
        let tenant = self
            .runtime
            .tenant_of(&holder.account)
            .await?
            .ok_or(Error::WrongToken)?;
        let recorded = self.access.has_tenants().then(|| tenant.as_str().to_owned());
        let sender = Sender::new(Tid {
            domain: recorded.or(holder.domain),
            ..Tid::of(holder.account.as_str())
        });
        let is_bot = self.accounts.records.is_bot(&holder.account).await?;
        let bot = Principal::user(holder.account, &sender, holder.class);
        Ok(bot.with_bot(is_bot).in_tenant(tenant))
    }

    /// Counts a bot's request, or a fetch, like a frame of a session. Its account's rate is shared with that
    /// account's sessions on this node.
    pub fn count_bot_request(&self, bot: &Principal) -> Result<(), Error> {
        require_listed(&self.runtime.config, bot.tenant().as_str())?;
        let throttle = &self.throttle;
        let device = throttle.bot_meter(&bot.account, Some(bot.class));
        let account = self.runtime.local_accounts.meter_of(&bot.account);
        let account = account.unwrap_or_else(|| throttle.bot_meter(&bot.account, None));
        let taken = throttle.take(&mut device.lock(), &mut account.lock(), clock::now());
        taken.map_err(|(limit, too_fast)| limit.exceeded(too_fast, &self.runtime.metrics))
    }
}
