//! Account replication: the service that merges and creates accounts, and the task that sends owed ones.

pub(super) mod duplicates;
mod sender;

use super::Border;
use bytes::Bytes;
use futures::StreamExt;
use std::sync::Arc;
use tim_core::border::registration::{self, Message as _};
use tim_core::id::{AccountId, DataCenterNumber};
use tim_node_runtime::datacenters::MESSAGE_BYTES_MAX;
use tim_node_service::Service;
use tim_node_service::accounts::replication::{self, Replication};
use tim_proto::border::v1::accounts_server::{self, AccountsServer};
use tim_proto::border::v1::{
    CreateAccountRequest, CreateAccountResponse, FetchAccountRequest, FetchAccountResponse,
    MergeAccountsRequest, MergeAccountsResponse, VoteRequest, VoteResponse,
};
use tonic::{Request, Response, Status};

/// Maximum records in one request.
const RECORDS_MAX: u32 = 256;
/// Transactions that one request runs concurrently.
const MERGES_AT_ONCE: usize = 8;

#[derive(Debug)]
pub(crate) struct Handler(Arc<Replication>);

pub(crate) fn service(service: &Service) -> AccountsServer<Handler> {
    let handler = Handler(Arc::clone(&service.accounts.replication));
    AccountsServer::new(handler).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Sends owed accounts to every peer. Never returns.
#[crate::boxed]
pub(super) async fn run(border: &Border) {
    let send = |peer| sender::run(&border.runtime, &border.data_centers, peer);
    border.data_centers.for_each_peer(send).await;
}

/// Returns the error, or an empty string.
async fn merge(
    accounts: Arc<Replication>,
    (record, additions): (Bytes, Bytes),
    from: DataCenterNumber,
) -> String {
    let merged = async {
        accounts
            .merge(&replication::decode(&record, &additions)?, from)
            .await
    };
    match Box::pin(merged).await {
        Ok(()) => String::new(),
        Err(report) => format!("{} {}", report.cause().code, report.observed()),
    }
}

#[tim_macros::boxed_impl]
impl accounts_server::Accounts for Handler {
    async fn merge_accounts(
        &self,
        request: Request<MergeAccountsRequest>,
    ) -> Result<Response<MergeAccountsResponse>, Status> {
        let from = crate::caller(&request)?;
        let MergeAccountsRequest { records, additions } = request.into_inner();
        if records.len() > RECORDS_MAX as usize {
            return Err(Status::invalid_argument(format!(
                "more than {RECORDS_MAX} records"
            )));
        }
        let accounts = Arc::clone(&self.0);
        let additions = additions.into_iter().chain(std::iter::repeat(Bytes::new()));
        let records = records.into_iter().zip(additions);
        let merges =
            futures::stream::iter(records).map(move |record| merge(Arc::clone(&accounts), record, from));
        // Spawned, so that a broken connection cannot come between a commit and the closing of sessions.
        let errors = tokio::spawn(merges.buffered(MERGES_AT_ONCE).collect()).await;
        let errors = errors.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(MergeAccountsResponse { errors }))
    }

    async fn create_account(
        &self,
        request: Request<CreateAccountRequest>,
    ) -> Result<Response<CreateAccountResponse>, Status> {
        let CreateAccountRequest { record, additions } = request.into_inner();
        let wanted = replication::decode(&record, &additions).map_err(|report| crate::status(&report))?;
        let created = self.0.create_for_peer(&wanted).await;
        let (created, record) = created.map_err(|report| crate::status(&report))?;
        Ok(Response::new(CreateAccountResponse {
            created,
            record: record.encode().into(),
            additions: record.encode_additions().into(),
        }))
    }

    async fn fetch_account(
        &self,
        request: Request<FetchAccountRequest>,
    ) -> Result<Response<FetchAccountResponse>, Status> {
        let id = AccountId::new(&request.get_ref().account);
        let id = id.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let found = self.0.look_up_for_peer(&id).await;
        Ok(Response::new(found.map_err(|report| crate::status(&report))?))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        let VoteRequest { account, request } = request.into_inner();
        let id = AccountId::new(&account).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let request = registration::Request::decode(&request);
        let request = request.ok_or_else(|| Status::invalid_argument("the request cannot be decoded"))?;
        // Spawned, because the proposer cancels its remaining calls once it has a majority.
        let accounts = Arc::clone(&self.0);
        let reply = tokio::spawn(async move { accounts.vote(&id, &request).await }).await;
        let reply = reply.map_err(|error| Status::internal(error.to_string()))?;
        let reply = reply.map_err(|report| crate::status(&report))?;
        Ok(Response::new(VoteResponse {
            reply: reply.encode().into(),
        }))
    }
}
