//! The gRPC services that peers call. The connection identifies the caller, whose certificate and proof have
//! been verified.

use futures::Stream;
use futures::future::BoxFuture;
use std::pin::Pin;
use std::sync::Arc;
use tim_cluster::links::MESSAGE_BYTES_MAX;
use tim_core::engine::PeerMessage;
use tim_core::id::{AccountId, NodeName, SessionId, ViewHash};
use tim_node_runtime::engine::{Engine, Input};
use tim_node_runtime::peers::{LOOKUPS_MAX, Peers, caller, convert, malformed};
use tim_node_runtime::session::{Input as SessionInput, SessionTable};
use tim_node_runtime::{random, slow_deliveries};
use tim_node_service::Service;
use tim_node_service::accounts::online;
use tim_node_service::presence::feed::PresenceChange;
use tim_peer::online::{OnlinePart, list_reply};
use tim_peer::{passwords, presence, relays};
use tim_proto::peer::v1 as peer;
use tim_proto::peer::v1::delivery_server::{Delivery, DeliveryServer};
use tim_proto::peer::v1::exchange_request::Request as Exchanged;
use tim_proto::peer::v1::exchange_server::{Exchange, ExchangeServer};
use tim_proto::peer::v1::home_server::{Home, HomeServer};
use tim_proto::peer::v1::passwords_server::{Passwords, PasswordsServer};
use tim_proto::peer::v1::presence_server::{Presence, PresenceServer};
use tokio::sync::{broadcast, mpsc};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// Maximum accounts in one response to [`Peers::list_online`].
const ONLINE_MAX: usize = 1_000;

/// Maximum queued presence events for a subscribed peer.
const NEWS_WAITING_MAX: usize = 1_024;

/// The services' dependencies.
#[derive(Debug, Clone)]
pub(crate) struct Services {
    pub(crate) engine: Engine,
    pub(crate) peers: Arc<Peers>,
    pub(crate) sessions: Arc<SessionTable>,
    pub(crate) service: Arc<Service>,
}

/// The services of the message path.
pub(crate) fn routes(services: &Services) -> Routes {
    Routes::new(
        HomeServer::new(services.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX),
    )
    .add_service(ExchangeServer::new(services.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
    .add_service(PresenceServer::new(services.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
    .add_service(PasswordsServer::new(services.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
    .add_service(DeliveryServer::new(services.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

type Replies = Pin<Box<dyn Stream<Item = Result<peer::AppendReply, Status>> + Send>>;

#[tim_macros::boxed_impl]
impl Home for Services {
    type AppendStream = Replies;

    async fn append(
        &self,
        request: Request<Streaming<peer::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let from = caller(&request)?;
        let answers = self.peers.opened_stream(&from);
        let engine = self.engine.clone();
        let mut requests = request.into_inner();
        tokio::spawn(async move {
            while let Some(Ok(request)) = requests.next().await {
                match convert::append_request(request) {
                    Some((message, trace)) => {
                        engine.post_traced(Input::Received(from.clone(), message), trace)
                    }
                    None => tracing::warn!(peer = %from, "dropping a malformed submission"),
                }
            }
        });
        let replies = answers.filter_map(|answer| convert::answer(answer).map(Ok));
        Ok(Response::new(Box::pin(replies)))
    }
}

#[tim_macros::boxed_impl]
impl Exchange for Services {
    type CarryStream = Pin<Box<dyn Stream<Item = Result<peer::ExchangeReply, Status>> + Send>>;

    async fn carry(
        &self,
        request: Request<Streaming<peer::ExchangeRequest>>,
    ) -> Result<Response<Self::CarryStream>, Status> {
        let from = caller(&request)?;
        let services = self.clone();
        let requests = request.into_inner().map_while(Result::ok);
        let lookups = requests.filter_map(move |request| services.receive(&from, request));
        // One more than the peer sends, so that reading never waits for a lookup.
        let replies = futures::StreamExt::buffer_unordered(lookups, LOOKUPS_MAX + 1);
        Ok(Response::new(Box::pin(replies.map(Ok))))
    }
}

impl Services {
    /// Handles a request of the stream, and returns the pending reply if it is a lookup.
    fn receive(
        &self,
        from: &NodeName,
        request: peer::ExchangeRequest,
    ) -> Option<BoxFuture<'static, peer::ExchangeReply>> {
        let id = request.id;
        let is_valid = match request.request {
            Some(Exchanged::Deliver(request)) => self.receive_deliveries(request).is_some(),
            Some(Exchanged::Relay(request)) => self.receive_relayed(request).is_some(),
            Some(Exchanged::EndSessions(request)) => {
                self.log_out(request);
                true
            }
            Some(Exchanged::Lookup(request)) => {
                let engine = self.engine.clone();
                let from = from.clone();
                return Some(Box::pin(async move {
                    let lookup = look_up(&engine, from, request).await.ok();
                    peer::ExchangeReply { id, lookup }
                }));
            }
            None => false,
        };
        if !is_valid {
            tracing::warn!(peer = %from, "dropping a malformed delivery");
        }
        None
    }

    /// Returns `None` if the request is malformed.
    fn receive_deliveries(&self, request: peer::DeliverRequest) -> Option<()> {
        let sent_ms = request.sent_unix_millis;
        let (pushes, traces) = convert::pushes(request)?;
        slow_deliveries::received(&self.service.runtime.name, sent_ms, &pushes, &traces);
        self.sessions.deliver(pushes, &traces);
        Some(())
    }

    /// Returns `None` if the request is malformed.
    fn receive_relayed(&self, request: peer::RelayRequest) -> Option<()> {
        for entry in request.entries {
            let to = relays::recipients(&entry)?;
            let relayed = Arc::new(relays::relayed(entry)?);
            self.service.runtime.post_to(&to, &relayed);
        }
        Some(())
    }

    fn log_out(&self, request: peer::EndSessionsRequest) {
        for session in presence::sessions(request.sessions) {
            let input = if request.removed.contains(&session.0) {
                SessionInput::DeviceRemoved
            } else {
                SessionInput::LogOut
            };
            // The session may have ended.
            let _ = self.sessions.post(session, input);
        }
    }
}

async fn look_up(
    engine: &Engine,
    from: NodeName,
    request: peer::LookupRequest,
) -> Result<peer::LookupReply, Status> {
    let accounts = presence::accounts(&request.accounts).ok_or_else(malformed)?;
    // A random request number spreads look-ups over the shards.
    let message = PeerMessage::Lookup(random::number(), ViewHash(request.view_hash), accounts);
    match engine.call(from, message).await {
        Some(PeerMessage::LookupAnswer(_, lookups)) => Ok(presence::lookup_reply(lookups)),
        _ => Err(Status::unavailable("the node is shutting down")),
    }
}

#[tim_macros::boxed_impl]
impl Presence for Services {
    async fn register(
        &self,
        request: Request<peer::RegisterRequest>,
    ) -> Result<Response<peer::RegisterReply>, Status> {
        let from = caller(&request)?;
        let registrations = presence::registrations(request.into_inner().entries).ok_or_else(malformed)?;
        match self
            .engine
            .call(from, PeerMessage::Register(0, registrations))
            .await
        {
            Some(PeerMessage::Registered(_, refused)) => Ok(Response::new(peer::RegisterReply {
                refused_sessions: refused.into_iter().map(|session| session.0).collect(),
            })),
            _ => Err(Status::unavailable("the node is shutting down")),
        }
    }

    async fn compare(
        &self,
        request: Request<peer::CompareSessionsRequest>,
    ) -> Result<Response<peer::CompareSessionsReply>, Status> {
        let from = caller(&request)?;
        let (view, digest) = presence::digest(request.into_inner()).ok_or_else(malformed)?;
        match self
            .engine
            .call(from, PeerMessage::Compare(view, Box::new(digest)))
            .await
        {
            Some(PeerMessage::Compared(comparison)) => Ok(Response::new(presence::compare_reply(comparison))),
            _ => Err(Status::unavailable("the node is shutting down")),
        }
    }

    async fn heartbeat(
        &self,
        request: Request<peer::HeartbeatRequest>,
    ) -> Result<Response<peer::HeartbeatReply>, Status> {
        let from = caller(&request)?;
        let heartbeat = request.into_inner();
        let message = PeerMessage::Heartbeat {
            request: 0,
            view: ViewHash(heartbeat.view_hash),
            whole: heartbeat.whole,
            sessions: presence::sessions(heartbeat.sessions),
        };
        match self.engine.call(from, message).await {
            Some(PeerMessage::HeartbeatAnswer(_, missing)) => Ok(Response::new(peer::HeartbeatReply {
                missing_sessions: missing.into_iter().map(|session| session.0).collect(),
            })),
            _ => Err(Status::unavailable("the node is shutting down")),
        }
    }

    async fn unregister(
        &self,
        request: Request<peer::UnregisterRequest>,
    ) -> Result<Response<peer::PresenceDone>, Status> {
        let from = caller(&request)?;
        let registrations = presence::registrations(request.into_inner().entries).ok_or_else(malformed)?;
        // The caller's next look-up may run on another shard, and must not find these sessions.
        self.engine
            .call(from, PeerMessage::Unregister(registrations))
            .await;
        Ok(Response::new(peer::PresenceDone {}))
    }

    async fn lookup(
        &self,
        request: Request<peer::LookupRequest>,
    ) -> Result<Response<peer::LookupReply>, Status> {
        let from = caller(&request)?;
        look_up(&self.engine, from, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn replicate(
        &self,
        request: Request<peer::ReplicateRequest>,
    ) -> Result<Response<peer::PresenceDone>, Status> {
        let from = caller(&request)?;
        let changes = presence::replication(request.into_inner()).ok_or_else(malformed)?;
        self.engine
            .post(Input::Received(from, PeerMessage::Replicate(changes)));
        Ok(Response::new(peer::PresenceDone {}))
    }

    async fn ask_snapshot(
        &self,
        request: Request<peer::AskSnapshotRequest>,
    ) -> Result<Response<peer::PresenceDone>, Status> {
        let from = caller(&request)?;
        let shards = presence::shards(&request.into_inner().shards).ok_or_else(malformed)?;
        self.engine
            .post(Input::Received(from, PeerMessage::AskSnapshot(shards)));
        Ok(Response::new(peer::PresenceDone {}))
    }

    async fn put_snapshot(
        &self,
        request: Request<peer::PutSnapshotRequest>,
    ) -> Result<Response<peer::PresenceDone>, Status> {
        let from = caller(&request)?;
        let snapshots = presence::snapshots(request.into_inner()).ok_or_else(malformed)?;
        self.engine
            .post(Input::Received(from, PeerMessage::Snapshots(snapshots)));
        Ok(Response::new(peer::PresenceDone {}))
    }
}

#[tim_macros::boxed_impl]
impl Passwords for Services {
    async fn remember(
        &self,
        request: Request<peer::RememberRequest>,
    ) -> Result<Response<peer::RememberReply>, Status> {
        caller(&request)?;
        let tags = passwords::tags(&request.into_inner()).ok_or_else(malformed)?;
        self.service.accounts.password_cache.store_for_peers(tags);
        Ok(Response::new(peer::RememberReply {}))
    }

    async fn is_remembered(
        &self,
        request: Request<peer::IsRememberedRequest>,
    ) -> Result<Response<peer::IsRememberedReply>, Status> {
        caller(&request)?;
        let tag = passwords::tag(&request.into_inner()).ok_or_else(malformed)?;
        let remembered = self.service.accounts.password_cache.holds_for_peers(&tag);
        Ok(Response::new(peer::IsRememberedReply { remembered }))
    }
}

#[tim_macros::boxed_impl]
impl Delivery for Services {
    async fn ask_sessions(
        &self,
        request: Request<peer::AskSessionsRequest>,
    ) -> Result<Response<peer::AskSessionsReply>, Status> {
        caller(&request)?;
        let request = request.into_inner();
        let answer_limit_ms = u64::from(request.answer_limit_ms);
        let mut gone_sessions = request.sessions;
        gone_sessions.retain(|session| !self.sessions.is_there(SessionId(*session), answer_limit_ms));
        gone_sessions.retain(|session| !self.service.accounts.grants.holds_token(SessionId(*session)));
        Ok(Response::new(peer::AskSessionsReply { gone_sessions }))
    }

    async fn end_account(
        &self,
        request: Request<peer::EndAccountRequest>,
    ) -> Result<Response<peer::EndAccountReply>, Status> {
        caller(&request)?;
        let request = request.into_inner();
        let account = AccountId::new(&request.account).map_err(|_| malformed())?;
        let ended = if request.deleted {
            self.service.accounts.endings.end_deleted_here(&account)
        } else if request.log_out_only {
            self.service.accounts.endings.log_out_here(&account, None)
        } else {
            self.service
                .accounts
                .endings
                .end_blocked_here(&account, request.until_ms)
        };
        let sessions = u32::try_from(ended).unwrap_or(u32::MAX);
        Ok(Response::new(peer::EndAccountReply { sessions }))
    }

    async fn keep_trace(
        &self,
        request: Request<peer::KeepTraceRequest>,
    ) -> Result<Response<peer::KeepTraceReply>, Status> {
        caller(&request)?;
        let request = request.into_inner();
        let key = request.message_key.as_ref().try_into().map_err(|_| malformed())?;
        let context =
            tim_telemetry::Trace::decode(&request.traceparent, &request.tracestate).ok_or_else(malformed)?;
        self.engine.sampled.insert(tim_core::id::MessageKey(key), context);
        Ok(Response::new(peer::KeepTraceReply {}))
    }

    async fn probe_accounts(
        &self,
        request: Request<peer::ProbeAccountsRequest>,
    ) -> Result<Response<peer::ProbeAccountsReply>, Status> {
        caller(&request)?;
        let accounts = presence::accounts(&request.into_inner().accounts).ok_or_else(malformed)?;
        let sessions =
            u32::try_from(online::probe_here(&self.service.runtime, &accounts)).unwrap_or(u32::MAX);
        Ok(Response::new(peer::ProbeAccountsReply { sessions }))
    }

    async fn send_as(
        &self,
        request: Request<peer::SendAsRequest>,
    ) -> Result<Response<peer::SendAsReply>, Status> {
        caller(&request)?;
        let request = request.into_inner();
        let found =
            online::send_as_here(&self.service.runtime, SessionId(request.session), request.frame).await;
        Ok(Response::new(peer::SendAsReply { found }))
    }

    type WatchOnlineStream = ReceiverStream<Result<peer::OnlineNews, Status>>;

    async fn watch_online(
        &self,
        request: Request<peer::WatchOnlineRequest>,
    ) -> Result<Response<Self::WatchOnlineStream>, Status> {
        caller(&request)?;
        let news = self.service.presence.feed.subscribe_local();
        Ok(Response::new(ReceiverStream::new(presence_stream(news))))
    }

    async fn list_online(
        &self,
        request: Request<peer::ListOnlineRequest>,
    ) -> Result<Response<peer::ListOnlineReply>, Status> {
        caller(&request)?;
        let request = request.into_inner();
        let after = match request.after.as_str() {
            "" => None,
            account => Some(AccountId::new(account).map_err(|_| malformed())?),
        };
        let limit = (request.limit as usize).min(ONLINE_MAX);
        let listed = self.service.runtime.local_accounts.list(after.as_ref(), limit);
        let part = OnlinePart::new(listed, limit);
        Ok(Response::new(list_reply(part)))
    }
}

/// Streams this node's presence events to a peer. The stream ends if the peer falls behind.
fn presence_stream(
    mut news: broadcast::Receiver<PresenceChange>,
) -> mpsc::Receiver<Result<peer::OnlineNews, Status>> {
    let (told, heard) = mpsc::channel(NEWS_WAITING_MAX);
    tokio::spawn(async move {
        loop {
            let news = tokio::select! {
                () = told.closed() => return,
                news = news.recv() => news,
            };
            let Ok(PresenceChange { account, online }) = news else {
                return;
            };
            let account = account.as_str().to_owned();
            if told.try_send(Ok(peer::OnlineNews { account, online })).is_err() {
                return;
            }
        }
    });
    heard
}
