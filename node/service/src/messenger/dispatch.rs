//! Decodes a request of command 98 and passes it to the feature that declares its operation.

use super::operation::{Handler, Reply};
use super::{
    accounts, attachments, audience, calls, conversations, devices, directory, encryption, history,
    invitations, moderation, network, pins, push, reactions, receipts, reports, search, streams, typing,
};
use crate::error::Error;
use crate::fields::{Fields, invalid};
use crate::mailboxes;
use crate::policy::{Carries, Policy, Route};
use crate::principal::Principal;
use crate::service::Service;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tim_wire::extension::{TimRequest, TimResponse, op};

/// A running request, or why it was rejected. `None` if the feature does not run the operation.
type Started<'a> = Option<Result<BoxFuture<'a, Reply>, Error>>;
type Start = for<'a> fn(&'a Service, &'a Principal, &TimRequest, usize) -> Started<'a>;

/// A [`Handler`] without its type.
struct Feature {
    policies: fn() -> Vec<Policy>,
    start: Start,
}

const FEATURES: &[Feature] = &[
    feature::<accounts::Request>(),
    feature::<attachments::Request>(),
    feature::<audience::Request>(),
    feature::<calls::Request>(),
    feature::<conversations::Request>(),
    feature::<devices::Request>(),
    feature::<directory::Request>(),
    feature::<encryption::Request>(),
    feature::<history::Request>(),
    feature::<invitations::Request>(),
    feature::<moderation::Request>(),
    feature::<network::Request>(),
    feature::<pins::Request>(),
    feature::<push::Request>(),
    feature::<reactions::Request>(),
    feature::<receipts::Request>(),
    feature::<reports::Request>(),
    feature::<search::Request>(),
    feature::<streams::Request>(),
    feature::<typing::Request>(),
];

const fn feature<T: Handler>() -> Feature {
    Feature {
        policies: || T::OPERATIONS.iter().map(|known| known.policy).collect(),
        start: start::<T>,
    }
}

fn start<'a, T: Handler>(
    service: &'a Service,
    principal: &'a Principal,
    request: &TimRequest,
    bytes_max: usize,
) -> Started<'a> {
    let declared = T::OPERATIONS
        .iter()
        .find(|known| known.policy.name == request.op)?;
    let (guard, decode) = declared.decoder?;
    let ids = &service.runtime.ids;
    let caller = &principal.account;
    let decode = |()| decode(&Fields { request, ids, caller });
    Some(match guard(service, principal).and_then(decode) {
        Ok(decoded) => Ok(Box::pin(decoded.run(service, principal, bytes_max))),
        Err(error) => Err(error),
    })
}

/// Returns the policy of an operation. That of an unknown name allows nothing.
pub fn policy(op: &str) -> Policy {
    static BY_NAME: LazyLock<BTreeMap<&str, Policy>> =
        LazyLock::new(|| declared().map(|policy| (policy.name, policy)).collect());
    BY_NAME.get(op).copied().unwrap_or(Policy::UNKNOWN)
}

/// Returns the policies of all operations, in the order of the protocol's list.
pub fn policies() -> impl Iterator<Item = Policy> {
    op::ALL.iter().copied().map(policy)
}

fn declared() -> impl Iterator<Item = Policy> {
    FEATURES.iter().flat_map(|feature| (feature.policies)())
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
        let Policy {
            route,
            missing_room,
            content,
            ..
        } = policy(&request.op);
        if let Route::MailboxInfo | Route::Mailbox(_) = route {
            return Err(mailboxes::logged_in());
        }
        let Some(running) =
            (FEATURES.iter()).find_map(|feature| (feature.start)(self, principal, &request, bytes_max))
        else {
            return Err(invalid("op", &format!("unknown; valid: {}", op::ALL.join(", "))));
        };
        let running = running?;
        if self.access.has_tenants() {
            self.access
                .admit_request(principal, &request, missing_room)
                .await?;
        }
        if self.access.limits_reach_of(principal) {
            self.access
                .check_reach_of_request(principal, &request, missing_room)
                .await?;
        }
        if let Carries(path) = content {
            self.access.require_moderation(principal, path).await?;
        }
        let mut response = running.await?;
        response.id = Some(request.id);
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::{Fetchable, NoBots, NoFetch};
    use tim_wire::extension::TimFetch;

    #[test]
    fn every_operation_has_one_declaration() {
        let mut names = Vec::from_iter(declared().map(|policy| policy.name));
        names.sort_by_key(|name| op::ALL.iter().position(|known| known == name));
        assert_eq!(names, op::ALL);
    }

    #[test]
    fn unknown_operation_is_closed_and_keeps_its_name_out_of_telemetry() {
        let unknown = policy("History");
        assert_eq!(
            (unknown.name, unknown.bots, unknown.fetch),
            ("unknown", NoBots, NoFetch)
        );
    }

    #[test]
    fn fetchable_operations_are_those_published_to_clients() {
        let fetchable = policies().filter(|policy| policy.fetch == Fetchable);
        assert_eq!(
            Vec::from_iter(fetchable.map(|policy| policy.name)),
            TimFetch::OPERATIONS
        );
    }
}
