//! A layer between a client's socket and the WebSocket library.
//!
//! The library assembles frames in buffers that grow to the largest frame and never shrink. This layer counts
//! the bytes of the incomplete frame, reads no more than a login needs from an unauthenticated client (the
//! rest stays in the socket), and keeps large frames out of those buffers. Outgoing
//! messages bypass the library, except its control frames.

use super::output::Output;
use super::parts::Parts;
use super::read_ahead::ReadAhead;
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

/// Size of a control frame's header: two bytes and the mask.
const CONTROL_HEADER_BYTES: usize = 6;

/// State shared between a connection and its socket.
#[derive(Debug)]
pub struct Flow {
    /// Maximum frame size; 0 before the WebSocket upgrade.
    frame_bytes_max: AtomicUsize,
    unfinished_bytes: AtomicUsize,
    most_bytes: AtomicUsize,
    /// Whether the socket has accepted bytes since [`Self::forget_progress`].
    has_written: AtomicBool,
    /// It is written before any further output of the library.
    output: Mutex<Option<Box<Output>>>,
    /// Kept here, because the flow lives for as long as the socket, whichever protocol has it.
    _socket_permit: Option<OwnedSemaphorePermit>,
}

impl Default for Flow {
    /// Starts without a limit, because HTTP has its own.
    fn default() -> Self {
        Self {
            frame_bytes_max: AtomicUsize::new(0),
            unfinished_bytes: AtomicUsize::new(0),
            most_bytes: AtomicUsize::new(usize::MAX),
            has_written: AtomicBool::new(false),
            output: Mutex::default(),
            _socket_permit: None,
        }
    }
}

impl Flow {
    pub(super) fn holding(socket_permit: OwnedSemaphorePermit) -> Self {
        Self {
            _socket_permit: Some(socket_permit),
            ..Self::default()
        }
    }

    /// Switches to WebSocket frames of up to `frame_bytes_max`. At most `most_bytes` are read for an
    /// incomplete frame.
    pub fn begin_frames(&self, frame_bytes_max: usize, most_bytes: usize) {
        self.most_bytes.store(most_bytes, Ordering::Relaxed);
        self.frame_bytes_max.store(frame_bytes_max, Ordering::Relaxed);
    }

    /// Removes the read limit for incomplete frames.
    pub fn lift(&self) {
        self.most_bytes.store(usize::MAX, Ordering::Relaxed);
    }

    /// Records that a frame is complete.
    pub fn framed(&self) {
        self.unfinished_bytes.store(0, Ordering::Relaxed);
    }

    /// Subtracts a control frame from the count, because it may arrive between the fragments of a message.
    pub fn controlled(&self, payload_bytes: usize) {
        let unfinished = self.unfinished_bytes();
        let left = unfinished.saturating_sub(payload_bytes + CONTROL_HEADER_BYTES);
        self.unfinished_bytes.store(left, Ordering::Relaxed);
    }

    /// Returns the bytes received of the incomplete frame.
    pub fn unfinished_bytes(&self) -> usize {
        self.unfinished_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether the incomplete frame has reached the read limit, and so can never complete.
    pub fn is_exhausted(&self) -> bool {
        self.left() == 0
    }

    fn left(&self) -> usize {
        let most = self.most_bytes.load(Ordering::Relaxed);
        most.saturating_sub(self.unfinished_bytes())
    }

    /// Queues messages. Earlier output must have been flushed. The next flush sends them, and later writes
    /// wait for that.
    pub fn send(&self, output: Box<Output>) {
        *self.output.lock() = Some(output);
    }

    /// Resets [`Self::has_progressed`].
    pub fn forget_progress(&self) {
        self.has_written.store(false, Ordering::Relaxed);
    }

    /// Returns whether the socket has accepted bytes since [`Self::forget_progress`].
    pub fn has_progressed(&self) -> bool {
        self.has_written.load(Ordering::Relaxed)
    }

    fn note_written(&self) {
        self.has_written.store(true, Ordering::Relaxed);
    }

    /// Returns whether a large frame is still being written.
    pub fn is_sending(&self) -> bool {
        let output = self.output.lock();
        output.as_ref().is_some_and(|output| output.has_large_frame())
    }
}

/// A client's socket, metered by a [`Flow`].
#[derive(Debug)]
pub struct Watched<S> {
    socket: S,
    flow: Arc<Flow>,
    /// Set after the WebSocket upgrade.
    parts: Option<Parts>,
    /// Bytes that are ready for the library to read.
    ready: Vec<u8>,
    ahead: ReadAhead,
}

impl<S> Watched<S> {
    pub fn new(socket: S, flow: Arc<Flow>) -> Self {
        Self {
            socket,
            flow,
            parts: None,
            ready: Vec::new(),
            ahead: ReadAhead::default(),
        }
    }

    /// Switches to WebSocket frames. `read` holds the bytes that arrived together with the upgrade request.
    pub fn begin_with(&mut self, read: &[u8]) {
        let frame_bytes_max = self.flow.frame_bytes_max.load(Ordering::Relaxed);
        let mut parts = Parts::of_frames_up_to(frame_bytes_max);
        parts.push(read, &mut self.ready);
        self.parts = Some(parts);
        self.flow
            .unfinished_bytes
            .fetch_add(read.len(), Ordering::Relaxed);
    }

    /// Moves ready bytes into `buffer`, and returns whether there were any.
    fn hand_over(&mut self, buffer: &mut ReadBuf<'_>) -> bool {
        let count = self.ready.len().min(buffer.remaining());
        buffer.put_slice(&self.ready[..count]);
        self.ready.drain(..count);
        if self.ready.is_empty() {
            // An idle connection keeps no buffer.
            self.ready = Vec::new();
        }
        count > 0
    }
}

impl<S: AsyncRead + Unpin> Watched<S> {
    /// Reads up to the limit, and returns the number of bytes. Stays pending at the limit, which the
    /// connection detects with [`Flow::is_exhausted`].
    fn poll_socket(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
        most: usize,
    ) -> Poll<io::Result<usize>> {
        let most = most.min(self.flow.left());
        if most == 0 {
            return Poll::Pending;
        }
        let read = if most >= buffer.remaining() {
            let before = buffer.filled().len();
            ready!(self.poll_fill(context, buffer))?;
            buffer.filled().len() - before
        } else {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(most));
            ready!(self.poll_fill(context, &mut part))?;
            let read = part.filled().len();
            buffer.advance(read);
            read
        };
        self.flow.unfinished_bytes.fetch_add(read, Ordering::Relaxed);
        Poll::Ready(Ok(read))
    }

    /// Reads ahead only after login: until then, the excess stays in the socket.
    fn poll_fill(&mut self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let socket = Pin::new(&mut self.socket);
        match self.flow.most_bytes.load(Ordering::Relaxed) {
            usize::MAX => self.ahead.poll_read(socket, context, buffer),
            _ => socket.poll_read(context, buffer),
        }
    }

    fn poll_frames(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
        parts: &mut Parts,
    ) -> Poll<io::Result<()>> {
        loop {
            parts.push(&[], &mut self.ready);
            if self.hand_over(buffer) {
                return Poll::Ready(Ok(()));
            }
            let unchanged = parts.unchanged();
            if unchanged > 0 {
                let read = ready!(self.poll_socket(context, buffer, unchanged))?;
                parts.passed(read);
                return Poll::Ready(Ok(()));
            }
            let before = buffer.filled().len();
            let read = ready!(self.poll_socket(context, buffer, usize::MAX))?;
            if read == 0 || parts.pass(&buffer.filled()[before..]) {
                return Poll::Ready(Ok(()));
            }
            // The input has a frame that must be split, or an incomplete header.
            parts.push(&buffer.filled()[before..], &mut self.ready);
            buffer.set_filled(before);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let frame_bytes_max = this.flow.frame_bytes_max.load(Ordering::Relaxed);
        if frame_bytes_max == 0 {
            return Pin::new(&mut this.socket).poll_read(context, buffer);
        }
        let known = this.parts.take();
        let mut parts = known.unwrap_or_else(|| Parts::of_frames_up_to(frame_bytes_max));
        let read = this.poll_frames(context, buffer, &mut parts);
        this.parts = Some(parts);
        read
    }
}

impl<S: AsyncWrite + Unpin> Watched<S> {
    /// Writes what is left of the queued messages.
    fn poll_output(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut output = self.flow.output.lock();
        while let Some(rest) = output.as_mut() {
            let written = ready!(Pin::new(&mut self.socket).poll_write(context, rest.unwritten()))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.flow.note_written();
            rest.advance(written);
            if let Some(done) = output.take_if(|rest| rest.unwritten().is_empty()) {
                done.recycle();
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_output(context))?;
        let written = ready!(Pin::new(&mut this.socket).poll_write(context, bytes))?;
        this.flow.note_written();
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_output(context))?;
        let written = ready!(Pin::new(&mut this.socket).poll_write_vectored(context, parts))?;
        this.flow.note_written();
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_output(context))?;
        Pin::new(&mut this.socket).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
