//! Every struct with all its fields, as bytes derived from upstream tim's field numbers and types
//! (`docs/protocols/frames.md#structs`), in Thrift's compact protocol. None come from this crate's encoder,
//! so two swapped fields are detected even though the encoder and decoder would agree on them.
//!
//! Each line is a field. Its first byte holds the distance from the previous field (1 in all but one case)
//! and the type: 1 true, 2 false, 3 byte, 4 to 6 integers of 16, 32 and 64 bits, 8 text or bytes, 9 list, b
//! map, c struct. The value follows:
//!
//! - a byte as it is, and other integers as zigzag varints: seven bits per byte, lowest first, with the high
//!   bit set in all but the last;
//! - text and bytes after their length;
//! - a list after one byte of count and type, and a map after its count and one byte with both types;
//! - a struct as its fields, terminated by 00.
//!
//! The JSON form follows the fields, with their names as keys and bytes in base64.

use super::*;
use std::collections::BTreeMap;

fn is_written_as<T: WireStruct + PartialEq + std::fmt::Debug>(value: &T, fields: &str, json: &str) {
    let json: String = json.lines().map(str::trim).collect();
    for (encoding, expected) in [(TEXT, bytes(fields)), (Encoding::Json, Bytes::from(json))] {
        assert_eq!(value.encode_payload(encoding), expected, "{value:?}");
        assert_eq!(T::decode_payload(&expected, encoding).as_ref(), Ok(value));
    }
}

pub(super) fn texts(key: &str, value: &str) -> Option<BTreeMap<String, String>> {
    Some([(key.to_owned(), value.to_owned())].into())
}

pub(super) fn binaries(key: &str, value: &'static [u8]) -> Option<BTreeMap<String, Bytes>> {
    Some([(key.to_owned(), Bytes::from_static(value))].into())
}

pub(super) fn list(items: &[&str]) -> Option<Vec<String>> {
    Some(items.iter().map(|item| (*item).to_owned()).collect())
}

#[test]
fn ack_and_error() {
    let ack = TimAck {
        ok: true,
        tim_type: 41,
        error: Some(TimError {
            code: Some(4_101),
            info: text("why"),
        }),
        t: Some(5),
        n: text("first"),
        t2: Some(-1),
        n2: text("second"),
    };
    is_written_as(
        &ack,
        "11
         13 29
         1c  15 8a40
             18 03 'why'
             00
         16 0a
         18 05 'first'
         16 01
         18 06 'second'
         00",
        r#"{"ok":true,"timType":41,"error":{"code":4101,"info":"why"},"t":5,"n":"first","t2":-1,"n2":"second"}"#,
    );
}

#[test]
fn request() {
    let request = TimReq {
        rtype: Some(3),
        node: text("one"),
        node2: text("two"),
        req_int: Some(4),
        req_int2: Some(300),
        req_str: text("three"),
        req_str2: text("four"),
    };
    is_written_as(
        &request,
        "15 06
         18 03 'one'
         18 03 'two'
         16 08
         16 d804
         18 05 'three'
         18 04 'four'
         00",
        r#"{"rtype":3,"node":"one","node2":"two","reqInt":4,"reqInt2":300,"reqStr":"three","reqStr2":"four"}"#,
    );
}

#[test]
fn address() {
    let tid = Tid {
        node: "node".to_owned(),
        domain: text("domain"),
        resource: text("phone"),
        termtyp: Some(4),
        extend: texts("k", "v"),
    };
    is_written_as(
        &tid,
        "18 04 'node'
         18 06 'domain'
         18 05 'phone'
         13 04
         1b 01 88  01 'k' 01 'v'
         00",
        r#"{"node":"node","domain":"domain","resource":"phone","termtyp":4,"extend":{"k":"v"}}"#,
    );
}

#[test]
fn credentials_of_both_generations() {
    let auth = TimAuth {
        name: text("name"),
        pwd: text("secret"),
        domain: text("domain"),
        resource: text("phone"),
        termtyp: Some(5),
        token: Some(Token::Text("token".to_owned())),
        extend: texts("k", "v"),
    };
    let fields = |token: &str| {
        format!(
            "18 04 'name'
             18 06 'secret'
             18 06 'domain'
             18 05 'phone'
             13 05
             {token}
             1b 01 88  01 'k' 01 'v'
             00"
        )
    };
    let json = |token: &str| {
        format!(
            r#"{{"name":"name","pwd":"secret","domain":"domain","resource":"phone","termtyp":5,"token":{token},"extend":{{"k":"v"}}}}"#
        )
    };
    is_written_as(&auth, &fields("18 05 'token'"), &json("\"token\""));
    let older = TimAuth {
        token: Some(Token::Number(6)),
        ..auth
    };
    is_written_as(&older, &fields("16 0c"), &json("6"));
}

#[test]
fn profile() {
    let profile = TimUserBean {
        name: text("name"),
        nick_name: text("nick"),
        birthday: text("birthday"),
        gender: Some(2),
        cover: text("cover"),
        area: text("area"),
        create_time: Some(8),
        photo_tid_album: list(&["p", "q"]),
        extend: texts("k", "v"),
        extra: binaries("e", &[1, 2]),
    };
    // There is no field 3.
    is_written_as(
        &profile,
        "18 04 'name'
         18 04 'nick'
         28 08 'birthday'
         13 02
         18 05 'cover'
         18 04 'area'
         16 10
         19 28  01 'p' 01 'q'
         1b 01 88  01 'k' 01 'v'
         1b 01 88  01 'e' 02 0102
         00",
        r#"{"name":"name","nickName":"nick","brithday":"birthday","gender":2,"cover":"cover","area":"area",
         "createtime":8,"photoTidAlbum":["p","q"],"extend":{"k":"v"},"extra":{"e":"AQI="}}"#,
    );
}

#[test]
fn room() {
    let room = TimRoomBean {
        founder: text("founder"),
        managers: list(&["m"]),
        cover: text("cover"),
        topic: text("topic"),
        label: text("label"),
        gtype: Some(1),
        kind: Some(7),
        create_time: Some(8),
        extend: texts("k", "v"),
        extra: binaries("e", &[255]),
    };
    is_written_as(
        &room,
        "18 07 'founder'
         19 18  01 'm'
         18 05 'cover'
         18 05 'topic'
         18 05 'label'
         13 01
         16 0e
         16 10
         1b 01 88  01 'k' 01 'v'
         1b 01 88  01 'e' 01 ff
         00",
        r#"{"founder":"founder","managers":["m"],"cover":"cover","topic":"topic","label":"label","gtype":1,"kind":7,
         "createtime":8,"extend":{"k":"v"},"extra":{"e":"/w=="}}"#,
    );
}

#[test]
fn presence() {
    let presence = TimPresence {
        id: Some(1),
        offline: Some(false),
        sub_status: Some(3),
        from_tid: Some(Tid::of("from")),
        to_tid: Some(Tid::of("to")),
        to_list: list(&["x", "y"]),
        show: Some(-7),
        status: text("away"),
        extend: texts("k", "v"),
        extra: binaries("e", &[0]),
    };
    is_written_as(
        &presence,
        "16 02
         12
         13 03
         1c  18 04 'from' 00
         1c  18 02 'to' 00
         19 28  01 'x' 01 'y'
         14 0d
         18 04 'away'
         1b 01 88  01 'k' 01 'v'
         1b 01 88  01 'e' 01 00
         00",
        r#"{"id":1,"offline":false,"subStatus":3,"fromTid":{"node":"from"},"toTid":{"node":"to"},"toList":["x","y"],
         "show":-7,"status":"away","extend":{"k":"v"},"extra":{"e":"AA=="}}"#,
    );
}

#[test]
fn message() {
    let message = TimMessage {
        ms_type: 2,
        od_type: 4,
        id: Some(3),
        mid: Some(4),
        bn_type: Some(5),
        from_tid: Some(Tid::of("from")),
        to_tid: Some(Tid::of("to")),
        room_tid: Some(Tid::of("room")),
        data_binary: Some(Bytes::from_static(&[9, 10])),
        data_string: text("words"),
        is_offline: Some(true),
        timestamp: Some(1_000),
        udtype: Some(13),
        udshow: Some(14),
        extend: texts("k", "v"),
        extra: binaries("e", &[16]),
        to_list: list(&["z"]),
    };
    is_written_as(
        &message,
        "13 02
         13 04
         16 06
         16 08
         15 0a
         1c  18 04 'from' 00
         1c  18 02 'to' 00
         1c  18 04 'room' 00
         18 02 090a
         18 05 'words'
         11
         16 d00f
         14 1a
         14 1c
         1b 01 88  01 'k' 01 'v'
         1b 01 88  01 'e' 01 10
         19 18  01 'z'
         00",
        r#"{"msType":2,"odType":4,"id":3,"mid":4,"bnType":5,"fromTid":{"node":"from"},"toTid":{"node":"to"},
         "roomTid":{"node":"room"},"dataBinary":"CQo=","dataString":"words","isOffline":true,"timestamp":1000,
         "udtype":13,"udshow":14,"extend":{"k":"v"},"extra":{"e":"EA=="},"ToList":["z"]}"#,
    );
    let messages = TimMessageList {
        id: Some(64),
        message_list: Some(vec![TimMessage {
            ms_type: 3,
            od_type: 1,
            ..TimMessage::default()
        }]),
    };
    is_written_as(
        &messages,
        "16 8001
         19 1c  13 03 13 01 00
         00",
        r#"{"id":64,"messageList":[{"msType":3,"odType":1}]}"#,
    );
}

#[test]
fn piece_of_a_stream() {
    let piece = TimStream {
        id: -2,
        v_node: "room".to_owned(),
        dtype: Some(3),
        body: Some(Bytes::from_static(&[4])),
        from_node: "from".to_owned(),
    };
    is_written_as(
        &piece,
        "16 03
         18 04 'room'
         13 03
         18 01 04
         18 04 'from'
         00",
        r#"{"id":-2,"VNode":"room","dtype":3,"body":"BA==","fromNode":"from"}"#,
    );
}

#[test]
fn lists_and_data() {
    let nodes = TimNodes {
        ntype: 3,
        nodelist: list(&["n"]),
        usermap: Some(
            [(
                "u".to_owned(),
                TimUserBean {
                    name: text("name"),
                    ..TimUserBean::default()
                },
            )]
            .into(),
        ),
        roommap: Some(
            [(
                "r".to_owned(),
                TimRoomBean {
                    topic: text("topic"),
                    ..TimRoomBean::default()
                },
            )]
            .into(),
        ),
        node: text("node"),
        checkpoint: None,
    };
    // The topic is field 4 of the room, and the first that is set.
    is_written_as(
        &nodes,
        "15 06
         19 18  01 'n'
         1b 01 8c  01 'u'  18 04 'name' 00
         1b 01 8c  01 'r'  48 05 'topic' 00
         18 04 'node'
         00",
        r#"{"ntype":3,"nodelist":["n"],"usermap":{"u":{"name":"name"}},"roommap":{"r":{"topic":"topic"}},"node":"node"}"#,
    );
}
