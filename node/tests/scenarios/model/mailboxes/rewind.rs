//! Readers of a mailbox whose database goes back in time.

use super::action::{Connection, Data, Key, Op, Position, Proof, Token, Topology};
use super::driver::{Driver, call, decode};
use super::subject::{ACCOUNT, Subject};
use crate::support::mailboxes::code;
use crate::support::raw::Raw;
use crate::support::rewind::{Snapshot, await_repaired};
use bytes::Bytes;
use std::ops::Range;
use std::time::Duration;
use tim_wire::Encoding;
use tim_wire::extension::TimResponse;

/// Sends a request of the owner of mailbox 0, which must succeed.
async fn run(driver: &mut Driver, connection: Connection, op: Op, position: Option<Bytes>) -> TimResponse {
    let request = driver.request((connection, 0), (Key::Owner, Proof::Valid), op, position);
    let response = Box::pin(call(driver.raw(connection), request)).await;
    assert_eq!(code(&response), 0, "{op:?}: {response:?}");
    response
}

async fn put(driver: &mut Driver, numbers: Range<u16>) {
    for number in numbers {
        Box::pin(run(driver, 0, Op::Put(Data(number, 2), None), None)).await;
    }
}

/// Returns the numbers of the entries after a position, and the position of the last one.
async fn fetch(driver: &mut Driver, position: Option<Bytes>) -> (Vec<u16>, Option<Bytes>) {
    let response = Box::pin(run(driver, 1, Op::Fetch(Position::Latest, None), position)).await;
    let entries = response.mailbox.unwrap().entries;
    let numbers = entries.iter().map(|entry| decode(&entry.data).unwrap().0);
    (
        numbers.collect(),
        entries.last().map(|entry| entry.position.clone()),
    )
}

/// The reader's position is past the lost entries. There are more of those than new ones, so it would cover
/// them all if they got the same numbers.
#[tim_macros::scenario]
async fn offline_reader_skips_nothing_after_a_rewind() {
    let subject = Box::pin(Subject::start(Topology::Cluster)).await;
    let cluster = subject.cluster(0);
    let ports = [0, 1].map(|site| subject.client_port(site));
    let mut driver = Box::pin(Driver::connect(ports)).await;
    let mut account = Box::pin(Raw::messenger(ports[0], ACCOUNT, None, Encoding::Thrift)).await;
    Box::pin(driver.get_tokens(&mut account, 0, 1)).await;
    Box::pin(run(
        &mut driver,
        0,
        Op::Create(Token::Own, Key::Writer, None),
        None,
    ))
    .await;
    put(&mut driver, 1..2).await;
    let snapshot = Snapshot::take(&cluster.directory.path().join("data/d0.db")).await;
    put(&mut driver, 2..5).await;
    let (numbers, position) = fetch(&mut driver, None).await;
    assert_eq!(numbers, [1, 2, 3, 4]);

    // Epochs count seconds, and this one must not be that of the nodes' start.
    cluster.advance(Duration::from_secs(1)).await;
    snapshot.promote().await;
    Box::pin(await_repaired(cluster, 0)).await;
    put(&mut driver, 5..7).await;
    Box::pin(driver.reconnect(1)).await;
    assert_eq!(
        fetch(&mut driver, position).await.0,
        [5, 6],
        "after the reader's position"
    );
    assert_eq!(fetch(&mut driver, None).await.0, [1, 5, 6], "from the start");
}
