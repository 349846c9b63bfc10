//! Command 98 and the extended login, for [`Raw`] clients.

use super::raw::{Raw, auth};
use bytes::Bytes;
use std::sync::atomic::{AtomicI64, Ordering};
use tim_wire::extension::{self, TimEvent, TimRequest, TimResponse, login};
use tim_wire::frame::empty_client_frame;
use tim_wire::{Command, Encoding, ServerFrame, TimAuth, WireStruct};

/// A login that opts in to the extensions, optionally as a named device.
pub fn messenger_auth(name: &str, device: Option<&str>) -> TimAuth {
    let device = device.map(|device| (login::DEVICE.to_owned(), device.to_owned()));
    let opt_in = (login::EXTENSIONS.to_owned(), "1".to_owned());
    TimAuth {
        extend: Some(device.into_iter().chain([opt_in]).collect()),
        ..auth(name, "secret")
    }
}

/// The login of a named device, which may accept gaps.
pub fn auth_with_gaps(name: &str, device: &str, takes_gaps: bool) -> TimAuth {
    let mut auth = messenger_auth(name, Some(device));
    if takes_gaps {
        auth.extend
            .get_or_insert_default()
            .insert(login::GAPS.to_owned(), "1".to_owned());
    }
    auth
}

/// A request without a conversation.
pub fn request(op: &str) -> TimRequest {
    TimRequest {
        op: op.to_owned(),
        ..TimRequest::default()
    }
}

pub fn with_peer(op: &str, peer: &str) -> TimRequest {
    TimRequest {
        peer: Some(peer.to_owned()),
        ..request(op)
    }
}

pub fn in_room(op: &str, room: &str) -> TimRequest {
    TimRequest {
        room: Some(room.to_owned()),
        ..request(op)
    }
}

impl Raw {
    /// Connects and logs in with [`messenger_auth`]. It does not request the offline messages.
    pub async fn messenger(port: u16, name: &str, device: Option<&str>, encoding: Encoding) -> Self {
        let mut client = Self::connect(port).await;
        client.encoding = encoding;
        client
            .accepted(Command::Auth, &messenger_auth(name, device))
            .await;
        client
    }

    /// As [`Self::messenger`], and fetches the offline messages.
    pub async fn online(port: u16, name: &str, device: Option<&str>, encoding: Encoding) -> Self {
        let mut client = Self::messenger(port, name, device, encoding).await;
        client.offline().await;
        client
    }

    /// Sends a request under a new ID and returns its response, which may be an error.
    pub async fn try_call(&mut self, request: TimRequest) -> TimResponse {
        let id = self.send_request(request).await;
        self.response_where(|response| response.id == Some(id)).await
    }

    /// Sends a request under a new ID, and returns the ID.
    pub async fn send_request(&mut self, request: TimRequest) -> i64 {
        static NEXT_ID: AtomicI64 = AtomicI64::new(1);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let encoding_bit = empty_client_frame(Command::Ping, self.encoding)[0] ^ Command::Ping.number();
        let payload = TimRequest { id, ..request }.encode_payload(self.encoding);
        let frame = [&[extension::COMMAND | encoding_bit], &payload[..]].concat();
        self.send(Bytes::from(frame)).await;
        id
    }

    /// Sends a request that must succeed.
    pub async fn call(&mut self, request: TimRequest) -> TimResponse {
        let op = request.op.clone();
        let response = self.try_call(request).await;
        assert_eq!(response.error, None, "{op}");
        response
    }

    /// Returns the next event that fits. Others stay queued.
    pub async fn event_where(&mut self, fits: impl Fn(&TimEvent) -> bool) -> TimEvent {
        let response = self.response_where(|response| response.event.as_ref().is_some_and(&fits));
        response.await.event.unwrap()
    }

    /// Returns the next event of a kind.
    pub async fn event(&mut self, kind: &str) -> TimEvent {
        self.event_where(|event| event.kind == kind).await
    }

    /// Returns the next response or event that fits. Others stay queued.
    pub async fn response_where(&mut self, fits: impl Fn(&TimResponse) -> bool) -> TimResponse {
        let encoding = self.encoding;
        let decode = |frame: &ServerFrame| TimResponse::decode_payload(&frame.payload, encoding).unwrap();
        let frame = self.frame_where(|frame| frame.number == extension::COMMAND && fits(&decode(frame)));
        decode(&frame.await)
    }
}
