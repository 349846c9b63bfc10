//! A frame that has not arrived whole: what it takes of the node's memory, and how long nothing more has come of it.

use crate::pool::{Loss, Pool, Share};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tim_core::time::Moment;

/// Frames up to this size are not watched: they cost no more than the connection that sends them.
const WATCHED_BYTES: usize = 4 << 10;
/// How long a frame may stand still.
pub(super) const STANDSTILL: Duration = Duration::from_secs(30);
/// A single byte more is no progress: clients ping while they send nothing.
pub(super) const PING_BYTES: usize = 1;

/// One frame on its way.
#[derive(Debug)]
pub(super) struct Arriving {
    share: Share,
    /// Since when nothing more has come.
    since: Moment,
    /// Nothing is read from the client just now, so nothing can come.
    is_paused: bool,
}

impl Arriving {
    /// Notes what a connection holds of a frame; `always`: whatever its size. Nothing where it need not be watched.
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

    /// Nothing is read from the client.
    pub(super) fn pause(&mut self) {
        self.is_paused = true;
    }

    /// When it has stood still for too long; never while nothing is read.
    pub(super) fn deadline(&self) -> Option<Moment> {
        let limit = STANDSTILL.as_millis() as u64;
        (!self.is_paused).then(|| self.since.plus_ms(limit))
    }

    /// Ready when others need the memory.
    pub(super) fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        self.share.poll_yields(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1 << 10;

    #[test]
    fn it_may_stand_still_for_a_while_unless_nobody_reads_it() {
        let pool = Pool::new(100 * KIB);
        let mut frame = None;
        let note = |frame: &mut Option<Box<Arriving>>, bytes, now| {
            Arriving::note(frame, &pool, bytes, false, Moment(now));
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
