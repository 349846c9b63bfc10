//! Commands 95, 96 and 97: raw frames, which may span several WebSocket messages. Commands 95 and 96 go to an
//! account's online sessions under the permissions of a message, without an echo or response. Command 97
//! pushes to a virtual room.

use super::{message, stream};
use crate::connection::Connection;
use crate::refusal::Refusal;
use crate::session::Live;
use bytes::Bytes;
use std::time::Duration;
use tim_node_runtime::session::Receiver;
use tim_node_service::{self as service, Transient, tim};
use tim_wire::frame::{BigData, BigDataAssembler, BigDataPiece};
use tim_wire::{Command, ErrorCode};

/// The error for a frame whose target has no terminator.
const NO_TARGET: &str =
    "frame.target: missing or invalid; terminate it with '|' in command 95, or byte 131 in 96 and 97";

/// Handles a WebSocket message that holds a whole frame or its beginning.
pub(super) fn begin(connection: &mut Connection, frame: Bytes) {
    let limit = connection.edge.runtime.config.limits.big_data_bytes_max as usize;
    if frame.len() > limit {
        too_large(connection, frame.len(), limit);
        return pass_over(connection, frame);
    }
    let mut assembler = BigDataAssembler::new(limit);
    match assembler.push(frame) {
        Ok(Some(BigDataPiece::TooLarge { length })) => {
            too_large(connection, length, limit);
            connection.pass_over_big_data(assembler);
        }
        Ok(Some(complete)) => piece(connection, complete),
        Ok(None) => connection.begin_big_data(assembler),
        // The first message cannot exceed an announced length.
        Err(_) => {}
    }
}

/// Skips a rejected frame, including its remaining messages.
pub(super) fn pass_over(connection: &mut Connection, frame: Bytes) {
    let limit = connection.edge.runtime.config.limits.big_data_bytes_max as usize;
    let mut assembler = BigDataAssembler::new(limit);
    // The error has been sent. Parse only to find out whether more messages follow.
    let _ = assembler.push(frame);
    if assembler.is_open() {
        connection.pass_over_big_data(assembler);
    }
}

fn too_large(connection: &mut Connection, length: usize, limit: usize) {
    refuse(connection, format!("frame: {length} bytes; at most {limit}"));
}

/// Handles a frame that was assembled from several messages. Only the first was checked against the memory
/// limit, so the whole is checked here.
pub(crate) fn assembled(connection: &mut Connection, given: BigDataPiece) {
    let (tim_type, bytes) = match &given {
        BigDataPiece::Complete(big_data) if big_data.command != Command::BigBinaryStream => {
            (big_data.command.tim_type(), big_data.data.len())
        }
        _ => return piece(connection, given),
    };
    let has_room = |live: &Live| live.pending.has_room(bytes);
    if !connection.live.as_deref().is_some_and(has_room) {
        let refusal = message::no_room(&connection.edge);
        return message::refuse(connection, tim_type, None, refusal);
    }
    piece(connection, given);
    connection.note_waiting(bytes, false);
}

/// Handles the result of assembling a frame.
pub(crate) fn piece(connection: &mut Connection, piece: BigDataPiece) {
    match piece {
        BigDataPiece::Complete(big_data) => complete(connection, big_data),
        BigDataPiece::TooLong => refuse(connection, "frame: longer than its declared length".to_owned()),
        BigDataPiece::NoTarget => refuse(connection, NO_TARGET.to_owned()),
        BigDataPiece::First { .. } | BigDataPiece::TooLarge { .. } | BigDataPiece::Ignored => {}
    }
}

/// Reports a frame that has stalled for `after`. Later messages are parsed as separate frames again.
pub(crate) fn given_up(connection: &mut Connection, after: Duration) {
    let detail = format!(
        "frame: the next fragment did not arrive within {} s",
        after.as_secs()
    );
    refuse(connection, detail);
}

/// The error names command 96 for all three commands, as in upstream tim.
fn refuse(connection: &mut Connection, detail: String) {
    let mut refusal = Refusal::field(ErrorCode::BigData, detail);
    refusal.count_as_message(&connection.edge.runtime.metrics);
    refusal.answer(connection, Command::BigBinary.tim_type());
}

fn complete(connection: &mut Connection, big_data: BigData) {
    if big_data.command == Command::BigBinaryStream {
        return stream::push_binary(connection, big_data);
    }
    let frame = big_data.command;
    let to = tim::account(&connection.edge.runtime.ids, Some(&big_data.node), "frame.target");
    let command = to.map(|to| service::Command::Relay {
        to: Receiver::Account(to),
        within: None,
        content: Transient::BigData(big_data),
    });
    message::send(connection, (frame, None), command);
}
