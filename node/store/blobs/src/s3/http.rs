//! Sends the requests of `object_store` through the node's HTTP client.

use crate::Error;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use std::time::Duration;
use tim_http::{Client, Options, Proxies, Roots};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for a response, and for each piece of its body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The wait for a response includes sending the body, so a large one gets longer. If the server stops taking
/// it, reqwest's `TCP_USER_TIMEOUT` ends the connection after 30 s on Linux.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(300);
const SMALL_BODY_BYTES_MAX: usize = 256 << 10;
const IDLE_CONNECTIONS_MAX: usize = 32;

#[derive(Debug, Clone)]
pub(super) struct Transport {
    requests: Client,
    uploads: Client,
}

impl Transport {
    pub(super) fn new(proxies: Proxies, roots: Roots) -> Result<Self, Error> {
        let options = Options::new(proxies, roots, CONNECT_TIMEOUT);
        let client = |timeout| {
            Client::new(Options {
                read_timeout: Some(timeout),
                idle_connections_max: IDLE_CONNECTIONS_MAX,
                ..options.clone()
            })
        };
        Ok(Self {
            requests: client(READ_TIMEOUT)?,
            uploads: client(UPLOAD_TIMEOUT)?,
        })
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let client = if request.body().content_length() <= SMALL_BODY_BYTES_MAX {
            &self.requests
        } else {
            &self.uploads
        };
        let client = client.for_uri(request.uri());
        let client = client.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        HttpService::call(client, request).await
    }
}
