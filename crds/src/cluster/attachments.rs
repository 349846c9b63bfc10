//! The storage for attachments.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The storage for attachments.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Attachments {
    /// Stores attachments in a bucket of S3 or a compatible server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3>,
}

impl Attachments {
    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.s3.is_none()
    }
}

/// An S3 bucket.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct S3 {
    /// Name of an existing bucket.
    #[schemars(length(min = 1, max = 255))]
    pub bucket: String,
    /// `https://` or `http://` URL of an S3-compatible server. Omit it for AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 300))]
    pub endpoint: Option<String>,
    /// Region of the bucket. If omitted, `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub region: Option<String>,
    /// Prefix of all object names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub prefix: Option<String>,
    /// Secret that contains the access keys. Nodes reload its content without a restart.
    pub credentials_secret_ref: S3Credentials,
}

/// A Secret with an access key ID and a secret access key.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct S3Credentials {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret that holds the access key ID.
    #[serde(default = "access_key_id")]
    #[schemars(length(min = 1, max = 253))]
    pub access_key_id_key: String,
    /// Key in the Secret that holds the secret access key.
    #[serde(default = "secret_access_key")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_access_key_key: String,
}

fn access_key_id() -> String {
    "AWS_ACCESS_KEY_ID".into()
}

fn secret_access_key() -> String {
    "AWS_SECRET_ACCESS_KEY".into()
}
