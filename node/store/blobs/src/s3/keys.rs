//! Static access keys. New ones replace those in use once the bucket has accepted them.

use object_store::CredentialProvider;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tim_config::reloaded::{Reloaded, Trial};
use tim_config::secrets::Outbound;
use tim_config::{S3, S3Credentials};

/// The access keys of one bucket.
pub type StaticKeys = Reloaded<Arc<AwsCredential>>;

/// Each backup builds its own clients, which must know the keys that worked before.
static SHARED: Mutex<Vec<(S3, Weak<StaticKeys>)>> = Mutex::new(Vec::new());

/// Returns the keys that all clients of this bucket share while the result is held. Other credentials have
/// none.
pub fn static_keys(config: &S3) -> Option<Arc<StaticKeys>> {
    if config.credentials != S3Credentials::Static {
        return None;
    }
    let bucket = S3 {
        prefix: String::new(),
        ..config.clone()
    };
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    shared.retain(|(_, keys)| keys.strong_count() > 0);
    let known = shared.iter().find(|(known, _)| *known == bucket);
    if let Some(keys) = known.and_then(|(_, keys)| keys.upgrade()) {
        return Some(keys);
    }
    let files = bucket.clone();
    // A file that is not in a Secret, such as the key's ID, has no copy.
    let copy = read(&files, |file| {
        file.read_copy(read_key).map_or_else(|| read_key(file), Ok)
    });
    let keys = Arc::new(Reloaded::new(copy.ok(), move || {
        read(&files, |file| read_key(file))
    }));
    shared.push((bucket, Arc::downgrade(&keys)));
    Some(keys)
}

fn read(
    config: &S3,
    read_key: fn(&Outbound) -> Result<String, String>,
) -> Result<Arc<AwsCredential>, String> {
    let has_token = !config.session_token_file.as_os_str().is_empty();
    Ok(Arc::new(AwsCredential {
        key_id: read_key(&config.access_key_id_file)?,
        secret_key: read_key(&config.secret_access_key_file)?,
        token: has_token
            .then(|| read_key(&config.session_token_file))
            .transpose()?,
    }))
}

fn read_key(path: &Path) -> Result<String, String> {
    let text = tim_config::text::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    match text.trim() {
        key if !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(key.to_owned()),
        _ => Err(format!("{}: expected only the key, on one line", path.display())),
    }
}

/// Reads the files for each request, and provides the keys in use.
#[derive(Debug)]
pub(super) struct Provider(pub(super) Arc<StaticKeys>);

#[async_trait::async_trait]
impl CredentialProvider for Provider {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.0.reload();
        self.0.current().map_err(|reason| object_store::Error::Generic {
            store: "S3",
            source: reason.into(),
        })
    }
}

/// Signs requests again while the files hold keys that have not worked yet.
#[derive(Debug)]
pub(super) struct Rotation {
    client: HttpClient,
    keys: Option<Arc<StaticKeys>>,
    region: String,
}

impl Rotation {
    pub(super) fn new(transport: impl HttpService, config: &S3) -> Self {
        Self {
            client: HttpClient::new(transport),
            keys: static_keys(config),
            region: config.region.clone(),
        }
    }

    async fn send(
        &self,
        mut request: HttpRequest,
        keys: Arc<AwsCredential>,
    ) -> Result<HttpResponse, HttpError> {
        request.headers_mut().remove("x-amz-security-token");
        AwsAuthorizer::new(&keys, "s3", &self.region)
            .try_authorize(&mut request, None)
            .map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        self.client.execute(request).await
    }
}

fn trial(result: &Result<HttpResponse, HttpError>) -> Trial {
    match result.as_ref().map(|response| response.status().as_u16()) {
        Ok(200..=299) => Trial::Worked,
        Ok(status @ (400 | 401 | 403)) => {
            Trial::Failed(format!("the bucket refuses the new access key ({status})"))
        }
        _ => Trial::Inconclusive,
    }
}

#[async_trait::async_trait]
impl HttpService for Rotation {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let Some(keys) = self.keys.as_ref().filter(|keys| keys.replacement().is_some()) else {
            return self.client.execute(request).await;
        };
        let sent = keys.attempt(|keys| self.send(request.clone(), keys), trial).await;
        sent.map_err(|reason| HttpError::new(HttpErrorKind::Unknown, std::io::Error::other(reason)))?
    }
}
