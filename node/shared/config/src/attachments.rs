//! Storage and limits for attachments.

use crate::LoadError;
use crate::secrets::Outbound;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// S3 allows 10,000 parts, and a part holds 5 MiB.
const FILE_BYTES_LIMIT: u64 = 32 << 30;

/// Section `[attachments]`. Uploads are disabled unless `directory` or `s3.bucket` is set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Attachments {
    /// Directory for the encrypted files. All nodes of the cluster must share it.
    pub directory: PathBuf,
    /// An S3 bucket in place of the directory.
    pub s3: S3,
    /// Maximum size of one attachment, in bytes.
    pub file_bytes_max: u64,
    /// Maximum total size of one account's attachments, including copies from other data centres or its other
    /// host, in bytes.
    pub quota_bytes: u64,
    /// Maximum total size of all accounts' attachments, in bytes. Further uploads fail with 4111. 0 disables
    /// the limit.
    pub total_bytes_max: u64,
    /// Maximum concurrent uploads per node. One account may use a quarter of them. With S3, each buffers up
    /// to 8 MiB.
    pub uploads_max: u32,
    /// Maximum concurrent downloads per node. One account may use a quarter of them.
    pub downloads_max: u32,
    /// A transfer is aborted when the client makes no progress for this long, in milliseconds.
    pub idle_timeout_millis: u64,
    /// Time allowed for an upload, and again for sending its message, in seconds. After that, the upload is
    /// deleted.
    pub pending_seconds: u64,
    /// Delay between scans for expired uploads and for attachments whose message is gone, and between
    /// comparisons with each other data centre, in seconds.
    pub sweep_interval_seconds: u64,
}

/// Section `[attachments.s3]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct S3 {
    /// Name of an existing bucket.
    pub bucket: String,
    /// `https://` or `http://` URL of an S3-compatible server, without the bucket's name. Empty selects AWS.
    pub endpoint: String,
    /// Address the bucket as `BUCKET.HOST` instead of `HOST/BUCKET`. Alibaba OSS and Tencent COS require
    /// this.
    pub virtual_hosted_style: bool,
    /// Region of the bucket.
    pub region: String,
    /// Prefix of all object names, such as `chat/production`.
    pub prefix: String,
    /// Source of the credentials. The node never falls back to another source.
    pub credentials: S3Credentials,
    /// File with the access key ID, for `credentials = "static"`. Read for each request.
    pub access_key_id_file: Outbound,
    /// File with the secret access key. Read for each request.
    pub secret_access_key_file: Outbound,
    /// File with the session token of temporary keys. Read for each request. Empty sends no token.
    pub session_token_file: Outbound,
    /// PEM file with the certificate authorities to trust for the endpoint. Empty uses the system's.
    pub ca_file: PathBuf,
    /// Checksum to send with each upload. On AWS, a bucket with a default Object Lock retention requires one.
    pub checksum: S3Checksum,
}

/// Checksum of uploads to an S3 bucket.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum S3Checksum {
    /// No checksum header, which every S3-compatible server accepts.
    #[default]
    None,
    /// The header `x-amz-checksum-sha256`.
    Sha256,
}

/// Source of the credentials for an S3 bucket.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum S3Credentials {
    /// The keys in `access_key_id_file` and `secret_access_key_file`.
    #[default]
    Static,
    /// IAM roles for service accounts (IRSA), from `AWS_ROLE_ARN` and `AWS_WEB_IDENTITY_TOKEN_FILE`.
    WebIdentity,
    /// EKS Pod Identity or an ECS task role, from the `AWS_CONTAINER_*` variables.
    Container,
    /// The role of the EC2 instance, from its metadata service (IMDSv2).
    Instance,
}

impl Default for Attachments {
    fn default() -> Self {
        Self {
            directory: PathBuf::new(),
            s3: S3::default(),
            file_bytes_max: 100 << 20,
            quota_bytes: 1 << 30,
            total_bytes_max: 0,
            uploads_max: 24,
            downloads_max: 256,
            idle_timeout_millis: 30_000,
            pending_seconds: 3_600,
            sweep_interval_seconds: 3_600,
        }
    }
}

impl Default for S3 {
    fn default() -> Self {
        Self {
            bucket: String::new(),
            endpoint: String::new(),
            virtual_hosted_style: false,
            region: "us-east-1".to_owned(),
            prefix: String::new(),
            credentials: S3Credentials::default(),
            access_key_id_file: Outbound::default(),
            secret_access_key_file: Outbound::default(),
            session_token_file: Outbound::default(),
            ca_file: PathBuf::new(),
            checksum: S3Checksum::default(),
        }
    }
}

impl Attachments {
    /// Whether a directory or a bucket is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.directory.as_os_str().is_empty() || self.s3.is_enabled()
    }

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        self.s3.validate("attachments.s3")?;
        if self.s3.is_enabled() && !self.directory.as_os_str().is_empty() {
            return Err(LoadError::invalid(
                "attachments.directory",
                &self.directory.to_string_lossy(),
                "empty, because attachments.s3.bucket is set",
            ));
        }
        for (key, value, valid) in [
            ("file_bytes_max", self.file_bytes_max, 1..=FILE_BYTES_LIMIT),
            ("quota_bytes", self.quota_bytes, 1..=1 << 50),
            ("uploads_max", self.uploads_max.into(), 1..=10_000),
            ("downloads_max", self.downloads_max.into(), 1..=100_000),
            ("idle_timeout_millis", self.idle_timeout_millis, 100..=600_000),
            ("pending_seconds", self.pending_seconds, 300..=604_800),
            ("sweep_interval_seconds", self.sweep_interval_seconds, 1..=604_800),
        ] {
            LoadError::in_range(&format!("attachments.{key}"), value, valid)?;
        }
        Ok(())
    }
}

/// Whether `text` is not empty and has only ASCII letters, digits and `others`.
pub(crate) fn is_word(text: &str, others: &str) -> bool {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || others.contains(character);
    !text.is_empty() && text.chars().all(is_allowed)
}

pub(crate) fn is_endpoint(url: &str) -> bool {
    let Some(authority) = url.strip_prefix("https://").or(url.strip_prefix("http://")) else {
        return false;
    };
    let authority = authority.strip_suffix('/').unwrap_or(authority);
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => (authority, "443"),
    };
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        // URL parsers treat a name that ends in a number as an IPv4 address.
        None if host
            .rsplit('.')
            .next()
            .is_some_and(|last| last.parse::<u64>().is_ok()) =>
        {
            host.parse::<std::net::Ipv4Addr>().is_ok()
        }
        None => is_word(host, "-._"),
    };
    is_host && is_word(port, "") && port.parse::<u16>().is_ok()
}

impl S3 {
    /// Whether a bucket is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.bucket.is_empty()
    }

    /// Returns the URL of a custom endpoint, with the bucket in its host name if `virtual_hosted_style` is
    /// set.
    #[must_use]
    pub fn endpoint_url(&self) -> Option<String> {
        let (scheme, authority) = self.endpoint.trim_end_matches('/').split_once("://")?;
        Some(if self.virtual_hosted_style {
            format!("{scheme}://{}.{authority}", self.bucket)
        } else {
            format!("{scheme}://{authority}")
        })
    }

    fn validate_credentials(&self, section: &str) -> Result<(), LoadError> {
        let is_static = self.credentials == S3Credentials::Static;
        for (key, file, is_required) in [
            ("access_key_id_file", &self.access_key_id_file, true),
            ("secret_access_key_file", &self.secret_access_key_file, true),
            ("session_token_file", &self.session_token_file, false),
        ] {
            let key = format!("{section}.{key}");
            let is_set = !file.as_os_str().is_empty();
            if is_static && is_required && !is_set {
                return Err(LoadError::missing(&key));
            }
            if !is_static && is_set {
                let valid = format!("empty, because {section}.credentials is not \"static\"");
                return Err(LoadError::invalid(&key, &file.to_string_lossy(), &valid));
            }
        }
        Ok(())
    }

    /// Checks the settings. Errors name a key as `SECTION.KEY`.
    ///
    /// # Errors
    /// The first key that is missing or invalid.
    pub fn validate(&self, section: &str) -> Result<(), LoadError> {
        if *self == Self::default() {
            return Ok(());
        }
        if self.bucket.is_empty() {
            return Err(LoadError::missing(&format!("{section}.bucket")));
        }
        self.validate_credentials(section)?;
        let is_segment = |segment: &str| is_word(segment, "-_.") && !segment.starts_with('.');
        let check = |key: &str, value: &str, is_valid: bool, valid: &str| {
            if is_valid {
                Ok(())
            } else {
                Err(LoadError::invalid(&format!("{section}.{key}"), value, valid))
            }
        };
        let Self {
            bucket,
            endpoint,
            region,
            prefix,
            ..
        } = self;
        check(
            "bucket",
            bucket,
            is_segment(bucket),
            "a bucket name, without s3:// or a path",
        )?;
        check(
            "region",
            region,
            is_word(region, "-"),
            "a region such as eu-west-1",
        )?;
        check(
            "prefix",
            prefix,
            prefix.split_terminator('/').all(is_segment),
            "segments of letters, digits, '-', '_' and '.', separated by '/'",
        )?;
        check(
            "endpoint",
            &crate::shown_address(endpoint),
            endpoint.is_empty() || is_endpoint(endpoint),
            "https://HOST[:PORT] or http://HOST[:PORT], without credentials or a path",
        )?;
        let is_label = |label: &str| is_word(label, "-");
        let is_host =
            bucket.split('.').all(is_label) && self.endpoint_url().is_none_or(|url| is_endpoint(&url));
        check(
            "virtual_hosted_style",
            "true",
            !self.virtual_hosted_style || is_host,
            "false, because the endpoint is an IP address or the bucket's name is not valid in a host name",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUCKET: &str =
        "[s3]\nbucket = 'b'\naccess_key_id_file = '/id'\nsecret_access_key_file = '/secret'\n";

    fn problem(text: &str) -> Option<String> {
        let attachments: Attachments = toml::from_str(text).unwrap();
        attachments.validate().err().map(|error| error.to_string())
    }

    #[test]
    fn invalid_settings_are_reported_by_key() {
        for valid in [
            "",
            "endpoint = 'http://[::1]:8333/'",
            "endpoint = 'https://s3.example.com'",
            "prefix = 'a/b/'",
            "session_token_file = '/token'",
            "checksum = 'sha256'",
            "virtual_hosted_style = true",
            "virtual_hosted_style = true\nendpoint = 'https://oss.example.com:8443/'",
        ] {
            assert_eq!(problem(&format!("{BUCKET}{valid}")), None);
        }
        assert_eq!(
            problem("s3 = { bucket = 'b', credentials = 'web_identity' }"),
            None
        );
        let hosted = format!("{BUCKET}virtual_hosted_style = true\n");
        for (text, key) in [
            (
                format!("{BUCKET}credentials = 'instance'"),
                "s3.access_key_id_file",
            ),
            (
                format!("{hosted}endpoint = 'http://127.0.0.1:8333'"),
                "s3.virtual_hosted_style",
            ),
            (
                format!("{hosted}endpoint = 'http://[::1]'"),
                "s3.virtual_hosted_style",
            ),
            (hosted.replace("'b'", "'a_b'"), "s3.virtual_hosted_style"),
            ("s3.bucket = 'b'".to_owned(), "s3.access_key_id_file"),
            ("s3.region = 'eu-west-1'".to_owned(), "s3.bucket"),
            ("file_bytes_max = 0".to_owned(), "file_bytes_max"),
            (format!("directory = '/files'\n{BUCKET}"), "directory"),
            (BUCKET.replace("'b'", "'s3://b'"), "s3.bucket"),
            (format!("{BUCKET}prefix = '../b'"), "s3.prefix"),
            (format!("{BUCKET}endpoint = 's3.example.com'"), "s3.endpoint"),
            (format!("{BUCKET}endpoint = 'http://127.0.0.1.1'"), "s3.endpoint"),
            (
                format!("{BUCKET}endpoint = 'http://id:hunter2@s3.example.com'"),
                "s3.endpoint",
            ),
        ] {
            let problem = problem(&text).unwrap();
            assert!(problem.contains(&format!("attachments.{key}")), "{problem}");
            assert!(!problem.contains("hunter2"), "{problem}");
        }
    }
}
