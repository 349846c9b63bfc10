//! The S3 client.

mod credentials;
mod http;

use crate::Error;
use http::Transport;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use std::time::Duration;
use tim_http::{Proxies, Roots, Variables};

/// A client is waiting, so requests are retried only briefly.
const RETRIES_MAX: usize = 3;
/// Longer than the read timeout, so that a request on a dead connection is retried once.
const RETRY_TIMEOUT: Duration = Duration::from_secs(45);

/// Builds a client for the configured bucket, without connecting. The caller applies `config.prefix` to object names.
///
/// # Errors
/// If the CA file is unusable, or an environment variable that `config.credentials` needs is not set.
pub fn client(config: &tim_config::S3) -> Result<AmazonS3, Error> {
    client_with(config, &|name| std::env::var(name).ok())
}

fn client_with(config: &tim_config::S3, variables: Variables<'_>) -> Result<AmazonS3, Error> {
    let roots = match &config.ca_file {
        file if file.as_os_str().is_empty() => Roots::system(),
        file => {
            let pem = tim_config::text::read(file).map_err(|error| Error::file(file, error))?;
            Roots::from_pem(pem.as_bytes()).ok_or_else(|| Error::file(file, "no PEM certificate"))?
        }
    };
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&config.bucket)
        .with_region(&config.region)
        .with_credentials(credentials::provider(config, variables)?)
        .with_virtual_hosted_style_request(config.virtual_hosted_style)
        .with_http_connector(Transport::new(Proxies::from_variables(variables), roots)?)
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

#[cfg(test)]
mod tests;
