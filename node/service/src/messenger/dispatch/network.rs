//! Validates the requests for addresses and their hosts.

use super::{invalid, required};
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use tim_core::id::RoomId;
use tim_federation::RoomName;
use tim_wire::extension::{TimRequest, TimResponse, op};

/// The most contacts, and the most rooms, in a `joinNetwork` request.
const SOURCES_MAX: usize = 256;

impl Service {
    /// Runs `network`, `findAddress`, `joinNetwork`, `leaveNetwork` or `addressToken`.
    pub(super) async fn network_request(
        &self,
        principal: &Principal,
        request: &TimRequest,
    ) -> Result<TimResponse, Error> {
        self.require_network()?;
        let (account, mut response) = (&principal.account, TimResponse::default());
        if ![op::NETWORK, op::FIND_ADDRESS].contains(&request.op.as_str()) {
            self.refuse_address(account, "joining, leaving or requesting a token")?;
        }
        let record = || required(request.record.as_deref(), "record");
        match request.op.as_str() {
            op::FIND_ADDRESS => {
                let text = required(request.peer.as_deref(), "peer")?;
                response.network = Some(self.find_address(text).await?);
                return Ok(response);
            }
            op::ADDRESS_TOKEN => {
                response.token = Some(self.address_token(account).await?);
                return Ok(response);
            }
            op::JOIN_NETWORK => {
                let documents = (record()?, required(request.proof.as_deref(), "proof")?);
                let contacts = sources(request.accounts.as_deref(), "accounts", |text| text.parse().ok())?;
                let rooms = sources(request.rooms.as_deref(), "rooms", |text| {
                    RoomName::of(&RoomId::new(text).ok()?)
                })?;
                Box::pin(self.join_network(account, documents, (contacts, rooms))).await?;
            }
            op::LEAVE_NETWORK => Box::pin(self.leave_network(account, record()?)).await?,
            _ => {}
        }
        response.network = Some(self.network_status(account).await?);
        Ok(response)
    }
}

fn sources<T>(texts: Option<&[String]>, field: &str, parse: fn(&str) -> Option<T>) -> Result<Vec<T>, Error> {
    let texts = texts.unwrap_or_default();
    if texts.len() > SOURCES_MAX {
        let problem = format!(
            "{} items; at most {SOURCES_MAX}, so repeat the request for the rest",
            texts.len()
        );
        return Err(invalid(field, &problem));
    }
    let parsed: Option<Vec<T>> = texts.iter().map(|text| parse(text)).collect();
    parsed.ok_or_else(|| invalid(field, "contains an ID that is not valid across clusters"))
}
