//! Runs the state machine on deliveries, deadlines and the app's calls, and sends its signals in order.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::agreement::PrivateKey;
use parking_lot::Mutex;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, broadcast, mpsc};
use tokio::time::{Instant, sleep, timeout};

use super::cipher::{self, Cipher};
use super::machine::{Effect, Input, Machine, RING_MS};
use super::signal::{Body, MEDIA_SIGNALS_MAX, SIGNAL_BYTES_MAX, Signal};
use super::transport::Received;
use crate::connection::Core;
use crate::{Call, CallEvent, CallPhase, CallSignal, Error, Result};

/// How long a signal waits for a connection.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_millis(250);
const CLOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// A signal, and the account that it is for.
pub(super) type Queued = (String, Signal);

#[derive(Default)]
pub(super) struct Progress {
    machine: Machine,
    private_key: Option<PrivateKey>,
    cipher: Option<Cipher>,
    /// The number of this device's latest `media` signal.
    sent: u32,
    /// The call as it was last announced.
    pub(super) shown: Option<Call>,
}

pub(super) struct Driver {
    pub(super) core: Arc<Core>,
    pub(super) progress: Mutex<Progress>,
    queue: mpsc::Sender<Queued>,
    events: mpsc::Sender<CallEvent>,
    deadline_changed: Notify,
    started: Instant,
}

impl Driver {
    pub(super) fn new(core: Arc<Core>, queue: mpsc::Sender<Queued>, events: mpsc::Sender<CallEvent>) -> Self {
        Self {
            core,
            progress: Mutex::default(),
            queue,
            events,
            deadline_changed: Notify::new(),
            started: Instant::now(),
        }
    }

    fn now_ms(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(0)
    }

    pub(super) fn apply(&self, input: Input) {
        self.step(&mut self.progress.lock(), input, None);
    }

    /// Applies an input that needs a new key pair. Returns whether the current call had this phase, or none
    /// was active.
    pub(super) fn begin(
        &self,
        phase: Option<CallPhase>,
        input: impl FnOnce(String) -> Input,
    ) -> Result<bool> {
        let mut progress = self.progress.lock();
        if progress.machine.active().map(|call| call.phase) != phase {
            return Ok(false);
        }
        let (private, public) =
            cipher::generate().ok_or_else(|| Error::unavailable("cannot generate a key"))?;
        progress.private_key = Some(private);
        self.step(&mut progress, input(public), None);
        Ok(true)
    }

    pub(super) fn send_signals(&self, signals: &[CallSignal]) -> Result<()> {
        let text = serde_json::to_vec(signals).unwrap_or_default();
        let progress = &mut *self.progress.lock();
        let (Some(call), Some(cipher)) = (progress.machine.active(), &progress.cipher) else {
            return Err(Error::invalid(
                "no call is connecting; send signals only from the phase Connecting on",
            ));
        };
        if text.len() > SIGNAL_BYTES_MAX / 2 || progress.sent >= MEDIA_SIGNALS_MAX {
            return Err(Error::invalid(
                "a call sends at most 1,000 batches of signals, of 50 kB each",
            ));
        }
        progress.sent += 1;
        let to = call.peer_key.clone().unwrap_or_default();
        let number = progress.sent;
        let data = cipher.encrypt(call.outgoing, number, text);
        let data = data.ok_or_else(|| Error::unavailable("cannot encrypt the signals"))?;
        let id = call.id.clone();
        let body = Body::Media { to, number, data };
        let queued = self.queue.try_send((call.peer.clone(), Signal { id, body }));
        queued.map_err(|_| Error::unavailable("too many signals are waiting"))
    }

    /// If a queue is full, its item is dropped and the call times out.
    fn step(&self, progress: &mut Progress, input: Input, failure: Option<String>) {
        let effects = progress.machine.apply(input, self.now_ms());
        let Some(call) = &progress.machine.call else {
            return;
        };
        match (call.phase, &call.peer_key) {
            (CallPhase::Ringing | CallPhase::Ended, _) => {
                progress.private_key = None;
                progress.cipher = None;
            }
            (CallPhase::Connecting, Some(peer_key)) => {
                if let Some(private) = progress.private_key.take() {
                    progress.cipher = Cipher::derive(&private, peer_key, &call.id);
                    progress.sent = 0;
                }
            }
            _ => {}
        }
        let shown = progress.shown.as_ref();
        if shown.is_none_or(|shown| shown.id != call.id || shown.phase != call.phase) {
            let call = Call {
                id: call.id.clone(),
                peer: call.peer.clone(),
                is_video: call.video,
                is_outgoing: call.outgoing,
                phase: call.phase,
                end: call.end,
                failure,
            };
            progress.shown = Some(call.clone());
            let _ = self.events.try_send(CallEvent::Changed { call });
        }
        for effect in effects {
            match effect {
                Effect::Send { peer, signal } => drop(self.queue.try_send((peer, signal))),
                Effect::Open { number, data } => {
                    let cipher = progress.cipher.as_ref();
                    let text = cipher.and_then(|cipher| cipher.decrypt(!call.outgoing, number, &data));
                    self.announce_signals(&text.unwrap_or_default());
                }
            }
        }
        self.deadline_changed.notify_one();
    }

    /// Skips the signals of a later version.
    fn announce_signals(&self, json: &[u8]) {
        for value in serde_json::from_slice::<Vec<serde_json::Value>>(json).unwrap_or_default() {
            if let Ok(signal) = serde_json::from_value(value) {
                let _ = self.events.try_send(CallEvent::Signal { signal });
            }
        }
    }

    pub(super) async fn receive(&self, inbox: &mut broadcast::Receiver<Received>) {
        let mut blocked = self.core.shared.blocked.subscribe();
        loop {
            // The server stops only a blocked account's signals, and not its media.
            let peer = self
                .progress
                .lock()
                .machine
                .active()
                .map(|call| call.peer.clone());
            if peer.is_some_and(|peer| blocked.borrow().contains(&peer)) {
                self.apply(Input::HangUp);
            }
            let deadline = self
                .progress
                .lock()
                .machine
                .active()
                .and_then(|call| call.deadline);
            let left = deadline.map_or(0, |deadline| (deadline - self.now_ms()).max(0));
            tokio::select! {
                () = self.deadline_changed.notified() => {}
                Ok(()) = blocked.changed() => {}
                () = sleep(Duration::from_millis(left.unsigned_abs())), if deadline.is_some() => self.apply(Input::Tick),
                received = inbox.recv() => match received {
                    Ok(received) => self.take(received).await,
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return,
                },
            }
        }
    }

    async fn take(&self, received: Received) {
        let Received {
            peer,
            is_own: own,
            timestamp_ms,
            signal,
        } = received;
        let mut age = crate::timeline::now() / 1_000_000 - timestamp_ms;
        // This device's clock may be wrong.
        if matches!(signal.body, Body::Invite { .. }) && !own && age > RING_MS / 4 {
            let servers = async { self.core.link()?.ice_servers().await };
            if let Ok(Ok(servers)) = timeout(CLOCK_TIMEOUT, servers).await {
                age = servers.server_time_ms - timestamp_ms;
            }
        }
        self.apply(Input::Signal {
            peer,
            signal,
            own,
            age,
        });
    }

    pub(super) async fn send_queued(&self, mut queue: mpsc::Receiver<Queued>) {
        let mut invitation = None;
        while let Some((peer, signal)) = queue.recv().await {
            let id = tim_client::new_message_id();
            let give_up = Instant::now() + SEND_TIMEOUT;
            let outcome = loop {
                let outcome = match self.core.link() {
                    Ok(link) => link.send_signal((&peer, &signal, id), &mut invitation).await,
                    Err(error) => Err(error),
                };
                if !matches!(outcome, Err(Error::Unavailable { .. })) || Instant::now() >= give_up {
                    break outcome;
                }
                sleep(RETRY).await;
            };
            if let Err(error) = outcome {
                self.lost(&signal, &error);
            }
        }
    }

    /// A call goes on without its record, which the user may have deleted, and while media flows without the
    /// server.
    fn lost(&self, signal: &Signal, error: &Error) {
        let mut progress = self.progress.lock();
        let call = progress.machine.active();
        let is_needed = call.is_some_and(|call| call.id == signal.id && call.phase != CallPhase::Connected);
        if is_needed && !matches!(signal.body, Body::Record { .. }) {
            self.step(&mut progress, Input::Fail, Some(error.to_string()));
        }
    }
}
