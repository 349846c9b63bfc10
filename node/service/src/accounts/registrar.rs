//! The registrar: the one data centre that creates accounts, so that a name is given out once.

use super::{Accounts, contested, replication};
use crate::error::Error;
use crate::tenants::limits::require_listed;
use std::error::Error as _;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::border::account::{AccountRecord, LiveAccount};
use tim_core::id::DataCenterNumber;
use tim_node_runtime::datacenters::{DataCenters, MESSAGE_BYTES_MAX};
use tim_proto::border::v1::accounts_client::AccountsClient;
use tim_proto::border::v1::{CreateAccountRequest, CreateAccountResponse};
use tim_store::{Account, Created};
use tokio::time::timeout;
use tonic::transport::Channel;

/// How long a creation waits for a connection to the registrar.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a creation is retried once a request has been sent, whose outcome only the registrar knows.
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many error responses end a creation earlier.
const ERROR_RESPONSES_MAX: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub(super) fn client(channel: Channel) -> AccountsClient<Channel> {
    AccountsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// A registrar that is catching up does not know all names yet.
fn is_registrar(data_centers: &DataCenters) -> bool {
    data_centers.registrar() == data_centers.number() && data_centers.admits_clients()
}

impl Accounts {
    /// Creates an account, through the registrar if there are several data centres. The account that has the name is stored
    /// here when this returns.
    pub(super) async fn create_account(&self, account: &Account) -> Result<Created, Error> {
        require_listed(
            &self.runtime.config,
            account.domain.as_deref().unwrap_or_default(),
        )?;
        match &self.runtime.data_centers {
            Some(data_centers) if !is_registrar(data_centers) => {
                Box::pin(self.create_at_registrar(data_centers, account)).await
            }
            _ => Ok(contested::create_witnessed(&self.runtime, account).await?),
        }
    }

    async fn create_at_registrar(
        &self,
        data_centers: &DataCenters,
        account: &Account,
    ) -> Result<Created, Error> {
        let registrar = data_centers.registrar();
        let unavailable = |reason: &str| {
            let cause = &causes::REGISTRAR_UNAVAILABLE;
            let name = data_centers.name_of(registrar);
            self.lookups
                .log
                .warn(&Report::new(cause, format!("{name}: {reason}")));
            Error::Unavailable(
                cause,
                "accounts cannot be created now; try again later".to_owned(),
            )
        };
        if !(data_centers.admits_clients() && data_centers.phase().replicates()) {
            return Err(unavailable("this data centre is not active"));
        }
        let (hash, profile) = (account.password_hash.clone(), account.profile.clone());
        let wanted = AccountRecord::new(account.id.clone(), account.created_ns, hash, profile)
            .with_name(account.name)
            .with_domain(account.domain.clone());
        let response = request_creation(data_centers, registrar, &wanted).await;
        let response = response.map_err(|reason| unavailable(&reason))?;
        let record = replication::decode(&response.record, &response.additions)
            .map_err(|report| unavailable(report.observed()))?;
        self.merge(&record, registrar).await?;
        Ok(if response.created {
            Created::New
        } else {
            Created::Exists
        })
    }

    /// Creates an account for another data centre. Returns whether this request or an earlier attempt of it did, and the
    /// account that has the name.
    #[crate::boxed]
    pub async fn create_for_peer(&self, wanted: &AccountRecord) -> Result<(bool, AccountRecord), Report> {
        if !self.runtime.data_centers.as_deref().is_some_and(is_registrar) {
            let observed = "the data centre is catching up, or has another registrar in its configuration";
            return Err(Report::new(&causes::REGISTRAR_UNAVAILABLE, observed));
        }
        let malformed = || Report::new(&causes::ACCOUNT_RECORD_MALFORMED, "not a new account");
        let new = wanted.live().ok_or_else(malformed)?;
        let account = Account {
            id: wanted.id.clone(),
            password_hash: new.password_hash.clone(),
            created_ns: new.stamps.created_ns(),
            profile: new.profile.clone(),
            revoked_ms: 0,
            name: new.name,
            domain: new.domain.clone(),
        };
        let created = contested::create_witnessed(&self.runtime, &account).await?;
        let record = self.runtime.databases.account_record(&account.id).await?;
        let observed = "the commit was lost, or the name is reserved until a rewind is confirmed";
        let record = record.ok_or_else(|| Report::new(&causes::REGISTRAR_UNAVAILABLE, observed))?;
        // The time and the salted hash identify the request.
        let is_retry = |found: &LiveAccount| {
            found.stamps.created_ns() == account.created_ns && found.password_hash == account.password_hash
        };
        Ok((
            created == Created::New || record.live().is_some_and(is_retry),
            record,
        ))
    }
}

/// Sends the same request until the registrar responds. The error is the reason for giving up.
async fn request_creation(
    data_centers: &DataCenters,
    registrar: DataCenterNumber,
    wanted: &AccountRecord,
) -> Result<CreateAccountResponse, String> {
    let request = CreateAccountRequest {
        record: wanted.encode().into(),
        additions: wanted.encode_additions().into(),
    };
    let connected = timeout(CONNECT_TIMEOUT, data_centers.connected(registrar)).await;
    let mut channel = connected.map_err(|_| "not connected")?;
    let attempts = async {
        let mut error_responses = 0;
        loop {
            let status = match client(channel).create_account(request.clone()).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => status,
            };
            // Only a transport error has a source.
            error_responses += u32::from(status.source().is_none());
            if error_responses == ERROR_RESPONSES_MAX {
                return Err(status.message().to_owned());
            }
            tokio::time::sleep(RETRY_DELAY).await;
            channel = data_centers.connected(registrar).await;
        }
    };
    timeout(CREATE_TIMEOUT, attempts)
        .await
        .map_err(|_| "no response")?
}
