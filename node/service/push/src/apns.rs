//! Apple Push Notification service, with token-based authentication.

use crate::credentials::{Cached, SetupError, p256_key, sign};
use crate::http::{Client, Transport};
use crate::outcome::Failure;
use crate::{COLLAPSE_KEY, Refusal, TTL_SECONDS};
use bytes::Bytes;
use hyper::Request;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use parking_lot::Mutex;
use serde_json::json;
use tim_http::Versions;

/// APNs refuses tokens that are older than 60 minutes or replaced within 20.
const TOKEN_REUSE_SECONDS: i64 = 40 * 60;
/// Device tokens usually have 64 digits, but Apple does not guarantee a length.
const DEVICE_TOKEN_DIGITS_MAX: usize = 512;

pub(crate) struct Apns {
    config: tim_config::Apns,
    client: Client,
    key: EncodingKey,
    payload: Bytes,
    token: Mutex<Option<Cached<String>>>,
}

pub(crate) fn validate(device: &str) -> Result<(), Refusal> {
    let is_valid = (1..=DEVICE_TOKEN_DIGITS_MAX).contains(&device.len())
        && device.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_valid {
        Ok(())
    } else {
        Err(Refusal::Address(format!(
            "an APNs device token must have 1 to {DEVICE_TOKEN_DIGITS_MAX} hexadecimal digits"
        )))
    }
}

impl Apns {
    pub(crate) fn new(config: &tim_config::Apns, transport: &Transport) -> Result<Self, SetupError> {
        let alert = json!({"loc-key": config.loc_key});
        let payload = json!({"aps": {"alert": alert, "sound": "default", "mutable-content": 1}});
        Ok(Self {
            config: config.clone(),
            client: transport.trusted(Versions::Http2)?,
            key: config
                .key_file
                .read_or_copy(|file| p256_key("push.apns.key_file", file))?
                .0,
            payload: payload.to_string().into(),
            token: Mutex::default(),
        })
    }

    pub(crate) fn topic(&self) -> &str {
        &self.config.topic
    }

    pub(crate) fn url(&self) -> &str {
        &self.config.url
    }

    pub(crate) async fn send(
        &self,
        device: &str,
        registered_at_millis: i64,
        now: i64,
    ) -> Result<(), Failure> {
        validate(device)?;
        let token = self.token(now)?;
        let origin = self.config.url.trim_end_matches('/');
        let request = Request::post(format!("{origin}/3/device/{device}"))
            .header("authorization", format!("bearer {token}"))
            .header("apns-topic", &self.config.topic)
            .header("apns-push-type", "alert")
            .header("apns-priority", 10)
            .header("apns-expiration", now + TTL_SECONDS)
            .header("apns-collapse-id", COLLAPSE_KEY);
        let response = self.client.send(request, self.payload.clone()).await?;
        let reason = response.body["reason"].as_str().unwrap_or_default();
        let invalid_since_millis = response.body["timestamp"].as_i64().unwrap_or(i64::MAX);
        match (response.status, reason) {
            (200..=299, _) => Ok(()),
            (410, _) if registered_at_millis <= invalid_since_millis => Err(Failure::Gone),
            (403, "ExpiredProviderToken") => {
                // A concurrent request may have renewed it already.
                self.token.lock().take_if(|cached| cached.value == token);
                Err(Failure::brief(response.cause(reason)))
            }
            (400, "IdleTimeout") => Err(Failure::brief(response.cause(reason))),
            (429, _) => Err(response.transient(60, reason)),
            (500..=599, _) => Err(response.transient(15 * 60, reason)),
            (403, _) | (400, "BadTopic" | "TopicDisallowed") => Err(response.denied(reason)),
            _ => Err(response.permanent(reason)),
        }
    }

    fn token(&self, now: i64) -> Result<String, Failure> {
        let mut cached = self.token.lock();
        if let Some(token) = cached.as_ref().and_then(|cached| cached.get(now)) {
            return Ok(token.clone());
        }
        let mut header = Header::new(Algorithm::ES256);
        header.kid = Some(self.config.key_id.clone());
        let token = sign(
            &header,
            &json!({"iss": self.config.team_id, "iat": now}),
            &self.key,
        )?;
        *cached = Some(Cached::new(token.clone(), now, TOKEN_REUSE_SECONDS));
        Ok(token)
    }
}
