//! Bot accounts, which an administrator creates and which have only bot credentials.

use super::credentials::{Issued, LIFETIME_SECONDS_MAX};
use super::input::parameters;
use super::records::is_bot;
use super::{Accounts, verification};
use crate::error::Error;
use tim_core::border::account::Provenance;
use tim_core::border::account::profile::{MAX_BYTES, differ};
use tim_core::id::AccountId;
use tim_node_runtime::clock;
use tim_store::{Account, BOT_CREDENTIAL, Created};
use tim_wire::{Encoding, TimAuth, TimUserBean, WireStruct as _};

/// The device of a bot's first credential.
const FIRST_DEVICE: &str = "bot";

impl Accounts {
    /// Creates a bot account, and returns its ID and first credential. It completes an equal bot that an
    /// interrupted request has created since `begun_ms`.
    #[crate::boxed]
    pub async fn create_bot(
        &self,
        name: String,
        domain: Option<String>,
        profile: &TimUserBean,
        begun_ms: Option<i64>,
    ) -> Result<(AccountId, Issued), Error> {
        self.users.refuse_changes()?;
        let auth = TimAuth {
            name: Some(name),
            pwd: Some(BOT_CREDENTIAL.to_owned()),
            domain,
            ..TimAuth::default()
        };
        let login = verification::credentials(&self.runtime, &auth)?.0;
        let profile = profile.encode_payload(Encoding::Thrift).to_vec();
        if profile.len() > MAX_BYTES {
            return Err(parameters(&format!(
                "picture: the profile would exceed {MAX_BYTES} bytes; use a smaller picture"
            )));
        }
        let account = Account {
            id: login.id.clone(),
            password_hash: BOT_CREDENTIAL.to_owned(),
            created_ns: clock::wall_ns(),
            profile,
            revoked_ms: 0,
            name: login.binding(),
            domain: login.domain().map(str::to_owned),
            provenance: super::records::recorded(&self.runtime, Provenance::Administrator),
        };
        if self.records.create_account(&account).await? == Created::Exists {
            let found = self.runtime.databases.find_account(&account.id).await?;
            let is_interrupted = found.zip(begun_ms).is_some_and(|(found, begun_ms)| {
                found.created_ns / 1_000_000 >= begun_ms
                    && is_bot(&found)
                    && found.name.map(|name| name.digest) == account.name.map(|name| name.digest)
                    && found.domain == account.domain
                    && !differ(&found.profile, &account.profile)
            });
            if !is_interrupted {
                return Err(Error::AccountExists);
            }
        }
        self.existing.cache_existing(&account.id, true);
        let issued = self
            .credentials
            .issue_bot_credential(&account.id, auth.domain, FIRST_DEVICE, LIFETIME_SECONDS_MAX)
            .await?;
        Ok((account.id, issued))
    }
}
