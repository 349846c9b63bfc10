//! Turns WebSocket messages into frames. A frame is one message, except that big data may span several.

use super::{Connection, Wake, commands};
use crate::partial_frame::{PING_BYTES, PartialFrame, STANDSTILL};
use crate::refusal::Refusal;
use bytes::Bytes;
use std::task::{Context, Poll};
use tim_node_runtime::clock;
use tim_node_runtime::session::CloseReason;
use tim_node_service::Limit;
use tim_wire::ClientFrame;
use tim_wire::frame::{BigDataAssembler, BigDataPiece};

/// The command in an error response if the frame's command is unknown.
const UNKNOWN_COMMAND: i8 = 0;
/// The configuration key of the frame size limit before login.
pub(crate) const LOGIN_FRAME_BYTES_MAX: &str = "limits.login_frame_bytes_max";

/// A big-data frame that is being assembled.
pub(super) struct PartialBigData {
    assembler: BigDataAssembler,
    /// The error has been sent already.
    is_refused: bool,
}

impl Connection {
    /// Starts assembling a big-data frame from the following messages.
    pub(crate) fn begin_big_data(&mut self, assembler: BigDataAssembler) {
        self.begun = Some(Box::new(PartialBigData {
            assembler,
            is_refused: false,
        }));
    }

    /// Starts skipping a rejected big-data frame. Its remaining messages are counted and discarded.
    pub(crate) fn pass_over_big_data(&mut self, mut assembler: BigDataAssembler) {
        assembler.pass_over();
        self.begun = Some(Box::new(PartialBigData {
            assembler,
            is_refused: true,
        }));
    }

    pub(super) fn count_frame(&mut self) {
        self.flow.framed();
        self.frame_number += 1;
    }

    pub(super) fn frame(&mut self, bytes: Bytes) {
        self.count_frame();
        let Some(mut begun) = self.begun.take() else {
            // The frame is complete. Its handler accounts for its memory from here on.
            self.arriving = None;
            return self.whole_frame(bytes);
        };
        if begun.is_refused && bytes.len() > PING_BYTES {
            // A skipped frame's memory does not grow, so restart the stall timeout explicitly.
            self.arriving = None;
        }
        match begun.assembler.push(bytes) {
            Ok(Some(_)) if begun.is_refused => {}
            Ok(Some(piece)) => commands::big_data_assembled(self, piece),
            Ok(None) => self.begun = Some(begun),
            // As in upstream tim, the message is parsed as a frame of its own, and the partial frame is lost.
            Err(overshooting) => {
                if !begun.is_refused {
                    commands::big_data_piece(self, BigDataPiece::TooLong);
                }
                self.whole_frame(overshooting);
            }
        }
    }

    fn whole_frame(&mut self, bytes: Bytes) {
        match ClientFrame::parse(bytes.clone()) {
            Ok(frame) => commands::handle(self, &frame, bytes),
            // Upstream tim also ignores an empty message.
            Err(error) => tracing::debug!(%error, "a frame is passed over"),
        }
    }

    /// Accounts for the incomplete frame, if any, once the socket has no more input.
    pub(super) fn poll_unfinished(&mut self, context: &Context<'_>) -> Poll<Wake> {
        if self.flow.is_exhausted() {
            return Poll::Ready(Wake::Exhausted);
        }
        let collected = self
            .begun
            .as_ref()
            .map(|begun| begun.assembler.collected_length());
        let bytes = self.flow.unfinished_bytes() + collected.unwrap_or(0);
        let was_watched = self.arriving.is_some();
        if bytes == 0 && collected.is_none() {
            // Nearly every poll ends here, without reading the clock.
            self.arriving = None;
            return Poll::Pending;
        }
        let pool = &self.edge.inbound;
        let now = clock::now();
        PartialFrame::note(&mut self.arriving, pool, bytes, collected.is_some(), now);
        let Some(arriving) = &self.arriving else {
            return Poll::Pending;
        };
        let yields = arriving.poll_yields(context).map(|()| Wake::Yields);
        if !was_watched {
            self.arm();
        }
        yields
    }

    /// Suspends the stall timeout while reading is paused.
    pub(super) fn pause_unfinished(&mut self) {
        if let Some(arriving) = &mut self.arriving {
            arriving.pause();
        }
    }

    /// Abandons a stalled frame. Between the messages of a big-data frame, the client gets an error and can
    /// continue. Within a message, parsing cannot resume, so the connection closes.
    pub(super) fn give_up_unfinished(&mut self) {
        let deadline = self.arriving.as_ref().and_then(|arriving| arriving.deadline());
        if deadline.is_none_or(|deadline| deadline > clock::now()) {
            return;
        }
        self.arriving = None;
        match self.begun.take() {
            Some(begun) if self.flow.unfinished_bytes() == 0 => {
                if !begun.is_refused {
                    commands::big_data_given_up(self, STANDSTILL);
                }
            }
            _ => self.out.close(CloseReason::Silent),
        }
    }

    /// Closes a connection whose next frame boundary cannot be found.
    pub(super) fn unreadable(&mut self, reason: CloseReason) {
        if reason == CloseReason::TooLarge {
            self.too_large(Limit {
                key: "limits.frame_bytes_max",
                value: self.edge.runtime.config.limits.frame_bytes_max,
            });
        }
        self.out.close(reason);
    }

    /// Closes an unauthenticated connection whose frame exceeds its size limit.
    pub(super) fn exhausted(&mut self) {
        if self.guest.is_some() {
            self.too_large(Limit {
                key: "the frame limit of guests",
                value: commands::guest::FRAME_BYTES_MAX,
            });
            return self.out.close(CloseReason::TooLarge);
        }
        if self.mailboxes.is_some() {
            self.too_large(Limit {
                key: "the frame limit of mailbox connections",
                value: commands::mailbox::FRAME_BYTES_MAX,
            });
            return self.out.close(CloseReason::TooLarge);
        }
        self.too_large(Limit {
            key: LOGIN_FRAME_BYTES_MAX,
            value: self.edge.runtime.config.limits.login_frame_bytes_max,
        });
        self.out.close(CloseReason::LoginTooLarge);
    }

    fn too_large(&mut self, limit: Limit) {
        self.edge.runtime.metrics.limit_reached(limit.key);
        Refusal::frame_too_large(&limit).answer(self, UNKNOWN_COMMAND);
    }
}
