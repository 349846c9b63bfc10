//! Sends each probe of `probes.txt` from the tenant `shop` with the IDs of another tenant, and collects all
//! violations.

use super::app::App;
use super::exchange::{Frames, NOWHERE, missing_id, missing_token};
use super::table::{self, Line, Route, Values};
use super::{ENABLED, admin_token};
use crate::model::checker::POLL_INTERVAL;
use crate::support::TestCluster;
use std::time::Duration;
use tim_test_support::push::PushReceiver;
use tim_wire::IdScheme;
use tokio::time::{Instant, sleep};

const OWN: &str = "shop";
/// Non-friends may write, so that only the boundary stops them. A deletion stays in the list of those in
/// progress.
pub(crate) const CONFIG: &str = "[accounts]\nallow_non_friend_messages = true\n[accounts.deletion]\nsettle_seconds = 3600\n\
     [rooms]\ninvitations_need_consent = true\n[search]\nrequests_per_minute = 0\n\
     [directory]\nenabled = true\npresence = true\nsearches_per_minute = 0\n[streamed_messages]\nidle_timeout_seconds = 600\n";
/// How long a delivery or an event may take, in virtual time.
const DELIVERY_DELAY: Duration = Duration::from_secs(2);
/// The most pages of crossing relations that are read.
const PAGES_MAX: usize = 100;

#[derive(Clone, Copy)]
pub(super) struct Plan {
    pub(super) nodes: usize,
    /// The other tenant's domain.
    pub(super) other: &'static str,
    /// Whether the cluster first runs without tenants, and gets the relations of `[crossings]`.
    pub(super) has_crossings: bool,
    /// Whether the probes run with tenants.
    pub(super) is_enabled: bool,
    /// Whether `accounts.reach` separates the two sides instead. Only users and bots then send probes.
    pub(super) limits_reach: bool,
}

struct Sweep {
    own: App,
    other: App,
    /// For each of the other tenant's IDs, one that has never existed.
    missing: Values,
    violations: Vec<String>,
}

/// Returns the violations.
pub(super) async fn run(plan: Plan) -> Vec<String> {
    let push = Box::pin(PushReceiver::start()).await.unwrap();
    let providers = push.config();
    let url = push.endpoint("device");
    let (web_push, _) = providers.split_once("[push.apns]").unwrap();
    let (root, root_section) = admin_token("root", "admin", None);
    let (token, section) = admin_token(OWN, "admin", Some(OWN));
    let without_tenants = format!("{CONFIG}{web_push}{root_section}");
    let with_tenants = format!("{without_tenants}{section}{ENABLED}");
    let with_reach = without_tenants.replace("[accounts]\n", "[accounts]\nreach = \"assigned\"\n");
    let mut cluster = TestCluster::prepare(plan.nodes, &["d0", "d1"]).with_attachments("");
    cluster.extra = if plan.is_enabled && !plan.has_crossings {
        with_tenants.clone()
    } else {
        without_tenants
    };
    Box::pin(cluster.run_all()).await;
    let [mut own, mut other] = [OWN, plan.other].map(|domain| App::new(&cluster, domain, &root, &url));
    for app in [&mut own, &mut other] {
        Box::pin(app.prepare("stored", &Values::new())).await;
    }
    if plan.has_crossings {
        Box::pin(own.prepare("crossings", &other.values)).await;
        Box::pin(other.prepare("foreign crossings", &own.values)).await;
    }
    // Both settings prevent some of the stored relations.
    if plan.has_crossings || plan.limits_reach {
        cluster.extra = if plan.has_crossings {
            with_tenants
        } else {
            with_reach
        };
        (0..plan.nodes).for_each(|node| cluster.kill(node));
        Box::pin(cluster.run_all()).await;
    }
    if plan.is_enabled {
        own.token = token;
    }
    for app in [&mut own, &mut other] {
        Box::pin(app.log_in()).await;
        Box::pin(app.prepare("live", &Values::new())).await;
    }
    let missing = other.values.iter();
    let missing = missing.filter_map(|(name, value)| Some((*name, missing_twin(name, value)?)));
    let missing = Values::from_iter(missing);
    let mut sweep = Sweep {
        own,
        other,
        missing,
        violations: Vec::new(),
    };
    Box::pin(sweep.run_probes(plan.limits_reach)).await;
    if plan.limits_reach {
        return sweep.violations;
    }
    Box::pin(sweep.check_cluster_wide_routes()).await;
    Box::pin(sweep.check_crossings(plan.has_crossings)).await;
    sweep.violations
}

/// Returns `None` for a value that is no ID, such as the number of a message.
fn missing_twin(name: &str, value: &str) -> Option<String> {
    match name {
        "domain" => Some(NOWHERE.to_owned()),
        "report" => Some(format!("{:032}{}", 0, &value[32..])),
        "link" | "code" | "connection" | "upload" | "upload2" | "upload3" => Some(missing_token(value)),
        _ => (value.len() > 4 && IdScheme::default().is_valid(value)).then(|| missing_id(value)),
    }
}

fn select(values: &Values, names: &[&'static str]) -> Values {
    names.iter().map(|name| (*name, values[*name].clone())).collect()
}

/// Returns the requests that show a tenant's state.
fn state_lines() -> Vec<Line> {
    let mut lines = table::section("state");
    for line in table::section("probes") {
        if line.actor == "api" && line.request.starts_with("GET:") && line.request.contains("/$") {
            lines.push(Line {
                actor: "root",
                ..line
            });
        }
    }
    lines
}

impl Sweep {
    fn report(&mut self, rule: &str, line: &Line, detail: &str) {
        let Line { actor, request, .. } = line;
        self.violations
            .push(format!("{rule}: {actor} {request}\n    {detail}"));
    }

    async fn run_probes(&mut self, limits_reach: bool) {
        let state = state_lines();
        let mut probes = table::section("probes");
        probes.retain(|line| line.actor != "exempt");
        sleep(DELIVERY_DELAY).await;
        let before = Box::pin(self.read_other(&state)).await;
        sleep(DELIVERY_DELAY).await;
        Box::pin(self.other.take_deliveries()).await;
        for line in &probes {
            if limits_reach {
                Box::pin(self.probe_reach(line)).await;
            } else {
                Box::pin(self.probe(line)).await;
            }
        }
        sleep(DELIVERY_DELAY).await;
        Box::pin(self.check_deliveries(probes.last().unwrap())).await;
        let after = Box::pin(self.read_other(&state)).await;
        for ((line, before), after) in state.iter().zip(before).zip(after) {
            if !before.is_success() {
                self.report("the other tenant cannot be read", line, &before.to_string());
            } else if before != after {
                let detail = format!("before: {before}\n    after:  {after}");
                self.report("the other tenant has changed", line, &detail);
            }
        }
    }

    async fn read_other(&mut self, lines: &[Line]) -> Vec<Frames> {
        let mut responses = Vec::new();
        for line in lines {
            let response = Box::pin(self.other.send(line.actor, line.request, &Values::new())).await;
            responses.push(response.comparable(&[]));
        }
        responses
    }

    async fn probe(&mut self, line: &Line) {
        let mut ids = line.variables();
        // To the admin API, an empty domain may be a missing one.
        let has_domain = line.actor != "api" || !self.other.values["domain"].is_empty();
        ids.retain(|name| self.missing.contains_key(*name) && (has_domain || *name != "domain"));
        let mut choices = Vec::from_iter(ids.chunks(1));
        if ids.len() > 1 {
            choices.push(ids.as_slice());
        }
        let mut is_always_forbidden = true;
        for names in choices {
            is_always_forbidden &= Box::pin(self.cross(line, names)).await.is_forbidden();
        }
        // Without a tenant, the first ID says where a request acts. Reading and removing are no crossing.
        let is_change = !line.request.starts_with("GET:") && !line.request.starts_with("DELETE:");
        if line.actor == "api" && is_change && line.flag != "spans" {
            for names in ids.chunks(1).skip(1) {
                Box::pin(self.cross_without_a_tenant(line, names)).await;
            }
        }
        if line.flag == "delivers" {
            Box::pin(self.check_deliveries(line)).await;
        }
        Box::pin(self.control(line, is_always_forbidden)).await;
        let deadline = Instant::now() + DELIVERY_DELAY;
        while !Box::pin(self.check_deliveries(line)).await && line.flag == "delivers" {
            if Instant::now() > deadline {
                self.report("the control fails", line, "no client has received it");
                break;
            }
        }
    }

    /// A request that names a stranger or a foreign room treats it like a missing one.
    async fn probe_reach(&mut self, line: &Line) {
        if line.actor == "api" {
            return;
        }
        let mut ids = line.variables();
        // The backend hands out links. The profile disables virtual rooms and the lookup of names.
        ids.retain(|name| self.missing.contains_key(*name) && !["link", "vroom", "domain"].contains(name));
        for names in ids.chunks(1).chain((ids.len() > 1).then_some(ids.as_slice())) {
            Box::pin(self.cross(line, names)).await;
        }
        // It may fail, but later lines need the values of those that succeed.
        let own = Box::pin(self.own.send(line.actor, line.request, &Values::new())).await;
        self.own.capture(line, &own);
        Box::pin(self.check_deliveries(line)).await;
    }

    /// Compares the responses for foreign and for missing IDs, and returns the first.
    async fn cross(&mut self, line: &Line, names: &[&'static str]) -> Frames {
        let foreign = select(&self.other.values, names);
        let missing = select(&self.missing, names);
        let found = Box::pin(self.own.send(line.actor, line.request, &foreign)).await;
        let expected = Box::pin(self.own.send(line.actor, line.request, &missing)).await;
        let ids = Vec::from_iter(missing.into_values().zip(foreign.into_values()));
        if found.comparable(&[]) != expected.comparable(&ids) {
            let detail = format!("foreign {names:?}: {found}\n    missing {names:?}: {expected}");
            self.report("responses differ", line, &detail);
        }
        if line.actor == "api" && matches!(names, ["domain"]) && !found.is_forbidden() {
            self.report("another domain is not refused", line, &found.to_string());
        }
        found
    }

    /// Such a token may learn why a request fails, so the errors need not be equal.
    async fn cross_without_a_tenant(&mut self, line: &Line, names: &[&'static str]) {
        let foreign = select(&self.other.values, names);
        let missing = select(&self.missing, names);
        let found = Box::pin(self.own.send("root", line.request, &foreign)).await;
        if !found.is_success() {
            return;
        }
        let expected = Box::pin(self.own.send("root", line.request, &missing)).await;
        if !expected.is_success() {
            let detail = format!("foreign {names:?}: {found}\n    missing {names:?}: {expected}");
            self.report("a token without a tenant crosses", line, &detail);
        }
    }

    /// The request succeeds within its tenant. A route may instead refuse the tenant's token whatever the
    /// IDs.
    async fn control(&mut self, line: &Line, is_always_forbidden: bool) {
        let mut response = Box::pin(self.own.send(line.actor, line.request, &Values::new())).await;
        if self.shows_other(&response) {
            self.report("a response shows the other tenant", line, &response.to_string());
        }
        if line.actor == "api" && is_always_forbidden && response.is_forbidden() {
            eprintln!("refused to a tenant's token: {}", line.request);
            response = Box::pin(self.own.send("root", line.request, &Values::new())).await;
        }
        if !response.is_success() {
            self.report("the control fails", line, &response.to_string());
        }
        self.own.capture(line, &response);
    }

    fn shows_other(&self, frames: &Frames) -> bool {
        let text = frames.to_string();
        let values = &self.other.values;
        let ids = self.missing.keys().copied().filter(|name| *name != "domain");
        ids.chain(["text"])
            .any(|name| text.contains(values[name].as_str()))
    }

    /// A late frame is reported with a later line. Returns whether the own tenant has received a message,
    /// presence or stream.
    async fn check_deliveries(&mut self, line: &Line) -> bool {
        sleep(POLL_INTERVAL).await;
        let other = Box::pin(self.other.take_deliveries()).await;
        if !other.0.is_empty() {
            self.report("the other tenant has received frames", line, &other.to_string());
        }
        let own = Box::pin(self.own.take_deliveries()).await;
        if self.shows_other(&own) {
            self.report("a delivery shows the other tenant", line, &own.to_string());
        }
        own.0.iter().any(|(command, _)| (90..=97).contains(command))
    }

    async fn check_cluster_wide_routes(&mut self) {
        for route in Route::all().into_iter().filter(Route::is_cluster_wide) {
            let request = format!("{}:{}", route.method, route.path.replace(['{', '}'], ""));
            let response = Box::pin(self.own.send("api", &request, &Values::new())).await;
            if !response.is_forbidden() {
                let violation = format!("a tenant's token is not refused: {request}\n    {response}");
                self.violations.push(violation);
            }
        }
    }

    /// The probes have stored no relation between the tenants, and older ones still exist.
    async fn check_crossings(&mut self, are_expected: bool) {
        let mut request = "GET:/tenants/crossings".to_owned();
        let mut page = Frames::default();
        let mut are_found = None;
        for _ in 0..PAGES_MAX {
            page = Box::pin(self.own.send("root", &request, &Values::new())).await;
            are_found = page
                .field("/crossings")
                .map(|_| page.field("/crossings/0").is_some());
            let next = page.field("/next").unwrap_or_default();
            let (Some(false), Some(next)) = (are_found, next.as_str()) else {
                break;
            };
            let next = String::from_iter(next.bytes().map(|byte| format!("%{byte:02X}")));
            request = format!("GET:/tenants/crossings?after={next}");
        }
        if are_found != Some(are_expected) {
            self.violations
                .push(format!("wrong relations between the tenants: {page}"));
        }
    }
}
