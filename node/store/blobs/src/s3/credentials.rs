//! Sources of S3 credentials. Only the configured one is used.

use super::Retries;
use super::http::Transport;
use super::keys;
use crate::Error;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredentialProvider};
use std::sync::Arc;
use std::time::Duration;
use tim_config::S3Credentials;
use tim_http::{Proxies, Roots, Variables};

const BRIEF_RETRIES_MAX: usize = 2;
const BRIEF_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn provider(
    config: &tim_config::S3,
    retries: Retries,
    variables: Variables<'_>,
) -> Result<AwsCredentialProvider, Error> {
    if let Some(keys) = keys::static_keys(config) {
        return Ok(Arc::new(keys::Provider(keys)));
    }
    // STS is an external service. The other sources are local to the machine, and respond with secrets in
    // plain HTTP.
    let proxies = match config.credentials {
        S3Credentials::WebIdentity => Proxies::from_variables(variables),
        _ => Proxies::default(),
    };
    let retry = match retries {
        Retries::Brief => RetryConfig {
            max_retries: BRIEF_RETRIES_MAX,
            retry_timeout: BRIEF_TIMEOUT,
            ..RetryConfig::default()
        },
        Retries::Persistent => retries.config(),
    };
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&config.bucket)
        .with_region(&config.region)
        .with_http_connector(Transport::new(proxies, Roots::system())?)
        .with_retry(retry);
    for (key, value) in settings(config.credentials, variables)? {
        builder = builder.with_config(key, value);
    }
    // `object_store` exposes its providers only through a client.
    Ok(Arc::clone(builder.build()?.credentials()))
}

/// Returns the settings that select exactly `source`. With incomplete ones, `object_store` would query the
/// instance metadata service.
pub(super) fn settings(source: S3Credentials, variables: Variables<'_>) -> Result<Vec<(Key, String)>, Error> {
    let get = |key: Key, name: &str| Some((key, variables(name).filter(|value| !value.is_empty())?));
    match source {
        S3Credentials::Static => Ok(Vec::new()),
        S3Credentials::WebIdentity => {
            let role = get(Key::RoleArn, "AWS_ROLE_ARN");
            let token = get(Key::WebIdentityTokenFile, "AWS_WEB_IDENTITY_TOKEN_FILE");
            if role.is_none() || token.is_none() {
                return Err(Error::Environment("AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE"));
            }
            let session = get(Key::RoleSessionName, "AWS_ROLE_SESSION_NAME");
            let endpoint = get(Key::StsEndpoint, "AWS_ENDPOINT_URL_STS");
            Ok([role, token, session, endpoint].into_iter().flatten().collect())
        }
        S3Credentials::Container => match (
            get(
                Key::ContainerCredentialsFullUri,
                "AWS_CONTAINER_CREDENTIALS_FULL_URI",
            ),
            get(
                Key::ContainerAuthorizationTokenFile,
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            ),
            get(
                Key::ContainerCredentialsRelativeUri,
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
            ),
        ) {
            (Some(uri), Some(token), _) => Ok(vec![uri, token]),
            (_, _, Some(uri)) => Ok(vec![uri]),
            _ => Err(Error::Environment(
                "AWS_CONTAINER_CREDENTIALS_FULL_URI and AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE (EKS), or \
                 AWS_CONTAINER_CREDENTIALS_RELATIVE_URI (ECS)",
            )),
        },
        S3Credentials::Instance => {
            let endpoint = get(Key::MetadataEndpoint, "AWS_EC2_METADATA_SERVICE_ENDPOINT");
            let trimmed = endpoint.map(|(key, url)| (key, url.trim_end_matches('/').to_owned()));
            Ok(trimmed.into_iter().collect())
        }
    }
}
