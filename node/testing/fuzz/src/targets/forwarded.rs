//! Forwarding headers: whatever a client sends, the entry that a proxy appends is read first and unchanged.

use std::net::IpAddr;
use tim_wire::forwarded::{address_list, forwarded_for};

pub(super) fn check(bytes: &[u8]) {
    let client = Some(IpAddr::from([192, 0, 2, 1]));
    let value = [bytes, b", 192.0.2.1"].concat();
    assert_eq!(address_list(&value).collect::<Vec<_>>()[0], client);
    let value = [bytes, b", for=192.0.2.1;host=\"a,b\""].concat();
    assert_eq!(forwarded_for(&value).collect::<Vec<_>>()[0], client);
}
