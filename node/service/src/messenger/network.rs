//! The operations on addresses and their hosts. [`crate::network`] implements them.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::command::Command;
use crate::error::Error;
use crate::fields::{invalid, required};
use crate::network::{OutboxRequest, Settings};
use crate::policy::{Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom};
use crate::principal::Principal;
use crate::service::Service;
use bytes::Bytes;
use futures::future::{try_join, try_join3};
use tim_core::id::{AccountId, RoomId};
use tim_federation::{Address, RoomName};
use tim_wire::extension::{TimResponse, op};

/// The most contacts, and the most rooms, in a `joinNetwork` request.
const SOURCES_MAX: usize = 256;

pub(super) enum Request {
    Status,
    Find {
        address: String,
    },
    Join {
        record: Bytes,
        proof: Bytes,
        sources: (Vec<Address>, Vec<RoomName>),
        with_standby: bool,
        settings: Option<Settings>,
    },
    Leave {
        record: Bytes,
    },
    Token,
    StandbyCredential,
    ContinueRoom(RoomId),
    Outbox(OutboxRequest),
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::NETWORK, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent)
            .guarded(require_network, |_| Ok(Self::Status)),
        declare(
            op::FIND_ADDRESS,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .guarded(require_network, |fields| {
            required(fields.peer.clone(), "peer").map(|address| Self::Find { address })
        }),
        declare(
            op::JOIN_NETWORK,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .guarded(require_owner, |fields| {
            let room = |text: &str| RoomName::of(&RoomId::new(text).ok()?);
            Ok(Self::Join {
                record: required(fields.record.clone(), "record")?,
                proof: required(fields.proof.clone(), "proof")?,
                sources: (
                    sources(fields.accounts.as_deref(), "accounts", |text| text.parse().ok())?,
                    sources(fields.rooms.as_deref(), "rooms", room)?,
                ),
                with_standby: fields.with_standby == Some(true),
                settings: fields.settings.as_deref().map(Settings::parse).transpose()?,
            })
        }),
        declare(
            op::LEAVE_NETWORK,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .guarded(require_owner, |fields| {
            required(fields.record.clone(), "record").map(|record| Self::Leave { record })
        }),
        declare(
            op::ADDRESS_TOKEN,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .guarded(require_owner, |_| Ok(Self::Token)),
        declare(
            op::STANDBY_CREDENTIAL,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .guarded(require_network, |_| Ok(Self::StandbyCredential)),
        declare(
            op::CONTINUE_ROOM,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .guarded(require_network, |fields| fields.room().map(Self::ContinueRoom)),
        declare(op::OUTBOX, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent)
            .guarded(require_network, |fields| {
                OutboxRequest::decode(fields).map(Self::Outbox)
            }),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        let account = &principal.account;
        let mut response = TimResponse::default();
        match self {
            Self::Status => response.network = Some(service.addresses.network_status(account).await?),
            Self::Find { address } => {
                response.network = Some(service.addresses.find_address(account, &address).await?)
            }
            Self::Join {
                record,
                proof,
                sources,
                with_standby,
                settings,
            } => {
                service
                    .addresses
                    .join_network(account, (&record, &proof), sources, with_standby, settings)
                    .await?;
                response.network = Some(service.addresses.network_status(account).await?);
            }
            Self::Leave { record } => {
                service.addresses.leave_network(account, &record).await?;
                response.network = Some(service.addresses.network_status(account).await?);
            }
            Self::Token => response.token = Some(service.addresses.address_token(principal).await?),
            Self::StandbyCredential => {
                let addresses = &service.addresses;
                let credential = addresses.standby_credential(principal);
                let status = addresses.network_status(account);
                let (token, settings, status) =
                    try_join3(credential, addresses.settings(account), status).await?;
                response.token = token;
                response.settings = settings;
                response.network = Some(status);
            }
            Self::Outbox(request) => {
                response.outbox = Some(service.addresses.outbox(account, request).await?)
            }
            Self::ContinueRoom(earlier) => {
                let (room, former) = continue_room(service, principal, earlier).await?;
                response.removed = Some(former.iter().map(ToString::to_string).collect());
                response.room = Some(room.to_string());
            }
        }
        Ok(response)
    }
}

/// Returns the continuation of a room and its former members. Creates it unless it exists.
#[crate::boxed]
async fn continue_room(
    service: &Service,
    principal: &Principal,
    earlier: RoomId,
) -> Result<(RoomId, Vec<AccountId>), Error> {
    let (room, _) = service
        .addresses
        .continuation(&principal.account, &earlier)
        .await?;
    let existing = service.runtime.databases.room(&room);
    let (existing, former) = try_join(existing, service.addresses.former_members(&room)).await?;
    if existing.is_none() {
        let create = Command::CreateRoom {
            topic: String::new(),
            private: true,
            earlier: Some(earlier),
        };
        service.send_path.submit(principal, create).await?;
    }
    Ok((room, former))
}

fn require_network(service: &Service, _: &Principal) -> Result<(), Error> {
    service.addresses.require_network().map(drop)
}

/// Only a local account can own an address.
fn require_owner(service: &Service, principal: &Principal) -> Result<(), Error> {
    service.addresses.require_network()?;
    service
        .accounts
        .refuse_address(&principal.account, "joining, leaving or requesting a token")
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
