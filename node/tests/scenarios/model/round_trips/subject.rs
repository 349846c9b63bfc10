//! One node behind the relay, and the requests that are measured on it.

use super::meter::{Cost, Meter};
use super::relay::Relay;
use super::{Engine, Sample, page};
use crate::model::tenants::app::App;
use crate::model::tenants::exchange::Frames;
use crate::model::tenants::table::{self, Line, Values};
use crate::model::tenants::{ENABLED, admin_token, exchange, sweep};
use crate::privacy::mailboxes::{self, Visitor};
use crate::support::federation::NETWORK;
use crate::support::federation::users::Master;
use crate::support::messenger::{in_room, messenger_auth, request, with_peer};
use crate::support::raw::{self, Raw};
use crate::support::{TestCluster, eventually, replace_file, rewind};
use futures::future::join_all;
use serde_json::json;
use std::sync::Arc;
use tim_federation::{ClusterId, Ed25519, Ed25519Key, JoinProof, Network, Signer as _};
use tim_test_support::database::{Kind, PgBouncer, Server};
use tim_test_support::push::PushReceiver;
use tim_wire::extension::mailbox::TimMailboxRequest;
use tim_wire::extension::{TimRequest, op};
use tim_wire::{Command, Encoding};

pub(super) const DOMAIN: &str = "shop";
const SESSIONS: &str = "[sessions]\nping_timeout_seconds = 3600\nlogin_interval_seconds = 0\n";
/// The clock's jumps are no stalls.
const MEMBERSHIP: &str = "suspicion_millis = 60000\nlate_tick_millis = 120000\n";
/// As many connections as any request uses at once.
const WARM_CONNECTIONS: usize = 6;

/// Sends all requests.
pub(super) async fn measure(engine: Engine) -> Vec<Sample> {
    let kind = if engine == Engine::MariaDb {
        Kind::MariaDb
    } else {
        Kind::Postgres
    };
    let server = Arc::new(Server::start(kind).unwrap());
    let database = server.create_database().unwrap();
    let pooler = (engine == Engine::PgBouncer)
        .then(|| PgBouncer::start(server.port(), "pool_mode = transaction").unwrap());
    let relay = Relay::start(
        &server,
        kind,
        pooler.as_ref().map_or(server.port(), PgBouncer::port),
    );
    let push = Box::pin(PushReceiver::start()).await.unwrap();
    let cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    let mut plain = Subject::start(cluster, &relay, &relay.dsn(&database), &push).await;
    plain.app.prepare("stored", &Values::new()).await;
    Box::pin(plain.registration()).await;
    Box::pin(plain.logins()).await;
    plain.tables().await;
    Box::pin(plain.mailboxes()).await;
    Box::pin(plain.audience()).await;
    plain.tenants().await;
    plain.rewind(&server, &database).await;
    plain.cluster.kill(0);

    let cluster = TestCluster::prepare(1, &["d0"]).federated();
    let database = server.create_database().unwrap();
    let mut federated = Subject::start(cluster, &relay, &relay.dsn(&database), &push).await;
    Box::pin(federated.federation()).await;
    plain.samples.into_iter().chain(federated.samples).collect()
}

pub(super) fn section(name: &str) -> Vec<Line> {
    table::section_of(include_str!("requests.txt"), name)
}

pub(super) struct Subject<'a> {
    pub(super) cluster: TestCluster,
    pub(super) relay: &'a Relay,
    pub(super) app: App,
    /// With a meter, a sample has its cost, and its round trips mean nothing.
    pub(super) meter: Option<Meter<'a>>,
    pub(super) samples: Vec<Sample>,
}

impl<'a> Subject<'a> {
    pub(super) async fn start(
        mut cluster: TestCluster,
        relay: &'a Relay,
        dsn: &str,
        push: &PushReceiver,
    ) -> Self {
        replace_file(&cluster.directory.path().join("dsn/d0"), dsn);
        let providers = push.config();
        let (web_push, _) = providers.split_once("[push.apns]").unwrap();
        let (token, tokens) = admin_token("root", "admin", None);
        // A stream ends before its first periodic check, which would fill caches at a random time.
        let config = sweep::CONFIG.replace("idle_timeout_seconds = 600", "idle_timeout_seconds = 3");
        cluster.extra = [config.as_str(), SESSIONS, web_push, &tokens].concat();
        cluster.membership = MEMBERSHIP;
        cluster.run_all().await;
        let mut app = App::new(&cluster, DOMAIN, &token, &push.endpoint("device"));
        app.client_ports = vec![relay.tap(cluster.port(0))];
        app.admin_port = relay.tap(app.admin_port);
        relay.settle().await;
        let subject = Self {
            cluster,
            relay,
            app,
            meter: None,
            samples: Vec::new(),
        };
        subject.fill_pool().await;
        subject
    }

    pub(super) fn port(&self) -> u16 {
        self.app.client_ports[0]
    }

    /// The pool opens one connection at a time.
    async fn fill_pool(&self) {
        for _ in 0..3 * WARM_CONNECTIONS {
            self.use_connections().await;
        }
    }

    async fn use_connections(&self) {
        let read = |_| {
            self.cluster
                .admin_send(0, &self.app.token, ("GET", "/deletions"), b"")
        };
        for (status, _) in join_all((0..WARM_CONNECTIONS).map(read)).await {
            assert_eq!(status, 200);
        }
    }

    /// Leaves the node idle, with warm connections.
    async fn begin(&mut self) {
        self.app.take_deliveries().await;
        // A meter settles after each request instead, and needs no warm connections.
        if self.meter.is_none() {
            self.use_connections().await;
            self.relay.settle().await;
        }
        self.relay.take();
    }

    /// Returns the cost since the last call.
    pub(super) async fn cost(&mut self) -> Cost {
        match &mut self.meter {
            Some(meter) => Box::pin(meter.finish()).await,
            None => Cost::default(),
        }
    }

    async fn end(&mut self, name: String, request: String) {
        let waits = self.relay.take();
        let cost = self.cost().await;
        self.samples.push(Sample {
            name,
            request,
            waits,
            cost,
            rest: None,
            failure: None,
        });
    }

    pub(super) fn measure<T>(
        &mut self,
        name: String,
        request: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        // The future holds the request's twice, which would make every caller large.
        Box::pin(async move {
            self.begin().await;
            let response = request.await;
            self.end(name, String::new()).await;
            response
        })
    }

    pub(super) async fn line(&mut self, line: &Line, name: String) -> Frames {
        self.begin().await;
        let request = line.request.replace("\\n", "\n");
        let response = self.app.send(line.actor, &request, &Values::new()).await;
        self.end(name, format!("{} {}", line.actor, line.request)).await;
        let is_imported = response
            .field("/outcomes/0")
            .is_none_or(|outcome| outcome == "created");
        self.app.capture(line, &response);
        let deliveries = self.app.take_deliveries().await;
        let has_delivered = deliveries
            .0
            .iter()
            .any(|(command, _)| (90..=97).contains(command));
        if !response.is_success() || !is_imported || (line.flag == "delivers" && !has_delivered) {
            self.samples.last_mut().unwrap().failure =
                Some(format!("{request}: {response}, delivered {deliveries}"));
        }
        response
    }

    async fn lines(&mut self, lines: Vec<Line>) {
        for line in lines {
            self.line(&line, page::name(&line)).await;
        }
    }

    pub(super) async fn warm_up(&mut self) {
        self.app.log_in().await;
        self.app.prepare("live", &Values::new()).await;
        // The first list of a cluster builds its index.
        self.app.send("root", "GET:/accounts", &Values::new()).await;
        // A search first indexes the names that have changed.
        self.app.send("me", "searchPeople {}", &Values::new()).await;
    }

    async fn tables(&mut self) {
        self.warm_up().await;
        for line in section("sends") {
            self.line(&line, page::name(&line)).await;
            self.line(&line, super::SEND.to_owned()).await;
        }
        for lines in [section("requests"), super::probes(), section("last")] {
            self.lines(lines).await;
        }
    }

    pub(super) async fn registration(&mut self) {
        let port = self.port();
        let auth = raw::auth("alice", "secret");
        for command in [Command::Register, Command::Token] {
            let ack = self
                .measure(
                    page::command(command),
                    raw::post(port, command, Encoding::Json, &auth),
                )
                .await;
            assert!(ack.ok, "{ack:?}");
        }
    }

    async fn logins(&mut self) {
        let port = self.port();
        let auth = exchange::auth("peer", DOMAIN);
        for device in ["new", "known"] {
            let sync = async {
                let (mut client, _) = exchange::log_in(port, &auth).await;
                let list = client.call(request(op::CONVERSATIONS)).await;
                assert!(!list.conversations.unwrap().is_empty());
                client
            };
            let name = format!(
                "{} and the first sync, {device} device",
                page::command(Command::Auth)
            );
            self.measure(name, sync).await.close().await;
            // Saving the session's last cursors takes several timers.
            for _ in 0..3 {
                self.relay.settle().await;
            }
        }
        Box::pin(self.login_of_an_app()).await;
    }

    /// The SDKs request the list beside the offline messages.
    async fn login_of_an_app(&mut self) {
        let port = self.port();
        let sync = async {
            let mut client = Raw::logged_in(port, &exchange::auth("me", DOMAIN)).await;
            let id = client.send_request(request(op::CONVERSATIONS)).await;
            assert!(!client.offline().await.is_empty());
            let list = client.response_where(|response| response.id == Some(id)).await;
            assert!(!list.conversations.unwrap().is_empty());
            client
        };
        let name = format!(
            "{} and the first sync, new device, both requests at once",
            page::command(Command::Auth)
        );
        self.measure(name, sync).await.close().await;
        for _ in 0..3 {
            self.relay.settle().await;
        }
    }

    pub(super) async fn mailboxes(&mut self) {
        const MAILBOX: u8 = 1;
        const READER: (u8, u8) = (MAILBOX, MAILBOX);
        let (mut account, _) = exchange::log_in(self.port(), &messenger_auth("alice", None)).await;
        let token = self
            .measure(
                page::operation(op::MAILBOX_TOKENS),
                mailboxes::token(&mut account, MAILBOX),
            )
            .await;
        let connection = Raw::connect(self.port()).await;
        let mut visitor = self
            .measure(
                page::operation(op::MAILBOX_INFO),
                Box::pin(Visitor::on(connection)),
            )
            .await;
        let create = visitor.run(op::CREATE_MAILBOX, READER, token.unwrap());
        assert_eq!(self.measure(page::operation(op::CREATE_MAILBOX), create).await, 0);
        assert_eq!(
            self.measure(page::operation(op::PUT), visitor.put(MAILBOX, b"entry"))
                .await,
            0
        );
        let fetched = self
            .measure(page::operation(op::FETCH), visitor.fetch(MAILBOX, None))
            .await;
        for (name, fields) in [
            (op::TRIM, mailboxes::after(&fetched.entries[0].position, None)),
            (op::DELETE_MAILBOX, TimMailboxRequest::default()),
        ] {
            assert_eq!(
                self.measure(page::operation(name), visitor.run(name, READER, fields))
                    .await,
                0
            );
        }
    }

    /// Measures the first watcher of a room on its node. Later ones share its reads.
    async fn audience(&mut self) {
        let mut client = Raw::connect(self.port()).await;
        let ack = client
            .accepted(Command::Auth, &messenger_auth("alice", None))
            .await;
        let alice = ack.n.unwrap();
        client.offline().await;
        let token = &self.app.token;
        let declare = ("PUT", "/rooms/name:stage");
        let (_, declared) = self
            .cluster
            .admin_call(0, token, declare, json!({"audience": "readers"}))
            .await;
        let room = declared["room"].as_str().unwrap();
        let post = ("POST", "/rooms/name:stage/messages");
        let message = json!({"id": 1, "text": "welcome", "from": alice});
        assert_eq!(self.cluster.admin_call(0, token, post, message).await.0, 201);
        self.measure(
            page::operation(op::ATTEND),
            client.call(in_room(op::ATTEND, room)),
        )
        .await;
        client.call(in_room(op::HISTORY, room)).await;
        for name in [op::AUTHORS, op::STOP_ATTENDING] {
            let request = TimRequest {
                accounts: Some(vec![alice.clone()]),
                ..in_room(name, room)
            };
            self.measure(page::operation(name), client.call(request)).await;
        }
    }

    pub(super) async fn tenants(&mut self) {
        self.relay.settle().await;
        self.cluster.extra += ENABLED;
        self.cluster.restart(0).await;
        self.fill_pool().await;
        // The restart is no part of the first request.
        self.cost().await;
        self.lines(section("tenants")).await;
    }

    async fn rewind(&mut self, server: &Server, database: &str) {
        self.relay.settle().await;
        server
            .sql_in(database, "UPDATE tim_timeline SET server = 'restored'")
            .unwrap();
        let epoch = rewind::await_scanned(&self.cluster, 0).await;
        self.app.values.insert("epoch", epoch.to_string());
        self.fill_pool().await;
        self.lines(section("rewind")).await;
    }

    async fn federation(&mut self) {
        let owner = self.cluster.register(0, "owner").await;
        let (mut client, _) = exchange::log_in(self.port(), &messenger_auth("owner", None)).await;
        eventually("federation is active", async || {
            client.try_call(request(op::NETWORK)).await.error.is_none()
        })
        .await;
        let [own, other] = [200, 201].map(|seed| ClusterId(Ed25519Key::from_seed(&[seed; 32]).public_key()));
        let scheme = Network {
            name: NETWORK,
            verifier: &Ed25519,
        };
        let master = Master(1);
        let join = |version, hosts: &[ClusterId]| TimRequest {
            record: Some(master.record(version, hosts)),
            proof: Some(JoinProof::sign(scheme, own, &owner, &master.key())),
            ..request(op::JOIN_NETWORK)
        };
        for request in [
            join(1, &[own]),
            request(op::NETWORK),
            with_peer(op::FIND_ADDRESS, &master.address().to_string()),
            request(op::ADDRESS_TOKEN),
        ] {
            self.measure(page::operation(&request.op), client.call(request))
                .await;
        }
        let token = client.call(request(op::ADDRESS_TOKEN)).await.token.unwrap();
        let (mut address, _) =
            crate::support::federation::users::token_login(self.port(), &token, "phone").await;
        let credential = address.call(request(op::STANDBY_CREDENTIAL));
        self.measure(page::operation(op::STANDBY_CREDENTIAL), credential)
            .await;
        address
            .send_struct(
                Command::Business,
                &tim_wire::TimReq {
                    rtype: Some(tim_wire::structs::business::NEW_ROOM),
                    node: Some("topic".to_owned()),
                    req_int: Some(1),
                    ..tim_wire::TimReq::default()
                },
            )
            .await;
        let continuation = TimRequest {
            room: address.ack(Command::Business).await.n,
            ..request(op::CONTINUE_ROOM)
        };
        let outbox = TimRequest {
            room: continuation.room.clone(),
            ..request(op::OUTBOX)
        };
        self.measure(page::operation(op::CONTINUE_ROOM), address.call(continuation))
            .await;
        self.measure(page::operation(op::OUTBOX), address.call(outbox))
            .await;
        address.close().await;
        for request in [
            join(2, &[own, other]),
            TimRequest {
                record: Some(master.record(3, &[other])),
                ..request(op::LEAVE_NETWORK)
            },
        ] {
            self.measure(page::operation(&request.op), client.call(request))
                .await;
        }
    }
}
