//! Decodes a request of command 98 and passes it to the feature that declares its operation.

use super::operation::{Handler, Reply};
use super::{
    accounts, attachments, calls, conversations, devices, encryption, history, invitations, moderation,
    network, pins, push, receipts, search, streams, typing,
};
use crate::error::Error;
use crate::fields::{Fields, invalid};
use crate::mailboxes;
use crate::principal::Principal;
use crate::route::Route;
use crate::service::Service;
use futures::future::BoxFuture;
use tim_wire::complete::{TimRequest, TimResponse, op};

/// A running request, or why it was rejected. `None` if the feature does not declare the operation.
type Started<'a> = Option<Result<BoxFuture<'a, Reply>, Error>>;
type Start = for<'a> fn(&'a Service, &'a Principal, &TimRequest, usize) -> Started<'a>;

const FEATURES: &[Start] = &[
    start::<accounts::Request>,
    start::<attachments::Request>,
    start::<calls::Request>,
    start::<conversations::Request>,
    start::<devices::Request>,
    start::<encryption::Request>,
    start::<history::Request>,
    start::<invitations::Request>,
    start::<moderation::Request>,
    start::<network::Request>,
    start::<pins::Request>,
    start::<push::Request>,
    start::<receipts::Request>,
    start::<search::Request>,
    start::<streams::Request>,
    start::<typing::Request>,
];

fn start<'a, T: Handler>(
    service: &'a Service,
    principal: &'a Principal,
    request: &TimRequest,
    bytes_max: usize,
) -> Started<'a> {
    let declared = T::OPERATIONS.iter().find(|known| known.name == request.op)?;
    let (ids, caller) = (&service.runtime.ids, &principal.account);
    let decode = |()| (declared.decode)(&Fields { request, ids, caller });
    Some(match (declared.guard)(service, principal).and_then(decode) {
        Ok(decoded) => Ok(Box::pin(decoded.run(service, principal, bytes_max))),
        Err(error) => Err(error),
    })
}

/// Returns the name of an operation for telemetry, which must not hold a client's own text.
pub fn op_name(op: &str) -> &'static str {
    op::ALL.iter().find(|known| **known == op).unwrap_or(&"unknown")
}

impl Service {
    /// Runs a request whose route is [`Route::Service`]. Pages end before the response exceeds `bytes_max`.
    #[crate::boxed]
    pub async fn extension(
        &self,
        principal: &Principal,
        request: TimRequest,
        bytes_max: usize,
    ) -> Result<TimResponse, Error> {
        self.require_messenger()?;
        if let Route::MailboxInfo | Route::Mailbox(_) = Route::of(&request.op) {
            return Err(mailboxes::logged_in());
        }
        let Some(running) = (FEATURES.iter()).find_map(|start| start(self, principal, &request, bytes_max))
        else {
            return Err(invalid("op", &format!("unknown; valid: {}", op::ALL.join(", "))));
        };
        let running = running?;
        if self.has_tenants() {
            self.admit_request(principal, &request).await?;
        }
        let mut response = running.await?;
        response.id = Some(request.id);
        Ok(response)
    }
}
