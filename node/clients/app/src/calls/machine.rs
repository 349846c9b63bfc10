//! One device's part in calls, without I/O or a clock. Times are milliseconds.
//!
//! `node/clients/vectors/calls.json` holds it and the TypeScript SDK to the same behaviour.

use std::collections::VecDeque;

use super::signal::{Body, Signal};
use crate::{CallEnd, CallOutcome, CallPhase as Phase};

pub(super) const RING_MS: i64 = 60_000;
/// The time from an answer, or from the loss of the media path, until media must flow.
const CONNECT_MS: i64 = 30_000;
const SEEN_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct CallData {
    pub(super) id: String,
    pub(super) peer: String,
    pub(super) video: bool,
    pub(super) outgoing: bool,
    pub(super) phase: Phase,
    /// The public keys also name the two devices.
    key: Option<String>,
    pub(super) peer_key: Option<String>,
    /// When the phase times out.
    pub(super) deadline: Option<i64>,
    connected_at: Option<i64>,
    /// The number of the peer's latest `media` signal.
    received: u32,
    pub(super) end: Option<CallEnd>,
}

#[derive(Debug)]
#[cfg_attr(
    test,
    derive(serde::Deserialize),
    serde(tag = "kind", rename_all = "camelCase")
)]
pub(super) enum Input {
    Start {
        id: String,
        peer: String,
        video: bool,
        key: String,
    },
    Answer {
        key: String,
    },
    HangUp,
    Fail,
    LinkUp,
    LinkDown,
    Tick,
    Signal {
        peer: String,
        signal: Signal,
        /// Another device of this account has sent it.
        #[cfg_attr(test, serde(default))]
        own: bool,
        /// The time since the server stored it.
        #[cfg_attr(test, serde(default))]
        age: i64,
    },
}

#[derive(Debug, PartialEq, Eq)]
#[cfg_attr(
    test,
    derive(serde::Deserialize),
    serde(tag = "kind", rename_all = "camelCase")
)]
pub(super) enum Effect {
    Send { peer: String, signal: Signal },
    Open { number: u32, data: String },
}

/// The time of one input, and its effects.
struct Step {
    now: i64,
    effects: Vec<Effect>,
}

impl Step {
    fn send(&mut self, peer: &str, id: &str, body: Body) {
        let peer = peer.to_owned();
        let id = id.to_owned();
        let signal = Signal { id, body };
        self.effects.push(Effect::Send { peer, signal });
    }
}

#[derive(Debug, Default)]
pub(super) struct Machine {
    /// The current call, or the latest one.
    pub(super) call: Option<CallData>,
    /// Invitations can be delivered twice.
    seen: VecDeque<String>,
}

impl Machine {
    pub(super) fn active(&mut self) -> Option<&mut CallData> {
        self.call.as_mut().filter(|call| call.phase != Phase::Ended)
    }

    /// An input that does not fit the phase has no effect.
    pub(super) fn apply(&mut self, input: Input, now: i64) -> Vec<Effect> {
        let effects = Vec::new();
        let mut step = Step { now, effects };
        let is_idle = self.active().is_none();
        match input {
            Input::Signal {
                peer,
                signal:
                    Signal {
                        id,
                        body: Body::Invite { video, key },
                    },
                own: false,
                age,
            } if age < RING_MS && !self.seen.contains(&id) => {
                let call = CallData {
                    id,
                    peer,
                    video,
                    phase: Phase::Ringing,
                    peer_key: Some(key),
                    deadline: Some(now + RING_MS - age.max(0)),
                    ..CallData::default()
                };
                self.invited(call, &mut step);
            }
            Input::Start { id, peer, video, key } if is_idle => {
                let own_key = Some(key.clone());
                step.send(&peer, &id, Body::Invite { video, key });
                self.call = Some(CallData {
                    id,
                    peer,
                    video,
                    outgoing: true,
                    phase: Phase::Calling,
                    key: own_key,
                    deadline: Some(now + RING_MS),
                    ..CallData::default()
                });
            }
            input => {
                if let Some(call) = self.active() {
                    call.proceed(input, &mut step);
                }
            }
        }
        step.effects
    }

    fn invited(&mut self, mut call: CallData, step: &mut Step) {
        self.seen.push_front(call.id.clone());
        self.seen.truncate(SEEN_MAX);
        if let Some(current) = self.active() {
            if current.peer != call.peer || current.phase == Phase::Connected {
                let reason = CallEnd::Busy;
                let key = None;
                step.send(&call.peer, &call.id, Body::End { reason, key });
                return;
            }
            match current.phase {
                // When both call at once, the lower ID goes on.
                Phase::Calling if current.id <= call.id => return,
                Phase::Calling => {
                    current.finish(CallEnd::Crossed, step);
                    call.answer(current.key.clone().unwrap_or_default(), step);
                }
                // The peer would not call again if its earlier call were alive.
                Phase::Ringing => current.finish(CallEnd::Missed, step),
                _ => current.leave(CallEnd::Failed, step),
            }
        }
        self.call = Some(call);
    }
}

impl CallData {
    fn proceed(&mut self, input: Input, step: &mut Step) {
        let is_due = self.deadline.is_some_and(|deadline| step.now >= deadline);
        match (input, self.phase) {
            (Input::Answer { key }, Phase::Ringing) => self.answer(key, step),
            (Input::HangUp, Phase::Ringing) => self.leave(CallEnd::Declined, step),
            (Input::HangUp, Phase::Calling) => self.finish(CallEnd::Missed, step),
            (Input::HangUp, _) => self.leave(CallEnd::HungUp, step),
            (Input::Tick, Phase::Calling | Phase::Ringing) if is_due => self.finish(CallEnd::Missed, step),
            (Input::Tick, _) if is_due => self.leave(CallEnd::Failed, step),
            (Input::Fail, _) => self.leave(CallEnd::Failed, step),
            (Input::LinkUp, Phase::Connecting | Phase::Reconnecting) => {
                self.phase = Phase::Connected;
                self.deadline = None;
                self.connected_at = self.connected_at.or(Some(step.now));
            }
            (Input::LinkDown, Phase::Connected) => self.wait_in(Phase::Reconnecting, step),
            (
                Input::Signal {
                    peer, signal, own, ..
                },
                phase,
            ) if signal.id == self.id && peer == self.peer => match (signal.body, own, phase) {
                (body, false, _) => self.receive(body, step),
                (Body::Accept { .. }, true, Phase::Ringing) => self.finish(CallEnd::AnsweredElsewhere, step),
                (Body::End { reason, .. }, true, Phase::Ringing) => self.finish(reason, step),
                _ => {}
            },
            _ => {}
        }
    }

    fn receive(&mut self, body: Body, step: &mut Step) {
        let phase = self.phase;
        match body {
            Body::Accept { key } if phase == Phase::Calling => {
                self.peer_key = Some(key);
                self.wait_in(Phase::Connecting, step);
                self.record(CallOutcome::Answered, None, step);
            }
            Body::End { reason, key } if phase == Phase::Calling || key == self.peer_key => {
                self.finish(reason, step)
            }
            Body::Record { outcome, .. } if !self.outgoing => {
                let end = match outcome {
                    CallOutcome::Answered | CallOutcome::Completed if phase == Phase::Ringing => {
                        CallEnd::AnsweredElsewhere
                    }
                    CallOutcome::Answered => return,
                    CallOutcome::Completed => CallEnd::HungUp,
                    CallOutcome::Missed => CallEnd::Missed,
                    CallOutcome::Declined => CallEnd::Declined,
                    CallOutcome::Busy => CallEnd::Busy,
                    CallOutcome::Failed => CallEnd::Failed,
                    CallOutcome::Crossed => CallEnd::Crossed,
                };
                self.finish(end, step);
            }
            Body::Media { to, number, data } if phase != Phase::Calling => {
                let is_for_us = self.key.as_ref() == Some(&to);
                if is_for_us && number > self.received {
                    self.received = number;
                    if phase == Phase::Answering {
                        self.wait_in(Phase::Connecting, step);
                    }
                    step.effects.push(Effect::Open { number, data });
                } else if !is_for_us && matches!(phase, Phase::Ringing | Phase::Answering) {
                    self.finish(CallEnd::AnsweredElsewhere, step);
                }
            }
            _ => {}
        }
    }

    fn answer(&mut self, key: String, step: &mut Step) {
        self.key = Some(key.clone());
        self.wait_in(Phase::Answering, step);
        step.send(&self.peer, &self.id, Body::Accept { key });
    }

    fn wait_in(&mut self, phase: Phase, step: &Step) {
        self.phase = phase;
        self.deadline = Some(step.now + CONNECT_MS);
    }

    /// Ends the call from this side. An unanswered caller only writes the record, which clients without calls
    /// can show.
    fn leave(&mut self, reason: CallEnd, step: &mut Step) {
        if self.phase != Phase::Calling {
            let key = self.key.clone();
            step.send(&self.peer, &self.id, Body::End { reason, key });
        }
        self.finish(reason, step);
    }

    fn finish(&mut self, end: CallEnd, step: &mut Step) {
        let media_end = match (self.phase, self.deadline) {
            (Phase::Reconnecting, Some(deadline)) => deadline - CONNECT_MS,
            _ => step.now,
        };
        self.phase = Phase::Ended;
        self.deadline = None;
        self.end = Some(end);
        let seconds = |start: i64| u32::try_from((media_end - start) / 1000).unwrap_or(0);
        let outcome = match end {
            _ if self.connected_at.is_some() => CallOutcome::Completed,
            CallEnd::Missed => CallOutcome::Missed,
            CallEnd::Declined => CallOutcome::Declined,
            CallEnd::Busy => CallOutcome::Busy,
            CallEnd::Crossed => CallOutcome::Crossed,
            CallEnd::HungUp | CallEnd::Failed | CallEnd::AnsweredElsewhere => CallOutcome::Failed,
        };
        if self.outgoing {
            self.record(outcome, self.connected_at.map(seconds), step);
        }
    }

    fn record(&self, outcome: CallOutcome, seconds: Option<u32>, step: &mut Step) {
        let video = self.video;
        step.send(
            &self.peer,
            &self.id,
            Body::Record {
                video,
                outcome,
                seconds,
            },
        );
    }
}
