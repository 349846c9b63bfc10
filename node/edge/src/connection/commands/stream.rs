//! Commands 94 and 97: pushes to virtual rooms. Only errors get a response.

use super::virtual_room;
use crate::connection::Connection;
use crate::refusal::Refusal;
use tim_core::stream::Frame;
use tim_node_runtime::random;
use tim_node_runtime::streams::FRAME_BYTES_MAX;
use tim_wire::frame::BigData;
use tim_wire::{Command, ErrorCode, TimAck, TimStream};

/// Handles command 94.
pub(super) fn push_struct(connection: &mut Connection, stream: TimStream) {
    let frame = Frame {
        id: id(),
        dtype: stream.dtype,
        body: stream.body.unwrap_or_default(),
    };
    push(connection, &stream.v_node, "stream.VNode", frame);
}

/// Handles command 97.
pub(super) fn push_binary(connection: &mut Connection, big_data: BigData) {
    let frame = Frame {
        id: id(),
        dtype: None,
        body: big_data.data,
    };
    push(connection, &big_data.node, "frame.target", frame);
}

fn id() -> i64 {
    i64::try_from(random::number() >> 1).unwrap_or(1)
}

fn push(connection: &mut Connection, node: &str, field: &str, frame: Frame) {
    let room = virtual_room::room(connection, Some(node), field);
    let length = frame.body.len();
    let checked = room.and_then(|room| match length {
        ..=FRAME_BYTES_MAX => Ok(room),
        _ => {
            let detail = format!("stream.body: {length} bytes; at most {FRAME_BYTES_MAX}");
            Err(Refusal::field(ErrorCode::Parameters, detail))
        }
    });
    let room = match checked {
        Ok(room) => room,
        Err(refusal) => return refuse(connection, node, refusal),
    };
    let Some(live) = &connection.live else { return };
    if let Err(error) = connection
        .edge
        .service
        .accounts
        .refuse_address(&live.account, "a stream")
    {
        return refuse(connection, node, error.into());
    }
    connection.uses_virtual_rooms = true;
    let edge = &connection.edge;
    edge.runtime.metrics.frames_pushed.add(1, &[]);
    if !edge
        .runtime
        .streams
        .push(live.id, live.account.clone(), room, frame)
    {
        edge.runtime.metrics.frames_dropped.add(1, &[]);
    }
}

fn refuse(connection: &mut Connection, node: &str, mut refusal: Refusal) {
    refusal.count_as_message(&connection.edge.runtime.metrics);
    let answer = TimAck {
        n: Some(node.to_owned()),
        ..refusal.ack(Command::Stream.tim_type())
    };
    connection.acknowledge(&answer);
}
