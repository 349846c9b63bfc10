//! Answers that are longer than one frame should be: cut into several, which go out as fast as the client reads them.

use crate::connection::{Connection, Continuation};
use bytes::Bytes;
use std::collections::VecDeque;
use tim_wire::Encoding;
use tim_wire::frame::SMALL_FRAME_BYTES;

/// Browsers take any; fewer frames are less work for them.
const JSON_FRAME_BYTES: usize = 64 << 10;

/// Bytes that one frame of a long answer should have.
pub(super) fn frame_bytes(encoding: Encoding) -> usize {
    match encoding {
        Encoding::Thrift => SMALL_FRAME_BYTES,
        Encoding::Json => JSON_FRAME_BYTES,
    }
}

/// Cuts items into runs of so many bytes, in their order. One that is larger makes a run of its own.
pub(super) fn runs<T>(items: Vec<T>, bytes_max: usize, bytes_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut runs: Vec<Vec<T>> = Vec::new();
    let mut bytes = 0;
    for item in items {
        let more = bytes_of(&item);
        match runs.last_mut() {
            Some(run) if bytes + more <= bytes_max => {
                run.push(item);
                bytes += more;
            }
            _ => {
                runs.push(vec![item]);
                bytes = more;
            }
        }
    }
    runs
}

/// Sends frames, then goes on. What the client has not read by then waits for that, and with it everything else that it wants.
pub(super) fn send(connection: &mut Connection, mut frames: VecDeque<Bytes>, then: Continuation) {
    while !connection.out.is_behind() {
        match frames.pop_front() {
            Some(frame) => connection.out.push(frame),
            None => return then(connection),
        }
    }
    connection.begin_when_read(Box::pin(async move {
        let rest: Continuation = Box::new(move |connection| send(connection, frames, then));
        rest
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_keep_the_order_and_the_limit() {
        let cut = |lengths: &[usize]| runs(lengths.to_vec(), 10, |length| *length);
        assert_eq!(cut(&[]), [[0; 0]; 0]);
        assert_eq!(cut(&[4, 6, 1]), [vec![4, 6], vec![1]]);
        assert_eq!(cut(&[1, 50, 1, 9, 1]), [vec![1], vec![50], vec![1, 9], vec![1]]);
    }
}
