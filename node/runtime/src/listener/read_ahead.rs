//! Reads several frames per system call without giving idle connections a large buffer.

use std::io::{self, BufRead, Cursor};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::task::coop;

/// Size of one read from the socket, and so the most that a connection holds here.
const READ_BYTES: usize = 4 << 10;

/// Bytes that were read but not yet consumed. Allocated only while there are any.
#[derive(Debug, Default)]
pub(super) struct ReadAhead(Option<Box<Cursor<Vec<u8>>>>);

impl ReadAhead {
    /// Fills `buffer` with the bytes held, or else from `socket`, keeping what does not fit.
    pub(super) fn poll_read(
        &mut self,
        socket: Pin<&mut impl AsyncRead>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(held) = &mut self.0 {
            // Counts like a read from the socket, so that a busy connection still yields to other tasks.
            ready!(coop::poll_proceed(context)).made_progress();
            let bytes = held.fill_buf()?;
            let available = bytes.len();
            let count = bytes.len().min(buffer.remaining());
            buffer.put_slice(&bytes[..count]);
            held.consume(count);
            if count == available {
                self.0 = None;
            }
            return Poll::Ready(Ok(()));
        }
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let mut read = ReadBuf::uninit(&mut space);
        ready!(socket.poll_read(context, &mut read))?;
        let count = read.filled().len().min(buffer.remaining());
        let (first, rest) = read.filled().split_at(count);
        buffer.put_slice(first);
        self.0 = (!rest.is_empty()).then(|| Box::new(Cursor::new(rest.to_vec())));
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    #[test]
    fn small_reads_share_one_socket_read_and_leave_no_buffer() {
        let sent: Vec<u8> = (0..READ_BYTES + 150).map(|number| (number % 251) as u8).collect();
        let mut socket = &sent[..];
        let mut ahead = ReadAhead::default();
        let mut received = Vec::new();
        let mut context = Context::from_waker(Waker::noop());
        while received.len() < sent.len() {
            let mut space = [0; 100];
            let mut buffer = ReadBuf::new(&mut space);
            let read = ahead.poll_read(Pin::new(&mut socket), &mut context, &mut buffer);
            assert!(read.is_ready() && !buffer.filled().is_empty());
            received.extend_from_slice(buffer.filled());
            assert_eq!(socket.len(), if received.len() <= READ_BYTES { 150 } else { 0 });
        }
        assert_eq!(received, sent);
        assert!(ahead.0.is_none());
    }
}
