//! Converts messages and presence between the server API and the client protocol.

use tim_wire::server_api::{AdmMessage, AdmPresence};
use tim_wire::{Tid, TimMessage, TimPresence};

fn tid(node: Option<String>) -> Option<Tid> {
    node.filter(|node| !node.is_empty()).map(Tid::of)
}

/// Converts to a client message. The caller sets the sender.
pub fn message(given: AdmMessage) -> TimMessage {
    TimMessage {
        ms_type: given.ms_type,
        od_type: given.od_type,
        id: given.id,
        mid: given.mid,
        bn_type: given.bn_type,
        to_tid: tid(given.to_node),
        room_tid: tid(given.room_node),
        data_binary: given.data_binary,
        data_string: given.data_string,
        udtype: given.udtype,
        udshow: given.udshow,
        extend: given.extend,
        extra: given.extra,
        ..TimMessage::default()
    }
}

/// Converts a stored message for a history response.
pub fn listed(message: TimMessage) -> AdmMessage {
    let domain = message.from_tid.as_ref().and_then(|tid| tid.domain.clone());
    let node = |tid: Option<Tid>| tid.map(|tid| tid.node);
    AdmMessage {
        ms_type: message.ms_type,
        od_type: message.od_type,
        id: message.id,
        mid: message.mid,
        bn_type: message.bn_type,
        from_node: node(message.from_tid),
        to_node: node(message.to_tid),
        domain,
        room_node: node(message.room_tid),
        data_binary: message.data_binary,
        data_string: message.data_string,
        udtype: message.udtype,
        udshow: message.udshow,
        extend: message.extend,
        extra: message.extra,
    }
}

/// Converts to a client presence.
pub(super) fn presence(given: AdmPresence) -> TimPresence {
    TimPresence {
        id: given.id,
        offline: given.offline,
        sub_status: given.sub_status,
        from_tid: tid(given.from_node),
        to_tid: None,
        to_list: None,
        show: given.show,
        status: given.status,
        extend: given.extend,
        extra: given.extra,
    }
}
