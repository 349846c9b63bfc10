//! Live streams: runs the state machine of virtual rooms and audiences in its own task.
//!
//! It is separate from the engine, so that a room with many subscribers delays no message. Content that is
//! queued for the task or for another node is limited in bytes, and the excess is dropped and counted. All
//! other inputs are small, bounded by the number of sessions and rooms, and never dropped.

mod audiences;
mod key;
mod machine;
mod send_queues;
mod service;

pub use audiences::Attending;
pub use key::room_key;
pub use machine::{Parts, config, run};
pub use service::service;

use crate::backlog::Backlog;
use parking_lot::RwLock;
use send_queues::SendQueues;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tim_cluster::links::Links;
use tim_core::id::{AccountId, ConversationId, NodeName, RoomId, SessionId, VirtualRoomId};
use tim_core::stream::{Event, FRAME_OVERHEAD_BYTES, Frame, Message, Operation, Outcome, audience};
use tim_core::view::View;
use tokio::sync::{mpsc, oneshot};

/// Maximum size of a pushed frame, chosen so that it fits into a message between nodes with its envelope.
pub const FRAME_BYTES_MAX: usize = 8 << 20;

/// An item in the task's queue.
#[derive(Debug)]
enum Input {
    Event(Event),
    Asked {
        session: SessionId,
        room: VirtualRoomId,
        operation: Operation,
        reply: oneshot::Sender<Outcome>,
    },
    Attend {
        session: SessionId,
        room: RoomId,
        account: Option<AccountId>,
        reply: audiences::Reply,
    },
}

impl Input {
    fn content_bytes(&self) -> usize {
        match self {
            Self::Event(Event::Pushed { frame, .. }) => frame.body.len() + FRAME_OVERHEAD_BYTES,
            Self::Event(Event::Received { message, .. }) => message.content_bytes(),
            Self::Event(Event::Audience(audience::Event::Committed(commit))) => commit.content_bytes(),
            _ => 0,
        }
    }
}

/// The streams' gauges.
#[derive(Debug, Default)]
pub struct StreamStats {
    pub rooms: AtomicU64,
    pub subscriptions: AtomicU64,
    pub attending: AtomicU64,
}

/// A handle that posts inputs to the streams' task.
#[derive(Debug, Clone)]
pub struct Streams {
    inputs: mpsc::UnboundedSender<Input>,
    waiting: Arc<Backlog>,
    send_queues: Arc<SendQueues>,
    /// The number of sessions that attend each room, on all nodes.
    viewers: Arc<RwLock<HashMap<ConversationId, u32>>>,
    pub figures: Arc<StreamStats>,
}

/// The receiving end, until the task is started.
#[derive(Debug)]
pub struct Inputs(mpsc::UnboundedReceiver<Input>);

/// Creates the handle before the task starts, so that other components can be built with it.
pub fn channel(links: Links, limits: &tim_config::Limits) -> (Streams, Inputs) {
    let (inputs, receiver) = mpsc::unbounded_channel();
    let bytes_max = limits.stream_bytes_per_node_max as usize;
    let streams = Streams {
        send_queues: Arc::new(SendQueues::new(links, inputs.clone(), bytes_max)),
        inputs,
        waiting: Arc::new(Backlog::new(bytes_max)),
        viewers: Arc::default(),
        figures: Arc::default(),
    };
    (streams, Inputs(receiver))
}

impl Streams {
    /// Queues an input, and returns whether there was room. The task ends only with the process, so a failed
    /// send is ignored.
    fn post(&self, input: Input) -> bool {
        let fits = self.waiting.take(input.content_bytes());
        if fits {
            let _ = self.inputs.send(input);
        }
        fits
    }

    /// Runs a session's operation on a virtual room, and returns its outcome.
    #[crate::boxed]
    pub async fn ask(&self, session: SessionId, room: VirtualRoomId, operation: Operation) -> Outcome {
        let (reply, outcome) = oneshot::channel();
        self.post(Input::Asked {
            session,
            room,
            operation,
            reply,
        });
        outcome.await.unwrap_or(Outcome::Unavailable)
    }

    /// Queues a frame that a session pushes. Returns whether there was room.
    pub fn push(&self, session: SessionId, account: AccountId, room: VirtualRoomId, frame: Frame) -> bool {
        self.post(Input::Event(Event::Pushed {
            session,
            account,
            room,
            frame,
        }))
    }

    pub fn session_closed(&self, session: SessionId) {
        self.post(Input::Event(Event::SessionClosed(session)));
    }

    pub fn view_changed(&self, view: Arc<View>) {
        self.post(Input::Event(Event::ViewChanged(view)));
    }

    /// Reports a view that has the same serving nodes.
    pub fn view_adjusted(&self, view: Arc<View>) {
        self.post(Input::Event(Event::ViewAdjusted(view)));
    }

    /// Queues a message from another node. Returns whether there was room.
    fn received(&self, from: NodeName, message: Message) -> bool {
        self.post(Input::Event(Event::Received { from, message }))
    }

    /// Removes the nodes for which `known` is false, which ends their send tasks.
    pub fn keep_only(&self, known: impl Fn(&NodeName) -> bool) {
        self.send_queues.keep_only(known);
    }
}
