//! Every request goes to a loopback server that the test started. Clients get their variables from the test,
//! never from the process's environment.

use super::{Retries, client_over, client_with, credentials};
use crate::{Backend, Blobs, Error, download};
use futures::TryStreamExt as _;
use object_store::ObjectStoreExt as _;
use object_store::aws::AmazonS3;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use object_store::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;
use tim_config::{S3, S3Credentials};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::time::Instant;

/// Responds to one request per connection.
struct Mock {
    url: String,
    /// The heads of the requests, in lower case.
    requests: Arc<Mutex<Vec<String>>>,
    directory: TempDir,
}

impl Mock {
    async fn start(mut respond: impl FnMut(&str) -> String + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            requests: Arc::default(),
            directory: tempfile::tempdir().unwrap(),
        };
        let requests = Arc::clone(&mock.requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                let head = head.to_lowercase();
                let length = header(&head, "content-length").map_or(0, |text| text.parse().unwrap());
                stream.read_exact(&mut vec![0; length]).await.unwrap();
                let response = respond(&head);
                requests.lock().unwrap().push(head);
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        mock
    }

    /// Writes a file whose content is its name.
    fn file(&self, name: &str) -> std::path::PathBuf {
        let path = self.directory.path().join(name);
        std::fs::write(&path, name).unwrap();
        path
    }

    fn config(&self) -> S3 {
        S3 {
            bucket: "chat".to_owned(),
            endpoint: self.url.clone(),
            access_key_id_file: self.file("static-id").into(),
            secret_access_key_file: self.file("secret").into(),
            ..S3::default()
        }
    }

    fn client(&self) -> AmazonS3 {
        client_with(&self.config(), Retries::Brief, &|_| None).unwrap()
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn response(status: u16, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {length}\r\n\r\n{body}"
    )
}

fn lookup<'a>(pairs: &'a [(&str, String)]) -> impl Fn(&str) -> Option<String> + 'a {
    move |name: &str| {
        pairs
            .iter()
            .find(|(key, _)| *key == name)
            .map(|(_, value)| value.clone())
    }
}

async fn put(client: &AmazonS3) {
    client.put(&Path::from("file"), "text".into()).await.unwrap();
}

#[tokio::test]
async fn virtual_hosted_request_goes_through_the_proxy_with_the_current_session_token() {
    let proxy = Mock::start(|_| response(200, "")).await;
    let config = S3 {
        endpoint: "http://s3.test/".to_owned(),
        virtual_hosted_style: true,
        session_token_file: proxy.file("first").into(),
        ..proxy.config()
    };
    let client = client_with(
        &config,
        Retries::Brief,
        &lookup(&[("HTTP_PROXY", proxy.url.clone())]),
    )
    .unwrap();
    put(&client).await;
    std::fs::write(&config.session_token_file, "second\n").unwrap();
    put(&client).await;
    let requests = proxy.requests();
    assert!(
        requests[0].starts_with("put http://chat.s3.test/file "),
        "{requests:?}"
    );
    let tokens: Vec<_> = requests
        .iter()
        .map(|head| header(head, "x-amz-security-token"))
        .collect();
    assert_eq!(tokens, [Some("first"), Some("second")]);

    let client = client_with(
        &config,
        Retries::Brief,
        &lookup(&[("HTTP_PROXY", "ftp://proxy".to_owned())]),
    )
    .unwrap();
    let error = client.put(&Path::from("file"), "text".into()).await.unwrap_err();
    assert!(error.to_string().contains("HTTP_PROXY must be"), "{error}");
}

/// Acts as STS, the container agent, the instance metadata service and the bucket.
fn platform(head: &str) -> String {
    let json = |id: &str| {
        format!(
            r#"{{"AccessKeyId":"{id}","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}}"#
        )
    };
    let body = match head.split([' ', '?']).nth(1).unwrap() {
        "/sts" if head.contains("webidentitytoken=jwt") => "<AssumeRoleWithWebIdentityResponse>\
            <AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>web-id</AccessKeyId>\
            <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
            <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult>\
            </AssumeRoleWithWebIdentityResponse>"
            .to_owned(),
        "/agent" if header(head, "authorization") == Some("jwt") => json("container-id"),
        "/latest/api/token" => "session".to_owned(),
        "/latest/meta-data/iam/security-credentials/" => "role".to_owned(),
        "/latest/meta-data/iam/security-credentials/role" => json("instance-id"),
        "/chat/file" => String::new(),
        _ => return response(403, ""),
    };
    response(200, &body)
}

#[tokio::test]
async fn only_the_configured_source_of_credentials_is_used() {
    let mock = Mock::start(platform).await;
    let url = &mock.url;
    let token = mock.file("jwt").display().to_string();
    let variables = [
        ("AWS_ACCESS_KEY_ID", "ignored".to_owned()),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/chat".to_owned()),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.clone()),
        ("AWS_ENDPOINT_URL_STS", format!("{url}/sts")),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{url}/agent")),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", format!("{url}/")),
    ];
    let variables = lookup(&variables);
    for (source, id, setting_count) in [
        (S3Credentials::Static, "static-id", 0),
        (S3Credentials::WebIdentity, "web-id", 3),
        (S3Credentials::Container, "container-id", 2),
        (S3Credentials::Instance, "instance-id", 1),
    ] {
        // Checked before any request, because a missing setting would select one of AWS's own addresses.
        let settings = credentials::settings(source, &variables).unwrap();
        assert_eq!(settings.len(), setting_count);
        assert!(settings.is_empty() || settings.iter().any(|(_, value)| value.starts_with(url)));

        let config = S3 {
            credentials: source,
            ..mock.config()
        };
        put(&client_with(&config, Retries::Brief, &variables).unwrap()).await;
        let request = mock.requests().pop().unwrap();
        assert!(request.contains(&format!("credential={id}/")), "{request}");
        let token = (source != S3Credentials::Static).then_some("t");
        assert_eq!(header(&request, "x-amz-security-token"), token);
    }
}

#[test]
fn incomplete_variables_are_an_error_instead_of_a_fallback() {
    for (source, set, missing) in [
        (
            S3Credentials::WebIdentity,
            "AWS_ROLE_ARN",
            "AWS_WEB_IDENTITY_TOKEN_FILE",
        ),
        (
            S3Credentials::WebIdentity,
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            "AWS_ROLE_ARN",
        ),
        (
            S3Credentials::Container,
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        ),
    ] {
        let variables = [(set, "a".to_owned()), (missing, String::new())];
        let error = credentials::settings(source, &lookup(&variables)).unwrap_err();
        assert!(error.to_string().contains(missing), "{error}");
    }
}

const OBJECT: &str = "abcdefghijkl";

/// Responds with the head for the requested range of [`OBJECT`], but at most `count` bytes of it.
fn broken(head: &str, count: usize, version: usize) -> String {
    let range = header(head, "range").unwrap().strip_prefix("bytes=").unwrap();
    let rest = &OBJECT[range.split_once('-').unwrap().0.parse::<usize>().unwrap()..];
    format!(
        "HTTP/1.1 206 X\r\nconnection: close\r\netag: \"{version}\"\r\ncontent-length: {}\r\n\
         content-range: bytes {range}/{}\r\n\r\n{}",
        rest.len(),
        OBJECT.len(),
        &rest[..count.min(rest.len())]
    )
}

async fn fetch(mock: &Mock) -> object_store::Result<Vec<u8>> {
    let body = download(&mock.client(), Path::from("file"), Some(1..12)).await?;
    Ok(body.try_collect::<Vec<_>>().await?.concat())
}

#[tokio::test]
async fn download_resumes_for_as_long_as_it_makes_progress() {
    // Six requests, of which `object_store` alone would make four.
    let slow = Mock::start(|head| broken(head, 2, 1)).await;
    assert_eq!(fetch(&slow).await.unwrap(), OBJECT.as_bytes()[1..]);

    let mut count = 2;
    let stuck = Mock::start(move |head| broken(head, std::mem::take(&mut count), 1)).await;
    fetch(&stuck).await.unwrap_err();
    assert_eq!(stuck.requests().len(), 8);

    let mut version = 0;
    let replaced = Mock::start(move |head| {
        version += 1;
        broken(head, 2, version)
    });
    let error = fetch(&replaced.await).await.unwrap_err();
    assert!(error.to_string().contains("was replaced"), "{error}");
}

#[tokio::test]
async fn probe_needs_to_read_what_it_wrote() {
    for (status, body) in [(200, crate::PROBE_CONTENT), (200, "other"), (403, "")] {
        let mock = Mock::start(move |head| {
            if head.starts_with("get") {
                response(status, body)
            } else {
                response(200, "")
            }
        })
        .await;
        let blobs = Blobs {
            backend: Backend::S3(mock.client()),
            prefix: Path::default(),
        };
        match (blobs.probe("probe").await, body) {
            (Ok(()), crate::PROBE_CONTENT) | (Err(Error::Damaged), "other") | (Err(Error::Store(_)), "") => {}
            unexpected => panic!("{unexpected:?}"),
        }
        assert!(mock.requests().pop().unwrap().starts_with("delete /chat/probe "));
    }
}

#[tokio::test]
async fn absent_file_that_is_denied_is_noticed() {
    for (status, is_reported) in [(404, true), (403, false)] {
        let mock = Mock::start(move |_| response(status, "")).await;
        let blobs = Blobs {
            backend: Backend::S3(mock.client()),
            prefix: Path::default(),
        };
        assert_eq!(blobs.reports_absence("probe").await.unwrap(), is_reported);
        assert!(mock.requests()[0].starts_with("get /chat/probe.absent "));
    }
}

/// A bucket without sockets. Until `end`, it breaks the connection of a deletion and responds to the rest
/// with 503.
#[derive(Debug)]
struct Outage {
    end: Instant,
}

#[async_trait::async_trait]
impl HttpService for Outage {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut response = HttpResponse::new(String::new().into());
        response.headers_mut().insert("etag", "1".parse().unwrap());
        if Instant::now() < self.end {
            if request.method().as_str() == "DELETE" {
                let reset = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
                return Err(HttpError::new(HttpErrorKind::Interrupted, reset));
            }
            *response.status_mut() = 503_u16.try_into().unwrap();
        }
        Ok(response)
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_background_transfer_outlasts_an_outage_of_minutes() {
    let mock = Mock::start(|_| String::new()).await;
    let path = Path::from("file");
    for (retries, succeeds) in [(Retries::Brief, false), (Retries::Persistent, true)] {
        let client = || {
            let end = Instant::now() + Duration::from_secs(200);
            client_over(Outage { end }, &mock.config(), retries, &|_| None).unwrap()
        };
        let started = Instant::now();
        assert_eq!(client().put(&path, "text".into()).await.is_ok(), succeeds);
        assert_eq!(client().delete(&path).await.is_ok(), succeeds);
        assert!(succeeds || started.elapsed() < Duration::from_secs(2));
    }
}

#[tokio::test]
async fn closed_port_is_the_cause_in_the_report() {
    // Bound, so that nothing else can listen on it.
    let mock = Mock::start(|_| String::new()).await;
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let config = S3 {
        endpoint: format!("http://{}", socket.local_addr().unwrap()),
        ..mock.config()
    };
    let client = client_with(&config, Retries::Brief, &|_| None).unwrap();
    let error = Error::from(client.get(&Path::from("file")).await.unwrap_err());
    let text = tim_catalogue::chain(&error);
    assert!(text.contains("Connection refused"), "{text}");
}

#[tokio::test]
async fn later_clients_keep_the_access_key_until_the_bucket_accepts_another() {
    use tim_config::reloaded::Input as _;
    let mock = Mock::start(|head| response(if head.contains("=wrong/") { 403 } else { 200 }, "")).await;
    let config = mock.config();
    let keys = crate::static_keys(&config).unwrap();
    for (file, used, is_refused) in [
        ("wrong", "static-id", true),
        ("", "static-id", true),
        ("next", "next", false),
    ] {
        std::fs::write(&config.access_key_id_file, file).unwrap();
        put(&client_with(&config, Retries::Brief, &|_| None).unwrap()).await;
        let last = mock.requests().pop().unwrap();
        assert!(last.contains(&format!("credential={used}/")), "{last}");
        assert_eq!(keys.poll().is_some(), is_refused, "{file}");
    }
}
