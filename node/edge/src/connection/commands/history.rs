//! Command 21: older messages of a conversation, newest first.

use super::pieces;
use crate::connection::Connection;
use crate::refusal::Refusal;
use crate::session::frames;
use bytes::Bytes;
use std::collections::VecDeque;
use tim_node_service::history::{HistoryScope, PageRange};
use tim_node_service::{Error, tim};
use tim_wire::frame::server_frame;
use tim_wire::{Command, ErrorCode, TimReq, message_list_payload};

/// Maximum overhead of a frame around its messages.
const AROUND_BYTES: usize = 16;
/// The history of a direct conversation.
const DIRECT: i32 = 1;
/// The history of a room, for its members.
const ROOM: i32 = 2;

pub(super) fn begin(connection: &mut Connection, request: &TimReq) {
    let refuse = |connection: &mut Connection, refusal: Refusal| {
        refusal.answer(connection, Command::PullMessages.tim_type());
    };
    let (Some(newest), Some(limit)) = (request.req_int, request.req_int2) else {
        let detail = "request.reqInt, request.reqInt2: both are required (0 is allowed)".to_owned();
        return refuse(connection, Refusal::field(ErrorCode::Parameters, detail));
    };
    let node = request.node.as_deref();
    let of = match request.rtype {
        Some(DIRECT) => {
            tim::account(&connection.edge.runtime.ids, node, "request.node").map(HistoryScope::Peer)
        }
        Some(ROOM) => tim::room(&connection.edge.runtime.ids, node, "request.node", Error::Invalid)
            .map(HistoryScope::Room),
        _ => {
            let detail = "request.rtype: valid: 1 (direct messages), 2 (room messages)".to_owned();
            Err(Error::Invalid(detail))
        }
    };
    let of = match of {
        Ok(of) => of,
        // Unlike elsewhere, an invalid ID is a parameter error here.
        Err(error) => return refuse(connection, Refusal::from(error).with_code(ErrorCode::Parameters)),
    };
    let Some(live) = &connection.live else { return };
    let form = live.form();
    // Unix nanoseconds as text. Only the newer generation of clients sends it.
    let not_after_ns = request.node2.as_deref().and_then(|text| text.parse().ok());
    let asked = PageRange::new(newest, not_after_ns, limit);
    connection.call(
        "pullMessages",
        |service, principal| async move { service.history.own_page(&principal, &of, asked).await },
        move |connection, page| match page {
            Err(error) => refuse(connection, error.into()),
            Ok(items) => {
                let messages = items.iter().map(|item| frames::fitted(&item.message, form));
                let frames = answer(messages.collect(), form);
                pieces::send(connection, frames, Box::new(|_| {}));
            }
        },
    );
}

/// Encodes a page as one frame, because timgo passes frames to the application in any order, and an
/// application may take a short page for the start of the conversation. A client that accepts only small
/// frames may get several; the ID of each but the last gives the number that follow.
fn answer(messages: Vec<Bytes>, form: frames::Form) -> VecDeque<Bytes> {
    let encoding = form.encoding;
    let mut runs = pieces::runs(messages, form.frame_bytes_max - AROUND_BYTES, Bytes::len);
    if runs.is_empty() {
        // An empty page still gets a response.
        runs.push(Vec::new());
    }
    let mut frames = VecDeque::with_capacity(runs.len());
    for (run, following) in runs.iter().rev().zip(0_i64..) {
        let id = (following > 0).then_some(following);
        let payload = message_list_payload(id, run, encoding);
        frames.push_front(server_frame(Command::PullMessages, None, &payload));
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::{Encoding, ServerFrame, TimMessage, TimMessageList, WireStruct};

    const KIB: usize = 1 << 10;

    /// Encodes a page of messages with these text lengths. Returns each frame's size, ID and text lengths.
    fn sent(
        lengths: &[usize],
        encoding: Encoding,
        frame_bytes_max: usize,
    ) -> Vec<(usize, Option<i64>, Vec<usize>)> {
        let form = frames::Form {
            encoding,
            frame_bytes_max,
            field_bytes_max: usize::MAX,
        };
        let written = |length: &usize| {
            let message = TimMessage {
                data_string: Some("x".repeat(*length)),
                ..TimMessage::direct("b", 1)
            };
            message.encode_payload(encoding)
        };
        let frames = answer(lengths.iter().map(written).collect(), form);
        let read = |frame: Bytes| {
            let bytes = frame.len();
            let payload = ServerFrame::parse(frame).unwrap().payload;
            let list = TimMessageList::decode_payload(&payload, encoding).unwrap();
            let messages = list.message_list.unwrap().into_iter();
            let texts = messages.map(|message| message.data_string.unwrap().len());
            (bytes, list.id, texts.collect::<Vec<usize>>())
        };
        frames.into_iter().map(read).collect()
    }

    #[test]
    fn page_is_split_for_small_frame_clients() {
        let lengths = [vec![80; 100], vec![20 * KIB, 1, 7 * KIB, 2 * KIB]].concat();
        let frames = sent(&lengths, Encoding::Thrift, 8 * KIB);
        let texts: Vec<usize> = frames.iter().flat_map(|(_, _, texts)| texts.clone()).collect();
        assert_eq!(texts, lengths, "in their order");
        assert!(
            frames
                .iter()
                .all(|(bytes, _, texts)| *bytes <= 8 * KIB || texts.len() == 1)
        );
        let ids: Vec<Option<i64>> = frames.iter().map(|(_, id, _)| *id).collect();
        assert_eq!(ids, [Some(4), Some(3), Some(2), Some(1), None]);
    }

    #[test]
    fn page_is_one_frame_for_other_clients_or_if_empty() {
        for encoding in Encoding::ALL {
            let frames = sent(&[20 * KIB, 20 * KIB], encoding, usize::MAX);
            assert!(matches!(&frames[..], [(_, None, texts)] if texts.len() == 2));
            let frames = sent(&[], encoding, 8 * KIB);
            assert!(matches!(&frames[..], [(_, None, texts)] if texts.is_empty()));
        }
    }
}
