//! The S3 client.

mod bucket;
mod credentials;
mod http;
mod keys;
mod retries;

pub(crate) use bucket::is_denied_listing;
pub use bucket::{error_summary, wrong_setting};
pub use keys::{StaticKeys, static_keys};
pub use retries::Retries;

use crate::Error;
use bucket::Bucket;
use http::Transport;
use object_store::ObjectStore as _;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::client::HttpService;
use object_store::path::Path;
use tim_config::S3Checksum;
use tim_http::{Proxies, Roots, Variables};

/// Builds a client for the configured bucket, without connecting. The caller applies `config.prefix` to
/// object names.
///
/// # Errors
/// If the CA file is unusable, or an environment variable that `config.credentials` needs is not set.
pub fn client(config: &tim_config::S3, retries: Retries) -> Result<AmazonS3, Error> {
    client_with(config, retries, &|name| std::env::var(name).ok())
}

/// Makes a request that changes nothing, so that changed [`StaticKeys`] are adopted or refused.
pub async fn try_keys(config: &tim_config::S3) {
    if let Ok(client) = client(config, Retries::Brief) {
        let absent = Path::from(format!("{}/.key-trial", config.prefix));
        drop(client.list_with_delimiter(Some(&absent)).await);
    }
}

fn client_with(
    config: &tim_config::S3,
    retries: Retries,
    variables: Variables<'_>,
) -> Result<AmazonS3, Error> {
    let roots = match &config.ca_file {
        file if file.as_os_str().is_empty() => Roots::system(),
        file => {
            let pem = tim_config::text::read(file).map_err(|error| Error::file(file, error))?;
            Roots::from_pem(pem.as_bytes()).ok_or_else(|| Error::file(file, "no PEM certificate"))?
        }
    };
    let transport = Transport::new(Proxies::from_variables(variables), roots)?;
    client_over(transport, config, retries, variables)
}

fn client_over(
    transport: impl HttpService,
    config: &tim_config::S3,
    retries: Retries,
    variables: Variables<'_>,
) -> Result<AmazonS3, Error> {
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&config.bucket)
        .with_region(&config.region)
        .with_credentials(credentials::provider(config, retries, variables)?)
        .with_virtual_hosted_style_request(config.virtual_hosted_style)
        .with_http_connector(Bucket::new(keys::Rotation::new(transport, config), retries))
        // Some S3-compatible servers lack DeleteObjects.
        .with_disable_bulk_delete(true)
        .with_retry(retries.config());
    if config.checksum == S3Checksum::Sha256 {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(url) = config.endpoint_url() {
        builder = builder.with_endpoint(url);
    }
    Ok(builder.build()?)
}

#[cfg(test)]
mod tests;
