//! A byte-level WebSocket connection, for malformed and partial frames.

use super::WAIT_TIMEOUT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub struct Socket {
    stream: TcpStream,
}

impl Socket {
    /// Connects and upgrades.
    pub async fn upgraded(port: u16) -> Self {
        Self::upgraded_with(port, b"").await
    }

    /// As [`Self::upgraded`], and sends `frames` together with the upgrade request.
    pub async fn upgraded_with(port: u16, frames: &[u8]) -> Self {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        // The origin differs from the host, as it may for webtim.
        let request = "GET /tim HTTP/1.1\r\nHost: a\r\nOrigin: https://b\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                       Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
        stream
            .write_all(&[request.as_bytes(), frames].concat())
            .await
            .unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        assert!(
            head.starts_with(b"HTTP/1.1 101"),
            "{}",
            String::from_utf8_lossy(&head)
        );
        Self { stream }
    }

    /// Opens a TCP connection without upgrading it.
    pub async fn plain(port: u16) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        Self { stream }
    }

    pub async fn send(&mut self, bytes: &[u8]) {
        // Some tests expect the server to have closed.
        let _ = self.stream.write_all(bytes).await;
    }

    /// Sends a binary message, masked with zeros.
    pub async fn send_message(&mut self, payload: &[u8]) {
        self.send(&message(payload)).await;
    }

    /// Returns the first byte and the payload of the next WebSocket frame. Asserts that its length has the
    /// shortest encoding, which browsers require.
    pub async fn frame(&mut self) -> (u8, Vec<u8>) {
        let frame = async {
            let first = self.stream.read_u8().await.unwrap();
            let (shortest, length) = match self.stream.read_u8().await.unwrap() {
                126 => (126, u64::from(self.stream.read_u16().await.unwrap())),
                127 => (1 << 16, self.stream.read_u64().await.unwrap()),
                length => (0, u64::from(length)),
            };
            assert!(length >= shortest, "{length} bytes in a longer form");
            let mut payload = vec![0; usize::try_from(length).unwrap()];
            self.stream.read_exact(&mut payload).await.unwrap();
            (first, payload)
        };
        tokio::time::timeout(WAIT_TIMEOUT, frame)
            .await
            .expect("a frame in time")
    }

    /// Reads until the connection ends.
    pub async fn rest(&mut self) -> Vec<u8> {
        let mut all = Vec::new();
        tokio::time::timeout(WAIT_TIMEOUT, async {
            let mut part = [0; 4_096];
            // A reset ends it as well.
            while let Ok(length @ 1..) = self.stream.read(&mut part).await {
                all.extend_from_slice(&part[..length]);
            }
        })
        .await
        .expect("the end in time");
        all
    }
}

/// Encodes a client's binary message, masked with zeros.
pub fn message(payload: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0x82];
    match u16::try_from(payload.len()) {
        Ok(length @ 0..126) => bytes.push(0x80 | u8::try_from(length).unwrap()),
        Ok(length) => {
            bytes.push(0x80 | 126);
            bytes.extend_from_slice(&length.to_be_bytes());
        }
        Err(_) => {
            bytes.push(0x80 | 127);
            bytes.extend_from_slice(&(payload.len() as u64).to_be_bytes());
        }
    }
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(payload);
    bytes
}
