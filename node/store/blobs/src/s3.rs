//! The S3 client.

mod credentials;

use crate::Error;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::{Certificate, ClientOptions, RetryConfig};
use std::path::Path;
use std::time::Duration;

/// The longest wait for a response, and for each piece of its body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// A client is waiting, so requests are retried only briefly.
const RETRIES_MAX: usize = 3;
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);

/// Builds a client for the configured bucket, without connecting. The caller applies `config.prefix` to object names.
///
/// # Errors
/// If the CA file is unusable, or an environment variable that `config.credentials` needs is not set.
pub fn client(config: &tim_config::S3) -> Result<AmazonS3, Error> {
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
        .with_credentials(credentials::provider(config, &|name| std::env::var(name).ok())?)
        .with_virtual_hosted_style_request(config.virtual_hosted_style)
        .with_client_options(options)
        // Some S3-compatible servers lack DeleteObjects.
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIMEOUT,
            ..RetryConfig::default()
        });
    if let Some(url) = config.endpoint_url() {
        builder = builder.with_endpoint(url);
    }
    Ok(builder.build()?)
}

fn read(path: &Path) -> Result<String, Error> {
    tim_config::text::read(path).map_err(|error| Error::file(path, error))
}
