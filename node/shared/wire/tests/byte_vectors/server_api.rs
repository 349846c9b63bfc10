//! The structs of the server API and of the admin WebSocket with all their fields. Like those
//! of [`super::whole_structs`], the bytes are derived from upstream tim's field numbers and types, because
//! every other test uses this crate's codec on both sides.

use super::whole_structs::{binaries, list, texts};
use super::*;
use tim_wire::server_api::*;

fn is_written_as<T: WireStruct + PartialEq + std::fmt::Debug>(value: &T, fields: &str) {
    assert_eq!(value.encode_payload(TEXT), bytes(fields), "{value:?}");
    assert_eq!(T::decode_payload(&bytes(fields), TEXT).as_ref(), Ok(value));
}

fn message() -> AdmMessage {
    AdmMessage {
        ms_type: 2,
        od_type: 1,
        id: Some(5),
        mid: Some(6),
        bn_type: Some(7),
        from_node: text("from"),
        to_node: text("to"),
        domain: text("domain"),
        room_node: text("room"),
        data_binary: Some(Bytes::from_static(b"bytes")),
        data_string: text("text"),
        udtype: Some(8),
        udshow: Some(9),
        extend: texts("k", "v"),
        extra: binaries("e", b"x"),
    }
}

const MESSAGE: &str = "13 02
    13 01
    16 0a
    16 0c
    15 0e
    18 04 'from'
    18 02 'to'
    18 06 'domain'
    18 04 'room'
    18 05 'bytes'
    18 04 'text'
    14 10
    14 12
    1b 01 88  01 'k' 01 'v'
    1b 01 88  01 'e' 01 'x'
    00";

fn presence() -> AdmPresence {
    AdmPresence {
        id: Some(5),
        offline: Some(true),
        sub_status: Some(1),
        from_node: text("from"),
        to_node: text("to"),
        to_list: list(&["n"]),
        show: Some(3),
        status: text("here"),
        extend: texts("k", "v"),
        extra: binaries("e", b"x"),
    }
}

const PRESENCE: &str = "16 0a
    11
    13 01
    18 04 'from'
    18 02 'to'
    19 18  01 'n'
    14 06
    18 04 'here'
    1b 01 88  01 'k' 01 'v'
    1b 01 88  01 'e' 01 'x'
    00";

#[test]
fn messages_and_presences() {
    is_written_as(&message(), MESSAGE);
    is_written_as(&presence(), PRESENCE);
    let messages = AdmMessageBroadcast {
        nodes: list(&["n"]),
        message: Some(message()),
    };
    is_written_as(&messages, &format!("19 18 01 'n' 1c {MESSAGE} 00"));
    let presences = AdmPresenceBroadcast {
        nodes: list(&["n"]),
        presence: Some(presence()),
    };
    is_written_as(&presences, &format!("19 18 01 'n' 1c {PRESENCE} 00"));
    let proxied = AdmProxyMessage {
        connectid: Some(4),
        message: Some(message()),
    };
    is_written_as(&proxied, &format!("16 08 1c {MESSAGE} 00"));
    let listed = AdmMessageList {
        status: Some(0),
        totalcount: Some(1),
        msglist: Some(vec![message()]),
    };
    is_written_as(&listed, &format!("13 00 16 02 19 1c {MESSAGE} 00"));
}

#[test]
fn callers_tokens_and_answers() {
    let auth = AuthBean {
        username: text("name"),
        password: text("secret"),
        domain: text("domain"),
    };
    is_written_as(&auth, "18 04 'name' 18 06 'secret' 18 06 'domain' 00");
    let token = AdmToken {
        name: text("name"),
        password: text("secret"),
        domain: text("domain"),
        admtype: Some(2),
    };
    is_written_as(&token, "18 04 'name' 18 06 'secret' 18 06 'domain' 13 02 00");
    let ack = AdmAck {
        ok: Some(true),
        tim_type: Some(12),
        errcode: Some(4_105),
        t: Some(5),
        n: text("one"),
        t2: Some(-1),
        n2: text("two"),
    };
    is_written_as(&ack, "11 13 0c 15 9240 16 0a 18 03 'one' 16 01 18 03 'two' 00");
}

#[test]
fn changes_and_lists() {
    let profile = AdmModifyUserInfo {
        node: text("n"),
        userbean: Some(TimUserBean {
            name: text("name"),
            ..TimUserBean::default()
        }),
    };
    is_written_as(&profile, "18 01 'n' 1c 18 04 'name' 00 00");
    let room = AdmRoomBean {
        unode: text("u"),
        gnode: text("g"),
        atr: Some(TimRoomBean {
            topic: text("topic"),
            ..TimRoomBean::default()
        }),
    };
    is_written_as(&room, "18 01 'u' 18 01 'g' 1c 48 05 'topic' 00 00");
    let virtual_room = AdmVroomBean {
        node: text("n"),
        rtype: Some(1),
    };
    is_written_as(&virtual_room, "18 01 'n' 13 01 00");
    let blocked = AdmSysBlockUser {
        nodelist: list(&["n"]),
        blocktime: Some(60),
    };
    is_written_as(&blocked, "19 18 01 'n' 16 78 00");
    is_written_as(
        &AdmNodeList {
            nodelist: list(&["n"]),
        },
        "19 18 01 'n' 00",
    );
    is_written_as(&Nodes { nodes: list(&["n"]) }, "19 18 01 'n' 00");
}

#[test]
fn presence_event_on_the_admin_socket() {
    let come = AdmSubOnlineBean {
        node: text("a"),
        status: Some(1),
    };
    let told = AdmSubBean {
        sub_type: Some(1),
        bs: Some(come.encode_payload(TEXT)),
    };
    is_written_as(&told, "13 01 18 06  18 01 'a' 13 01 00  00");
    let frame = SocketFrame::Subscribe(told).to_bytes();
    assert_eq!(frame, bytes("0d 13 01 18 06  18 01 'a' 13 01 00  00"));
}
