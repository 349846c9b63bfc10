//! Handles a client's consecutive confirmations as one batch.

use super::{Connection, Socket, Wake};
use smallvec::SmallVec;
use std::task::{Context, Poll};
use tim_wire::frame::confirmed_by;

/// After this many confirmations, the connection turns to its other work.
const BATCH_MAX: usize = 64;

impl Connection {
    /// Handles the confirmations that the client has sent next, and returns what follows them.
    pub(super) fn poll_frames(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Poll<Wake> {
        if self.is_drained {
            return Poll::Pending;
        }
        // Within a big-data frame, a message is content.
        let may_confirm = self.live.is_some() && self.begun.is_none();
        let mut sync_ids = SmallVec::<[u32; BATCH_MAX]>::new();
        let next = loop {
            let read = self.poll_read(socket, context);
            let sync_id = match &read {
                Poll::Ready(Wake::Frame(frame)) if may_confirm => confirmed_by(frame),
                _ => None,
            };
            let Some(sync_id) = sync_id else { break read };
            self.count_frame();
            self.arriving = None;
            sync_ids.push(sync_id.cast_unsigned());
            if sync_ids.len() == BATCH_MAX {
                break Poll::Ready(Wake::Queued);
            }
        };
        if sync_ids.is_empty() {
            return next;
        }
        self.seen(&sync_ids);
        match next {
            Poll::Ready(wake) => Poll::Ready(wake),
            Poll::Pending => {
                self.is_drained = true;
                Poll::Ready(Wake::Queued)
            }
        }
    }
}
