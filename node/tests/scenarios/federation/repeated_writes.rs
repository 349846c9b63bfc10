//! A repeated write never overrides a later one: each write of an outbox, in each order of arrival.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::eventually;
use crate::support::federation::users::{Master, User, add_standby, in_chat, join};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::messenger::request;
use crate::support::person::nodes_query;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_wire::extension::{TimConversation, TimRequest, op};
use tim_wire::structs::node_kind;
use tim_wire::{Command, Encoding, TimNodes, TimUserBean, WireStruct as _};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Write {
    Pin,
    Mute,
    MarkUnread,
    /// Its opposite is an unread mark.
    Read,
    /// The opposite of this and the next is a message.
    Hide,
    Clear,
    Profile,
}

const WRITES: [Write; 7] = [
    Write::Pin,
    Write::Mute,
    Write::MarkUnread,
    Write::Read,
    Write::Hide,
    Write::Clear,
    Write::Profile,
];

/// What reaches the host of the later opposite before it does. The repetition always follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Before {
    Nothing,
    Repetition,
    Original,
}

/// One write in one order, on a room or a field of the profile that no other case uses.
#[derive(Debug)]
struct Case {
    write: Write,
    before: Before,
    room: String,
    /// The room's only message.
    mid: i64,
    /// It has followed the original.
    checkpoint: Option<String>,
}

impl Case {
    /// Returns the write's request. The profile has none.
    fn request(&self, value: bool) -> Option<TimRequest> {
        let mut request = in_chat(op::PREFERENCES, &self.room);
        let with_mid = |name| TimRequest {
            mid: Some(self.mid),
            ..in_chat(name, &self.room)
        };
        match self.write {
            Write::Pin => request.pinned = Some(value),
            Write::Mute => request.muted = Some(value),
            Write::MarkUnread => request.marked_unread = Some(value),
            Write::Read if !value => request.marked_unread = Some(true),
            Write::Read => request = with_mid(op::READ),
            Write::Hide => request = with_mid(op::HIDE),
            Write::Clear => request = with_mid(op::CLEAR_HISTORY),
            Write::Profile => return None,
        }
        Some(request)
    }

    fn field<'a>(&self, profile: &'a mut TimUserBean) -> &'a mut Option<String> {
        match self.before {
            Before::Nothing => &mut profile.name,
            Before::Repetition => &mut profile.nick_name,
            Before::Original => &mut profile.area,
        }
    }

    /// Makes the write, or with `false` its opposite.
    #[tim_macros::boxed]
    async fn send(&self, device: &mut User, value: bool, checkpoint: Option<String>) {
        if !value && matches!(self.write, Write::Hide | Write::Clear) {
            device.send(&self.room, "later").await;
        } else if let Some(mut request) = self.request(value) {
            request.checkpoint = checkpoint;
            device.client.call(request).await;
        } else {
            let mut profile = TimUserBean::default();
            *self.field(&mut profile) = Some(value.to_string());
            let change = TimNodes {
                ntype: node_kind::MODIFY_USER,
                usermap: Some([(device.id.clone(), profile)].into()),
                checkpoint,
                ..TimNodes::default()
            };
            device.client.accepted(Command::Nodes, &change).await;
        }
    }

    /// Makes the write, and keeps it as an outbox does.
    #[tim_macros::boxed]
    async fn begin(&mut self, device: &mut User) {
        self.send(device, true, None).await;
        let outbox = match self.write {
            Write::Profile => request(op::OUTBOX),
            _ => in_chat(op::OUTBOX, &self.room),
        };
        self.checkpoint = device.client.call(outbox).await.outbox.unwrap().checkpoint;
        assert!(self.checkpoint.is_some(), "{self:?}");
    }

    async fn repeat(&self, device: &mut User) {
        self.send(device, true, self.checkpoint.clone()).await;
    }
}

#[tim_macros::boxed]
async fn list(device: &mut User) -> Vec<TimConversation> {
    let page = device.client.call(request(op::CONVERSATIONS)).await;
    page.conversations.unwrap()
}

/// Returns the cases whose write is in effect at the device's host.
#[tim_macros::boxed]
async fn in_effect(device: &mut User, cases: &[Case]) -> Vec<(Write, Before)> {
    let list = list(device).await;
    let query = nodes_query(node_kind::USER_INFO, &[&device.id]);
    device.client.send_struct(Command::Nodes, &query).await;
    let frame = device.client.frame(Command::Nodes).await;
    let profiles = TimNodes::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    let mut profile = profiles.usermap.unwrap().remove(&device.id).unwrap();
    let mut found = Vec::new();
    for case in cases {
        let item = list.iter().find(|item| item.room.as_ref() == Some(&case.room));
        let is_marked = item.is_some_and(|item| item.marked_unread.is_some());
        let holds = match case.write {
            Write::Pin => item.unwrap().pinned,
            Write::Mute => item.unwrap().muted,
            Write::MarkUnread => is_marked,
            Write::Read => item.unwrap().read_mid >= Some(case.mid) && !is_marked,
            Write::Hide => item.is_none(),
            Write::Clear => item.unwrap().preview.is_none(),
            Write::Profile => case.field(&mut profile).as_deref() == Some("true"),
        };
        if holds {
            found.push((case.write, case.before));
        }
    }
    found
}

/// Returns the cases, each order's together.
#[tim_macros::boxed]
async fn prepare(device: &mut User) -> Vec<Case> {
    let mut cases = Vec::new();
    for before in [Before::Nothing, Before::Repetition, Before::Original] {
        for write in WRITES {
            let mut case = Case {
                write,
                before,
                room: String::new(),
                mid: 0,
                checkpoint: None,
            };
            if write != Write::Profile {
                case.room = device.create_room().await;
                case.mid = device.send(&case.room, "first").await;
            }
            cases.push(case);
        }
    }
    // A removal has no opposite: it also ends a later login, which may be a thief's.
    let mut covered = BTreeSet::from([op::REMOVE_DEVICE.to_owned()]);
    covered.extend(cases.iter().filter_map(|case| Some(case.request(true)?.op)));
    assert_eq!(covered, BTreeSet::from(op::REPEATED.map(str::to_owned)));
    cases
}

/// Reverses and repeats the writes at one host.
#[tim_macros::boxed]
async fn reverse_and_repeat(device: &mut User, cases: &[Case]) {
    for case in cases {
        case.send(device, false, None).await;
        case.repeat(device).await;
    }
    assert_eq!(in_effect(device, cases).await, []);
}

#[tim_macros::scenario]
async fn repeated_write_takes_effect_unless_its_opposite_is_later() {
    let net = Federation::start(&[1, 1]).await;
    let (mut owner, mut phone) = join(&net, ALPHA, "alice", Master(1)).await;
    let mut cases = prepare(&mut phone).await;
    let mut standby = add_standby(&net, (ALPHA, BETA), "alice", Master(1)).await;
    let mut laptop = standby.open("laptop").await;
    eventually("both hosts know each other, and have the rooms", async || {
        let listed = list(&mut laptop).await;
        let copied = listed.iter().filter(|item| item.preview.is_some()).count();
        let hosts = owner.network().await.hosts.unwrap_or_default();
        hosts.len() == 2 && copied == cases.iter().filter(|case| case.mid > 0).count()
    })
    .await;
    net.nothing_owed().await;

    net.isolate(BETA);
    for case in &mut cases {
        case.begin(&mut phone).await;
    }
    assert_eq!(in_effect(&mut phone, &cases).await.len(), cases.len());
    // The opposites are later also by the other host's clock.
    tokio::time::sleep(Duration::from_secs(1)).await;

    let (at_standby, at_home) = cases.split_at(2 * WRITES.len());
    for case in &at_standby[WRITES.len()..] {
        case.repeat(&mut laptop).await;
    }
    let repeated = WRITES.map(|write| (write, Before::Repetition));
    assert_eq!(in_effect(&mut laptop, &cases).await, repeated);
    reverse_and_repeat(&mut laptop, at_standby).await;
    reverse_and_repeat(&mut phone, at_home).await;

    // The originals arrive last.
    net.reconnect(BETA);
    eventually("the opposites hold at the home", async || {
        in_effect(&mut phone, &cases).await.is_empty()
    })
    .await;
    net.nothing_owed().await;
    eventually("the opposites hold at the standby", async || {
        in_effect(&mut laptop, &cases).await.is_empty()
    })
    .await;
}
