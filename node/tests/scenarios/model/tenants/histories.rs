//! Runs a history within one tenant. Before each step, an outsider sends the step's request, and its user
//! aims it at an outsider.

use super::exchange::{self, Frames, NOWHERE, missing_id, missing_token, replaced, text_of};
use super::{ENABLED, admin_token};
use crate::model::action::{Action, Call, Device, Marker, OPEN, Policy, Request, Role, User};
use crate::model::checker::{BATCH_PAUSE, Checker, POLL_INTERVAL, Violation};
use crate::model::driver::{Driver, text};
use crate::model::frames::{Frame, LINK_SECONDS};
use crate::model::generator;
use crate::model::rules::Denial;
use crate::model::subject::{Subject, Topology};
use crate::support::raw::{self, DOMAIN, Raw};
use serde_json::{Value, json};
use tim_wire::extension::TimRequest;
use tim_wire::{Command, Encoding, WireStruct};

const OUTSIDE: &str = "bank";
/// The text of a replayed request. No step has its number, so the model lets no user see it.
const REPLAYED: Marker = 998;

/// Whether the history waits until the nodes use their caches of lists and permissions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Caches {
    Cold,
    Trusted,
}

type Pairs = Vec<(String, String)>;

/// An online account of another tenant, with an open room and a link to it.
struct Outsider {
    client: Raw,
    domain: &'static str,
    account: String,
    room: String,
    link: String,
}

struct Run<'a> {
    checker: Checker<'a>,
    /// Those of [`OUTSIDE`] and of the default tenant.
    outsiders: Vec<Outsider>,
    /// An admin token of [`OUTSIDE`].
    token: String,
    comparisons: usize,
    violations: Vec<String>,
}

/// Returns the violations. The model's users have the domain [`DOMAIN`], and their admin tokens have that
/// tenant.
pub(super) async fn run(seed: u64, caches: Caches) -> Vec<String> {
    let roles = [
        (Role::Read, "read"),
        (Role::Operate, "operate"),
        (Role::Admin, "admin"),
    ];
    let tokens = roles.map(|(role, name)| (role, admin_token(&format!("inside-{name}"), name, Some(DOMAIN))));
    let (token, mut sections) = admin_token("outside", "admin", Some(OUTSIDE));
    sections.extend(tokens.iter().map(|(_, (_, section))| section.as_str()));
    sections.push_str(ENABLED);
    let mut subject = Box::pin(Subject::start(Topology::Cluster, Policy::of(seed), &sections)).await;
    if caches == Caches::Trusted {
        Box::pin(subject.await_trusted_caches()).await;
    }
    let mut outsiders = Vec::new();
    for (site, domain) in [OUTSIDE, ""].into_iter().enumerate() {
        outsiders.push(Box::pin(Outsider::start(&subject, site, domain)).await);
    }
    subject
        .tenant_tokens
        .extend(tokens.map(|(role, (token, _))| (role, token)));
    let mut run = Run {
        checker: Box::pin(Checker::start(&subject)).await,
        outsiders,
        token,
        comparisons: 0,
        violations: Vec::new(),
    };
    if let Err(Violation { rule, detail }) = Box::pin(run.history(seed)).await {
        run.violations.push(format!("{rule}: {detail}"));
    }
    run.violations
}

impl Outsider {
    async fn start(subject: &Subject, site: usize, domain: &'static str) -> Self {
        let port = subject.sites[site].client_port;
        let auth = exchange::auth("outsider", domain);
        let ack = Box::pin(raw::post(port, Command::Register, Encoding::Thrift, &auth)).await;
        assert!(ack.ok, "{ack:?}");
        let account = ack.n.unwrap();
        let room = Box::pin(subject.create_room(OPEN, &account)).await;
        let path = format!("/rooms/{room}/links");
        let body = json!({"seconds": LINK_SECONDS});
        let (_, link) = Box::pin(subject.call(site, subject.token(Role::Admin), ("POST", &path), body)).await;
        let (mut client, _) = Box::pin(exchange::log_in(port, &auth)).await;
        // The creation of the room has caused events.
        tokio::time::sleep(2 * BATCH_PAUSE).await;
        Box::pin(exchange::receive(&mut client)).await;
        Self {
            client,
            domain,
            account,
            room,
            link: link["token"].as_str().unwrap().to_owned(),
        }
    }

    /// Pairs its IDs with missing ones.
    fn twins(&self) -> Pairs {
        vec![
            (self.account.clone(), missing_id(&self.account)),
            (self.room.clone(), missing_id(&self.room)),
            (self.link.clone(), missing_token(&self.link)),
        ]
    }

    /// Pairs the history's IDs with its own.
    fn in_place_of(&self, driver: &Driver<'_>) -> Pairs {
        let mut pairs = vec![(DOMAIN.to_owned(), self.domain.to_owned())];
        pairs.extend(
            driver
                .accounts
                .iter()
                .map(|id| (id.clone(), self.account.clone())),
        );
        pairs.extend(driver.rooms.iter().map(|id| (id.clone(), self.room.clone())));
        pairs.extend(
            driver
                .tokens
                .values()
                .map(|token| (token.clone(), self.link.clone())),
        );
        pairs
    }
}

/// Pairs the history's IDs with missing ones.
fn twins(driver: &Driver<'_>) -> Pairs {
    let mut pairs = vec![(DOMAIN.to_owned(), NOWHERE.to_owned())];
    let ids = driver.accounts.iter().chain(&driver.rooms);
    pairs.extend(ids.map(|id| (id.clone(), missing_id(id))));
    pairs.extend(
        driver
            .tokens
            .values()
            .map(|token| (token.clone(), missing_token(token))),
    );
    pairs
}

/// Returns the target and the body of a frame.
fn command(command: Command, payload: &impl WireStruct) -> (String, String) {
    (
        command.number().to_string(),
        text_of(&payload.encode_payload(Encoding::Json)),
    )
}

/// A lookup names the domain that would otherwise be its caller's.
fn operation(mut request: TimRequest) -> (String, String) {
    request.domain = request.name.is_some().then(|| DOMAIN.to_owned());
    let body = text_of(&request.encode_payload(Encoding::Json));
    (request.op, body)
}

impl Run<'_> {
    async fn history(&mut self, seed: u64) -> Result<(), Violation> {
        for (marker, action) in generator::history_with_retries(seed) {
            if !matches!(self.checker.model.after(marker, action), Err(Denial::Skipped)) {
                Box::pin(self.replay(marker, action)).await;
            }
            Box::pin(self.checker.steps([(marker, action)].into_iter())).await?;
            Box::pin(self.check_outsiders(&format!("{:?}", (marker, action)))).await;
        }
        Box::pin(self.checker.finish()).await?;
        Box::pin(self.check_outsiders("the end")).await;
        assert!(
            self.comparisons >= generator::STEPS / 2,
            "few steps have named an ID"
        );
        Ok(())
    }

    async fn check_outsiders(&mut self, step: &str) {
        for outsider in &mut self.outsiders {
            let frames = Box::pin(exchange::receive(&mut outsider.client)).await;
            if !frames.0.is_empty() {
                self.violations
                    .push(format!("at {step}, an outsider has received {frames}"));
            }
        }
    }

    /// Whatever a replay delivers to the model's users fails the checks of the next step.
    async fn replay(&mut self, marker: Marker, action: Action) {
        Box::pin(self.checker.drain(POLL_INTERVAL)).await;
        let chat = self.checker.model.chat_of(action);
        let head = Box::pin(self.checker.head(chat)).await;
        match action {
            Action::As(user, device, request) => {
                for (target, body) in self.requests(marker, (user, device), request) {
                    let body = body.replace(&text(marker), &text(REPLAYED));
                    Box::pin(self.replay_frame(marker % 2, user, &target, &body)).await;
                }
            }
            Action::Api(_, call) => Box::pin(self.replay_call(marker, call)).await,
            _ => {}
        }
        if head != Box::pin(self.checker.head(chat)).await {
            self.violations
                .push(format!("a replay of {:?} has stored an entry", (marker, action)));
        }
    }

    /// Returns the targets and bodies of a step's frames.
    fn requests(&self, marker: Marker, caller: (User, Device), request: Request) -> Pairs {
        let Checker { driver, model, .. } = &self.checker;
        let mut requests = Vec::from_iter(driver.prelude(model, marker, caller.0, request).map(operation));
        requests.push(match driver.frame(model, marker, caller, request) {
            Frame::Message(number, message) => command(number, &*message),
            Frame::Request(number, request) => command(number, &request),
            Frame::Nodes(nodes) => command(Command::Nodes, &nodes),
            Frame::Extension(request) => operation(*request),
        });
        requests
    }

    /// Sends a frame from an outsider to the history's IDs, and from the user's modern device to that
    /// outsider's.
    async fn replay_frame(&mut self, outsider: usize, user: User, target: &str, body: &str) {
        let driver = &mut self.checker.driver;
        let outsider = &mut self.outsiders[outsider];
        let inwards = (body.to_owned(), twins(driver));
        let outwards = (replaced(body, &outsider.in_place_of(driver)), outsider.twins());
        let insider = driver.online.get_mut(&(user, Device::Modern));
        let mut attempts = vec![("an outsider", &mut outsider.client, inwards)];
        attempts.extend(insider.map(|client| ("an insider", client, outwards)));
        for (sender, client, (body, twins)) in attempts {
            let twin = replaced(&body, &twins);
            if twin == body {
                continue;
            }
            let (found, mut deliveries) = Box::pin(exchange::send(client, target, &body)).await;
            let (expected, later) = Box::pin(exchange::send(client, target, &twin)).await;
            deliveries.0.extend(later.0);
            let request = format!("{sender} sends {target} {body:.500}");
            self.comparisons += 1;
            self.violations
                .extend(difference(&request, (&found, &expected), &twins));
            // An insider's open streamed message may deliver at any time.
            let delivered = deliveries.to_string();
            if twins
                .iter()
                .any(|(id, _)| id != DOMAIN && delivered.contains(id.as_str()))
            {
                self.violations
                    .push(format!("{request}\n    and receives {delivered}"));
            }
        }
    }

    /// Calls a step's route with the token of another tenant.
    async fn replay_call(&mut self, marker: Marker, call: Call) {
        let Checker { driver, model, .. } = &self.checker;
        let (method, path, body) = driver.route(model, marker, call);
        let body = match body {
            Value::Null => String::new(),
            Value::String(content) => content,
            _ => body.to_string(),
        };
        let own = vec![(text(marker), text(REPLAYED))];
        let twins = twins(driver);
        let mut responses = Vec::new();
        for pairs in [own.clone(), [own, twins.clone()].concat()] {
            let path = replaced(&path, &pairs);
            let body = Value::String(replaced(&body, &pairs));
            let response = driver
                .subject
                .call(marker % 2, &self.token, (method, &path), body);
            let (status, body) = Box::pin(response).await;
            responses.push(Frames(vec![(status, body.to_string())]));
        }
        let request = format!("another tenant's token calls {method} {path} {body}");
        self.comparisons += 1;
        self.violations
            .extend(difference(&request, (&responses[0], &responses[1]), &twins));
    }
}

/// Describes how the response for foreign IDs differs from that for their missing twins.
fn difference(
    request: &str,
    (found, expected): (&Frames, &Frames),
    twins: &[(String, String)],
) -> Option<String> {
    let back = Vec::from_iter(twins.iter().map(|(id, twin)| (twin.clone(), id.clone())));
    (found.comparable(&[]) != expected.comparable(&back))
        .then(|| format!("{request}\n    foreign: {found}\n    missing: {expected}"))
}
