//! The rules of AWS that SeaweedFS and MinIO do not enforce, against a mock on loopback that follows the S3
//! API reference.

use super::{Site, code, ended};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;
use tim_backup::{Jobs, Place, Status, list, verify};
use tim_config::{Backup, S3, S3Checksum};

const BACKUPS: &str = "backups";
const FILES: &str = "files";

type Parameters = BTreeMap<String, String>;

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Bytes>,
    denied: Vec<&'static str>,
    /// An object that a lifecycle rule has moved to an archive.
    archived: Option<String>,
    /// Whether Object Lock has a default retention.
    is_locked: bool,
    /// The next requests that need this permission get 503, this many times.
    outage: (&'static str, u32),
}

type Buckets = Arc<Mutex<BTreeMap<String, Bucket>>>;

fn error(status: StatusCode, code: &str, message: &str) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (status, body).into_response()
}

impl Bucket {
    fn respond(
        &mut self,
        (method, key): (&str, &str),
        query: &Parameters,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Response {
        let permission = match method {
            "GET" if key.is_empty() => "s3:ListBucket",
            "GET" | "HEAD" => "s3:GetObject",
            "DELETE" => "s3:DeleteObject",
            _ => "s3:PutObject",
        };
        if self.outage.0 == permission && self.outage.1 > 0 {
            self.outage.1 -= 1;
            return error(StatusCode::SERVICE_UNAVAILABLE, "SlowDown", "");
        }
        let is_absent = permission == "s3:GetObject" && !self.objects.contains_key(key);
        if self.denied.contains(&permission) || (is_absent && self.denied.contains(&"s3:ListBucket")) {
            return error(StatusCode::FORBIDDEN, "AccessDenied", "Access Denied");
        }
        let content = match permission {
            "s3:ListBucket" => Bytes::from(self.list(query)),
            "s3:GetObject" if is_absent => return error(StatusCode::NOT_FOUND, "NoSuchKey", ""),
            "s3:GetObject" if method == "GET" && self.archived.as_deref() == Some(key) => {
                return error(StatusCode::FORBIDDEN, "InvalidObjectState", "");
            }
            "s3:GetObject" => self.objects[key].clone(),
            "s3:DeleteObject" => {
                self.objects.remove(key);
                Bytes::new()
            }
            _ if self.is_locked && !headers.contains_key("x-amz-checksum-sha256") => {
                let message = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object \
                    Lock parameters";
                return error(StatusCode::BAD_REQUEST, "InvalidRequest", message);
            }
            _ => {
                self.objects.insert(key.to_owned(), body);
                Bytes::new()
            }
        };
        if headers.contains_key("range") {
            // The tests request only whole files.
            let range = format!("bytes 0-{}/{}", content.len() - 1, content.len());
            return (StatusCode::PARTIAL_CONTENT, [("content-range", range)], content).into_response();
        }
        ([("etag", "1")], content).into_response()
    }

    fn list(&self, query: &Parameters) -> String {
        let prefix = query.get("prefix").map_or("", String::as_str);
        let mut entries = BTreeSet::new();
        for (key, content) in &self.objects {
            let Some(rest) = key.strip_prefix(prefix) else {
                continue;
            };
            let size = content.len();
            entries.insert(match rest.split_once('/') {
                Some((name, _)) if query.contains_key("delimiter") => {
                    format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>")
                }
                _ => format!(
                    "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
                ),
            });
        }
        let entries: String = entries.into_iter().collect();
        format!("<ListBucketResult>{entries}</ListBucketResult>")
    }
}

async fn serve(
    State(buckets): State<Buckets>,
    Query(query): Query<Parameters>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let path = &uri.path()[1..];
    let (name, key) = path.split_once('/').unwrap_or((path, ""));
    let mut buckets = buckets.lock().unwrap();
    let bucket = buckets.entry(name.to_owned()).or_default();
    bucket.respond((method.as_str(), key), &query, &headers, body)
}

struct Aws {
    buckets: Buckets,
    endpoint: String,
    directory: TempDir,
}

impl Aws {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let aws = Self {
            buckets: Buckets::default(),
            endpoint: format!("http://{}", listener.local_addr().unwrap()),
            directory: TempDir::new().unwrap(),
        };
        std::fs::write(aws.directory.path().join("key"), "key").unwrap();
        let router = Router::new().fallback(serve).with_state(Arc::clone(&aws.buckets));
        tokio::spawn(async move { axum::serve(listener, router).await });
        aws
    }

    fn change(&self, bucket: &str, change: impl FnOnce(&mut Bucket)) {
        change(self.buckets.lock().unwrap().entry(bucket.to_owned()).or_default());
    }

    fn s3(&self, bucket: &str, prefix: &str) -> S3 {
        S3 {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            endpoint: self.endpoint.clone(),
            access_key_id_file: self.directory.path().join("key").into(),
            secret_access_key_file: self.directory.path().join("key").into(),
            ..S3::default()
        }
    }

    fn backups(&self, prefix: &str) -> Backup {
        Backup {
            s3: self.s3(BACKUPS, prefix),
            ..Backup::default()
        }
    }

    fn site(&self, id: &str) -> Site {
        let mut site = Site::new(id, 1);
        site.cluster.attachments.s3 = self.s3(FILES, id);
        site
    }
}

#[tokio::test]
async fn locked_bucket_needs_the_checksum_setting() {
    let aws = Aws::start().await;
    let source = aws.site("old");
    let mut config = aws.backups("monday");
    let store = source.fill(&[100]).await;
    aws.change(BACKUPS, |bucket| bucket.is_locked = true);
    let refused = source
        .back_up(&store, &Place::open(&config).unwrap())
        .await
        .unwrap_err();
    assert!(refused.observed().contains("--s3-checksum sha256"), "{refused}");
    config.s3.checksum = S3Checksum::Sha256;
    let place = Place::open(&config).unwrap();
    source.back_up(&store, &place).await.unwrap();
    verify(&place, Some(&store)).await.unwrap();
}

#[tokio::test]
async fn documented_permissions_suffice_and_a_missing_one_is_named() {
    let aws = Aws::start().await;
    let source = aws.site("old");
    let target = aws.site("new");
    let store = source.fill(&[100, 50]).await;
    let place = Place::open(&aws.backups("monday")).unwrap();
    // The second file is lost.
    aws.change(FILES, |bucket| drop(bucket.objects.pop_last()));
    for (name, permission) in [
        (BACKUPS, "s3:ListBucket"),
        (BACKUPS, "s3:PutObject"),
        (BACKUPS, "s3:GetObject"),
        (FILES, "s3:GetObject"),
        (FILES, "s3:ListBucket"),
    ] {
        aws.change(name, |bucket| bucket.denied = vec![permission]);
        let refused = source.back_up(&store, &place).await.unwrap_err();
        assert!(refused.observed().contains(permission), "{name}: {refused}");
        aws.change(name, |bucket| bucket.denied.clear());
    }
    aws.change(FILES, |bucket| {
        bucket.denied = vec!["s3:PutObject", "s3:DeleteObject"]
    });
    source.back_up(&store, &place).await.unwrap();

    aws.change(BACKUPS, |bucket| {
        bucket.denied = vec!["s3:PutObject", "s3:DeleteObject"]
    });
    // Release 0.3.0 did not ask for `s3:ListBucket`.
    aws.change(FILES, |bucket| {
        bucket.denied = vec!["s3:ListBucket", "s3:DeleteObject"]
    });
    target.restore(&place).await.unwrap().unwrap();
    target.check(&[Some(100), None]).await;
    let listed = list(&Place::open(&aws.backups("")).unwrap()).await.unwrap();
    assert!(
        matches!(&listed[..], [only] if only.place.to_string() == "s3://backups/monday" && only.problem.is_none()),
        "{listed:?}"
    );
}

#[tokio::test]
async fn backup_outlasts_the_retries_of_a_waiting_operator() {
    /// One more than the retries for a waiting client.
    const FAILURES: u32 = 4;
    let aws = Aws::start().await;
    let source = aws.site("old");
    let jobs = Jobs::new(source.cluster.clone(), source.fill(&[100]).await, aws.backups(""));
    aws.change(BACKUPS, |bucket| bucket.outage = ("s3:GetObject", FAILURES));
    assert_eq!(code(jobs.status("monday").await), "TIM-S152");
    aws.change(BACKUPS, |bucket| bucket.outage = ("s3:PutObject", FAILURES));
    aws.change(FILES, |bucket| bucket.outage = ("s3:GetObject", FAILURES));
    jobs.start("monday", "").await.unwrap();
    let status = ended(&jobs, "monday").await;
    assert!(matches!(status, Status::Complete(_)), "{status:?}");
}

#[tokio::test]
async fn marking_damage_needs_write_access_and_an_unreadable_object_is_replaced() {
    let aws = Aws::start().await;
    let source = aws.site("old");
    let store = source.fill(&[10_000]).await;
    let [monday, tuesday] = ["monday", "tuesday"].map(|name| {
        Place::open(&Backup {
            incremental: true,
            ..aws.backups(name)
        })
        .unwrap()
    });
    source.back_up(&store, &monday).await.unwrap();
    let mut damaged = None;
    aws.change(BACKUPS, |bucket| {
        let (key, content) = bucket
            .objects
            .iter_mut()
            .max_by_key(|(_, content)| content.len())
            .unwrap();
        *content = vec![0; content.len()].into();
        damaged = Some(key.clone());
    });
    for (denied, remedy) in [
        (vec!["s3:PutObject"], "write access"),
        (Vec::new(), "--skip-damaged"),
    ] {
        aws.change(BACKUPS, |bucket| bucket.denied = denied);
        let report = verify(&monday, None).await.unwrap_err();
        assert!(
            report.cause().code == "TIM-S154" && report.remedy().contains(remedy),
            "{report}"
        );
    }
    aws.change(BACKUPS, |bucket| bucket.archived = damaged);
    let manifest = source.back_up(&store, &tuesday).await.unwrap();
    assert_eq!(manifest.reuse.unwrap().damaged_objects, 1);
    verify(&tuesday, Some(&store)).await.unwrap();
}
