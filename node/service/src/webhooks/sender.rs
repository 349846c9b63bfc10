//! The outbox consumer for one HTTP endpoint.

use super::details::{self, Detailed};
use super::reminders::Reminders;
use super::request::{CONTENT_BYTES_PER_REQUEST_MAX, CONTENT_TOO_LARGE, Poster, Refusal, trial};
use super::router::Router;
use super::{Webhooks, body, name, reachability};
use crate::names;
use crate::outbox::{Consumer, Delivery, Limits, Waiting, event_id};
use crate::outgoing::signing::{self, Secret};
use futures::StreamExt as _;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::WebhookEvent;
use tim_core::id::{DatabaseName, Slot};
use tim_core::reachability::Dependency;
use tim_core::tenant::Tenant;
use tim_core::webhook::Kind;
use tim_node_runtime::Runtime;
use tim_node_runtime::health::{Component, Effect, setting_of};
use tim_store::{Event, EventBody, Recipient};
use tim_telemetry::BatchCall;
use tim_telemetry::names::WEBHOOK_POST;

/// Concurrent requests to the login state endpoint, which takes one event per request.
const STATES_AT_ONCE: usize = 8;
/// A batch whose events name more offline recipients is split, which keeps their part of a request to about
/// 500 kB.
const RECIPIENTS_PER_REQUEST_MAX: usize = 10_000;

/// Returns a consumer for each configured endpoint.
pub fn consumers(runtime: &Arc<Runtime>, webhooks: &Arc<Webhooks>) -> Vec<Arc<dyn Consumer>> {
    let endpoint =
        |to: Recipient, config: &tim_config::Webhooks, tenant: Option<&Tenant>| -> Arc<dyn Consumer> {
            // The two endpoints may accept a new secret at different times.
            let key = match to {
                Recipient::LoginStates => "webhooks.login_states_url",
                _ => "webhooks.secret_file",
            };
            let file = Some(&config.secret_file).filter(|file| !file.as_os_str().is_empty());
            Arc::new(Endpoint {
                secret: file.map(|file| signing::watch(&runtime.health, &setting_of(tenant, key), file)),
                runtime: Arc::clone(runtime),
                webhooks: Arc::clone(webhooks),
                poster: Poster::new(Duration::from_millis(config.timeout_millis)),
                dependency: reachability::endpoint(to, tenant),
                to,
                config: config.clone(),
                tenant: tenant.cloned(),
            })
        };
    let cluster = &webhooks.config;
    let mut consumers = Vec::<Arc<dyn Consumer>>::new();
    if !cluster.url.is_empty() {
        consumers.push(endpoint(Recipient::Webhook, cluster, None));
    }
    if !cluster.login_states_url.is_empty() {
        consumers.push(endpoint(Recipient::LoginStates, cluster, None));
    }
    for (tenant, (to, config)) in &webhooks.tenants {
        consumers.push(endpoint(*to, config, Some(tenant)));
    }
    if webhooks.is_routed() {
        consumers.push(Arc::new(Router {
            runtime: Arc::clone(runtime),
            webhooks: Arc::clone(webhooks),
        }));
    }
    if webhooks.is_wanted(WebhookEvent::MessageUnread) {
        consumers.push(Arc::new(Reminders {
            runtime: Arc::clone(runtime),
            webhooks: Arc::clone(webhooks),
        }));
    }
    consumers
}

struct Endpoint {
    runtime: Arc<Runtime>,
    webhooks: Arc<Webhooks>,
    poster: Poster,
    dependency: Dependency,
    secret: Option<Secret>,
    to: Recipient,
    config: tim_config::Webhooks,
    /// `None` for the cluster's endpoints.
    tenant: Option<Tenant>,
}

#[tim_macros::boxed_impl]
impl Consumer for Endpoint {
    fn recipient(&self) -> Recipient {
        self.to
    }

    fn endpoint(&self) -> Option<&Dependency> {
        Some(&self.dependency)
    }

    fn limits(&self) -> Limits {
        let config = &self.config;
        Limits {
            batch_max: config.batch_max,
            waiting_max: config.waiting_max,
        }
    }

    async fn deliver(&self, events: Vec<Event>, kind: Kind) -> Result<Delivery, String> {
        if let Some(secret) = &self.secret {
            secret.reload();
            secret
                .current()
                .map_err(|reason| format!("webhooks.secret_file: {reason}"))?;
        }
        let (accepted, result) = match self.to {
            Recipient::Webhook | Recipient::Router | Recipient::Reminders | Recipient::Tenant(_) => {
                let events = details::add(&self.runtime, events, self.config.include_content).await;
                self.send_batches(events.map_err(unreadable)?).await?
            }
            Recipient::LoginStates => self.send_states(events, kind).await,
        };
        if !accepted.is_empty() {
            self.runtime
                .metrics
                .webhook_events(accepted.len() as u64, "accepted");
        }
        let result = result.map_err(|refusal| (refusal.failure(), refusal.to_string()));
        Ok(Delivery {
            accepted,
            copies: Vec::new(),
            result,
        })
    }

    fn report(&self, database: &DatabaseName, waiting: Waiting) {
        let problem = self.webhooks.note(database, self.to, waiting);
        let component = Component::Webhook(name(self.to)).of(self.tenant.as_ref());
        self.runtime.health.observe(component, Effect::Told, problem);
    }

    fn dropped(&self, database: &DatabaseName, dropped: u64) {
        self.runtime.metrics.webhook_events(dropped, "dropped");
        tracing::warn!(
            code = causes::WEBHOOK_BEHIND.code,
            database = database.as_str(),
            endpoint = name(self.to),
            tenant = self.tenant.as_ref().map(Tenant::as_str),
            dropped,
            "the webhook backlog exceeds webhooks.waiting_max; the oldest events were dropped"
        );
    }
}

fn unreadable(report: Report) -> String {
    format!("cannot read the recipients or the content: {report}")
}

/// Returns how many of the events go into the next request.
fn request_length(events: &[Detailed]) -> usize {
    let mut recipients = 0;
    let mut bytes = 0;
    let is_over = |event: &Detailed| {
        recipients += event.n_recipients();
        bytes += event.content_bytes;
        recipients > RECIPIENTS_PER_REQUEST_MAX || bytes > CONTENT_BYTES_PER_REQUEST_MAX
    };
    events.iter().position(is_over).unwrap_or(events.len()).max(1)
}

impl Endpoint {
    /// Returns the accepted events, and the requests' size or why one failed. Fails if no request could be
    /// made.
    async fn send_batches(
        &self,
        mut events: Vec<Detailed>,
    ) -> Result<(Vec<Event>, Result<usize, Refusal>), String> {
        let mut accepted = Vec::with_capacity(events.len());
        let mut bytes = 0;
        // The queue's number may have belonged to another tenant, whose events are discarded.
        let foreign = events.extract_if(.., |detailed| {
            let is_gap = matches!(detailed.event.happened, Some(EventBody::Dropped { .. }));
            self.tenant.is_some() && detailed.tenant != self.tenant && !is_gap
        });
        accepted.extend(foreign.map(|detailed| detailed.event));
        while !events.is_empty() {
            let count = request_length(&events);
            let batch = match self.encode(&events[..count]).await {
                Ok(batch) => batch,
                Err(report) if accepted.is_empty() => return Err(unreadable(report)),
                Err(report) => return Ok((accepted, Err(Refusal::NoResponse(unreadable(report))))),
            };
            let traces = Vec::from_iter(events[..count].iter().filter_map(|event| event.trace));
            let mut call = BatchCall::begin(&WEBHOOK_POST, batch.len(), &traces);
            match self.send_batch(&batch, &call).await {
                Ok(sent) => bytes += sent,
                Err(refusal) => {
                    call.span.fail(causes::WEBHOOK_FAILS.name);
                    return Ok((accepted, Err(refusal)));
                }
            }
            accepted.extend(events.drain(..count).map(|detailed| detailed.event));
        }
        Ok((accepted, Ok(bytes)))
    }

    /// Returns the JSON of the events, with their content and names.
    async fn encode(&self, events: &[Detailed]) -> Result<Vec<Value>, Report> {
        let mut events = body::events(&details::with_content(&self.runtime, events).await?);
        if self.config.include_names || self.webhooks.config.include_names {
            let added = names::add_names(&self.runtime, &mut events, self.tenant.as_ref());
            details::or_truncated(added.await)?;
        }
        Ok(events)
    }

    /// Returns the request's size.
    async fn send_batch(&self, events: &[Value], call: &BatchCall) -> Result<usize, Refusal> {
        let config = &self.config;
        let cluster = &self.runtime.config.node.cluster_id;
        let mut answer = self
            .post(
                &config.url,
                (Vec::new(), Some(call)),
                body::batch(cluster, events),
            )
            .await;
        if let (Err(Refusal::Status(CONTENT_TOO_LARGE)), [event]) = (&answer, events)
            && let Some(shorter) = body::without_content(event)
        {
            let body = body::batch(cluster, &[shorter]);
            answer = self.post(&config.url, (Vec::new(), Some(call)), body).await;
            if answer.is_ok() {
                self.runtime.metrics.webhook_events(1, "content_omitted");
                tracing::warn!(
                    event = event["id"].as_str(),
                    "the webhook endpoint returned 413, so the event was delivered without its content"
                );
            }
        }
        answer
    }

    /// Sends one request per event, in order for each account.
    async fn send_states(&self, events: Vec<Event>, kind: Kind) -> (Vec<Event>, Result<usize, Refusal>) {
        let mut by_account: BTreeMap<Slot, Vec<Event>> = BTreeMap::new();
        for event in events {
            by_account.entry(event.slot()).or_default().push(event);
        }
        let posted = futures::stream::iter(by_account.into_values()).map(|events| async move {
            let mut accepted = Vec::with_capacity(events.len());
            for event in events {
                if let Some(body) = body::login_state(&event)
                    && !self.is_outdated(&event, kind).await
                {
                    let headers = vec![("tim-event-id", event_id(&event))];
                    let url = &self.config.login_states_url;
                    if let Err(problem) = self.post(url, (headers, None), body).await {
                        return (accepted, Err(problem));
                    }
                }
                accepted.push(event);
            }
            (accepted, Ok(0))
        });
        let posted = posted.buffer_unordered(STATES_AT_ONCE).collect::<Vec<_>>();
        let (accepted, answers): (Vec<_>, Vec<_>) = Box::pin(posted).await.into_iter().unzip();
        let answer = answers.into_iter().find(Result::is_err);
        (accepted.concat(), answer.unwrap_or(Ok(0)))
    }

    /// Returns whether the account's presence has changed back since the event. A backend for upstream tim
    /// 2.0 discards a user's state on an offline event, and creates that state before the user's next login,
    /// so a late event would discard the new state.
    async fn is_outdated(&self, event: &Event, kind: Kind) -> bool {
        let Some(EventBody::Presence { account, online }) = &event.happened else {
            return false;
        };
        if *online {
            // The logout may have overtaken a deferred login, and this format has no timestamps.
            kind == Kind::Retry && self.runtime.is_absent(account).await
        } else {
            !self.runtime.look_up(account).await.is_empty()
        }
    }

    /// Returns the size of the accepted body.
    async fn post(
        &self,
        url: &str,
        (headers, call): (Vec<(&'static str, String)>, Option<&BatchCall>),
        body: Vec<u8>,
    ) -> Result<usize, Refusal> {
        let post = |key: Option<Vec<u8>>| {
            let headers = headers.clone();
            let body = body.clone();
            Box::pin(async move {
                self.poster
                    .post(
                        &self.runtime,
                        &self.dependency,
                        (url, key.as_deref()),
                        (headers, call),
                        body,
                    )
                    .await
            })
        };
        match &self.secret {
            Some(secret) => secret
                .attempt(|key| post(Some(key)), trial)
                .await
                .map_err(Refusal::NoResponse)?,
            None => post(None).await,
        }
    }
}
