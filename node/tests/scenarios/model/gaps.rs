//! Devices miss generated runs of messages, changes and application messages. With or without gaps, their
//! stores must agree with a model.

use super::action::Policy;
use super::seeds_or;
use super::subject::{Subject, Topology};
use crate::support::messenger::{auth_with_gaps, in_room, with_peer};
use crate::support::people::OPEN;
use crate::support::person::befriend;
use crate::support::raw::{self, Raw};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::time::Duration;
use tim_wire::extension::message::{EDIT, GAP, REACTION};
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::operation::{APPLICATION_FIRST, NORMAL, REVOKE};
use tim_wire::{Command, Encoding, TimMessage};
use tokio::time::sleep;

/// Cursors are saved and entries are replicated within this time.
const SETTLED: Duration = Duration::from_secs(3);

/// The model of a conversation, or a device's copy of it.
#[derive(Debug, Default, PartialEq)]
struct Content {
    /// The text and the reaction of each message.
    messages: BTreeMap<i64, (String, Option<String>)>,
    application_messages: Vec<String>,
}

impl Content {
    fn apply(&mut self, delivery: TimMessage) {
        let mid = delivery.mid.unwrap_or(0);
        let text = delivery.data_string.unwrap_or_default();
        match delivery.od_type {
            NORMAL => _ = self.messages.insert(mid, (text, None)),
            EDIT => _ = self.messages.entry(mid).and_modify(|message| message.0 = text),
            REACTION => {
                _ = self
                    .messages
                    .entry(mid)
                    .and_modify(|message| message.1 = Some(text))
            }
            REVOKE => _ = self.messages.remove(&mid),
            GAP => self.messages.clear(),
            APPLICATION_FIRST => self.application_messages.push(text),
            _ => {}
        }
    }

    /// Loads the messages before the oldest stored one.
    async fn fill(&mut self, client: &mut Raw, history: &TimRequest) {
        let mut more = true;
        while more {
            let mid = self.messages.keys().next().copied();
            let page = client
                .call(TimRequest {
                    mid,
                    limit: Some(100),
                    ..history.clone()
                })
                .await;
            more = page.more == Some(true);
            for item in page.messages.unwrap_or_default() {
                let reaction = item
                    .reactions
                    .unwrap_or_default()
                    .pop()
                    .map(|reaction| reaction.text);
                self.messages.insert(
                    item.message.mid.unwrap(),
                    (item.message.data_string.unwrap(), reaction),
                );
            }
        }
    }

    /// Sends 50 entries, of which `share` in 100 are application messages.
    async fn write(&mut self, writer: &mut Raw, template: &TimMessage, random: &mut StdRng, share: u32) {
        let mut targets = Vec::from_iter(self.messages.keys().copied());
        targets.shuffle(random);
        let mut sent = Vec::new();
        for _ in 0..50 {
            let (od_type, mid) = match (random.random_range(0..8_usize), targets.pop()) {
                _ if random.random_ratio(share, 100) => (APPLICATION_FIRST, None),
                (change @ 0..3, Some(mid)) => ([EDIT, REACTION, REVOKE][change], Some(mid)),
                _ => (NORMAL, None),
            };
            let id = random.random_range(1..i64::MAX);
            let data_string = (od_type != REVOKE).then(|| id.to_string());
            let message = TimMessage {
                od_type,
                mid,
                id: Some(id),
                data_string,
                ..template.clone()
            };
            writer.send_struct(Command::Message, &message).await;
            sent.push(message);
        }
        for message in sent {
            let mid = writer.skip_to(|echo| echo.id == message.id).await.mid;
            self.apply(TimMessage { mid, ..message });
        }
    }
}

async fn run(subject: &Subject, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let port = subject.sites[0].client_port;
    let far_port = subject.sites[1].client_port;
    let [name, writers_name] = ["reader", "writer"].map(|role| format!("{role}{seed}"));
    let id = raw::register(port, &name, "secret").await;
    let writers_id = raw::register(port, &writers_name, "secret").await;
    sleep(SETTLED).await;
    let mut writer = Raw::online(port, &writers_name, None, Encoding::Thrift).await;
    let mut reader = Raw::online(port, &name, None, Encoding::Thrift).await;
    befriend((&mut writer, writers_id.as_str()), (&mut reader, id.as_str())).await;
    reader.close().await;
    let (template, history) = if seed.is_multiple_of(2) {
        let room = writer.new_room(OPEN, &[id.as_str()]).await;
        (
            TimMessage::to_room(room.as_str(), NORMAL),
            in_room(op::HISTORY, &room),
        )
    } else {
        (
            TimMessage::direct(id.as_str(), NORMAL),
            with_peer(op::HISTORY, &writers_id),
        )
    };
    let mut model = Content::default();
    let mut devices = [
        ("phone", true, Content::default()),
        ("laptop", false, Content::default()),
    ];
    // With the higher share, a gap has more application messages than one read returns.
    let share = if seed % 3 == 1 { 90 } else { 5 };
    for runs in [0, 1, 7] {
        for _ in 0..runs {
            model.write(&mut writer, &template, &mut random, share).await;
        }
        for (device, takes_gaps, copy) in &mut devices {
            let auth = auth_with_gaps(&name, device, *takes_gaps);
            let has_gap = *takes_gaps && runs > 5;
            sleep(SETTLED).await;
            if has_gap {
                let mut crashing = Raw::logged_in(far_port, &auth).await;
                assert!(crashing.has_missed_something().await);
                crashing.close().await;
                sleep(SETTLED).await;
            }
            let mut client = Raw::logged_in(far_port, &auth).await;
            let backlog = client.offline().await;
            assert_eq!(
                backlog.iter().any(|delivery| delivery.od_type == GAP),
                has_gap,
                "seed {seed}"
            );
            backlog.into_iter().for_each(|delivery| copy.apply(delivery));
            if has_gap {
                assert!(copy.messages.len() < 20, "seed {seed}");
                copy.fill(&mut client, &history).await;
            }
            assert_eq!(*copy, model, "seed {seed}, {device}");
            client.close().await;
        }
    }
}

async fn check(topology: Topology, seeds: &[u64]) {
    let subject = Box::pin(Subject::start(topology, Policy::Plain, "")).await;
    for seed in seeds_or(seeds) {
        Box::pin(run(&subject, seed)).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn stores_agree_with_the_model_after_gaps() {
    check(Topology::Cluster, &[0, 1]).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_stores_in_another_data_center_agree_with_the_model_after_gaps() {
    check(Topology::DataCenters, &[2, 3, 4]).await;
}
