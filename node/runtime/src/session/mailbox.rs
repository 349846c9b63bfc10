//! The inbox of one session. It is small, because every connection has one, and posting never blocks.
//!
//! Only the session's own task receives from it, so a session's inputs are handled in one place and in order.

use crate::session::Input;
use crate::spare::{self, Spares};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

thread_local! {
    static BUFFERS: Spares<Vec<Input>> = const { Spares::new(Vec::new()) };
}

/// The inputs that wait for a session's task.
#[derive(Debug, Default)]
pub struct Mailbox {
    inner: Mutex<Inner>,
    /// A timer has fired. It is a flag, so that firing allocates nothing.
    rung: AtomicBool,
}

#[derive(Debug, Default)]
struct Inner {
    inputs: Vec<Input>,
    waker: Option<Waker>,
    closed: bool,
    /// Whether the session takes `inputs` now. Not set while all of them are deferred.
    is_due: bool,
    /// Whether a [`Mailbox::flush`] will follow for `inputs`.
    is_deferred: bool,
    /// Whether a drain waits for the session, which then takes quiet inputs at once.
    is_settling: bool,
}

impl Inner {
    fn push(&mut self, input: Input) {
        if self.inputs.capacity() == 0 {
            self.inputs = spare::take(&BUFFERS);
        }
        self.inputs.push(input);
    }
}

impl Mailbox {
    /// Posts an input, or returns it if the session has ended.
    pub fn post(&self, input: Input) -> Result<(), Input> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return Err(input);
        }
        match input {
            Input::Settle(_) => inner.is_settling = true,
            Input::Resume => inner.is_settling = false,
            _ => {}
        }
        inner.push(input);
        inner.is_due = true;
        let waker = inner.waker.take();
        drop(inner);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    /// Queues an input until the next [`Self::post`] or [`Self::flush`]. Returns whether the caller must
    /// schedule that flush.
    pub(super) fn post_deferred(&self, input: Input) -> Result<bool, Input> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return Err(input);
        }
        inner.push(input);
        Ok(!inner.is_due && !std::mem::replace(&mut inner.is_deferred, true))
    }

    /// Queues an input that the session takes with its next one. The caller must call [`Self::flush_quiet`]
    /// later.
    pub(crate) fn post_quiet(&self, input: Input) {
        let mut inner = self.inner.lock();
        if inner.is_settling {
            drop(inner);
            let _ = self.post(input);
        } else if !inner.closed {
            inner.push(input);
        }
    }

    /// Wakes the session for its quiet inputs, unless a deferred one will soon do that.
    pub(crate) fn flush_quiet(&self) {
        let is_deferred = self.inner.lock().is_deferred;
        if !is_deferred {
            self.flush();
        }
    }

    /// Wakes the session if it has deferred inputs.
    pub(super) fn flush(&self) {
        let mut inner = self.inner.lock();
        inner.is_due = !inner.inputs.is_empty();
        let is_due = inner.is_due;
        let waker = inner.waker.take_if(|_| is_due);
        drop(inner);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Returns the number of pending inputs.
    #[cfg(test)]
    pub fn length(&self) -> usize {
        self.inner.lock().inputs.len()
    }

    /// Wakes the session so that it checks its deadlines.
    pub fn ring(&self) {
        self.rung.store(true, Ordering::Release);
        let waker = self.inner.lock().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Moves all pending inputs into `inputs`. Also ready if only a timer has fired.
    pub fn poll_take(&self, context: &mut Context<'_>, inputs: &mut Vec<Input>) -> Poll<()> {
        let mut inner = self.inner.lock();
        let rung = self.rung.swap(false, Ordering::AcqRel);
        if std::mem::take(&mut inner.is_due) {
            inner.is_deferred = false;
            if inputs.is_empty() {
                // Hands the buffer over instead of copying; the idle session keeps none.
                std::mem::swap(&mut inner.inputs, inputs);
            } else {
                inputs.append(&mut inner.inputs);
            }
            return Poll::Ready(());
        }
        if rung {
            return Poll::Ready(());
        }
        match &mut inner.waker {
            Some(waker) if waker.will_wake(context.waker()) => {}
            waker => *waker = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// Passes taken inputs to `handle`, and leaves their buffer to a later post.
    pub fn consume(mut inputs: Vec<Input>, handle: impl FnMut(Input)) {
        inputs.drain(..).for_each(handle);
        let bytes = inputs.capacity() * size_of::<Input>();
        spare::put(&BUFFERS, inputs, bytes);
    }

    /// Returns whether the session has ended.
    pub fn is_closed(&self) -> bool {
        self.inner.lock().closed
    }

    /// Closes the mailbox and returns the pending inputs.
    pub fn close(&self) -> Vec<Input> {
        let mut inner = self.inner.lock();
        inner.closed = true;
        inner.is_due = false;
        std::mem::take(&mut inner.inputs)
    }
}
