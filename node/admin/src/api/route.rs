//! One route of the admin API.

use super::idempotency::Replayed;
use super::identifiers::ids_in_response;
use crate::access::names::NamesWanted;
use crate::access::{Actor, ActorWithPeer, AdminState, Bots, Caller, Needs, Scope, WithoutIdFormat, started};
use crate::limits::BodyKind;
use crate::problem::Problem;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use axum::{Extension, Router};
use futures::future::BoxFuture;
use serde_json::Value;
use std::sync::Arc;
use tim_catalogue::administration::CONDITION_UNSUPPORTED;
use tim_config::Role;
use tim_node_runtime::health::requests::{Outcome, RequestKind};
use utoipa::openapi::{HttpMethod, PathItem, Paths, SecurityRequirement};

/// The start of every path.
pub(crate) const PREFIX: &str = "/api/v1";

/// A handler with its access.
#[derive(Debug)]
pub struct Route {
    pub method: Method,
    /// The template, with its prefix.
    pub path: String,
    /// The lowest role of a token.
    pub role: Role,
    pub scope: Scope,
    pub(super) is_streaming: bool,
    handler: MethodRouter<AdminState>,
}

/// An extractor that requires the role `N`, or a handler's arguments that begin with one.
#[diagnostic::on_unimplemented(
    message = "the handler's first argument must be `Caller<{N}>`, `Actor<{N}>` or `ActorWithPeer<{N}>`"
)]
pub(super) trait Requires<N> {}

impl<N> Requires<N> for Caller<N> {}
impl<N> Requires<N> for Actor<N> {}
impl<N> Requires<N> for ActorWithPeer<N> {}
impl<N> Requires<N> for Result<Actor<N>, Problem> {}
// Axum puts a marker `M` before the arguments.
impl<N, M, A: Requires<N>> Requires<N> for (M, A) {}
impl<N, M, A: Requires<N>, B> Requires<N> for (M, A, B) {}
impl<N, M, A: Requires<N>, B, C> Requires<N> for (M, A, B, C) {}
impl<N, M, A: Requires<N>, B, C, D> Requires<N> for (M, A, B, C, D) {}
impl<N, M, A: Requires<N>, B, C, D, E> Requires<N> for (M, A, B, C, D, E) {}

impl Route {
    /// `P` is the type that `utoipa::path` generates for the handler.
    pub(super) fn new<P: utoipa::Path, N: Needs, T: Requires<N> + 'static>(
        handler: impl Handler<T, AdminState>,
        scope: Scope,
    ) -> Self {
        let (method, filter) = only_method(&P::methods());
        let path = P::path();
        let name = Arc::from(format!("{method} {path}"));
        Self {
            method,
            path,
            role: N::ROLE,
            scope,
            is_streaming: false,
            handler: serve(
                name,
                filter,
                Arc::new(move |request, state| Box::pin(handler.clone().call(request, state))),
            ),
        }
    }

    /// Exempts it from the admin API's limits on time and concurrency. The handler must limit its body
    /// itself.
    pub(super) fn streaming(mut self) -> Self {
        self.is_streaming = true;
        self
    }

    /// Lets its body hold the largest message or profile.
    pub(super) fn with_content(self) -> Self {
        self.with_body(BodyKind::Content)
    }

    /// Lets its body hold the longest token of a list or a search.
    pub(super) fn with_token(self) -> Self {
        self.with_body(BodyKind::Token)
    }

    /// Lets its body list the members of the largest room.
    pub(super) fn with_members(self) -> Self {
        self.with_body(BodyKind::Members)
    }

    /// Lets its body hold a full batch of accounts.
    pub(super) fn with_batch(self) -> Self {
        self.with_body(BodyKind::Batch)
    }

    fn with_body(mut self, kind: BodyKind) -> Self {
        self.handler = self.handler.route_layer(Extension(kind));
        self
    }

    /// Serves it before the node knows the account ID format. Only a database records that, and all of them
    /// may be lost.
    pub(super) fn without_id_format(mut self) -> Self {
        self.handler = self.handler.route_layer(Extension(WithoutIdFormat));
        self
    }

    /// Adds it to a router that is nested at [`PREFIX`].
    pub(super) fn add_to(self, router: Router<AdminState>) -> Router<AdminState> {
        let handler = self.handler.route_layer(Extension(self.scope));
        router.route(self.path.trim_start_matches(PREFIX), handler)
    }

    /// Sets the security requirement of its operation.
    pub(super) fn describe_access(&self, paths: &mut Paths) {
        let Some(PathItem {
            get,
            post,
            put,
            patch,
            delete,
            ..
        }) = paths.paths.get_mut(&self.path)
        else {
            return;
        };
        let operation = match self.method {
            Method::GET => get,
            Method::POST => post,
            Method::PUT => put,
            Method::PATCH => patch,
            _ => delete,
        };
        let bot = match self.scope.bots {
            Bots::NoBots => None,
            Bots::BotAccounts => Some("botAccount"),
            Bots::AnyBot => Some("bot"),
        };
        let roles = [self.role.as_str()].into_iter().chain(bot);
        let requirements = roles.map(|role| SecurityRequirement::new("token", [role]));
        if let Some(operation) = operation {
            operation.security = Some(requirements.collect());
        }
    }
}

type AnyHandler = Arc<dyn Fn(Request, AdminState) -> BoxFuture<'static, Response> + Send + Sync>;

/// Not generic, so that axum's services are compiled once. Each copy would prove again that its handler is
/// `Send`. `route` is the method and the path template.
fn serve(route: Arc<str>, filter: MethodFilter, handler: AnyHandler) -> MethodRouter<AdminState> {
    on(
        filter,
        move |State(state): State<AdminState>, mut request: Request| {
            let names = NamesWanted::default();
            request.extensions_mut().insert(names.clone());
            let replayed = Replayed::default();
            request.extensions_mut().insert(replayed.clone());
            let call: BoxFuture<'static, Response> = match refuse_conditions(&request) {
                Ok(()) => handler(request, state.clone()),
                Err(problem) => Box::pin(std::future::ready(problem.into_response())),
            };
            let route = Arc::clone(&route);
            let completed = async move {
                let find_ids = |response: &Value| ids_in_response(&route, response);
                replayed.mark(names.complete(call.await, &find_ids).await)
            };
            watch(&state, Box::pin(completed))
        },
    )
}

/// No change can depend on such a header, and its sender would rely on a check that never ran.
fn refuse_conditions(request: &Request) -> Result<(), Problem> {
    let conditions = [
        header::IF_MATCH,
        header::IF_NONE_MATCH,
        header::IF_UNMODIFIED_SINCE,
    ];
    let given = conditions
        .iter()
        .find(|name| request.headers().contains_key(*name));
    match given {
        Some(name) if !request.method().is_safe() => {
            let observed = format!("the request has the header {name}");
            Err(Problem::new(
                StatusCode::PRECONDITION_FAILED,
                &CONDITION_UNSUPPORTED,
                observed,
            ))
        }
        _ => Ok(()),
    }
}

/// Passes the lookups that precede a route's operation to the node's health, such as the check of a bot's
/// credential. [`Caller`] does so for the operation itself.
fn watch(state: &AdminState, call: BoxFuture<'static, Response>) -> BoxFuture<'static, Response> {
    let Ok(service) = started(state) else { return call };
    let health = &service.runtime.health;
    let kind = RequestKind::Admin("lookup");
    Box::pin(health.watch_request(kind, call, |response| {
        Outcome::of_http(response.status().as_u16())
    }))
}

fn only_method(methods: &[HttpMethod]) -> (Method, MethodFilter) {
    match methods {
        [HttpMethod::Get] => (Method::GET, MethodFilter::GET),
        [HttpMethod::Post] => (Method::POST, MethodFilter::POST),
        [HttpMethod::Put] => (Method::PUT, MethodFilter::PUT),
        [HttpMethod::Patch] => (Method::PATCH, MethodFilter::PATCH),
        [HttpMethod::Delete] => (Method::DELETE, MethodFilter::DELETE),
        _ => unreachable!("a handler's `utoipa::path` names one of these five methods"),
    }
}
