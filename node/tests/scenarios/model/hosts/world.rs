//! Runs episodes on real clusters, and compares the devices with the model.

use super::device::{Device, Sdk};
use super::generator::{Episode, Fault};
use super::rules::{Chat, Model, User, Write};
use super::rust_device::options;
use crate::support::federation::users::Owner;
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::{Wait, eventually, sqlite};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tim_client::Client;
use tim_client::encryption::RecoveryKey;
use tim_client::network::{HostChoice, Hosting, Join, StandbyChoice, StandbyState};

const BOB: usize = 2;
/// Alice's second choice of a standby.
const DELTA: usize = 3;

pub(super) struct World {
    net: Federation,
    standby: usize,
    key: RecoveryKey,
    /// Alice's two, and Bob's.
    devices: Vec<Device>,
    /// By user.
    invitations: Vec<String>,
    room: String,
    model: Model,
    /// The room's messages that may reach Bob together with his removal, which ends his access to keys.
    overtaken: usize,
}

/// Joins, and returns the invitation once the standby is ready.
async fn join(
    net: &Federation,
    site: usize,
    name: &str,
    key: &RecoveryKey,
    standby: Option<usize>,
) -> String {
    let (owner, _events) = Client::connect(options(&net[site].client_url(0), name))
        .await
        .unwrap();
    let id = standby.map(|site| net.id(site).to_string());
    let choice =
        HostChoice::default().standby(id.as_deref().map_or(StandbyChoice::None, StandbyChoice::Partner));
    owner
        .join_network_with(key, Join::default(), choice)
        .await
        .unwrap();
    eventually("the address is hosted", async || {
        let network = owner.network().await.unwrap();
        network.state == Some(Hosting::Active)
            && network.standby_state == standby.map(|_| StandbyState::Active)
    })
    .await;
    let invitation = owner.network().await.unwrap().invitation.unwrap();
    owner.close().await;
    invitation
}

impl World {
    pub(super) async fn start(sdk: &Sdk) -> Self {
        let mut net = Federation::prepare(&[1, 1, 1, 1]);
        for site in [ALPHA, BETA, GAMMA, DELTA] {
            net[site].extra = "[sessions]\nper_account_max = 8\n".to_owned();
            net.configure(site, |settings| settings.bootstrap = vec![ALPHA, GAMMA]);
        }
        for partner in [BETA, DELTA] {
            net.pair(ALPHA, partner);
        }
        net.run_all().await;
        for partner in [BETA, DELTA] {
            net.until_partner(ALPHA, partner, "active").await;
        }
        let keys = [RecoveryKey::generate(), RecoveryKey::generate()];
        let users = [
            (ALPHA, "alice", Some(BETA), &["phone", "laptop"][..]),
            (GAMMA, "bob", None, &["tablet"]),
        ];
        let mut devices = Vec::new();
        let mut invitations = Vec::new();
        for ((site, owner, standby, ids), key) in users.into_iter().zip(&keys) {
            Owner::register(&net, site, owner).await.client.close().await;
            invitations.push(Box::pin(join(&net, site, owner, key, standby)).await);
            for id in ids {
                let mut device = Device {
                    sdk: sdk.clone(),
                    url: net[site].client_url(0),
                    owner,
                    address: key.address(),
                    id,
                    directory: tempfile::TempDir::new().unwrap(),
                    running: None,
                };
                device.open().await;
                device.call(json!(["setUp", key.to_string()])).await;
                devices.push(device);
            }
        }
        let [key, _] = keys;
        let mut world = Self {
            net,
            standby: BETA,
            key,
            devices,
            invitations,
            room: String::new(),
            model: Model::new(),
            overtaken: 0,
        };
        Box::pin(world.furnish()).await;
        world
    }

    async fn furnish(&mut self) {
        self.learn_standby().await;
        Box::pin(self.befriend(0)).await;
        let bob = self.devices[BOB].address.clone();
        let phone = &mut self.devices[0];
        self.room = phone
            .call(json!(["createRoom", "plans"]))
            .await
            .as_str()
            .unwrap()
            .to_owned();
        phone.call(json!(["addMember", self.room, bob])).await;
        phone.call(json!(["setName", "Alice"])).await;
        self.settle().await;
    }

    async fn learn_standby(&mut self) {
        let url = self.net[self.standby].client_url(0);
        for device in 0..BOB {
            self.until(device, json!(["knowsStandby", url]), json!(true))
                .await;
        }
    }

    async fn befriend(&mut self, device: usize) {
        let [alice, bob] = [0, BOB].map(|device| json!([self.devices[device].address]));
        self.devices[device]
            .call(json!(["addFriend", self.invitations[1]]))
            .await;
        // Bob's host refuses him until it learns that he is no longer blocked.
        let accept = json!(["addFriend", self.invitations[0]]);
        let tablet = &mut self.devices[BOB];
        eventually("Bob accepts", async || {
            tablet.try_call(accept.clone()).await.is_ok()
        })
        .await;
        self.until(BOB, json!(["friends"]), alice).await;
        self.until(device, json!(["friends"]), bob).await;
    }

    async fn until(&mut self, device: usize, call: Value, expected: Value) {
        let device = &mut self.devices[device];
        let what = format!("{}: {call} is {expected}", device.id);
        eventually(&what, async || {
            device
                .try_call(call.clone())
                .await
                .is_ok_and(|found| found == expected)
        })
        .await;
    }

    pub(super) async fn run(&mut self, episode: &Episode) {
        let writer = episode.writer;
        let standby = self.standby;
        let stranded = &episode.stranded;
        let removal = stranded.iter().rposition(|write| *write == Write::RemoveBob);
        let before = stranded[..removal.unwrap_or(0)].iter();
        self.overtaken += before.filter(|write| **write == Write::Send(Chat::Room)).count();
        match episode.fault {
            Fault::KillHome | Fault::FreezeHome | Fault::LoseEcho => Box::pin(self.lose_home(episode)).await,
            Fault::RestoreHome | Fault::LoseLastSeconds => {
                let backup = self.net.backup(ALPHA);
                self.strand(ALPHA, episode, &episode.stranded).await;
                self.net.restore(ALPHA, &backup);
                if episode.fault == Fault::RestoreHome {
                    let file = self.net[ALPHA].directory.path().join("data/d0.db");
                    sqlite::query(&file, "UPDATE tim_timeline SET server = 'restored'");
                }
                self.net.reconnect(ALPHA);
                self.net.run(ALPHA).await;
                self.devices[writer].open().await;
                Box::pin(self.write_meanwhile(episode)).await;
            }
            Fault::KillStandby => {
                self.net.kill(ALPHA);
                self.compare(0..=BOB).await;
                self.strand(standby, episode, &episode.stranded).await;
                self.net.kill(standby);
                self.net.run(ALPHA).await;
                self.reopen(episode).await;
                Box::pin(self.write_meanwhile(episode)).await;
                self.net.reconnect(standby);
                self.net.run(standby).await;
            }
            Fault::RestartBoth => Box::pin(self.restart_both(episode)).await,
            Fault::ChangeStandby => {
                for write in &episode.stranded {
                    self.write(writer, *write).await;
                }
                self.standby = BETA + DELTA - standby;
                Box::pin(join(&self.net, ALPHA, "alice", &self.key, Some(self.standby))).await;
                for device in &mut self.devices[..BOB] {
                    device.close().await;
                    device.open().await;
                }
                self.learn_standby().await;
                Box::pin(self.write_meanwhile(episode)).await;
            }
        }
        self.settle().await;
    }

    async fn lose_home(&mut self, episode: &Episode) {
        let writer = episode.writer;
        let mut stranded = &episode.stranded[..];
        let mut resent = Vec::new();
        if episode.fault == Fault::LoseEcho {
            self.write(writer, stranded[0]).await;
            self.settle().await;
            stranded = &stranded[1..];
            // It would see each message before its twin, which is a replay until the home returns.
            self.devices[1 - writer].close().await;
        }
        let calls = self.strand(ALPHA, episode, stranded).await;
        if episode.fault == Fault::LoseEcho {
            std::fs::remove_file(self.devices[writer].directory.path().join("device.outbox")).unwrap();
            resent = calls;
        }
        if episode.fault == Fault::FreezeHome {
            self.net[ALPHA].pause(0);
        } else {
            self.net.kill(ALPHA);
        }
        self.reopen(episode).await;
        for call in &resent {
            self.devices[writer].call(call.clone()).await;
        }
        if !resent.is_empty() {
            self.devices[1 - writer].open().await;
        }
        Box::pin(self.write_meanwhile(episode)).await;
        self.net.reconnect(ALPHA);
        if episode.fault == Fault::FreezeHome {
            self.net[ALPHA].resume(0);
        } else {
            self.net.run(ALPHA).await;
        }
    }

    async fn restart_both(&mut self, episode: &Episode) {
        let sites = [ALPHA, self.standby];
        for (site, writes) in sites.into_iter().zip(episode.stranded.chunks(3)) {
            self.net[site].drain(0);
            if site == ALPHA {
                // Only a message is sent again if its connection ends.
                self.write(episode.writer, writes[0]).await;
            }
            self.net[site].ended(0).await;
            self.compare([episode.writer]).await;
            for write in &writes[usize::from(site == ALPHA)..] {
                self.write(episode.writer, *write).await;
            }
            self.net.run(site).await;
            self.settle().await;
        }
        Box::pin(self.write_meanwhile(episode)).await;
    }

    /// Makes writes that only `site` gets, and returns their calls.
    async fn strand(&mut self, site: usize, episode: &Episode, writes: &[Write]) -> Vec<Value> {
        self.net.isolate(site);
        let mut calls = Vec::new();
        for write in writes {
            calls.push(self.write(episode.writer, *write).await);
        }
        let device = &mut self.devices[episode.writer];
        assert_ne!(device.call(json!(["waiting"])).await, 0);
        if episode.restarts {
            device.close().await;
        }
        calls
    }

    async fn reopen(&mut self, episode: &Episode) {
        if episode.restarts {
            self.devices[episode.writer].open().await;
        }
    }

    async fn write_meanwhile(&mut self, episode: &Episode) {
        self.compare(0..=BOB).await;
        for (user, write) in &episode.meanwhile {
            let device = if *user == User::Bob { BOB } else { episode.writer };
            self.write(device, *write).await;
            self.compare(0..=BOB).await;
        }
    }

    fn chat(&self, device: usize, chat: Chat) -> Value {
        match chat {
            Chat::Direct => json!({"account": self.devices[if device == BOB { 0 } else { BOB }].address}),
            Chat::Room => json!({"room": self.room}),
        }
    }

    async fn write(&mut self, device: usize, write: Write) -> Value {
        let text = self.model.next_text();
        let mut chat = self.chat(device, Chat::Room);
        let mut mid = Value::Null;
        if let Write::Edit(number) | Write::React(number) | Write::Revoke(number) | Write::Read(number) =
            write
        {
            chat = self.chat(device, self.model.messages[number].chat);
            let mut history = self.devices[device].call(json!(["history", chat])).await;
            mid = history[self.model.place(number)]["mid"].take();
        }
        let bob = &self.devices[BOB].address;
        let call = match write {
            Write::Send(to) => json!(["send", self.chat(device, to), text, self.model.messages.len() + 1]),
            Write::Edit(_) => json!(["edit", chat, mid, text]),
            Write::React(_) => json!(["react", chat, mid, text]),
            Write::Revoke(_) => json!(["revoke", chat, mid]),
            Write::Read(_) => json!(["read", chat, mid]),
            Write::Block => json!(["block", bob]),
            Write::RemoveBob => json!(["removeMember", self.room, bob]),
            Write::AddBob => json!(["addMember", self.room, bob]),
            Write::RenameRoom => json!(["rename", self.room, text]),
            Write::SetName => json!(["setName", text]),
            Write::ToggleMute => json!(["mute", chat, !self.model.is_muted]),
            Write::Befriend => Value::Null,
        };
        if write == Write::Befriend {
            Box::pin(self.befriend(device)).await;
        } else {
            self.devices[device].call(call.clone()).await;
        }
        self.model.apply(user_of(device), write);
        call
    }

    /// Waits until all hosts agree, and all devices are at home with an empty outbox.
    async fn settle(&mut self) {
        for device in 0..BOB {
            self.until(device, json!(["isAtHome"]), json!(true)).await;
            self.until(device, json!(["waiting"]), json!(0)).await;
        }
        self.net.until_synced(ALPHA).await;
        self.net.nothing_owed().await;
        self.compare(0..=BOB).await;
        for (index, device) in self.devices.iter_mut().enumerate() {
            let delivered = device.call(json!(["delivered"])).await;
            let texts = delivered
                .as_array()
                .unwrap()
                .iter()
                .map(|text| text.as_str().unwrap());
            let (readable, unreadable): (Vec<_>, Vec<_>) = texts.partition(|text| text.starts_with("text"));
            let unreadable_max = if index == BOB { self.overtaken } else { 0 };
            let is_right = BTreeSet::from_iter(&readable).len() == readable.len()
                && unreadable.len() <= unreadable_max
                && unreadable
                    .iter()
                    .all(|text| text.contains("member list") || text.contains("MemberList"));
            assert!(
                is_right,
                "{} got a duplicate or an unreadable message: {delivered}",
                device.id
            );
        }
    }

    async fn compare(&mut self, devices: impl IntoIterator<Item = usize>) {
        for device in devices {
            let expected = self.model.view(user_of(device));
            let mut wait = Wait::start();
            loop {
                let found = self.view(device).await.map_err(|error| error.to_string());
                if found.as_ref() == Ok(&expected) {
                    break;
                }
                let id = self.devices[device].id;
                let found = found.map_or_else(|error| error, |view| view.to_string());
                assert!(wait.continues(), "{id} shows\n{found}\ninstead of\n{expected}");
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
        }
    }

    #[tim_macros::boxed]
    async fn view(&mut self, index: usize) -> anyhow::Result<Value> {
        let user = user_of(index);
        let [direct, in_room] = [Chat::Direct, Chat::Room].map(|chat| self.chat(index, chat));
        let device = &mut self.devices[index];
        let room = &self.room;
        let count = |list: Value| json!(list.as_array().map_or(0, Vec::len));
        let mut view = json!({});
        view["direct"] = texts(&device.try_call(json!(["history", direct])).await?);
        view["friends"] = count(device.try_call(json!(["friends"])).await?);
        if !self.model.sees_room(user) {
            anyhow::ensure!(
                device.try_call(json!(["history", in_room])).await.is_err(),
                "Bob reads the room"
            );
            return Ok(view);
        }
        let history = device.try_call(json!(["history", in_room])).await?;
        view["room"] = texts(&history);
        view["topic"] = device.try_call(json!(["topic", room])).await?;
        view["members"] = count(device.try_call(json!(["members", room])).await?);
        if user == User::Alice {
            view["blocked"] = count(device.try_call(json!(["blocked"])).await?);
            view["name"] = device.try_call(json!(["name", device.address])).await?;
            let listed = device.try_call(json!(["listed", room])).await?;
            let has_read = |place: usize| listed["readMid"].as_i64() >= history[place]["mid"].as_i64();
            view["muted"] = listed["muted"].clone();
            view["hasRead"] = json!(self.model.read_place().is_none_or(has_read));
        }
        Ok(view)
    }
}

fn user_of(device: usize) -> User {
    if device == BOB { User::Bob } else { User::Alice }
}

/// Returns each message's text and sorted reactions.
fn texts(history: &Value) -> Value {
    let entry = |message: &Value| {
        let mut reactions =
            Vec::from_iter(message["reactions"].as_array().unwrap().iter().map(Value::as_str));
        reactions.sort_unstable();
        json!([message["text"], reactions])
    };
    Value::from_iter(history.as_array().unwrap().iter().map(entry))
}
