//! Current health problems, at most one per component. Readiness and status report them, and each is logged
//! when it begins, changes and ends.

pub mod decisions;
mod inputs;
pub mod requests;
pub mod tasks;

pub use inputs::{InputProblem, setting_of};

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering};
use tim_catalogue::{Report, Severity, node as causes};
use tim_config::reloaded::Input;
use tim_core::tenant::Tenant;
use tracing::Level;

/// The component that a problem concerns.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Component {
    /// The node has not finished starting.
    Start,
    /// A database, by its configured name.
    Database(String),
    /// The fences of all databases.
    Fences,
    /// The repair after a rewind.
    Rewind,
    /// The replay of the withdrawal log after a rewind.
    Replay,
    /// The withdrawal log on the node's volume.
    WithdrawalLog,
    /// The connections to other nodes.
    Peers,
    Secret,
    /// The current contents of the configuration files.
    Configuration,
    /// The admin tokens file.
    Administrators,
    /// A key or certificate file.
    Trust,
    /// A listener's certificate, by the listener's configuration section.
    Certificate(&'static str),
    /// The control group.
    Control,
    /// The wall clock.
    Clock,
    /// The endpoint that authenticates logins.
    LoginCallback,
    /// The external user database.
    UserDatabase,
    /// An oversized result from the external user database.
    UserAnswer,
    /// The issuer of client login tokens.
    Issuer,
    /// An OpenID Connect provider, by its section of the configuration.
    Provider(String),
    /// A webhook endpoint.
    Webhook(&'static str),
    /// The endpoint that moderates messages.
    SendHook,
    /// A push provider, or one Web Push service.
    Push(String),
    /// A tenant's own issuer, endpoint or push provider.
    OfTenant(Tenant, Box<Self>),
    /// The external presence store.
    Presence,
    /// The directory or bucket for attachments.
    Attachments,
    /// The cluster's limit on the total size of attachments or mailboxes.
    Ceiling(&'static str),
    /// This data centre's phase.
    DataCenter,
    /// The copy that fills a joining data centre.
    Join,
    /// The list of data centres in the configuration.
    DataCenterMembers,
    /// The key for links between data centres.
    LinkKey,
    /// The federation's start and its directory.
    Federation,
    /// A partner cluster, by its ID.
    Partner(String),
    /// The relay for or through a partner, by its ID.
    Relay(String),
    /// The border listener, as other clusters see it.
    Border,
    /// The storage key file.
    StorageKey,
    /// The node is being drained.
    Drain,
    /// The latency of a database's commits.
    Commits(String),
    /// The oldest open snapshot in a database.
    Snapshot(String),
    /// The durability of a database's tables.
    Tables(String),
    /// The latest damaged conversation in a database.
    Conversations(String),
    /// The new value of a setting, by its configuration key.
    Input(String),
    /// The services that other nodes reach and this one does not.
    Reachability,
    /// The members that this node cannot connect to.
    Links,
    /// The kinds of request that keep failing. It follows the components whose problems can explain that.
    Requests,
    /// The copies that ended repartitions could not delete.
    AbandonedCopies,
    /// The flush settings of a database's server. It is last, so that its lasting warning hides no problem.
    Durability(String),
}

impl Component {
    /// Returns a tenant's own instance of this component, or with `None` the cluster's.
    #[must_use]
    pub fn of(self, tenant: Option<&Tenant>) -> Self {
        match tenant {
            Some(tenant) => Self::OfTenant(tenant.clone(), Box::new(self)),
            None => self,
        }
    }
}

/// How a problem affects readiness.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The node is not ready and accepts no new clients.
    NotReady,
    /// One database's accounts cannot be served. The node stays ready unless this holds for every database.
    Partial,
    /// The problem is reported, but the node stays ready.
    Told,
}

#[derive(Debug, Clone, PartialEq)]
struct Problem {
    report: Report,
    effect: Effect,
    /// Whether an input was refused, and its previous value still serves.
    previous_in_use: bool,
}

/// The node's health registry.
#[derive(Debug, Default)]
pub struct HealthRegistry {
    problems: Mutex<BTreeMap<Component, Problem>>,
    /// The number of databases.
    parts: AtomicUsize,
    /// The reloaded credentials, by setting.
    inputs: Mutex<BTreeMap<String, Weak<dyn Input>>>,
    requests: requests::Requests,
    pub tasks: tasks::Tasks,
    pub decisions: decisions::Decisions,
}

impl fmt::Display for Component {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => formatter.write_str("start"),
            Self::Database(name) => write!(formatter, "database {name}"),
            Self::Fences => formatter.write_str("fences"),
            Self::Rewind => formatter.write_str("rewind"),
            Self::Replay => formatter.write_str("replay of withdrawals"),
            Self::WithdrawalLog => formatter.write_str("withdrawal log"),
            Self::Peers => formatter.write_str("peers"),
            Self::Secret => formatter.write_str("cluster secret"),
            Self::Configuration => formatter.write_str("configuration"),
            Self::Administrators => formatter.write_str("administrators"),
            Self::Trust => formatter.write_str("trust"),
            Self::Certificate(listener) => write!(formatter, "certificate of listeners.{listener}"),
            Self::Control => formatter.write_str("control group"),
            Self::Clock => formatter.write_str("clock"),
            Self::LoginCallback => formatter.write_str("login callback"),
            Self::UserDatabase => formatter.write_str("database of users"),
            Self::UserAnswer => formatter.write_str("answer of the database of users"),
            Self::Provider(section) => write!(formatter, "sign-on provider {section}"),
            Self::Issuer => formatter.write_str("issuer of tokens"),
            Self::Webhook(name) => write!(formatter, "webhook {name}"),
            Self::SendHook => formatter.write_str("send hook"),
            Self::Push(service) => write!(formatter, "push service {service}"),
            Self::OfTenant(tenant, component) => {
                write!(formatter, "{component} of tenant {:?}", tenant.as_str())
            }
            Self::Attachments => formatter.write_str("attachment store"),
            Self::Ceiling(pool) => write!(formatter, "ceiling for {pool}"),
            Self::Presence => formatter.write_str("presence store"),
            Self::DataCenter => formatter.write_str("data centre"),
            Self::Join => formatter.write_str("join"),
            Self::DataCenterMembers => formatter.write_str("data centre members"),
            Self::LinkKey => formatter.write_str("link key"),
            Self::Federation => formatter.write_str("federation"),
            Self::Partner(id) => write!(formatter, "partner {id}"),
            Self::Relay(id) => write!(formatter, "relay of {id}"),
            Self::Border => formatter.write_str("border"),
            Self::StorageKey => formatter.write_str("storage key"),
            Self::Reachability => formatter.write_str("reachability"),
            Self::Links => formatter.write_str("peer links"),
            Self::Requests => formatter.write_str("requests"),
            Self::AbandonedCopies => formatter.write_str("abandoned copies"),
            Self::Drain => formatter.write_str("drain"),
            Self::Commits(name) => write!(formatter, "commits of database {name}"),
            Self::Durability(name) => write!(formatter, "durability of database {name}"),
            Self::Snapshot(name) => write!(formatter, "snapshots of database {name}"),
            Self::Tables(name) => write!(formatter, "tables of database {name}"),
            Self::Conversations(name) => write!(formatter, "conversations of database {name}"),
            Self::Input(setting) => formatter.write_str(setting),
        }
    }
}

/// Returns the log level for a new problem.
fn level(report: &Report) -> Level {
    if [&causes::STARTING, &causes::DATA_CENTER_NOT_ACTIVE].contains(&report.cause()) {
        // These occur during every start and need no action.
        Level::INFO
    } else if report.cause().severity == Severity::Stays {
        Level::ERROR
    } else {
        Level::WARN
    }
}

fn log(place: &Component, report: &Report, level: Level) {
    let code = report.cause().code;
    let name = report.cause().name;
    match level {
        Level::ERROR => tracing::error!(code, error.type = name, place = %place, "{report}"),
        Level::WARN => tracing::warn!(code, error.type = name, place = %place, "{report}"),
        _ => tracing::info!(code, error.type = name, place = %place, "{report}"),
    }
}

impl HealthRegistry {
    /// Records and logs a problem, unless it is already recorded unchanged.
    pub fn raise(&self, place: Component, effect: Effect, report: Report) {
        self.record(
            place,
            Problem {
                report,
                effect,
                previous_in_use: false,
            },
        );
    }

    fn record(&self, place: Component, problem: Problem) {
        let mut problems = self.problems.lock();
        if problems.get(&place) != Some(&problem) {
            log(&place, &problem.report, level(&problem.report));
            problems.insert(place, problem);
        }
    }

    /// Logs the component's problem again, as a warning or an error. Returns whether there is one.
    pub fn remind(&self, place: &Component) -> bool {
        let report = self
            .problems
            .lock()
            .get(place)
            .map(|problem| problem.report.clone());
        if let Some(report) = &report {
            log(place, report, level(report).min(Level::WARN));
        }
        report.is_some()
    }

    /// Sets the number of databases; see [`Effect::Partial`].
    pub fn set_parts(&self, parts: usize) {
        self.parts.store(parts, Ordering::Relaxed);
    }

    /// Removes the component's problem, and logs that it is resolved.
    pub fn clear(&self, place: &Component) {
        if let Some(problem) = self.problems.lock().remove(place) {
            tracing::info!(code = problem.report.cause().code, place = %place, "resolved: {}", problem.report.cause().what);
        }
    }

    /// Raises the problem if there is a report, and clears it otherwise.
    pub fn observe(&self, place: Component, effect: Effect, report: Option<Report>) {
        match report {
            Some(report) => self.raise(place, effect, report),
            None => self.clear(&place),
        }
    }

    /// Returns all current problems.
    pub fn reports(&self) -> Vec<(Component, Effect, Report)> {
        self.problems
            .lock()
            .iter()
            .map(|(place, problem)| (place.clone(), problem.effect, problem.report.clone()))
            .collect()
    }

    /// Returns whether no problem blocks readiness.
    pub fn is_ready(&self) -> bool {
        self.with(Effect::NotReady) == 0 && !self.is_without_parts()
    }

    /// Returns whether every database has a problem.
    pub fn is_without_parts(&self) -> bool {
        let partial = self.with(Effect::Partial);
        partial > 0 && partial >= self.parts.load(Ordering::Relaxed)
    }

    fn with(&self, effect: Effect) -> usize {
        let problems = self.problems.lock();
        problems
            .values()
            .filter(|problem| problem.effect == effect)
            .count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_catalogue::{node, storage};

    #[test]
    fn only_blocking_problems_affect_readiness() {
        let health = HealthRegistry::default();
        assert!(health.is_ready());
        health.raise(
            Component::Clock,
            Effect::Told,
            Report::new(&node::CLOCK_JUMP, "jumped"),
        );
        assert!(health.is_ready());
        let database = Component::Database(String::from("d0"));
        health.raise(
            database.clone(),
            Effect::Partial,
            Report::new(&storage::UNREACHABLE, "d0"),
        );
        assert!(!health.is_ready(), "nothing else is there");
        health.set_parts(2);
        assert!(health.is_ready(), "the other database serves");
        health.set_parts(1);
        assert!(!health.is_ready());
        assert_eq!(health.reports().len(), 2);
        health.clear(&database);
        assert!(health.is_ready());
    }

    #[test]
    fn only_a_slow_start_is_logged_as_a_warning() {
        let starting = Report::new(&node::STARTING, "just started");
        assert_eq!(level(&starting), Level::INFO);
        assert_eq!(level(&starting).min(Level::WARN), Level::WARN, "as a reminder");
        assert_eq!(level(&Report::new(&node::NO_LEADER, "none")), Level::WARN);
        let stays = Report::new(&node::WRONG_CLUSTER, "another one");
        assert_eq!(level(&stays).min(Level::WARN), Level::ERROR);
        let health = HealthRegistry::default();
        assert!(!health.remind(&Component::Start));
        health.raise(Component::Start, Effect::NotReady, starting);
        assert!(health.remind(&Component::Start));
        health.clear(&Component::Start);
        assert!(!health.remind(&Component::Start));
    }
}
