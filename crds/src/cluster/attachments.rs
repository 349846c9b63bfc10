//! The storage for attachments.

use kube::KubeSchema;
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
    /// Returns whether no field is set, so that serialisation can omit the section.
    pub fn is_empty(&self) -> bool {
        self.s3.is_none()
    }
}

/// An S3 bucket.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.credentialsSecretRef) == (!has(self.credentials) || self.credentials == 'Static')").message(
        "TIM-C102 s3: credentialsSecretRef is required with Static credentials, and not allowed with the others"
    )
)]
pub struct S3 {
    /// Name of an existing bucket.
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^/]*$"))]
    pub bucket: String,
    /// `https://` or `http://` URL of an S3-compatible server. Omit it for AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 300), regex(pattern = r"^(https?://.+)?$"))]
    pub endpoint: Option<String>,
    /// Addresses the bucket as `BUCKET.HOST` instead of `HOST/BUCKET`. Alibaba OSS and Tencent COS require
    /// this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub virtual_hosted_style: bool,
    /// Region of the bucket. If omitted, `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub region: Option<String>,
    /// Prefix of all object names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub prefix: Option<String>,
    /// Source of the credentials. If omitted, Static. For a cloud role, see `pod.serviceAccountAnnotations`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<CredentialSource>,
    /// Secret that contains the access keys, for Static credentials. Nodes reload its content without a
    /// restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<S3Credentials>,
    /// Checksum to send with each upload. On AWS, a bucket with a default Object Lock retention requires one.
    /// If omitted, None.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<S3Checksum>,
}

/// Checksum of uploads to a bucket.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum S3Checksum {
    /// No checksum header, which every S3-compatible server accepts.
    None,
    /// The header `x-amz-checksum-sha256`.
    #[serde(rename = "SHA256")]
    Sha256,
}

/// Source of the credentials for a bucket.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialSource {
    /// The keys in `credentialsSecretRef`.
    Static,
    /// IAM roles for service accounts (IRSA).
    WebIdentity,
    /// EKS Pod Identity.
    Container,
    /// The role of the EC2 instance.
    Instance,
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
