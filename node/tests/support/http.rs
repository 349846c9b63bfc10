//! A minimal HTTP client.

use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use std::collections::BTreeMap;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::TcpStream;

/// Returns the status and the body.
pub async fn get(port: u16, path: &str) -> io::Result<(u16, String)> {
    let (code, body) = request(port, "GET", path, &[]).await?;
    Ok((code, String::from_utf8_lossy(&body).into_owned()))
}

pub async fn request(port: u16, method: &str, path: &str, body: &[u8]) -> io::Result<(u16, Vec<u8>)> {
    request_with(port, (method, path), &[], body).await
}

/// As [`request`], with further headers.
pub async fn request_with(
    port: u16,
    (method, path): (&str, &str),
    headers: &[(&str, &str)],
    body: &[u8],
) -> io::Result<(u16, Vec<u8>)> {
    let answer = send(port, method, path, headers, body).await?;
    Ok((answer.code, answer.body))
}

/// A response. Header names are lower case.
#[derive(Debug)]
pub struct Answer {
    pub code: u16,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

/// Sends a request without a body, and returns the whole response.
pub async fn exchange(port: u16, method: &str, path: &str, headers: &[(&str, &str)]) -> io::Result<Answer> {
    send(port, method, path, headers, &[]).await
}

/// Sends a request, and returns the whole response.
pub async fn send(
    port: u16,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> io::Result<Answer> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.set_nodelay(true)?;
    send_on(stream, (method, path), headers, body)
        .await
        .map_err(io::Error::other)
}

/// Sends one request on an open connection.
pub async fn send_on(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    (method, path): (&str, &str),
    headers: &[(&str, &str)],
    body: &[u8],
) -> anyhow::Result<Answer> {
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in [("Host", "127.0.0.1"), ("Connection", "close")]
        .iter()
        .chain(headers)
    {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(Bytes::copy_from_slice(body)))?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let response = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        anyhow::Ok((head, body.collect().await?.to_bytes().to_vec()))
    };
    let (response, rest) = tokio::join!(response, connection.without_shutdown());
    let (head, mut body) = response?;
    // hyper would hide a body that must not be there, as after HEAD or status 304.
    if let Ok(rest) = rest {
        body.extend(rest.read_buf);
        let _ = rest.io.into_inner().read_to_end(&mut body).await;
    }
    let headers = head
        .headers
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()));
    Ok(Answer {
        code: head.status.as_u16(),
        headers: headers.collect(),
        body,
    })
}
