//! Commands 95, 96 and 97: raw frames, perhaps in several messages. To an account (95, 96) under the rules of a message,
//! to who is online, without echo and answer; into a virtual room (97) as a push.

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

/// What is wrong where the end of the target is not found.
const NO_TARGET: &str =
    "frame.target: missing or invalid; terminate it with '|' in command 95, or byte 131 in 96 and 97";

/// Takes a message that is a frame, or the beginning of one.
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
        // A first message has nothing that it could overshoot.
        Err(_) => {}
    }
}

/// Passes over a frame that was refused, with all messages that belong to it.
pub(super) fn pass_over(connection: &mut Connection, frame: Bytes) {
    let limit = connection.edge.runtime.config.limits.big_data_bytes_max as usize;
    let mut assembler = BigDataAssembler::new(limit);
    // What it is has been answered; what matters is whether more of it comes.
    let _ = assembler.push(frame);
    if assembler.is_open() {
        connection.pass_over_big_data(assembler);
    }
}

fn too_large(connection: &mut Connection, length: usize, limit: usize) {
    refuse(connection, format!("frame: {length} bytes; at most {limit}"));
}

/// Takes what several messages have become. The first one was judged alone, so whether there is room for all is seen here.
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

/// Takes what the messages of a frame have become.
pub(crate) fn piece(connection: &mut Connection, piece: BigDataPiece) {
    match piece {
        BigDataPiece::Complete(big_data) => complete(connection, big_data),
        BigDataPiece::TooLong => refuse(connection, "frame: longer than its declared length".to_owned()),
        BigDataPiece::NoTarget => refuse(connection, NO_TARGET.to_owned()),
        BigDataPiece::First { .. } | BigDataPiece::TooLarge { .. } | BigDataPiece::Ignored => {}
    }
}

/// Nothing more has come of a frame for so long: what comes next is taken for frames of their own again.
pub(crate) fn given_up(connection: &mut Connection, after: Duration) {
    let detail = format!(
        "frame: the next fragment did not arrive within {} s",
        after.as_secs()
    );
    refuse(connection, detail);
}

/// Whatever the command, the answer names 96, as with the reference.
fn refuse(connection: &mut Connection, detail: String) {
    let refusal = Refusal::field(ErrorCode::BigData, detail);
    connection.edge.runtime.metrics.rejected_with(refusal.error_type);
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
