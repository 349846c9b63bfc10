//! The S3 client. It takes nothing from `AWS_*` variables or an instance metadata service.

use crate::Error;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::{Certificate, ClientOptions, CredentialProvider, RetryConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for a response, and for each piece of its body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A client is waiting, so requests are retried only briefly.
const RETRIES_MAX: usize = 3;
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) fn client(config: &tim_config::S3) -> Result<AmazonS3, Error> {
    let is_plain = config.endpoint.starts_with("http://");
    let has_authorities = !config.ca_file.as_os_str().is_empty();
    let mut options = ClientOptions::new()
        .with_allow_http(is_plain)
        .with_no_system_certificates(is_plain || has_authorities)
        // A download lasts as long as its client takes.
        .with_timeout_disabled()
        .with_read_timeout(READ_TIMEOUT);
    if has_authorities {
        let authorities = Certificate::from_pem_bundle(read(&config.ca_file)?.as_bytes());
        let authorities = authorities.ok().filter(|found| !found.is_empty());
        for authority in authorities.ok_or_else(|| Error::file(&config.ca_file, "no PEM certificate"))? {
            options = options.with_root_certificate(authority);
        }
    }
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&config.bucket)
        .with_region(&config.region)
        .with_credentials(Arc::new(CredentialFiles {
            key_id: config.access_key_id_file.clone(),
            secret_key: config.secret_access_key_file.clone(),
        }))
        .with_client_options(options)
        // Some S3-compatible servers lack DeleteObjects.
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIMEOUT,
            ..RetryConfig::default()
        });
    if !config.endpoint.is_empty() {
        builder = builder.with_endpoint(&config.endpoint);
    }
    Ok(builder.build()?)
}

fn read(path: &Path) -> Result<String, Error> {
    tim_config::text::read(path).map_err(|error| Error::file(path, error))
}

/// Reads the keys for each request, so that they can be rotated without a restart.
#[derive(Debug)]
struct CredentialFiles {
    key_id: PathBuf,
    secret_key: PathBuf,
}

fn read_key(path: &Path) -> object_store::Result<String> {
    let key = read(path).and_then(|text| match text.trim() {
        key if !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(key.to_owned()),
        _ => Err(Error::file(path, "expected only the key, on one line")),
    });
    key.map_err(|error| object_store::Error::Generic {
        store: "S3",
        source: error.into(),
    })
}

#[async_trait::async_trait]
impl CredentialProvider for CredentialFiles {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        Ok(Arc::new(AwsCredential {
            key_id: read_key(&self.key_id)?,
            secret_key: read_key(&self.secret_key)?,
            token: None,
        }))
    }
}
