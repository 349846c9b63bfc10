//! A test that survives a fault also passes if the fault never happens, so each fault is checked here.

use std::io::Read as _;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::{Instant, timeout};

use super::{ANY_PORT, Link, Mode, Proxy};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the client's and the server's end.
fn connect(link: &Link) -> [DuplexStream; 2] {
    let (client, near) = duplex(64);
    let (far, server) = duplex(64);
    tokio::spawn(link.forward(near, async { Ok(far) }));
    [client, server]
}

/// Returns the text that arrives within a second, and a full stop for the end of the stream.
async fn received(end: &mut DuplexStream) -> String {
    let mut bytes = Vec::new();
    if timeout(SECOND, end.read_to_end(&mut bytes)).await.is_ok() {
        bytes.push(b'.');
    }
    String::from_utf8(bytes).unwrap()
}

/// Sends a request and a response, and returns what arrives of them.
async fn exchange([client, server]: &mut [DuplexStream; 2]) -> String {
    let _ = client.write_all(b"ping").await;
    let request = received(server).await;
    let _ = server.write_all(b"pong").await;
    format!("{request}/{}", received(client).await)
}

#[tokio::test(start_paused = true)]
async fn each_fault_affects_open_and_new_connections_as_documented() {
    type Fault = fn(&Link);
    // An open connection, a new one, and the first again after the mode is set to open.
    let cases: [(Fault, [&str; 3]); 11] = [
        (|link| link.set(Mode::Down), ["./.", "./.", "./."]),
        (|link| link.set(Mode::Stalled), ["/", "/", "pingping/pongpong"]),
        (|link| link.set(Mode::Deaf), ["ping/", "./.", "./."]),
        (Link::cut, ["./.", "ping/pong", "./."]),
        (Link::silence, ["/", "ping/pong", "/"]),
        (Link::freeze, ["/", "ping/pong", "/"]),
        (|link| link.block(Some("ng")), ["/pong", "/pong", "/pong"]),
        (|link| link.limit(2), ["ping/pong", "pi./po.", "ping/pong"]),
        (|link| link.cut_every(6), ["ping/pong", "ping./.", "./."]),
        (|link| drop(link.fail_after(Some(1))), ["ping./.", "./.", "./."]),
        (|link| drop(link.fail_after(Some(2))), ["ping/pong", "./.", "./."]),
    ];
    for (index, (fault, expected)) in cases.into_iter().enumerate() {
        let link = Link::default();
        let mut ends = connect(&link);
        fault(&link);
        let open = exchange(&mut ends).await;
        let new = exchange(&mut connect(&link)).await;
        link.set(Mode::OPEN);
        assert_eq!([open, new, exchange(&mut ends).await], expected, "case {index}");
    }
}

#[tokio::test(start_paused = true)]
async fn server_misses_the_end_of_a_silent_or_stalled_connection() {
    let faults: [fn(&Link); 2] = [Link::silence, |link| link.set(Mode::Stalled)];
    for fault in faults {
        let link = Link::default();
        let [client, mut server] = connect(&link);
        assert_eq!(link.open(), 1);
        fault(&link);
        drop(client);
        assert_eq!(received(&mut server).await, "");
        assert_eq!(link.open(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn round_trips_are_delayed_and_counted() {
    let link = Link::mobile();
    link.set(Mode::Open(SECOND));
    let [mut client, mut server] = connect(&link);
    let start = Instant::now();
    for _ in 0..3 {
        client.write_u8(0).await.unwrap();
        server.read_u8().await.unwrap();
        server.write_u8(0).await.unwrap();
        client.read_u8().await.unwrap();
    }
    assert_eq!((link.round_trips(), start.elapsed()), (3, 6 * SECOND));
}

#[tokio::test]
async fn proxy_with_its_own_thread_forwards_and_cuts_while_the_test_blocks() {
    let target = std::net::TcpListener::bind(ANY_PORT).unwrap();
    let proxy = Proxy::start(target.local_addr().unwrap().port()).unwrap();
    let mut client = std::net::TcpStream::connect(("127.0.0.1", proxy.port())).unwrap();
    let _server = target.accept().unwrap();
    proxy.cut();
    assert_eq!((proxy.accepted(), proxy.open()), (1, 0));
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
}
