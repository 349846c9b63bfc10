//! Short histories that once failed, and that the default seeds need not reach.

use crate::action::Action::{Api, As, Disconnect};
use crate::action::Call::{AddMember, DeleteAccount, DeleteMessage, DeleteRoom, Set, Silence};
use crate::action::Chat::{Direct, Room};
use crate::action::Device::{Classic, Modern};
use crate::action::Request::{Burn, Edit, In, React, Revoke, Send};
use crate::action::Role::Admin;
use crate::action::RoomRequest::{Configure, Mute, Remove};
use crate::action::Setting::{Closed, HistoryHidden};
use crate::action::{Action, Step};
use crate::{Mode, Runner};

/// The steps are numbered from 4. Before them, users 1 and 2 join the private room, and user 1 sends message 3.
const HISTORIES: [&[Action]; 8] = [
    &[
        As(1, Classic, Send(Direct(1, 2), Some(0))),
        As(2, Classic, Burn(4)),
        As(2, Classic, Burn(4)),
    ],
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
];

async fn check_histories(mode: Mode) {
    let runner = Runner::start(mode).await;
    let start = [
        Api(Admin, AddMember(0, 1)),
        Api(Admin, AddMember(0, 2)),
        As(1, Modern, Send(Room(0), None)),
    ];
    let mut violations = Vec::new();
    for actions in HISTORIES {
        let history: Vec<Step> = (1..).zip(start.iter().chain(actions).copied()).collect();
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
    check_histories(Mode::Cluster).await;
}

#[tokio::test(start_paused = true)]
async fn known_histories_hold_across_data_centers() {
    check_histories(Mode::DataCenters).await;
}
