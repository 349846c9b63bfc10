//! Copies the bytes of one connection, as far as its link allows.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::{Direction, Link, Mode};

type Boxed<T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send>>;
type Reader = Box<dyn AsyncRead + Send + Unpin>;
type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// The number of chunks that can wait in each direction, and their size in bytes.
const BUFFER: (usize, usize) = (1_024, 64 << 10);
const MOBILE_BUFFER: (usize, usize) = (64, 16 << 10);

impl Link {
    /// Carries a connection to its end. It counts as open before `server` is polled, so no fault misses one
    /// that is connecting.
    pub fn forward<S: AsyncRead + AsyncWrite + Send + 'static>(
        &self,
        client: impl AsyncRead + AsyncWrite + Send + 'static,
        server: impl Future<Output = io::Result<S>> + Send + 'static,
    ) -> Boxed<()> {
        self.forward_halves(halves(client), Box::pin(async move { server.await.map(halves) }))
    }

    fn forward_halves(&self, client: (Reader, Writer), server: Boxed<(Reader, Writer)>) -> Boxed<()> {
        let connection = self.update(|state| state.admit()).map(|number| Connection {
            number,
            link: self.clone(),
            limit: self.state.borrow().limit.unwrap_or(u64::MAX),
            requested: AtomicU32::new(0),
        });
        Box::pin(async move {
            let connection = connection.ok_or(io::ErrorKind::ConnectionRefused)?;
            tokio::select! {
                biased;
                () = connection.link.until(|state| connection.number <= state.cut) => Ok(()),
                result = connection.run(client, server) => result,
            }
        })
    }
}

fn halves(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> (Reader, Writer) {
    let (reader, writer) = tokio::io::split(stream);
    (Box::new(reader), Box::new(writer))
}

struct Chunk {
    /// Empty at the end of the stream, which is stalled and delayed as data is.
    bytes: Vec<u8>,
    sent: Instant,
    round_trip: u32,
}

struct Connection {
    number: usize,
    link: Link,
    limit: u64,
    /// The latest round trip whose request has arrived.
    requested: AtomicU32,
}

impl Connection {
    async fn run(&self, client: (Reader, Writer), server: Boxed<(Reader, Writer)>) -> io::Result<()> {
        let (mut from_client, mut to_client) = client;
        let (mut from_server, mut to_server) = server.await?;
        self.link.update(|state| state.round_trips = 0);
        let both = async {
            let requests = self.copy(Direction::Request, &mut from_client, &mut to_server);
            let responses = self.copy(Direction::Response, &mut from_server, &mut to_client);
            if self.link.is_mobile {
                tokio::select! {
                    biased;
                    () = requests => {}
                    () = responses => {}
                }
            } else {
                tokio::join!(requests, responses);
            }
        };
        tokio::select! {
            biased;
            () = self.link.until(|state| self.number <= state.frozen) => std::future::pending().await,
            () = both => Ok(()),
        }
    }

    async fn copy(&self, direction: Direction, from: &mut Reader, to: &mut Writer) {
        let (chunks, chunk_bytes) = if self.link.is_mobile {
            MOBILE_BUFFER
        } else {
            BUFFER
        };
        let (sender, mut queue) = mpsc::channel(chunks);
        let read = async move {
            let mut from = from.take(self.limit);
            let mut buffer = vec![0; chunk_bytes];
            while let Ok(length @ 1..) = from.read(&mut buffer).await {
                if sender
                    .send(self.chunk(direction, &buffer[..length]))
                    .await
                    .is_err()
                {
                    break;
                }
            }
            if direction == Direction::Request {
                self.link
                    .update(|state| state.held_by_client.remove(&self.number));
            }
            if !self.link.is_mobile {
                let _ = sender.send(self.chunk(direction, &[])).await;
            }
        };
        let write = async move {
            while let Some(chunk) = queue.recv().await {
                if self.deliver(direction, chunk, to).await.is_err() && !self.link.is_mobile {
                    break;
                }
            }
            if !self.link.is_mobile && self.number > self.link.state.borrow().silenced {
                let _ = to.shutdown().await;
            }
        };
        tokio::join!(read, write);
    }

    fn chunk(&self, direction: Direction, bytes: &[u8]) -> Chunk {
        let round_trip = match direction {
            Direction::Request => self.link.round_trips() + 1,
            Direction::Response => self.requested.load(Relaxed),
        };
        Chunk {
            bytes: bytes.to_vec(),
            sent: Instant::now(),
            round_trip,
        }
    }

    async fn deliver(&self, direction: Direction, chunk: Chunk, to: &mut Writer) -> io::Result<()> {
        let Chunk {
            mut bytes,
            sent,
            round_trip,
        } = chunk;
        let link = &self.link;
        link.until_flowing().await;
        // On virtual time, even a sleep of zero can wait for the clock's next step.
        if let Mode::Open(latency) = link.mode()
            && !latency.is_zero()
        {
            sleep_until(sent + latency).await;
        }
        if bytes.is_empty() || !link.update(|state| state.carries(self.number, direction, &bytes)) {
            return Ok(());
        }
        if let Some(inspect) = &link.inspector {
            inspect(direction, &mut bytes);
        }
        if direction == Direction::Request {
            self.requested.fetch_max(round_trip, Relaxed);
        } else {
            link.update(|state| state.round_trips = state.round_trips.max(round_trip));
        }
        let written = to.write_all(&bytes).await;
        if direction == Direction::Request {
            link.update(|state| state.pass_point(bytes.len() as u64));
        }
        written?;
        to.flush().await
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.link.state.send_modify(|state| {
            state.running.remove(&self.number);
            state.held_by_client.remove(&self.number);
        });
    }
}
