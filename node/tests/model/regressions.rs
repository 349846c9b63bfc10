//! Short histories that once failed, or that the default seeds need not reach.

use crate::action::Action::{Api, As, Disconnect, Fault, RegisterPush};
use crate::action::Call::{AddMember, DeleteAccount, DeleteMessage, DeleteRoom, Set, Silence};
use crate::action::Chat::{Direct, Room};
use crate::action::Device::{Classic, Modern};
use crate::action::Fault::{Cut, Heal};
use crate::action::Request::{
    AddFriend, Block, Burn, Edit, In, MarkRead, MuteChat, React, Revoke, Send, Stream, Type,
};
use crate::action::Role::Admin;
use crate::action::RoomRequest::{Ban, Configure, Describe, Join, Leave, Mute, Remove, SetManager};
use crate::action::Setting::{Closed, HistoryHidden};
use crate::action::Text::Short;
use crate::action::{Action, Step};
use crate::{Mode, Runner};

/// The steps are numbered from 4. Before them, users 1 and 2 join the private room, and user 1 sends message 3.
const HISTORIES: [&[Action]; 8] = [
    // An offline member gets no reaction to an erased message.
    &[
        Disconnect(2, Modern),
        As(0, Modern, React(3)),
        Api(Admin, DeleteMessage(3)),
    ],
    &[
        Disconnect(1, Modern),
        As(2, Modern, Send(Room(0), None)),
        As(0, Modern, React(5)),
        Api(Admin, DeleteAccount(2)),
    ],
    // A removed member gets neither the replaced text nor the new one.
    &[
        Disconnect(2, Modern),
        As(1, Modern, Send(Room(0), None)),
        As(0, Modern, In(0, Remove(2))),
        As(1, Modern, Edit(5)),
    ],
    &[
        Disconnect(2, Classic),
        As(1, Modern, Send(Room(0), None)),
        Api(Admin, DeleteRoom(0)),
    ],
    &[As(0, Modern, In(0, Remove(1))), As(1, Classic, Revoke(3))],
    // With data centres, the second step of each pair is on the other side.
    &[
        Api(Admin, Silence(0, 1, true)),
        As(0, Modern, In(0, Mute(1, false))),
        Api(Admin, Set(0, Closed, true)),
        As(0, Modern, In(0, Configure(Closed, false))),
    ],
    &[
        As(0, Modern, In(0, Configure(HistoryHidden, true))),
        Api(Admin, AddMember(0, 3)),
        As(3, Modern, Edit(3)),
        As(1, Modern, Edit(3)),
    ],
    // If all are muted, the successor's mute ends, also in the data centre that did not choose it.
    &[
        As(0, Modern, In(0, Mute(1, true))),
        As(0, Modern, In(0, Mute(2, true))),
        Api(Admin, DeleteAccount(0)),
        As(1, Modern, Send(Room(0), None)),
    ],
];

/// These begin in the same way, and do not depend on replication.
const LOCAL_HISTORIES: [&[Action]; 4] = [
    // A private message needs two members, and its recipient can burn it once, also after leaving.
    &[
        As(1, Classic, Send(Direct(1, 3), Some(0))),
        As(1, Classic, Send(Direct(1, 2), Some(0))),
        As(0, Classic, In(0, Remove(2))),
        As(1, Classic, Send(Direct(1, 2), Some(0))),
        As(2, Classic, Burn(5)),
        As(2, Classic, Burn(5)),
    ],
    // A friend's block is silent, hides receipts, and stops what is addressed to the blocker.
    &[
        As(1, Modern, Type(Direct(1, 2))),
        As(1, Classic, AddFriend(2, Short)),
        As(2, Classic, AddFriend(1, Short)),
        As(1, Modern, Send(Direct(1, 2), None)),
        As(1, Modern, Type(Direct(1, 2))),
        As(2, Classic, Block(1)),
        As(2, Classic, MarkRead(7)),
        As(1, Classic, Send(Direct(1, 2), Some(0))),
        As(1, Classic, Stream(Direct(1, 2), Some(0))),
        As(1, Classic, Send(Room(0), None)),
    ],
    // A blocker can join the room of the account that it has blocked. A muted conversation wakes no device.
    &[
        As(3, Classic, Block(1)),
        As(3, Classic, In(1, Join(Short))),
        As(1, Classic, In(1, Describe(true))),
        As(3, Modern, Type(Room(1))),
        As(2, Modern, MarkRead(3)),
        RegisterPush(1),
        RegisterPush(2),
        As(2, Classic, MuteChat(3, true)),
        As(0, Classic, Send(Room(0), None)),
    ],
    // Succession: a manager comes before an older member, and an unmuted member before a muted one.
    &[
        Api(Admin, AddMember(0, 3)),
        As(0, Modern, In(0, SetManager(Some(2)))),
        Api(Admin, DeleteAccount(0)),
        As(2, Modern, In(0, Mute(1, true))),
        Api(Admin, DeleteAccount(2)),
    ],
];

async fn check_histories(mode: Mode, histories: &[&[Action]]) {
    let runner = Runner::start(mode).await;
    let start = [
        Api(Admin, AddMember(0, 1)),
        Api(Admin, AddMember(0, 2)),
        As(1, Modern, Send(Room(0), None)),
    ];
    let mut violations = Vec::new();
    for actions in histories {
        let history: Vec<Step> = (1..).zip(start.iter().chain(*actions).copied()).collect();
        violations.extend(
            runner
                .run(&history)
                .await
                .err()
                .map(|violation| (actions, violation)),
        );
    }
    assert!(violations.is_empty(), "{violations:?}");
}

#[tokio::test(start_paused = true)]
async fn known_histories_hold_in_a_cluster() {
    check_histories(Mode::Cluster, &[&HISTORIES[..], &LOCAL_HISTORIES].concat()).await;
}

#[tokio::test(start_paused = true)]
async fn known_histories_hold_across_data_centers() {
    check_histories(Mode::DataCenters, &HISTORIES).await;
}

/// User 1 is its cluster's only member, and revokes its message around its departure.
#[tokio::test(start_paused = true)]
async fn former_members_erasure_reaches_all_clusters() {
    let (cut, revoke) = ([Fault(Cut(0, 1)), Fault(Cut(1, 2))], As(1, Modern, Revoke(1)));
    let (remove, ban) = (As(0, Modern, In(0, Remove(1))), As(0, Modern, In(0, Ban(1))));
    let (edit, leave) = (As(1, Modern, Edit(1)), As(1, Modern, In(0, Leave)));
    let histories: [&[Action]; 3] = [
        &[cut[0], cut[1], remove, edit, revoke],
        &[cut[0], cut[1], leave, revoke],
        // The edit is refused, and the revocation depends on it.
        &[cut[0], cut[1], ban, edit, Fault(Heal), revoke],
    ];
    let runner = Runner::start(Mode::Federation).await;
    for actions in histories {
        let start = [As(1, Modern, Send(Room(0), None)), Fault(Heal)];
        let history: Vec<Step> = (1..).zip(start.iter().chain(actions).copied()).collect();
        let result = runner.run(&history).await;
        assert!(result.is_ok(), "{actions:?}: {result:?}");
    }
}
