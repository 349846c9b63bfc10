//! The signalling of one-to-one calls. The app adds its platform's WebRTC stack, as `docs/clients/calls.md`
//! describes.

mod cipher;
mod driver;
mod machine;
mod signal;
#[cfg(test)]
mod tests;
mod transport;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;

use self::driver::Driver;
use self::machine::Input;
pub(crate) use self::signal::call_record;
pub(crate) use self::transport::CallInbox;
use crate::connection::Core;
use crate::{Error, Result};

const QUEUED_MAX: usize = 256;
const EVENTS_MAX: usize = 1024;

/// The progress of a call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum CallPhase {
    /// The other account's devices ring.
    Calling,
    /// This device rings. Open neither the microphone nor a peer connection yet.
    Ringing,
    /// This device has answered, and waits for the caller to choose it.
    Answering,
    /// Create the peer connection. The caller sends the offer.
    Connecting,
    /// Media flows.
    Connected,
    /// The media path is lost. The caller restarts ICE.
    Reconnecting,
    /// Close the peer connection.
    #[default]
    Ended,
}

/// Why a call has ended on this device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum CallEnd {
    /// One side hung up after the answer.
    HungUp,
    /// It was cancelled, or not answered within 60 s.
    Missed,
    /// The callee declined it.
    Declined,
    /// The callee had another call.
    Busy,
    /// A signal was refused, or no media flowed for 30 s.
    Failed,
    /// Another device of this account has answered.
    AnsweredElsewhere,
    /// Both accounts called at once, and the other call went on.
    Crossed,
}

/// The result of a call, as its caller has recorded it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum CallOutcome {
    /// It has not ended, or its caller has vanished.
    Answered,
    /// Media has flowed.
    Completed,
    /// It was cancelled, or not answered.
    Missed,
    /// The callee declined it.
    Declined,
    /// The callee had another call.
    Busy,
    /// It was answered, but no media flowed.
    Failed,
    /// Both accounts called at once, and the other call went on.
    Crossed,
}

/// A call as its conversation shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct CallRecord {
    /// Whether it began as a video call.
    pub is_video: bool,
    /// Unset while it rings, and if its caller has vanished.
    pub outcome: Option<CallOutcome>,
    /// The duration of a completed call.
    pub seconds: u32,
}

/// A call on this device.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Call {
    /// Its ID. A new one means that the previous call has ended.
    pub id: String,
    /// The other account.
    pub peer: String,
    /// Whether it began as a video call.
    pub is_video: bool,
    /// Whether this device is the caller.
    pub is_outgoing: bool,
    /// Its progress.
    pub phase: CallPhase,
    /// Set once it has ended.
    pub end: Option<CallEnd>,
    /// Why a signal could not be sent, if that has ended it.
    pub failure: Option<String>,
}

/// A message between the two peer connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "camelCase", rename_all_fields = "camelCase")]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum CallSignal {
    /// The caller's session description.
    Offer {
        /// Its text.
        sdp: String,
    },
    /// The callee's session description.
    Answer {
        /// Its text.
        sdp: String,
    },
    /// An ICE candidate. Send it after the description that it belongs to.
    Candidate {
        /// Its text, which starts with `candidate:`.
        candidate: String,
        /// The ID of its media section.
        sdp_mid: Option<String>,
        /// The index of its media section.
        sdp_m_line_index: Option<u16>,
    },
}

/// A notification about calls.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum CallEvent {
    /// A call has begun, or its phase has changed.
    Changed {
        /// Its new state.
        call: Call,
    },
    /// Pass this to the peer connection.
    Signal {
        /// What the other device has sent.
        signal: CallSignal,
    },
}

/// A STUN or TURN server.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct IceServer {
    /// Its URLs.
    pub urls: Vec<String>,
    /// The user name for a TURN server.
    pub username: Option<String>,
    /// Its short-lived password.
    pub credential: Option<String>,
}

/// The settings of a peer connection.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct IceConfiguration {
    /// Empty if the cluster has none. Calls then need a direct path.
    pub servers: Vec<IceServer>,
    /// Whether to use the ICE transport policy `relay`.
    pub is_relay_only: bool,
}

/// This device's calls, one at a time. It rings, and reports being busy, only while this handle exists.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct Calls {
    driver: Arc<Driver>,
    events: Mutex<mpsc::Receiver<CallEvent>>,
    is_closed: watch::Receiver<bool>,
    _task: JoinSet<()>,
}

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Calls {
    /// Waits for the next event. It is cancel safe.
    pub async fn next_event(&self) -> Result<CallEvent> {
        let mut events = self.events.lock().await;
        let mut is_closed = self.is_closed.clone();
        tokio::select! {
            event = events.recv() => event.ok_or(Error::Closed),
            _ = is_closed.wait_for(|is_closed| *is_closed) => Err(Error::Closed),
        }
    }

    /// Returns the current call, or the latest one.
    #[must_use]
    pub fn current(&self) -> Option<Call> {
        self.driver.progress.lock().shown.clone()
    }

    /// Rings an account's devices. It needs a connection. If the server refuses, the call ends with a
    /// `failure`.
    pub fn start(&self, account: String, is_video: bool) -> Result<()> {
        if self.driver.core.link()?.client().node() == account {
            return Err(Error::invalid("an account cannot call itself"));
        }
        let input = |key| Input::Start {
            id: format!("{:016x}", rand::random::<u64>()),
            peer: account,
            video: is_video,
            key,
        };
        if self.driver.begin(None, input)? {
            Ok(())
        } else {
            Err(Error::invalid("this device has a call; hang up first"))
        }
    }

    /// Answers the ringing call, and returns whether there still was one.
    pub fn answer(&self) -> Result<bool> {
        self.driver
            .begin(Some(CallPhase::Ringing), |key| Input::Answer { key })
    }

    /// Cancels, declines or ends the call. The signal is sent in the background, so stay connected for a
    /// moment.
    pub fn hang_up(&self) {
        self.driver.apply(Input::HangUp);
    }

    /// Ends the call after an error of the media stack.
    pub fn fail(&self) {
        self.driver.apply(Input::Fail);
    }

    /// Reports whether the peer connection is connected.
    pub fn set_connected(&self, is_connected: bool) {
        self.driver.apply(if is_connected {
            Input::LinkUp
        } else {
            Input::LinkDown
        });
    }

    /// Queues signals for the other device. Each batch is one stored message, so collect candidates for a
    /// moment.
    pub fn send_signals(&self, signals: Vec<CallSignal>) -> Result<()> {
        self.driver.send_signals(&signals)
    }

    /// Returns the servers with a new credential. Call it before each offer or answer.
    pub async fn ice_configuration(&self) -> Result<IceConfiguration> {
        let found = self.driver.core.link()?.ice_servers().await?;
        let servers = found.servers.into_iter().map(|server| IceServer {
            urls: server.urls,
            username: server.username,
            credential: server.credential,
        });
        Ok(IceConfiguration {
            servers: servers.collect(),
            is_relay_only: found.transport_policy == "relay",
        })
    }
}

impl Calls {
    pub(crate) fn new(core: Arc<Core>, is_closed: watch::Receiver<bool>, runtime: &Handle) -> Result<Self> {
        let inbox = Arc::clone(&core.shared.calls.receiver).try_lock_owned();
        let mut inbox = inbox
            .map_err(|_| Error::invalid("this messenger already has a handle for calls; use that one"))?;
        let (queue, queued) = mpsc::channel(QUEUED_MAX);
        let (announce, events) = mpsc::channel(EVENTS_MAX);
        let driver = Arc::new(Driver::new(core, queue, announce));
        let running = Arc::clone(&driver);
        let mut closed = is_closed.clone();
        let mut task = JoinSet::new();
        let run = async move {
            tokio::select! {
                () = running.receive(&mut inbox) => {}
                () = running.send_queued(queued) => {}
                _ = closed.wait_for(|is_closed| *is_closed) => {}
            }
        };
        task.spawn_on(run, runtime);
        Ok(Self {
            driver,
            events: Mutex::new(events),
            is_closed,
            _task: task,
        })
    }
}
