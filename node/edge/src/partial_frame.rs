//! Tracks an incomplete incoming frame: its memory, and how long it has stalled.

use crate::pool::{Loss, Pool, Share};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tim_core::time::Moment;

/// Frames up to this size are not tracked, because they cost no more than their connection.
const WATCHED_BYTES: usize = 4 << 10;
/// How long a frame may stall.
pub(super) const STANDSTILL: Duration = Duration::from_secs(30);
/// Growth by a single byte is not progress, because idle clients send one-byte pings.
pub(super) const PING_BYTES: usize = 1;

/// An incomplete frame.
#[derive(Debug)]
pub(super) struct PartialFrame {
    share: Share,
    /// When it last made progress.
    since: Moment,
    /// Reading from the client is paused, so the frame cannot progress.
    is_paused: bool,
}

impl PartialFrame {
    /// Records that a connection holds `bytes` of a frame. Sets `this` to `None` for a small frame, unless
    /// `always` is set.
    pub(super) fn note(
        this: &mut Option<Box<Self>>,
        pool: &Arc<Pool>,
        bytes: usize,
        always: bool,
        now: Moment,
    ) {
        if bytes <= WATCHED_BYTES && !always {
            *this = None;
            return;
        }
        let arriving = this.get_or_insert_with(|| {
            Box::new(Self {
                share: pool.begin(Loss::Connection),
                since: now,
                is_paused: false,
            })
        });
        let before = arriving.share.bytes();
        let is_standing = (before..=before + PING_BYTES).contains(&bytes);
        if std::mem::take(&mut arriving.is_paused) || !is_standing {
            arriving.since = now;
        }
        arriving.share.set(bytes);
    }

    /// Suspends the stall timeout while the client is not being read.
    pub(super) fn pause(&mut self) {
        self.is_paused = true;
    }

    /// Returns when the frame times out, or `None` while reading is paused.
    pub(super) fn deadline(&self) -> Option<Moment> {
        let limit = STANDSTILL.as_millis() as u64;
        (!self.is_paused).then(|| self.since.plus_ms(limit))
    }

    /// Ready once the connection is evicted to free memory.
    pub(super) fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        self.share.poll_yields(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1 << 10;

    #[test]
    fn stalled_frame_times_out_unless_reading_is_paused() {
        let pool = Pool::new(100 * KIB);
        let mut frame = None;
        let note = |frame: &mut Option<Box<PartialFrame>>, bytes, now| {
            PartialFrame::note(frame, &pool, bytes, false, Moment(now));
            frame.as_ref().and_then(|frame| frame.deadline())
        };
        assert_eq!(note(&mut frame, 4 * KIB, 0), None, "a small one costs nothing");
        assert_eq!(note(&mut frame, 20 * KIB, 0), Some(Moment(30_000)));
        let ping = note(&mut frame, 20 * KIB + 1, 10_000);
        assert_eq!(ping, Some(Moment(30_000)));
        assert_eq!(note(&mut frame, 20 * KIB + 9, 10_000), Some(Moment(40_000)));
        frame.as_mut().unwrap().pause();
        assert_eq!(frame.as_ref().unwrap().deadline(), None);
        assert_eq!(note(&mut frame, 20 * KIB + 9, 90_000), Some(Moment(120_000)));
        assert_eq!(note(&mut frame, 0, 90_000), None);
        assert!(frame.is_none());
    }
}
