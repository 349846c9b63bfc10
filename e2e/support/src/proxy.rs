//! The TCP proxy of the tests. A [`Link`] carries connections and injects faults, and a [`Proxy`] gives it a
//! port.

mod connection;
mod link;
#[cfg(test)]
mod tests;

use std::io;
use std::net::ToSocketAddrs;
use std::sync::{Arc, Mutex, PoisonError, mpsc};

use anyhow::Result;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

pub use link::{Direction, Link, Mode};

/// A port of 127.0.0.1 that the kernel picks.
pub const ANY_PORT: (&str, u16) = ("127.0.0.1", 0);

/// Forwards connections to ports of 127.0.0.1, and dereferences to their [`Link`]. Dropping it closes them.
pub struct Proxy {
    listener: Listener,
    link: Link,
    targets: Arc<Targets>,
    own_runtime: Option<(Handle, std::thread::JoinHandle<()>)>,
}

impl Proxy {
    /// Runs on a thread of its own and on real time, so it also forwards while the test blocks.
    pub fn start(target: u16) -> Result<Self> {
        Self::listen(("127.0.0.1", crate::free_port()?), target)
    }

    /// As [`Self::start`], on a given address.
    pub fn listen(address: impl ToSocketAddrs, target: u16) -> Result<Self> {
        let socket = std::net::TcpListener::bind(address)?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let _context = handle.enter();
        let (mut proxy, task) = Self::on_socket(socket, Link::default(), vec![target])?;
        let thread = std::thread::spawn(move || drop(runtime.block_on(task)));
        proxy.own_runtime = Some((handle.clone(), thread));
        Ok(proxy)
    }

    /// Runs on the caller's runtime and its clock, which is virtual in a scenario.
    pub fn spawn(address: impl ToSocketAddrs, link: Link, targets: Vec<u16>) -> Result<Self> {
        Ok(Self::on_socket(std::net::TcpListener::bind(address)?, link, targets)?.0)
    }

    fn on_socket(
        socket: std::net::TcpListener,
        link: Link,
        ports: Vec<u16>,
    ) -> Result<(Self, JoinHandle<()>)> {
        let targets = Targets::new(ports);
        let (listener, task) = Listener::on_socket(socket, {
            let link = link.clone();
            let targets = Arc::clone(&targets);
            move |client| link.forward(client, Arc::clone(&targets).connect())
        })?;
        let proxy = Self {
            listener,
            link,
            targets,
            own_runtime: None,
        };
        Ok((proxy, task))
    }

    #[must_use]
    pub fn port(&self) -> u16 {
        self.listener.port
    }

    /// Sends new connections to another port.
    pub fn switch_to(&self, target: u16) {
        *self.targets.0.lock().unwrap_or_else(PoisonError::into_inner) = vec![target];
    }

    /// As [`Link::cut`]. A proxy with its own thread has closed the sockets when this returns.
    pub fn cut(&self) {
        self.link.cut();
        if let Some((runtime, _)) = &self.own_runtime {
            let (sender, closed) = mpsc::channel();
            let link = self.link.clone();
            runtime.spawn(async move {
                link.until(link::State::has_closed_cut_connections).await;
                sender.send(())
            });
            let _ = closed.recv();
        }
    }
}

impl std::ops::Deref for Proxy {
    type Target = Link;

    fn deref(&self) -> &Link {
        &self.link
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Some((_, thread)) = self.own_runtime.take() {
            self.listener.task.abort();
            let _ = thread.join();
        }
    }
}

/// Ports of 127.0.0.1 that take turns, as behind a load balancer.
pub struct Targets(Mutex<Vec<u16>>);

impl Targets {
    #[must_use]
    pub fn new(ports: Vec<u16>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(ports)))
    }

    /// Connects to the next port that accepts.
    pub async fn connect(self: Arc<Self>) -> io::Result<TcpStream> {
        let ports = {
            let mut ports = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            ports.rotate_left(1);
            ports.clone()
        };
        for port in ports {
            if let Ok(server) = connect("127.0.0.1", port).await {
                return Ok(server);
            }
        }
        Err(io::ErrorKind::ConnectionRefused.into())
    }
}

/// Connects without Nagle's algorithm, whose delays follow real time.
pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let server = TcpStream::connect((host, port)).await?;
    server.set_nodelay(true)?;
    Ok(server)
}

/// Forwards each connection to a stream from `open`, until the caller's runtime ends. Returns the port.
pub fn tunnel<F, S>(
    address: impl ToSocketAddrs,
    link: Link,
    open: impl Fn() -> F + Send + 'static,
) -> Result<u16>
where
    F: Future<Output = io::Result<S>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    let listener = Listener::spawn(address, move |client| link.forward(client, open()))?;
    Ok(std::mem::ManuallyDrop::new(listener).port)
}

/// Runs a task for each connection, on the caller's runtime. Dropping it ends them.
pub struct Listener {
    port: u16,
    task: AbortHandle,
}

impl Listener {
    pub fn spawn<F>(
        address: impl ToSocketAddrs,
        serve: impl Fn(TcpStream) -> F + Send + 'static,
    ) -> Result<Self>
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        Ok(Self::on_socket(std::net::TcpListener::bind(address)?, serve)?.0)
    }

    fn on_socket<F>(
        socket: std::net::TcpListener,
        serve: impl Fn(TcpStream) -> F + Send + 'static,
    ) -> Result<(Self, JoinHandle<()>)>
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let port = socket.local_addr()?.port();
        socket.set_nonblocking(true)?;
        let socket = TcpListener::from_std(socket)?;
        let accepting = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                if let Ok((client, _)) = socket.accept().await {
                    let _ = client.set_nodelay(true);
                    connections.spawn(serve(client));
                }
                while connections.try_join_next().is_some() {}
            }
        });
        let task = accepting.abort_handle();
        Ok((Self { port, task }, accepting))
    }

    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}
