use super::*;
use bytes::Bytes;
use futures::{FutureExt, SinkExt, StreamExt};
use tokio::io::AsyncReadExt;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{self, protocol::Role};

/// Returns a masked frame of `length` zero bytes, with a mask of zeros.
fn frame(length: u8) -> Vec<u8> {
    let mut frame = vec![0x82, 0x80 | length, 0, 0, 0, 0];
    frame.resize(frame.len() + usize::from(length), 0);
    frame
}

#[tokio::test]
async fn no_more_is_read_than_allowed_until_the_limit_is_lifted() {
    let flow = Arc::new(Flow::default());
    let sent = [&b"GET /"[..], &frame(10), &frame(20)].concat();
    let mut socket = Watched::new(&sent[..], Arc::clone(&flow));
    let mut buffer = [0; 100];
    assert_eq!(socket.read(&mut buffer[..5]).await.unwrap(), 5);
    flow.begin_frames(1_000, 12);
    assert_eq!(socket.read(&mut buffer).await.unwrap(), 12);
    assert!(flow.is_exhausted());
    assert!(socket.read(&mut buffer).now_or_never().is_none());
    // Simulates a ping between the fragments.
    flow.controlled(0);
    assert_eq!(flow.unfinished_bytes(), 6);
    assert_eq!(socket.read(&mut buffer).await.unwrap(), 4);
    flow.framed();
    flow.lift();
    assert_eq!(socket.read(&mut buffer).await.unwrap(), 26);
}

#[tokio::test]
async fn large_messages_arrive_in_order_in_both_directions() {
    let (near, far) = tokio::io::duplex(100_000);
    let flow = Arc::new(Flow::default());
    flow.begin_frames(1 << 23, usize::MAX);
    let watched = Watched::new(near, Arc::clone(&flow));
    let mut server = WebSocketStream::from_raw_socket(watched, Role::Server, None).await;
    let mut client = WebSocketStream::from_raw_socket(far, Role::Client, None).await;
    let large = Bytes::from((0..3_000_000_u32).map(|number| number as u8).collect::<Vec<u8>>());
    let sent = [
        Bytes::from_static(b"first"),
        large.clone(),
        Bytes::from_static(b"last"),
    ];
    let binary = |frame: &Bytes| tungstenite::Message::Binary(frame.clone());

    let talking = async {
        for frame in &sent {
            client.send(binary(frame)).await.unwrap();
        }
        for frame in &sent {
            assert!(client.next().await.unwrap().unwrap() == binary(frame));
        }
    };
    let answering = async {
        for frame in &sent {
            assert!(server.next().await.unwrap().unwrap() == binary(frame));
        }
        server.send(binary(&sent[0])).await.unwrap();
        let mut output = Output::for_queue(1, large.len());
        output.binary(large.clone());
        flow.send(output);
        // This must not overtake the large frame.
        server.send(binary(&sent[2])).await.unwrap();
    };
    tokio::join!(talking, answering);
}
