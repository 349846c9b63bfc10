//! Pins the encodings and allocations that a message costs. It is not among the scenarios, because counting
//! allocations would slow them all.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests")]

use crate::support::messenger::with_peer;
use crate::support::people::{OPEN, People};
use crate::support::person::{Person, befriend};
use crate::support::raw::Raw;
use crate::support::{TestCluster, virtual_time};
use libtest_mimic::Trial;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;
use std::time::Duration;
use tim_wire::extension::{TimRequest, event, op};
use tim_wire::{Command, Encoding};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const NAME: &str = "message_is_encoded_once_per_form_and_allocates_little";
/// Every second one uses JSON.
const MEMBERS: [&str; 10] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
const MESSAGES: usize = 32;
/// Both include the clients and a ping. Each message has a commit and a batch of its own.
const ALLOCATIONS_PER_DELIVERY_MAX: usize = 8;
const ALLOCATIONS_PER_DIRECT_MESSAGE_MAX: usize = 350;
/// A direct message with its `typing` and `read`, including the clients.
const ALLOCATIONS_PER_APP_MESSAGE_MAX: usize = 880;
/// The ledger of telemetry that this variable enables allocates for each measurement.
const LEDGER: &str = "TIM_TEST_TELEMETRY";

pub(crate) fn trial() -> Trial {
    Trial::test(format!("work::{NAME}"), || {
        if std::env::var_os(LEDGER).is_none() {
            virtual_time::isolate(module_path!(), NAME, || Box::pin(check()));
            return Ok(());
        }
        let mut child = std::process::Command::new(std::env::current_exe()?);
        let child = child.arg(NAME).env_remove(LEDGER).output()?;
        let output = String::from_utf8_lossy(&child.stdout).replace('\n', "\n  ");
        eprint!("{}", String::from_utf8_lossy(&child.stderr));
        assert!(child.status.success() && output.contains(" 1 passed"), "{output}");
        Ok(())
    })
}

async fn encodings(people: &People) -> usize {
    let metrics = people.cluster.metrics(0).await;
    let mut lines = metrics.lines();
    let line = lines.find(|line| line.starts_with("tim_message_encoded_total"));
    line.unwrap().rsplit_once(' ').unwrap().1.parse().unwrap()
}

/// Lets `a` write to a room, or else to the last reader. Returns the encodings of all messages, and the
/// allocations of the cheapest one, which no background work has met.
async fn measure(people: &mut People, room: Option<&str>, readers: &[&str]) -> (usize, usize) {
    let peer = people.id(readers[readers.len() - 1]);
    let before = encodings(people).await;
    let mut allocations = usize::MAX;
    for _ in 0..MESSAGES {
        let region = Region::new(ALLOCATOR);
        match room {
            Some(room) => people.say("a", room, "hello").await,
            None => people.at("a").say(&peer, "hello").await,
        }
        for reader in readers {
            let client = people.at(reader);
            if let Some(sync_id) = client.frame(Command::Message).await.sync_id {
                client.confirm(sync_id).await;
            }
        }
        // The node handles the confirmations first.
        for reader in readers {
            people.at(reader).ping().await;
        }
        let change = region.change();
        allocations = allocations.min(change.allocations + change.reallocations);
    }
    (encodings(people).await - before, allocations)
}

async fn app(cluster: &TestCluster, name: &str) -> Person {
    let id = cluster.register(0, name).await;
    let raw = Box::pin(Raw::online(cluster.port(0), name, None, Encoding::Thrift)).await;
    Person { id, raw }
}

/// Lets one app type and write to another, which reads. Returns the allocations of the cheapest message.
async fn measure_app(cluster: &TestCluster) -> usize {
    let mut writer = Box::pin(app(cluster, "writer")).await;
    let mut reader = Box::pin(app(cluster, "reader")).await;
    writer.befriend(&mut reader).await;
    cluster.await_trusted_caches().await;
    let mut allocations = usize::MAX;
    for id in 1..=8 {
        // A node drops an earlier repeat of `typing`.
        cluster.advance(Duration::from_millis(2_100)).await;
        let region = Region::new(ALLOCATOR);
        writer.call(with_peer(op::TYPING, &reader.id)).await;
        reader.event(event::TYPING).await;
        writer.say_with_id(&reader.id, "hello", Some(id)).await;
        writer.skip_to_text("hello").await;
        let read = TimRequest {
            mid: reader.skip_to_text("hello").await.mid,
            ..with_peer(op::READ, &writer.id)
        };
        reader.call(read).await;
        reader.event(event::READ).await;
        writer.event(event::READ).await;
        let change = region.change();
        allocations = allocations.min(change.allocations + change.reallocations);
    }
    allocations
}

async fn check() {
    let mut people = People::online(1, &MEMBERS).await;
    let [small, large] = [people.room("a", OPEN).await, people.room("a", OPEN).await];
    people.join("b", &small).await;
    for member in &MEMBERS[1..] {
        people.join(member, &large).await;
    }
    let ids = [people.id("a"), people.id("c")];
    let mut friend = people.sessions.remove("c").unwrap();
    befriend((people.at("a"), &ids[0]), (&mut friend, &ids[1])).await;
    people.sessions.insert("c", friend);
    people.say("a", &large, "first").await;
    for client in people.sessions.values_mut() {
        client.skip_to_text("first").await;
    }

    let (_, for_two) = measure(&mut people, Some(&small), &MEMBERS[..2]).await;
    let (encoded, for_all) = measure(&mut people, Some(&large), &MEMBERS).await;
    assert_eq!(encoded, 2 * MESSAGES, "once in Thrift and once in JSON");
    let per_delivery = (for_all - for_two) / (MEMBERS.len() - 2);
    let (encoded, per_direct) = measure(&mut people, None, &["a", "c"]).await;
    assert_eq!(encoded, MESSAGES, "the echo and the delivery share a payload");
    let per_app = Box::pin(measure_app(&people.cluster)).await;
    eprintln!(
        "allocations: {per_delivery} per delivery, {per_direct} per direct message, {per_app} per app message"
    );
    assert!(per_delivery <= ALLOCATIONS_PER_DELIVERY_MAX);
    assert!(per_direct <= ALLOCATIONS_PER_DIRECT_MESSAGE_MAX);
    assert!(per_app <= ALLOCATIONS_PER_APP_MESSAGE_MAX);
}
