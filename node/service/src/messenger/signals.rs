//! Delivers the typing and presence signals of other clusters.

use crate::chat::Chat;
use crate::error::Error;
use crate::service::Service;
use tim_federation::Scope;
use tim_peer::shipments::Signal;
use tim_wire::{Tid, TimPresence};

impl Service {
    /// Passes a signal to this cluster's sessions, if its sender may write to the conversation. The caller
    /// has checked that it comes from a host of the sender.
    #[crate::boxed]
    pub async fn receive_signal(&self, signal: Signal) -> Result<(), Error> {
        let sender = signal.sender.account();
        let recipient = match signal.scope {
            Scope::Room(name) => {
                return Box::pin(self.events.show_typing(&sender, &Chat::Room(name.id()), None))
                    .await
                    .map(drop);
            }
            Scope::Direct(recipient) => recipient.account(),
        };
        self.access.check_relations(&sender, &recipient, false).await?;
        let Some(presence) = signal.presence else {
            return Box::pin(self.events.show_typing(&sender, &Chat::Peer(recipient), None))
                .await
                .map(drop);
        };
        let presence = TimPresence {
            offline: presence.offline.then_some(true),
            sub_status: presence.sub_status,
            show: presence.show,
            from_tid: Some(Tid::of(sender.as_str())),
            ..TimPresence::default()
        };
        self.presence.broadcast_presence(vec![recipient], &presence).await
    }
}
