//! The OAuth requests to a provider. The `oauth2` crate encodes and decodes them, and the node's HTTP client
//! sends them.

use super::discovery::Metadata;
use super::flow::Flow;
use super::provider::{Provider, RESPONSE_BYTES_MAX};
use super::{Failure, Kind};
use crate::accounts::jwt::Claims;
use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::header::AUTHORIZATION;
use hyper::{Request, Uri};
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::url::{Url, form_urlencoded};
use oauth2::{
    AsyncHttpClient, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    ExtraTokenFields, HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RefreshToken, RequestTokenError, RevocationUrl, Scope, StandardRevocableToken, StandardTokenResponse,
    TokenResponse as _, TokenUrl,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_config::reloaded::Trial;
use tim_core::device::sign_on::Key;
use tokio::time::Instant;

/// Each of an account's devices stores one.
const REFRESH_TOKEN_BYTES_MAX: usize = 8_192;
/// Any `max_age` obliges the provider to report `auth_time`. This one is a year.
const ANY_AGE_SECONDS: &str = "31536000";

#[derive(Debug, Serialize, Deserialize)]
struct WithIdToken {
    id_token: Option<String>,
}

impl ExtraTokenFields for WithIdToken {}

type Response = StandardTokenResponse<WithIdToken, BasicTokenType>;
type Client = oauth2::Client<
    BasicErrorResponse,
    Response,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

/// The tokens of one response.
pub(super) struct Granted {
    pub(super) id_token: Option<String>,
    pub(super) access_token: String,
    pub(super) refresh_token: Option<String>,
}

#[derive(Clone)]
pub(super) enum TokenRequest {
    Code {
        code: String,
        verifier: String,
        redirect_url: String,
    },
    Refresh(String),
}

/// Sends the library's requests to one endpoint.
struct Transport {
    provider: Arc<Provider>,
    endpoint: Url,
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = Failure;
    type Future = BoxFuture<'c, Result<HttpResponse, Failure>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        self.provider.send(&self.endpoint, request)
    }
}

fn outage(reason: &str) -> Failure {
    Failure::new(
        Kind::Unavailable,
        format!("the request to the provider has failed ({reason}); try again later"),
    )
}

fn redirect(url: &str) -> Result<RedirectUrl, Failure> {
    RedirectUrl::new(url.to_owned())
        .map_err(|error| Failure::new(Kind::Invalid, format!("redirectUrl: {error}")))
}

fn trial(result: &Result<Granted, Failure>) -> Trial {
    match result {
        Ok(_) => Trial::Worked,
        Err(failure) if failure.kind == Kind::Misconfigured => {
            Trial::Failed("the provider refuses it".to_owned())
        }
        Err(_) => Trial::Inconclusive,
    }
}

/// Combines a `prompt` with the configured one.
fn add_prompt(parameters: &mut Vec<(String, String)>, prompt: &str) {
    match parameters.iter_mut().find(|(name, _)| name == "prompt") {
        // Some providers issue refresh tokens only with a configured `consent`, which `none` excludes. Entra
        // ID refuses two values, so any other one is replaced.
        Some((_, value)) if prompt == "login" && value.contains("consent") => {
            "consent login".clone_into(value)
        }
        Some((_, value)) => prompt.clone_into(value),
        None => parameters.push(("prompt".to_owned(), prompt.to_owned())),
    }
}

impl Provider {
    fn client(&self, metadata: &Metadata, secret: Option<Vec<u8>>) -> Client {
        let mut client = Client::new(ClientId::new(self.config.client_id.clone()));
        if let Some(secret) = secret {
            let secret = String::from_utf8_lossy(&secret);
            client = client.set_client_secret(ClientSecret::new(secret.trim().to_owned()));
        }
        if metadata.needs_secret_in_body() {
            client = client.set_auth_type(AuthType::RequestBody);
        }
        client
    }

    /// Returns whether `parameters` makes the user authenticate at each sign-on.
    pub(super) fn always_prompts(&self) -> bool {
        form_urlencoded::parse(self.config.parameters.as_bytes())
            .any(|(name, value)| name == "prompt" && value.split(' ').any(|prompt| prompt == "login"))
    }

    /// Returns the URL of the provider's login page.
    pub(super) fn authorization_url(&self, metadata: &Metadata, flow: &Flow) -> Result<String, Failure> {
        let mut parameters: Vec<(String, String)> = form_urlencoded::parse(self.config.parameters.as_bytes())
            .into_owned()
            .collect();
        if flow.is_fresh {
            add_prompt(&mut parameters, "login");
        } else if flow.is_silent {
            add_prompt(&mut parameters, "none");
        }
        if metadata.reports_auth_time() && parameters.iter().all(|(name, _)| name != "max_age") {
            parameters.push(("max_age".to_owned(), ANY_AGE_SECONDS.to_owned()));
        }
        let client = self
            .client(metadata, None)
            .set_auth_uri(AuthUrl::from_url(metadata.authorization_endpoint.clone()))
            .set_redirect_uri(redirect(&flow.redirect_url)?);
        let verifier = PkceCodeVerifier::new(flow.verifier.clone());
        let mut request = client
            .authorize_url(|| CsrfToken::new(flow.state.clone()))
            .add_scope(Scope::new(self.config.scope.clone()))
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier))
            .add_extra_param("nonce", flow.nonce.clone());
        for (name, value) in parameters {
            request = request.add_extra_param(name, value);
        }
        Ok(request.url().0.to_string())
    }

    #[crate::boxed]
    async fn send(&self, endpoint: &Url, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let mut request = request.map(Bytes::from);
        *request.uri_mut() = endpoint
            .as_str()
            .parse::<Uri>()
            .map_err(|_| outage("invalid endpoint"))?;
        let sent = self.outgoing.send(request).await;
        *self.silent_at.lock() = sent.is_err().then(Instant::now);
        let received = sent.map_err(|reason| outage(&reason))?;
        // The status decides, because providers use any error name in an outage.
        match received.status().as_u16() {
            200 | 400 | 401 | 403 => {}
            status @ (408 | 429 | 502..) => return Err(outage(&format!("status {status}"))),
            // Dex responds with 500 both for a deleted user and when its storage fails.
            status => return Err(outage(&format!("status {status}")).ambiguous()),
        }
        let mut response = HttpResponse::new(Vec::new());
        *response.status_mut() = received.status();
        response.headers_mut().clone_from(received.headers());
        let body = self.outgoing.body(received, RESPONSE_BYTES_MAX).await;
        *response.body_mut() = body.map_err(|reason| outage(&reason))?.to_vec();
        Ok(response)
    }

    /// Returns the user info of the user with this [`Self::subject_key`], or no claims if there is no such
    /// endpoint.
    #[crate::boxed]
    pub(super) async fn user_info(
        &self,
        access_token: &str,
        subject: &Key,
        is_new: bool,
    ) -> Result<Claims, Failure> {
        let discovered = self.discover().await?;
        let Some(endpoint) = &discovered.metadata.userinfo_endpoint else {
            return Ok(Claims::default());
        };
        let request = Request::builder()
            .header(AUTHORIZATION, format!("Bearer {access_token}"))
            .body(Vec::new());
        let request = request.map_err(|_| outage("invalid access token"))?;
        let response = self.send(endpoint, request).await?;
        match response.status().as_u16() {
            200 => {}
            // An access token for another API is refused there. The ID token alone then decides about a new
            // sign-on.
            401 if is_new => return Ok(Claims::default()),
            status => return Err(outage(&format!("status {status} for the user info")).ambiguous()),
        }
        let info = Claims::of_user_info(response.body(), |sub| self.subject_key(sub) == *subject);
        info.ok_or_else(|| outage("the user info is not JSON with the user's sub").ambiguous())
    }
}

/// Exchanges a code or a refresh token. While the secret is being replaced, it tries both.
#[crate::boxed]
pub(super) async fn request_tokens(
    provider: &Arc<Provider>,
    request: TokenRequest,
) -> Result<Granted, Failure> {
    match &provider.secret {
        None => request_with(Arc::clone(provider), request, None).await,
        Some(secret) => {
            let shared = Arc::clone(provider);
            let attempt = move |secret: Vec<u8>| {
                let provider = Arc::clone(&shared);
                let request = request.clone();
                async move { request_with(provider, request, Some(secret)).await }
            };
            let result = secret.attempt(attempt, trial).await;
            result.unwrap_or_else(|_| {
                Err(provider.misconfigured("client_secret_file", "the client's secret is unreadable"))
            })
        }
    }
}

#[crate::boxed]
async fn request_with(
    provider: Arc<Provider>,
    request: TokenRequest,
    secret: Option<Vec<u8>>,
) -> Result<Granted, Failure> {
    let discovered = provider.discover().await?;
    let endpoint = discovered.metadata.token_endpoint.clone();
    let client = provider
        .client(&discovered.metadata, secret)
        .set_token_uri(TokenUrl::from_url(endpoint.clone()));
    let transport = Transport {
        provider: Arc::clone(&provider),
        endpoint,
    };
    let is_refresh = matches!(request, TokenRequest::Refresh(_));
    let result = match request {
        TokenRequest::Code {
            code,
            verifier,
            redirect_url,
        } => {
            let client = client.set_redirect_uri(redirect(&redirect_url)?);
            let request = client
                .exchange_code(AuthorizationCode::new(code))
                .set_pkce_verifier(PkceCodeVerifier::new(verifier));
            request.request_async(&transport).await
        }
        TokenRequest::Refresh(token) => {
            let token = RefreshToken::new(token);
            let mut request = client.exchange_refresh_token(&token);
            // Entra ID needs the scope of an API again. Other providers refuse a scope that they have not
            // granted whole.
            if provider.config.scope.contains('/') {
                request = request.add_scope(Scope::new(provider.config.scope.clone()));
            }
            request.request_async(&transport).await
        }
    };
    let response: Response = result.map_err(|error| interpret(&provider, error, is_refresh))?;
    let refresh_token = response.refresh_token().map(|token| token.secret().clone());
    if refresh_token
        .as_ref()
        .is_some_and(|token| token.len() > REFRESH_TOKEN_BYTES_MAX)
    {
        return Err(provider.misconfigured(
            "scope",
            &format!("the refresh token exceeds {REFRESH_TOKEN_BYTES_MAX} bytes"),
        ));
    }
    Ok(Granted {
        id_token: response.extra_fields().id_token.clone(),
        access_token: response.access_token().secret().clone(),
        refresh_token,
    })
}

fn interpret(
    provider: &Provider,
    error: RequestTokenError<Failure, BasicErrorResponse>,
    is_refresh: bool,
) -> Failure {
    match error {
        RequestTokenError::ServerResponse(response) => {
            let description = response.error_description().map_or("", String::as_str);
            let interpret = if is_refresh {
                Failure::of_refresh
            } else {
                Failure::of_oauth
            };
            interpret(&provider.config, response.error().as_ref(), description)
        }
        RequestTokenError::Request(failure) => failure,
        // The body may hold tokens, so it is not quoted.
        RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
            outage("not an OAuth response").ambiguous()
        }
    }
}

/// Revokes a refresh token, if the provider offers that. Returns `None` if it stays valid.
#[crate::boxed]
pub(super) async fn revoke(provider: &Arc<Provider>, token: String) -> Option<()> {
    let discovered = provider.discover().await.ok()?;
    let endpoint = discovered.metadata.revocation_endpoint.clone()?;
    // The library insists on HTTPS here, even on loopback. The transport has the real URL.
    let mut secure = endpoint.clone();
    secure.set_scheme("https").ok()?;
    let secret = provider.secret.as_ref().and_then(|secret| secret.current().ok());
    let client = provider
        .client(&discovered.metadata, secret)
        .set_revocation_url(RevocationUrl::from_url(secure));
    let transport = Transport {
        provider: Arc::clone(provider),
        endpoint,
    };
    let request = client
        .revoke_token(StandardRevocableToken::RefreshToken(RefreshToken::new(token)))
        .ok()?;
    request.request_async(&transport).await.ok()
}
