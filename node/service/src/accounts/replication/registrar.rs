//! Creates accounts through the registrar, in a data centre that has completed no
//! [handover](tim_core::border::registration).

use super::{Replication, decode, proposals};
use std::error::Error as _;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::backoff::Backoff;
use tim_core::border::account::AccountRecord;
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
const BACKOFF: Backoff = Backoff::from_millis(200, 1_600);

pub(in crate::accounts) fn client(channel: Channel) -> AccountsClient<Channel> {
    AccountsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

impl Replication {
    #[crate::boxed]
    pub(in crate::accounts) async fn create_at_registrar(
        &self,
        data_centers: &DataCenters,
        account: &Account,
    ) -> Result<Created, Report> {
        let registrar = data_centers.quorum().proposer();
        let unavailable = |reason: &str| {
            let name = data_centers.name_of(registrar);
            Report::new(&causes::REGISTRAR_UNAVAILABLE, format!("{name}: {reason}"))
        };
        if !(data_centers.admits_clients() && data_centers.phase().replicates()) {
            return Err(unavailable("this data centre is not active"));
        }
        let wanted = proposals::record_of(account);
        let response = request_creation(data_centers, registrar, &wanted).await;
        let response = response.map_err(|reason| unavailable(&reason))?;
        let record =
            decode(&response.record, &response.additions).map_err(|report| unavailable(report.observed()))?;
        self.merge(&record, registrar).await?;
        Ok(if response.created {
            Created::New
        } else {
            Created::Exists
        })
    }

    /// Creates an account for another data centre. Returns whether this request or an earlier attempt of it
    /// did, and the account that has the name.
    #[crate::boxed]
    pub async fn create_for_peer(&self, wanted: &AccountRecord) -> Result<(bool, AccountRecord), Report> {
        let data_centers = self.runtime.data_centers.as_deref();
        let Some(data_centers) = data_centers.filter(|all| proposals::is_proposer(all)) else {
            let observed = "the data centre is catching up, or has another registrar in its configuration";
            return Err(Report::new(&causes::REGISTRAR_UNAVAILABLE, observed));
        };
        let account = proposals::account_of(wanted)?;
        let created = self.propose(data_centers, &account).await?;
        let record = self.runtime.databases.account_record(&account.id).await?;
        let observed = "the commit was lost, or the name is reserved until a rewind is confirmed";
        let record = record.ok_or_else(|| Report::new(&causes::REGISTRAR_UNAVAILABLE, observed))?;
        Ok((
            created == Created::New || proposals::stems_from(&record, &account),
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
        let mut retries = BACKOFF.retries();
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
            tokio::time::sleep(retries.next_delay()).await;
            channel = data_centers.connected(registrar).await;
        }
    };
    timeout(CREATE_TIMEOUT, attempts)
        .await
        .map_err(|_| "no response")?
}
