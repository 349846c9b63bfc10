//! The queues between this node's sessions and the tasks that talk to other data centres.

use crate::backlog::Backlog;
use crate::session::{Relayed, SessionsByNode};
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::Arc;
use tim_core::border::coordinates::Change;
use tim_core::id::{DataCenterNumber, SessionId};
use tim_peer::relays::relay_entry;
use tim_proto::border::v1::{ForwardedFrame, NodeSessions};
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};

/// Most frames that wait for one data centre.
const FRAMES_MAX: usize = 32_768;

#[derive(Debug)]
struct FrameQueue {
    /// Each frame with its size in bytes.
    frames: mpsc::Sender<(ForwardedFrame, usize)>,
    bytes: Arc<Backlog>,
}

/// Unused on a node without the section `[data_center]`.
#[derive(Debug, Default)]
pub struct ForeignSessions {
    changes: Mutex<Vec<Change>>,
    changed: Notify,
    queues: RwLock<HashMap<DataCenterNumber, FrameQueue>>,
}

impl ForeignSessions {
    pub(crate) fn publish(&self, change: Change) {
        self.changes.lock().push(change);
        self.changed.notify_one();
    }

    /// Waits for logins and logouts on this node. One task must call this for as long as the node runs.
    /// Cancel-safe.
    #[crate::boxed]
    pub async fn changes(&self) -> Vec<Change> {
        self.changed.notified().await;
        std::mem::take(&mut *self.changes.lock())
    }

    /// Replaces the queue of transient frames for a data centre, and returns its receiving end.
    pub fn frames_for(
        &self,
        peer: DataCenterNumber,
        bytes_max: usize,
    ) -> impl Stream<Item = ForwardedFrame> + Unpin + use<> {
        let (frames, queue) = mpsc::channel(FRAMES_MAX);
        let bytes = Arc::new(Backlog::new(bytes_max));
        let queued = Arc::clone(&bytes);
        self.queues.write().insert(peer, FrameQueue { frames, bytes });
        ReceiverStream::new(queue).map(move |(frame, size)| {
            queued.give_back(size);
            frame
        })
    }

    /// Queues one copy of a frame for sessions of a data centre. Returns false if it was dropped.
    pub(crate) fn forward(
        &self,
        peer: DataCenterNumber,
        to: &SessionsByNode,
        without: &[SessionId],
        relayed: &Relayed,
    ) -> bool {
        let recipients = to.iter().filter_map(|(node, sessions)| {
            let sessions = sessions.iter().filter(|session| !without.contains(session));
            let sessions: Vec<u64> = sessions.map(|session| session.0).collect();
            let node = node.as_str().to_owned();
            (!sessions.is_empty()).then_some(NodeSessions { node, sessions })
        });
        let frame = ForwardedFrame {
            content: Some(relay_entry(relayed)),
            recipients: recipients.collect(),
        };
        let count: usize = frame.recipients.iter().map(|node| node.sessions.len()).sum();
        if count == 0 {
            return true;
        }
        let size = relayed.content_bytes() + count * size_of::<u64>();
        let queues = self.queues.read();
        queues.get(&peer).is_some_and(|queue| queue.push(frame, size))
    }

    /// Queues a frame without recipients, which is for all nodes, for each data centre. Returns how many were
    /// dropped.
    pub(crate) fn broadcast(&self, relayed: &Relayed) -> u64 {
        let frame = ForwardedFrame {
            content: Some(relay_entry(relayed)),
            recipients: Vec::new(),
        };
        let mut dropped = 0;
        for queue in self.queues.read().values() {
            dropped += u64::from(!queue.push(frame.clone(), relayed.content_bytes()));
        }
        dropped
    }
}

impl FrameQueue {
    /// Returns false if the frame was dropped.
    fn push(&self, frame: ForwardedFrame, size: usize) -> bool {
        if !self.bytes.take(size) {
            return false;
        }
        let is_queued = self.frames.try_send((frame, size)).is_ok();
        if !is_queued {
            self.bytes.give_back(size);
        }
        is_queued
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::SessionLocations;
    use tim_core::border::coordinates::{ListId, Session};
    use tim_core::id::{AccountId, DeviceClass, Generation, NodeName};

    const WEST: DataCenterNumber = DataCenterNumber(2);

    #[tokio::test]
    async fn frame_is_queued_once_per_session_and_within_the_byte_limit() {
        let name = |name| NodeName::new(name).unwrap();
        let list = ListId {
            data_center: WEST,
            node: name("far"),
            generation: Generation(1),
        };
        // During a handover, two gateways have registered the same sessions.
        let entries = [(1, "old"), (1, "new"), (2, "old"), (2, "new")].map(|(id, gateway)| {
            let session = Session {
                id: SessionId(id),
                account: AccountId::new("bob").unwrap(),
                class: DeviceClass(1),
                logged_in_ms: 1,
            };
            list.registration(session, &name(gateway), Generation(1)).entry
        });
        let whereabouts: SessionLocations = entries.into_iter().collect();
        assert_eq!(whereabouts.by_node().count(), 0);
        let (_, to) = whereabouts.by_data_center().next().unwrap();
        let queues = ForeignSessions::default();
        let content = Relayed::Presence(vec![0; 60].into());
        let forward = || queues.forward(WEST, to, &[SessionId(2)], &content);
        let mut frames = queues.frames_for(WEST, 100);
        assert_eq!([forward(), forward()], [true, false]);
        let node = "far".to_owned();
        let sessions = vec![1];
        assert_eq!(
            frames.next().await.unwrap().recipients,
            [NodeSessions { node, sessions }]
        );
        assert!(forward());
    }
}
