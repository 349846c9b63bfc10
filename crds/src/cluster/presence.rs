//! The store for the registry of online sessions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The presence store.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Presence {
    /// Keeps sessions in Redis or Valkey, which can be one server, a primary that sentinels monitor, or a
    /// Redis Cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redis: Option<Redis>,
}

impl Presence {
    /// Returns whether no field is set, so that serialisation can omit the section.
    pub fn is_empty(&self) -> bool {
        self.redis.is_none()
    }
}

/// A Redis or Valkey server.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Redis {
    /// Secret that contains the `redis://`, `redis+sentinel://` or `redis+cluster://` URL, with `rediss` for
    /// TLS. Nodes reload its content without a restart.
    pub url_secret_ref: UrlSecret,
}

/// One key of a Secret that holds a URL.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct UrlSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret.
    #[serde(default = "url")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

fn url() -> String {
    "url".into()
}
