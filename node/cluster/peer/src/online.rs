//! Pages of the accounts that are online on a node, with the addresses of their devices.

use bytes::Bytes;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_proto::peer::v1 as peer;
use tim_wire::{Encoding, Tid, WireStruct};

/// The maximum bytes of device addresses in one page. The last account may exceed it by less than 5 MB,
/// because it has at most 1,000 devices.
const LISTED_BYTES_AT_ONCE: usize = 8 << 20;

/// An account that has sessions on a node, with the address of each of its devices.
#[derive(Debug, Clone, PartialEq)]
pub struct OnlineAccount {
    pub account: AccountId,
    /// One address per session.
    pub devices: Vec<Arc<Tid>>,
}

/// A page of the accounts that have sessions on one node.
#[derive(Debug, Clone, PartialEq)]
pub struct OnlinePart {
    /// Sorted by the partition of the node's session table, and then by ID.
    pub accounts: Vec<OnlineAccount>,
    /// Whether more accounts may follow.
    pub more: bool,
}

impl OnlinePart {
    /// Builds a page from the result of a query with this limit.
    #[must_use]
    pub fn new(accounts: Vec<OnlineAccount>, limit: usize) -> Self {
        Self {
            more: accounts.len() >= limit,
            accounts,
        }
    }
}

/// Encodes as many accounts as fit in one response, and at least one if there is any.
#[must_use]
pub fn list_reply(part: OnlinePart) -> peer::ListOnlineReply {
    let mut reply = peer::ListOnlineReply {
        accounts: Vec::with_capacity(part.accounts.len()),
        more: part.more,
    };
    let mut bytes = 0;
    for online in part.accounts {
        if bytes >= LISTED_BYTES_AT_ONCE {
            reply.more = true;
            break;
        }
        let devices = online.devices.iter();
        let devices: Vec<Bytes> = devices
            .map(|device| device.encode_payload(Encoding::Thrift))
            .collect();
        bytes += devices.iter().map(Bytes::len).sum::<usize>();
        reply.accounts.push(peer::OnlineAccount {
            account: online.account.as_str().to_owned(),
            devices,
        });
    }
    reply
}

/// Decodes a peer's page.
#[must_use]
pub fn part(reply: peer::ListOnlineReply) -> Option<OnlinePart> {
    let accounts = reply.accounts.into_iter().map(|online| {
        let devices = online.devices.iter();
        let devices = devices.map(|device| Tid::decode_payload(device, Encoding::Thrift).map(Arc::new));
        Some(OnlineAccount {
            account: AccountId::new(online.account).ok()?,
            devices: devices.collect::<Result<_, _>>().ok()?,
        })
    });
    Some(OnlinePart {
        accounts: accounts.collect::<Option<_>>()?,
        more: reply.more,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn online_list_ends_at_the_response_size_limit() {
        let device = Arc::new(Tid {
            extend: Some([("k".to_owned(), "v".repeat(1 << 20))].into()),
            ..Tid::of("somebody")
        });
        let accounts = (0..20).map(|number| OnlineAccount {
            account: AccountId::new(format!("account{number}")).unwrap(),
            devices: vec![Arc::clone(&device)],
        });
        let part = OnlinePart::new(accounts.collect(), 100);
        let heard = super::part(list_reply(part.clone())).unwrap();
        assert_eq!((part.more, heard.more), (false, true));
        assert_eq!(heard.accounts, part.accounts[..8]);
    }
}
