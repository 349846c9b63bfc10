//! Firebase Cloud Messaging, HTTP v1 API.

mod oauth;

use crate::credentials::SetupError;
use crate::http::{Client, Transport};
use crate::outcome::Failure;
use crate::{COLLAPSE_KEY, Refusal, TTL_SECONDS};
use hyper::Request;
use oauth::{AccessTokens, ServiceAccount};
use serde_json::{Value, json};
use std::sync::Arc;
use tim_config::reloaded::Reloaded;
use tim_http::Versions;

const ADDRESS_BYTES_MAX: usize = 2_048;
/// The length of a Firebase installation ID. Registration tokens are much longer.
const FID_BYTES: usize = 22;

pub(crate) struct Fcm {
    project: String,
    url: String,
    client: Client,
    tokens: AccessTokens,
}

pub(crate) fn validate(address: &str) -> Result<(), Refusal> {
    let is_valid = (1..=ADDRESS_BYTES_MAX).contains(&address.len())
        && address
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_:.".contains(&byte));
    if is_valid {
        Ok(())
    } else {
        Err(Refusal::Address(format!(
            "an FCM installation ID or registration token must have 1 to {ADDRESS_BYTES_MAX} letters, digits, \
             '-', '_', ':' and '.'"
        )))
    }
}

impl Fcm {
    pub(crate) fn new(config: &tim_config::Fcm, transport: &Transport) -> Result<Self, SetupError> {
        let project = config
            .service_account_file
            .read_or_copy(ServiceAccount::read)?
            .project_id;
        let origin = config.url.trim_end_matches('/');
        Ok(Self {
            url: format!("{origin}/v1/projects/{project}/messages:send"),
            client: transport.trusted(Versions::Any)?,
            tokens: AccessTokens::new(config.service_account_file.clone(), project.clone()),
            project,
        })
    }

    pub(crate) fn key(&self) -> &Arc<Reloaded<Vec<u8>>> {
        &self.tokens.key
    }

    pub(crate) async fn try_new_key(&self, now: i64) {
        self.tokens.try_replacement(&self.client, now).await;
    }

    pub(crate) fn project(&self) -> &str {
        &self.project
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    pub(crate) async fn send(&self, address: &str, now: i64) -> Result<(), Failure> {
        validate(address)?;
        let token = self.tokens.get(&self.client, now).await?;
        let request = Request::post(&self.url)
            .header("authorization", format!("Bearer {token}"))
            .header("content-type", "application/json");
        let response = self
            .client
            .send(request, message(address).to_string().into())
            .await?;
        let reason = error_code(&response.body["error"]);
        match (response.status, reason) {
            (200..=299, _) => Ok(()),
            // Any other 404 concerns the project or the URL, and must not delete registrations.
            (404, "UNREGISTERED") => Err(Failure::Gone),
            (400, "INVALID_ARGUMENT") if blames_address(&response.body["error"]) => Err(Failure::Gone),
            (401, _) if reason != "THIRD_PARTY_AUTH_ERROR" => {
                self.tokens.discard(&token).await;
                Err(Failure::brief(response.cause(reason)))
            }
            (429, _) => Err(response.transient(60, reason)),
            (500..=599, _) => Err(response.transient(10, reason)),
            (403 | 404, _) if reason != "SENDER_ID_MISMATCH" => Err(response.denied(reason)),
            _ => Err(response.permanent(reason)),
        }
    }
}

fn message(address: &str) -> Value {
    let is_fid = address.len() == FID_BYTES && !address.contains(':');
    let target = if is_fid { "fid" } else { "token" };
    json!({"message": {
        target: address,
        "data": {"tim": "wake"},
        "android": {"collapseKey": COLLAPSE_KEY, "priority": "HIGH", "ttl": format!("{TTL_SECONDS}s")},
    }})
}

/// Whether an `INVALID_ARGUMENT` error concerns the address. If FCM ever refuses the payload, it names that
/// field, and registrations must survive.
fn blames_address(error: &Value) -> bool {
    let details = || error["details"].as_array().into_iter().flatten();
    let violations = details().filter_map(|detail| detail["fieldViolations"].as_array());
    let fields: Vec<&Value> = violations
        .flatten()
        .map(|violation| &violation["field"])
        .collect();
    if fields.is_empty() {
        details().any(|detail| detail["errorCode"].is_string())
    } else {
        fields
            .iter()
            .all(|field| matches!(field.as_str(), Some("message.token" | "message.fid")))
    }
}

/// Returns FCM's own error code if there is one, and otherwise the generic status.
fn error_code(error: &Value) -> &str {
    let mut details = error["details"].as_array().into_iter().flatten();
    let code = details.find_map(|detail| detail["errorCode"].as_str());
    code.or(error["status"].as_str()).unwrap_or_default()
}
