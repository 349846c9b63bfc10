//! A loopback collector that records OTLP requests of both protocols.

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use std::convert::Infallible;
use std::sync::Arc;
use tempfile::NamedTempFile;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// A certificate and its key, also as PEM files.
pub(crate) struct Identity {
    parameters: CertificateParams,
    key: KeyPair,
    der: CertificateDer<'static>,
    files: [NamedTempFile; 2],
}

impl Identity {
    /// Self-signed and marked as a CA, like the output of `openssl req -x509`.
    pub(crate) fn authority(name: &str, last_year: i32) -> Self {
        let mut parameters = CertificateParams::new([name.to_owned()]).unwrap();
        parameters
            .distinguished_name
            .push(rcgen::DnType::CommonName, "authority");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.not_after = rcgen::date_time_ymd(last_year, 12, 31);
        let key = KeyPair::generate().unwrap();
        let certificate = parameters.self_signed(&key).unwrap();
        Self::new(parameters, key, &certificate)
    }

    pub(crate) fn issue(&self, name: &str) -> Self {
        let parameters = CertificateParams::new([name.to_owned()]).unwrap();
        let key = KeyPair::generate().unwrap();
        let issuer = Issuer::from_params(&self.parameters, &self.key);
        let certificate = parameters.signed_by(&key, &issuer).unwrap();
        Self::new(parameters, key, &certificate)
    }

    fn new(parameters: CertificateParams, key: KeyPair, certificate: &rcgen::Certificate) -> Self {
        let files = [certificate.pem(), key.serialize_pem()].map(|pem| {
            let file = NamedTempFile::new().unwrap();
            std::fs::write(file.path(), pem).unwrap();
            file
        });
        Self {
            parameters,
            key,
            der: certificate.der().clone(),
            files,
        }
    }

    pub(crate) fn certificate_file(&self) -> &str {
        self.files[0].path().to_str().unwrap()
    }

    pub(crate) fn key_file(&self) -> &str {
        self.files[1].path().to_str().unwrap()
    }

    /// A server with this certificate. It requires a client certificate if `clients` names their issuer.
    pub(crate) fn acceptor(&self, clients: Option<&Self>) -> TlsAcceptor {
        let verifier = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |issuer| {
            let mut roots = RootCertStore::empty();
            roots.add(issuer.der.clone()).unwrap();
            WebPkiClientVerifier::builder(Arc::new(roots)).build().unwrap()
        });
        let key = PrivateKeyDer::Pkcs8(self.key.serialize_der().into());
        let mut config = ServerConfig::builder()
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![self.der.clone()], key)
            .unwrap();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        TlsAcceptor::from(Arc::new(config))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Received {
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

#[derive(Clone)]
pub(crate) struct Collector {
    pub(crate) url: String,
    received: Arc<Mutex<Vec<Received>>>,
}

impl Collector {
    pub(crate) async fn start(tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let collector = Self {
            url: format!("{scheme}://{}", listener.local_addr().unwrap()),
            received: Arc::default(),
        };
        let shared = collector.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let collector = shared.clone();
                let tls = tls.clone();
                tokio::spawn(async move {
                    match tls {
                        None => collector.serve(stream).await,
                        Some(tls) => {
                            if let Ok(stream) = tls.accept(stream).await {
                                collector.serve(stream).await;
                            }
                        }
                    }
                });
            }
        });
        collector
    }

    /// The first request to each path, sorted by path.
    pub(crate) fn requests(&self) -> Vec<Received> {
        let mut requests = self.received.lock().clone();
        requests.sort_by(|left, right| left.path.cmp(&right.path));
        requests.dedup_by(|left, right| left.path == right.path);
        requests
    }

    pub(crate) fn paths(&self) -> Vec<String> {
        self.requests().into_iter().map(|request| request.path).collect()
    }

    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let received = Arc::clone(&self.received);
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.unwrap().to_bytes();
                let content_type = head.headers["content-type"].clone();
                // An empty response message: five bytes of framing in gRPC, nothing in HTTP.
                let length = if content_type == "application/grpc" { 5 } else { 0 };
                received.lock().push(Received {
                    path: head.uri.path().to_owned(),
                    headers: head.headers,
                    body,
                });
                let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
                let body = Full::new(Bytes::from(vec![0; length]))
                    .with_trailers(std::future::ready(Some(Ok::<_, Infallible>(trailers))));
                Response::builder()
                    .header("content-type", content_type)
                    .body(body)
            }
        });
        let server = auto::Builder::new(TokioExecutor::new());
        let _ = server.serve_connection(TokioIo::new(stream), service).await;
    }
}
