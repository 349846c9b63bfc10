//! Serves the key records and profiles of hosted addresses.

use super::{Federation, caller};
use tim_federation::Address;
use tim_node_service::network::{FETCH_ADDRESSES_MAX, Part};
use tim_peer::shipments::decode_address;
use tim_proto::federation::v1::accounts_server::{Accounts, AccountsServer};
use tim_proto::federation::v1::{AccountPart, FetchAccountsReply, FetchAccountsRequest};
use tonic::{Request, Response, Status};

/// Enough for [`FETCH_ADDRESSES_MAX`] addresses.
const REQUEST_BYTES_MAX: usize = 4 << 10;

pub(super) struct Handler(Federation);

pub(super) fn service(federation: &Federation) -> AccountsServer<Handler> {
    AccountsServer::new(Handler(federation.clone())).max_decoding_message_size(REQUEST_BYTES_MAX)
}

#[tim_macros::boxed_impl]
impl Accounts for Handler {
    async fn fetch_accounts(
        &self,
        request: Request<FetchAccountsRequest>,
    ) -> Result<Response<FetchAccountsReply>, Status> {
        let peer = caller(&request)?;
        let federation = &self.0;
        let request = request.into_inner();
        let addresses: Option<Vec<Address>> =
            request.addresses.iter().map(|key| decode_address(key)).collect();
        let addresses = addresses.filter(|addresses| addresses.len() <= FETCH_ADDRESSES_MAX);
        let addresses = addresses.ok_or_else(|| {
            Status::invalid_argument(format!("expected at most {FETCH_ADDRESSES_MAX} keys of 32 bytes"))
        })?;
        let part = if request.wants_profiles {
            Part::Profile
        } else {
            Part::KeyRecord
        };
        federation
            .network
            .charge(peer, addresses.len().saturating_sub(1), 0)
            .await;
        let values = federation.service.addresses.hosted_parts(&addresses, part).await;
        let values = values.map_err(|_| Status::unavailable("a database is unavailable"))?;
        let bytes = values.iter().flatten().map(bytes::Bytes::len).sum();
        federation.network.charge(peer, 0, bytes).await;
        let parts = values.into_iter().map(|value| AccountPart { value }).collect();
        Ok(Response::new(FetchAccountsReply { parts }))
    }
}
