//! From what the socket gives to frames: one message each, but for big data, which may take several.

use super::{Connection, Wake, commands};
use crate::arriving::{Arriving, PING_BYTES, STANDSTILL};
use crate::refusal::Refusal;
use bytes::Bytes;
use std::task::{Context, Poll};
use tim_node_runtime::clock;
use tim_node_runtime::session::CloseReason;
use tim_node_service::Limit;
use tim_wire::ClientFrame;
use tim_wire::frame::{BigDataAssembler, BigDataPiece};

/// What an answer names when the command is not known.
const UNKNOWN_COMMAND: i8 = 0;
/// The key of the limit before the login.
pub(crate) const LOGIN_FRAME_BYTES_MAX: &str = "limits.login_frame_bytes_max";

/// A big-data frame on its way.
pub(super) struct Begun {
    assembler: BigDataAssembler,
    /// It has been answered already.
    is_refused: bool,
}

impl Connection {
    /// Keeps the beginning of a big-data frame: the messages to come belong to it.
    pub(crate) fn begin_big_data(&mut self, assembler: BigDataAssembler) {
        self.begun = Some(Box::new(Begun {
            assembler,
            is_refused: false,
        }));
    }

    /// The same for one that was refused: the messages to come are counted and not kept.
    pub(crate) fn pass_over_big_data(&mut self, mut assembler: BigDataAssembler) {
        assembler.pass_over();
        self.begun = Some(Box::new(Begun {
            assembler,
            is_refused: true,
        }));
    }

    pub(super) fn frame(&mut self, bytes: Bytes) {
        self.flow.framed();
        self.frame_number += 1;
        let Some(mut begun) = self.begun.take() else {
            // It is not on its way any more; who answers it counts it anew.
            self.arriving = None;
            return self.whole_frame(bytes);
        };
        if begun.is_refused && bytes.len() > PING_BYTES {
            // It goes on, which the memory that it takes does not show.
            self.arriving = None;
        }
        match begun.assembler.push(bytes) {
            Ok(Some(_)) if begun.is_refused => {}
            Ok(Some(piece)) => commands::big_data_assembled(self, piece),
            Ok(None) => self.begun = Some(begun),
            // As with the reference, the message stands for itself; what was begun is lost.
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
            // An empty message says nothing; the reference passes over it.
            Err(error) => tracing::debug!(%error, "a frame is passed over"),
        }
    }

    /// The socket has nothing more just now: looks at what has come of a frame that is not whole.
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
            // The end of nearly every poll, which needs no clock.
            self.arriving = None;
            return Poll::Pending;
        }
        let (pool, now) = (&self.edge.inbound, clock::now());
        Arriving::note(&mut self.arriving, pool, bytes, collected.is_some(), now);
        let Some(arriving) = &self.arriving else {
            return Poll::Pending;
        };
        let yields = arriving.poll_yields(context).map(|()| Wake::Yields);
        if !was_watched {
            self.arm();
        }
        yields
    }

    /// Nothing is read just now, so nothing can come.
    pub(super) fn pause_unfinished(&mut self) {
        if let Some(arriving) = &mut self.arriving {
            arriving.pause();
        }
    }

    /// Gives up a frame of which nothing more comes. Messages of a big-data frame may be answered and go on as frames of their
    /// own; half a message leaves nothing to go on with.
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

    /// What comes next cannot be found in what the client sends.
    pub(super) fn unreadable(&mut self, reason: CloseReason) {
        if reason == CloseReason::TooLarge {
            self.too_large(Limit {
                key: "limits.frame_bytes_max",
                value: self.edge.runtime.config.limits.frame_bytes_max,
            });
        }
        self.out.close(reason);
    }

    /// Who has not logged in sends a frame that no login is as large as.
    pub(super) fn exhausted(&mut self) {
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
