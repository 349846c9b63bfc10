//! Splitting of a client's WebSocket frames, which arrive in pieces whose size the first byte chooses. The
//! WebSocket library must receive the same messages as were sent, and no large frame.

// The module is private to a crate that is too large to build here, and depends on nothing else in it.
#[path = "../../../../runtime/src/listener/parts.rs"]
mod parts;

use parts::{PART_BYTES, Parts};

/// The library refuses larger ones by their header.
const FRAME_BYTES_MAX: usize = 16 << 10;
const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;

pub(super) fn check(input: &[u8]) {
    let Some((piece, sent)) = input.split_first() else {
        return;
    };
    let given = pass_on(sent, 1 + 8 * usize::from(*piece));
    assert!(
        messages(&given) == messages(sent),
        "other messages than were sent"
    );
    let mut rest = &given[..];
    while let Some(frame) = next_frame(&mut rest) {
        let is_refused = !frame.is_masked || frame.announced > FRAME_BYTES_MAX as u64;
        assert!(
            is_refused || frame.announced <= PART_BYTES,
            "a large frame was not cut"
        );
    }
}

/// Returns the bytes that the library receives, using the same steps as the node for each read from the
/// socket.
fn pass_on(mut sent: &[u8], piece_bytes: usize) -> Vec<u8> {
    let mut parts = Parts::of_frames_up_to(FRAME_BYTES_MAX);
    let mut given = Vec::new();
    while !sent.is_empty() {
        parts.push(&[], &mut given);
        let unchanged = parts.unchanged();
        let most = if unchanged > 0 { unchanged } else { usize::MAX };
        let (piece, rest) = sent.split_at(sent.len().min(piece_bytes).min(most));
        if unchanged > 0 {
            parts.passed(piece.len());
            given.extend_from_slice(piece);
        } else if parts.pass(piece) {
            given.extend_from_slice(piece);
        } else {
            parts.push(piece, &mut given);
        }
        sent = rest;
    }
    given
}

struct Frame {
    /// Its first byte. The FIN bit is cleared while the payload is incomplete.
    first: u8,
    is_masked: bool,
    /// The payload length in its header.
    announced: u64,
    /// The available payload, unmasked.
    payload: Vec<u8>,
}

/// Consumes a frame. Returns `None` if its header is incomplete.
fn next_frame(bytes: &mut &[u8]) -> Option<Frame> {
    let [first, second] = take::<2>(bytes)?;
    let announced = match second & !MASKED {
        126 => u64::from(u16::from_be_bytes(take(bytes)?)),
        127 => u64::from_be_bytes(take(bytes)?),
        short => u64::from(short),
    };
    let is_masked = second & MASKED != 0;
    let mask: [u8; 4] = if is_masked { take(bytes)? } else { [0; 4] };
    let there = bytes.len().min(usize::try_from(announced).unwrap_or(usize::MAX));
    let (payload, rest) = bytes.split_at(there);
    *bytes = rest;
    let is_whole = there as u64 == announced;
    Some(Frame {
        first: if is_whole { first } else { first & !FINAL },
        is_masked,
        announced,
        payload: payload
            .iter()
            .zip(mask.iter().cycle())
            .map(|(byte, mask)| byte ^ mask)
            .collect(),
    })
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

/// Returns each message's first byte and payload, with continuation frames joined to their predecessor.
fn messages(mut bytes: &[u8]) -> Vec<(u8, Vec<u8>)> {
    let mut messages: Vec<(u8, Vec<u8>)> = Vec::new();
    while let Some(frame) = next_frame(&mut bytes) {
        match messages.last_mut() {
            Some((first, payload)) if *first & FINAL == 0 && frame.first & !FINAL == 0 => {
                *first |= frame.first;
                payload.extend_from_slice(&frame.payload);
            }
            _ => messages.push((frame.first, frame.payload)),
        }
    }
    messages
}
