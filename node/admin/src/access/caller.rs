//! The extractor that authenticates a caller before the rest of the request is read, and the audit log of its
//! calls.

use super::names::Names;
use super::{Concerned, Confinement, Interface, Observed, Scope, Tenants};
use crate::access::AdminState;
use crate::problem::Problem;
use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use futures::future::BoxFuture;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::sync::Arc;
use tim_catalogue::{administration as causes, node as node_causes};
use tim_config::Role;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_node_runtime::health::requests::{Outcome, RequestKind};
use tim_node_runtime::listener::Arrival;
use tim_node_service::accounts::sign_on::CONSOLE_TOKEN_PREFIX;
use tim_node_service::{Principal, Service};
use tim_telemetry::Trace;
use tokio::sync::oneshot;

/// The role that an endpoint needs, as a type, so that its signature names it.
pub(crate) trait Needs {
    const ROLE: Role;
}

/// Requires [`Role::Read`].
#[derive(Debug)]
pub struct Read;
/// Requires [`Role::Operate`].
#[derive(Debug)]
pub(crate) struct Operate;
/// Requires [`Role::Admin`].
#[derive(Debug)]
pub(crate) struct Admin;

impl Needs for Read {
    const ROLE: Role = Role::Read;
}
impl Needs for Operate {
    const ROLE: Role = Role::Operate;
}
impl Needs for Admin {
    const ROLE: Role = Role::Admin;
}

/// An authenticated caller that has at least the role `N`.
#[derive(Debug)]
pub struct Caller<N> {
    /// The name of its token, console user or person.
    name: String,
    role: Role,
    /// Set for the token of a tenant, and with tenants for a bot.
    tenant: Option<Tenant>,
    /// Only an administrator of the REST API has them. Users, and so bots, do not learn each other's login
    /// names.
    pub(super) names: Option<Names>,
    pub(crate) service: Arc<Service>,
    interface: Interface,
    needs: PhantomData<fn() -> N>,
}

impl<N: Needs> FromRequestParts<AdminState> for Caller<N> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AdminState) -> Result<Self, Problem> {
        let service = service_for(state, parts)?;
        let from = address(parts)?;
        let refused = |who: Option<&str>, problem: &Problem| {
            Observed::refused(Interface::Api, &service, (who, from), problem.name());
        };
        let known = state.access.by_bearer(&service, &parts.headers, from).await;
        let (name, role, tenant) = known.inspect_err(|problem| refused(None, problem))?;
        is_enough::<N>(&name, role).inspect_err(|problem| refused(Some(&name), problem))?;
        let scope = Scope::of(parts).tenants;
        let path = path_params(parts).await;
        if tenant.is_some() && (scope == Tenants::NoTenants || path.is_none()) {
            let problem = not_for_tenants();
            refused(Some(&name), &problem);
            return Err(problem);
        }
        let names = Names::new(&service, tenant.as_ref(), parts, &path.unwrap_or_default())?;
        parts.extensions.insert(names.clone());
        if let Some(tenant) = &tenant {
            parts.extensions.insert(Confinement(tenant.clone()));
        }
        Ok(Self {
            name,
            role,
            tenant,
            names: Some(names),
            service,
            interface: Interface::Api,
            needs: PhantomData,
        })
    }
}

fn not_for_tenants() -> Problem {
    let observed = "this route is not open to the token of a tenant; docs/how-to/tenants.md lists its routes";
    Problem::new(StatusCode::FORBIDDEN, &causes::OUTSIDE_TENANT, observed)
}

/// Returns the names and decoded values of the path parameters, or `None` if one is not UTF-8.
pub(super) async fn path_params(parts: &mut Parts) -> Option<Vec<(String, String)>> {
    let params = RawPathParams::from_request_parts(parts, &()).await.ok()?;
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    Some(params.iter().map(owned).collect())
}

/// Returns the token of a request.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Returns the token of a request, if it has the form that a sign-on issues.
pub(crate) fn console_token(headers: &HeaderMap) -> Option<&str> {
    bearer(headers).filter(|token| token.starts_with(CONSOLE_TOKEN_PREFIX))
}

/// Returns the service layer, or an error while the node is starting.
pub(crate) fn started(state: &AdminState) -> Result<Arc<Service>, Problem> {
    let service = state
        .service
        .get()
        .filter(|service| service.runtime.ids.is_known());
    let service = service.cloned().ok_or_else(|| {
        let observed = "the service is starting; see /readyz";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, &node_causes::STARTING, observed)
    })?;
    let data_centers = service.runtime.data_centers.as_ref();
    if data_centers.is_some_and(|data_centers| data_centers.is_incomplete()) {
        let cause = &node_causes::DATA_CENTER_NOT_ACTIVE;
        let observed = "this data centre has not caught up; see /readyz";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, cause, observed));
    }
    Ok(service)
}

/// Marks a request whose route needs no account ID format.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WithoutIdFormat;

/// As [`started`], but a route that is marked [`WithoutIdFormat`] waits only until the node is a member.
fn service_for(state: &AdminState, parts: &Parts) -> Result<Arc<Service>, Problem> {
    if parts.extensions.get::<WithoutIdFormat>().is_some()
        && let Some(service) = state.service.get()
        && !service.runtime.ids.is_known()
        && service
            .runtime
            .members
            .borrow()
            .view()
            .contains(&service.runtime.name)
    {
        return Ok(Arc::clone(service));
    }
    started(state)
}

/// Returns the client address of a request.
pub(crate) fn address(parts: &Parts) -> Result<IpAddr, Problem> {
    let arrival = parts.extensions.get::<Arrival>();
    arrival.map(|arrival| arrival.remote.ip()).ok_or_else(|| {
        let observed = "the request's source address is unknown";
        Problem::new(StatusCode::UNAUTHORIZED, &causes::NOT_AUTHENTICATED, observed)
    })
}

fn is_enough<N: Needs>(name: &str, role: Role) -> Result<(), Problem> {
    if role >= N::ROLE {
        return Ok(());
    }
    let observed = format!(
        "token {name} has role {}; {} is required",
        role.as_str(),
        N::ROLE.as_str()
    );
    Err(Problem::new(
        StatusCode::FORBIDDEN,
        &causes::ROLE_TOO_LOW,
        observed,
    ))
}

impl Caller<Admin> {
    /// A console user whose password has been verified.
    pub(crate) fn console_user(name: &str, service: Arc<Service>, interface: Interface) -> Self {
        Self {
            name: name.to_owned(),
            role: Role::Admin,
            tenant: None,
            names: None,
            service,
            interface,
            needs: PhantomData,
        }
    }
}

impl<N> Caller<N> {
    /// A bot whose credential has been verified. The audit log identifies it by its account.
    pub(super) fn bot(service: Arc<Service>, tenant: Option<Tenant>) -> Self {
        Self {
            name: "(bot)".to_owned(),
            role: Role::Read,
            tenant,
            names: None,
            service,
            interface: Interface::Api,
            needs: PhantomData,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn role(&self) -> Role {
        self.role
    }

    /// Returns the tenant that it is confined to.
    pub(crate) fn tenant(&self) -> Option<&Tenant> {
        self.tenant.as_ref()
    }

    /// Makes later names belong to the `domain` of the request's body, rather than to that of its query.
    pub(crate) fn use_domain(&mut self, domain: &str) {
        if let Some(names) = &mut self.names {
            names.use_domain(domain);
        }
    }

    /// Returns the principal, confined to the caller's tenant if it has one.
    pub(crate) fn confine(&self, principal: Principal) -> Principal {
        match self.tenant() {
            Some(tenant) => principal.in_tenant(tenant.clone()),
            None => principal,
        }
    }

    /// Keeps the accounts that exist for the caller, in order. A list that is not read as an account must
    /// pass it.
    pub(crate) async fn visible(&self, accounts: Vec<AccountId>) -> Result<Vec<AccountId>, Problem> {
        let Some(tenant) = self.tenant() else {
            return Ok(accounts);
        };
        let visible = self.service.runtime.databases.accounts_in(tenant, accounts).await;
        visible.map_err(Problem::database)
    }

    /// Returns one page of the [visible](Self::visible) accounts in a sorted list, and the next page's
    /// cursor.
    pub(crate) async fn visible_page(
        &self,
        sorted: &[AccountId],
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<AccountId>, Option<String>), Problem> {
        let start = after.map_or(0, |after| sorted.partition_point(|id| id.as_str() <= after));
        let rest = &sorted[start..];
        let mut page = match self.tenant() {
            Some(tenant) => {
                let databases = &self.service.runtime.databases;
                let first = databases.first_accounts_in(tenant, rest, limit + 1).await;
                first.map_err(Problem::database)?
            }
            None => rest.iter().take(limit + 1).cloned().collect(),
        };
        let has_more = page.len() > limit;
        page.truncate(limit);
        let next = page.last().filter(|_| has_more).map(|id| id.as_str().to_owned());
        Ok((page, next))
    }

    /// Requires the `admin` role if a request would let an account read messages, or would write as an
    /// account.
    pub(crate) fn require_admin_if(&self, applies: bool, purpose: &str) -> Result<(), Problem> {
        if !applies || self.role >= Role::Admin {
            return Ok(());
        }
        let name = &self.name;
        let role = self.role.as_str();
        let observed = format!("token {name} has role {role}; admin is required to {purpose}");
        Err(Problem::new(
            StatusCode::FORBIDDEN,
            &causes::ROLE_TOO_LOW,
            observed,
        ))
    }

    /// Only `admin` may write as an account.
    pub(crate) fn check_notice_text(&self, text: Option<&str>) -> Result<(), Problem> {
        self.require_admin_if(
            text.is_some_and(|text| !text.is_empty()),
            "send a text as an account",
        )
    }

    // The next three are not `async fn`: rustc would prove `work: Send` again at every use of the returned
    // type.

    /// Runs a read-only operation.
    pub(crate) fn read<'a, T: 'a>(
        &'a self,
        operation: &'static str,
        work: impl Future<Output = Result<T, Problem>> + Send + 'a,
    ) -> Call<'a, T> {
        observe(&self.service, (self.interface, operation), Box::pin(work))
    }

    /// Runs a modifying operation, and writes it to the audit log. It completes and is logged even if the
    /// caller disconnects or times out.
    pub(crate) fn change<T: Send + 'static>(
        &self,
        operation: &'static str,
        concerned: impl Into<Concerned>,
        work: impl Future<Output = Result<T, Problem>> + Send + 'static,
    ) -> Call<'_, T> {
        self.make(operation, concerned, work, |concerned, _| concerned)
    }

    /// Like [`Self::change`], for an operation whose subject is known only from its result. `name_it` adds it
    /// to the log entry.
    pub(crate) fn make<T: Send + 'static>(
        &self,
        operation: &'static str,
        concerned: impl Into<Concerned>,
        work: impl Future<Output = Result<T, Problem>> + Send + 'static,
        name_it: fn(Concerned, &T) -> Concerned,
    ) -> Call<'_, T> {
        let call = (self.interface, operation);
        let work = Box::pin(work);
        Box::pin(audit(
            &self.service,
            &self.name,
            call,
            concerned.into(),
            work,
            name_it,
        ))
    }
}

/// An operation in progress.
type Call<'a, T> = BoxFuture<'a, Result<T, Problem>>;

fn observe<'a, T: 'a>(
    service: &'a Service,
    (interface, operation): (Interface, &'static str),
    work: Call<'a, T>,
) -> Call<'a, T> {
    Box::pin(async move {
        let mut observed = Observed::begin(interface, operation);
        let outcome = Trace::scope(observed.trace, watch(service, operation, work)).await;
        observed.note_server_error(server_error(&outcome));
        observed.end(service, outcome.as_ref().err().map(Problem::name));
        count(service, outcome.as_ref().err());
        outcome
    })
}

/// Passes the outcome of a call to the node's health.
fn watch<'a, T: 'a>(service: &Service, operation: &'static str, work: Call<'a, T>) -> Call<'a, T> {
    let classify = |result: &Result<T, Problem>| match result {
        Ok(_) => Outcome::Succeeded,
        Err(problem) if problem.is_server_error() => Outcome::Failed(problem.report.cause()),
        Err(_) => Outcome::Refused,
    };
    let health = &service.runtime.health;
    Box::pin(health.watch_request(RequestKind::Admin(operation), work, classify))
}

fn count(service: &Service, problem: Option<&Problem>) {
    let is_server_error = problem.is_some_and(Problem::is_server_error);
    service.runtime.metrics.requests.count(is_server_error);
}

async fn audit<T: Send + 'static>(
    service: &Arc<Service>,
    caller: &str,
    (interface, operation): (Interface, &'static str),
    concerned: Concerned,
    work: Call<'static, T>,
    name_it: fn(Concerned, &T) -> Concerned,
) -> Result<T, Problem> {
    let (sender, outcome) = oneshot::channel();
    let message_id = concerned.message_id;
    let work = watch(service, operation, work);
    let audited = Box::pin(async move {
        let outcome = work.await;
        let (concerned, cause) = match &outcome {
            Ok(made) => (name_it(concerned, made), None),
            Err(problem) => (concerned, Some(problem.name())),
        };
        let server_error = server_error(&outcome);
        let respond: Respond = Box::new(move || drop(sender.send(outcome)));
        Audited {
            concerned,
            cause,
            server_error,
            respond,
        }
    });
    let mut observed = Observed::begin(interface, operation);
    observed.note_message(message_id);
    spawn_audited(service, caller, (operation, observed), audited);
    let outcome = outcome.await.unwrap_or_else(|_| {
        let observed = "the call was aborted";
        Err(Problem::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            &causes::TIMED_OUT,
            observed,
        ))
    });
    count(service, outcome.as_ref().err());
    outcome
}

/// Hands a change's result to its caller.
type Respond = Box<dyn FnOnce() + Send>;

/// A change that has ended.
struct Audited {
    concerned: Concerned,
    /// Set if it was rejected.
    cause: Option<&'static str>,
    server_error: Option<&'static str>,
    respond: Respond,
}

fn server_error<T>(outcome: &Result<T, Problem>) -> Option<&'static str> {
    let problem = outcome.as_ref().err()?;
    problem.is_server_error().then(|| problem.name())
}

/// Runs a change to its end, logs it and responds. Not generic, so that Tokio's task code is compiled once.
fn spawn_audited(
    service: &Arc<Service>,
    caller: &str,
    (operation, mut observed): (&'static str, Observed),
    work: BoxFuture<'static, Audited>,
) {
    let service = Arc::clone(service);
    let caller = caller.to_owned();
    tokio::spawn(async move {
        let Audited {
            concerned,
            cause,
            server_error,
            respond,
        } = Trace::scope(observed.trace, work).await;
        observed.note_server_error(server_error);
        observed.end(&service, cause);
        concerned.log(&caller, operation, cause.unwrap_or("done"));
        respond();
    });
}
