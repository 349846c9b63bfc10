//! Presence: the status that a device publishes about its user.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Tid;
use crate::wire_struct::wire_struct;

wire_struct! {
    /// A presence update, which is never stored.
    #[derive(Debug)]
    pub struct TimPresence {
        /// Random, filled in by the server.
        optional 1 "id" id: i64,
        /// The account's last session has ended. Only the server sets it.
        optional 2 "offline" offline: bool,
        /// By convention, 1 requests the receiver's presence and 2 responds.
        optional 3 "subStatus" sub_status: i8,
        /// Sender, filled in by the server.
        optional 4 "fromTid" from_tid: Tid,
        /// Receiver.
        optional 5 "toTid" to_tid: Tid,
        /// Several receivers.
        optional 6 "toList" to_list: Vec<String>,
        /// For applications.
        optional 7 "show" show: i16,
        /// For applications.
        optional 8 "status" status: String,
        /// For applications.
        optional 9 "extend" extend: BTreeMap<String, String>,
        /// For applications.
        optional 10 "extra" extra: BTreeMap<String, Bytes>,
    }
}
