//! An account's named devices, and their login credentials.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::accounts::device_lists;
use crate::error::Error;
use crate::fields::required;
use crate::policy::{Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom};
use crate::principal::Principal;
use crate::service::Service;
use tim_node_runtime::Runtime;
use tim_wire::extension::{TimDevice, TimResponse, op};

pub(super) enum Request {
    List,
    Remove(String),
    IssueCredential,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::DEVICES, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent).decode(|_| Ok(Self::List)),
        declare(
            op::REMOVE_DEVICE,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| required(fields.device.clone(), "device").map(Self::Remove)),
        declare(
            op::DEVICE_CREDENTIAL,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|_| Ok(Self::IssueCredential)),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        let mut response = TimResponse::default();
        match self {
            Self::List => response.devices = Some(list(&service.runtime, principal).await?),
            Self::Remove(id) => {
                if !service
                    .accounts
                    .remove_device(
                        &principal.account,
                        &id,
                        principal.session.map(|_| principal.class),
                    )
                    .await?
                {
                    let detail = "device: the account has no such device; the op \"devices\" lists their IDs";
                    return Err(Error::Invalid(detail.to_owned()));
                }
            }
            Self::IssueCredential => {
                let issued = service
                    .accounts
                    .credentials
                    .issue_device_credential(principal)
                    .await?;
                response.expires_at = Some(issued.expires_ms.saturating_mul(1_000_000));
                response.token = Some(issued.token);
            }
        }
        Ok(response)
    }
}

/// Returns the caller's named devices, most recent login first.
async fn list(runtime: &Runtime, principal: &Principal) -> Result<Vec<TimDevice>, Error> {
    let own = (principal.account.clone(), principal.class);
    let listed = device_lists::list(runtime, &principal.account).await?;
    let devices = listed.into_iter().map(|device| TimDevice {
        current: device.classes.contains(&own),
        id: device.identity.id,
        resource: device.identity.resource,
        last_login: device.login_ms.saturating_mul(1_000_000),
    });
    Ok(devices.collect())
}
