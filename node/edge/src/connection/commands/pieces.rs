//! Splits long responses into several frames, which are sent as fast as the client reads them.

use crate::connection::{Connection, Continuation};
use bytes::Bytes;
use std::collections::VecDeque;
use tim_wire::Encoding;
use tim_wire::frame::SMALL_FRAME_BYTES;

/// Browsers accept any size, and fewer frames are cheaper for them.
const JSON_FRAME_BYTES: usize = 64 << 10;

/// Returns the target frame size for a long response.
pub(super) fn frame_bytes(encoding: Encoding) -> usize {
    match encoding {
        Encoding::Thrift => SMALL_FRAME_BYTES,
        Encoding::Json => JSON_FRAME_BYTES,
    }
}

/// Splits items, in order, into runs of up to `bytes_max`. A larger item forms its own run.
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

/// Sends the frames, and then calls `then`. If the client falls behind, the remaining frames and its later
/// requests wait until it catches up.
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
