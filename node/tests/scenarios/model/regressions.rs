//! Short histories that once failed, or that the default seeds need not reach.

use crate::model::action::Action::{Api, As, Disconnect, Fault, LogIn, RegisterPush, Remember, Retry};
use crate::model::action::Call::{
    AddMember, DeleteAccount, DeleteMessage, DeleteRoom, IssueBot, Post, RemoveBot, Repost, Set, Silence,
};
use crate::model::action::Chat::{Direct, Room};
use crate::model::action::Device::{Classic, Modern};
use crate::model::action::Fault::{Cut, Heal, Skew};
use crate::model::action::Request::{
    AddFriend, Block, Burn, Clear, Download, Edit, Finish, Forget, Forward, Hide, In, MarkRead, MuteChat,
    Pin, React, RemoveReaction, Report, Revoke, Send, Start, Stream, Type, Unreact, Watch,
};
use crate::model::action::Role::{Admin, Holder};
use crate::model::action::RoomRequest::{
    Accept, Add, Ban, Configure, CreateLink, Describe, Dissolve, Follow, Join, Leave, Mute, Remove,
    RevokeLinks, SetManager,
};
use crate::model::action::Setting::{Closed, HistoryHidden};
use crate::model::action::Text::Short;
use crate::model::action::{Action, Path, Policy, Step};
use crate::model::generator::STEPS;
use crate::model::{Mode, Runner};

/// The steps are numbered from 4. Before them, users 1 and 2 join the private room, and user 1 sends
/// message 3.
const HISTORIES: [&[Action]; 12] = [
    // A report keeps its text and its file, whatever the author and the room's founder do.
    &[
        As(2, Modern, Report(3)),
        As(1, Modern, Edit(3)),
        As(1, Modern, Revoke(3)),
        Api(Admin, DeleteAccount(1)),
        Api(Admin, DeleteRoom(0)),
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
    &[
        As(3, Classic, In(0, Join(Short))),
        Api(Admin, DeleteRoom(0)),
        As(3, Classic, In(0, Leave)),
    ],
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
    // Pieces follow the members, and a writer that is muted midway stores nothing. A repeat on the other side
    // stores nothing either.
    &[
        As(1, Classic, Start(Room(0), 7)),
        As(0, Modern, In(0, Remove(2))),
        Api(Admin, AddMember(0, 3)),
        As(1, Classic, Finish(Room(0))),
        As(1, Modern, Start(Room(0), 10)),
        As(0, Classic, In(0, Mute(1, true))),
        As(1, Modern, Finish(Room(0))),
        Api(Admin, Post(3, Room(0))),
        Api(Admin, Repost(3, 11)),
    ],
    // A file, a bot's credential and its revocation are used on the other side.
    &[
        As(2, Classic, Forward(3, Direct(2, 2))),
        Api(Admin, IssueBot(2)),
        Api(Holder(5), Post(2, Room(0))),
        Api(Admin, RemoveBot(2)),
        Api(Holder(5), Post(2, Room(0))),
        As(2, Modern, Download(4)),
    ],
];

/// These begin in the same way, and do not depend on replication.
const LOCAL_HISTORIES: [&[Action]; 12] = [
    // A setting that the server marks in an edit does not make its retry a new one.
    &[
        As(1, Modern, Edit(3)),
        As(1, Modern, Edit(3)),
        As(0, Modern, In(0, Configure(HistoryHidden, true))),
        Retry(4, Path::Frame(Modern)),
    ],
    // A retry on any path delivers no replaced text, also to a member that has yet to get the message.
    &[
        Disconnect(2, Modern),
        As(1, Modern, Send(Room(0), None)),
        As(1, Modern, Edit(5)),
        Retry(5, Path::Frame(Modern)),
        Retry(5, Path::Stream),
        Api(Admin, Repost(1, 5)),
    ],
    // A bot does not read what an administrator has posted, and a frame repeats it.
    &[
        Api(Admin, IssueBot(1)),
        Api(Admin, Post(1, Direct(1, 3))),
        Api(Holder(4), Repost(1, 5)),
        Retry(5, Path::Frame(Classic)),
    ],
    // A retry is acknowledged after the permission has ended.
    &[
        As(1, Classic, Send(Direct(1, 2), Some(0))),
        As(0, Classic, In(0, Remove(1))),
        Retry(4, Path::Frame(Classic)),
        Retry(3, Path::Frame(Modern)),
    ],
    // A private message needs two members, and its recipient can burn it once, also after leaving.
    &[
        As(1, Classic, Send(Direct(1, 3), Some(0))),
        As(1, Classic, Send(Direct(1, 2), Some(0))),
        As(0, Classic, In(0, Remove(2))),
        As(1, Classic, Send(Direct(1, 2), Some(0))),
        As(2, Classic, Burn(5)),
        As(2, Classic, Burn(5)),
    ],
    // `watch` filters other rooms until the next login, and gives a non-member nothing.
    &[
        As(0, Modern, Watch(Some(0))),
        As(1, Modern, Watch(Some(1))),
        As(2, Modern, Watch(None)),
        As(3, Modern, Watch(Some(0))),
        As(2, Classic, MarkRead(3)),
        As(1, Modern, Type(Room(0))),
        Disconnect(2, Modern),
        As(2, Modern, React(3)),
        As(0, Modern, MarkRead(3)),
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
    // Message 7 mentions user 2, and wakes it despite the mute. The next message does not.
    &[
        RegisterPush(2),
        As(2, Classic, MuteChat(3, true)),
        As(0, Classic, Send(Room(0), None)),
        As(0, Classic, Send(Room(0), None)),
        As(0, Classic, Send(Room(0), None)),
    ],
    // A leader removes a banned member's reaction once. The repeat stores nothing.
    &[
        As(2, Modern, React(3)),
        As(0, Classic, In(0, Ban(2))),
        As(0, Classic, RemoveReaction(3, 2)),
        As(0, Modern, RemoveReaction(3, 2)),
    ],
    // A cleared message reaches its user by no path, and a copy of its file outlasts it.
    &[
        Disconnect(2, Modern),
        As(0, Modern, Pin(3, true)),
        As(1, Modern, Send(Room(0), None)),
        As(1, Modern, Edit(6)),
        As(0, Modern, React(3)),
        As(2, Classic, Download(3)),
        As(2, Classic, Forward(6, Direct(2, 2))),
        As(2, Classic, Clear(6)),
        As(2, Classic, Forward(3, Direct(2, 2))),
        As(1, Modern, Revoke(6)),
        As(2, Modern, Download(10)),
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

/// A right ends with its source, and an administrator's action holds.
const RIGHTS_HISTORIES: [&[Action]; 5] = [
    &[
        As(0, Modern, In(0, SetManager(Some(1)))),
        As(1, Modern, In(0, CreateLink)),
        As(0, Modern, In(0, SetManager(None))),
        As(0, Modern, In(0, SetManager(Some(1)))),
        As(3, Modern, In(0, Follow(5))),
    ],
    &[
        As(0, Modern, In(0, SetManager(Some(1)))),
        Api(Admin, Silence(0, 1, true)),
        As(1, Modern, Pin(3, true)),
        As(1, Modern, In(0, Describe(true))),
    ],
    &[
        As(2, Modern, React(3)),
        As(0, Modern, In(0, Mute(2, true))),
        As(2, Modern, Unreact(3)),
    ],
    // Message 7 mentions user 2.
    &[
        RegisterPush(2),
        As(2, Classic, MuteChat(3, true)),
        As(2, Classic, Block(0)),
        As(0, Classic, Send(Room(0), None)),
    ],
    &[
        As(1, Classic, AddFriend(2, Short)),
        As(2, Classic, AddFriend(1, Short)),
        As(1, Modern, Send(Direct(1, 2), None)),
        As(1, Modern, Pin(6, true)),
        As(2, Modern, Block(1)),
        As(2, Modern, Pin(6, false)),
    ],
];

/// These start without members, and run with the lowest limits.
const TIGHT_HISTORIES: [&[Action]; 4] = [
    // An invitation ends with its inviter's ban.
    &[
        As(0, Modern, In(0, Add(2, Short))),
        As(2, Modern, In(0, Accept)),
        As(0, Modern, In(0, SetManager(Some(2)))),
        As(2, Modern, In(0, Add(3, Short))),
        As(0, Modern, In(0, Ban(2))),
        As(3, Modern, In(0, Accept)),
    ],
    // A withdrawn invitation, a blocked account's invitation and a refused friend request use up nothing.
    &[
        As(0, Modern, In(0, Add(3, Short))),
        As(0, Modern, In(0, Remove(3))),
        As(1, Modern, In(1, Add(3, Short))),
    ],
    &[
        As(0, Modern, In(0, Add(3, Short))),
        As(3, Modern, Block(0)),
        As(1, Modern, In(1, Add(3, Short))),
    ],
    &[
        As(3, Modern, Block(0)),
        As(0, Modern, AddFriend(3, Short)),
        As(1, Modern, AddFriend(3, Short)),
    ],
];

/// User 0 tries each way of erasing the messages of user 2, who can still revoke them.
const OTHERS_MESSAGES: &[Action] = &[
    As(0, Classic, AddFriend(2, Short)),
    As(2, Classic, AddFriend(0, Short)),
    As(0, Modern, In(0, Add(2, Short))),
    As(2, Modern, Send(Direct(0, 2), None)),
    As(2, Modern, Send(Direct(0, 2), Some(0))),
    As(2, Modern, Send(Room(0), None)),
    As(0, Classic, Burn(4)),
    As(0, Modern, Burn(5)),
    As(0, Classic, Revoke(6)),
    As(0, Modern, In(0, Remove(2))),
    As(0, Modern, In(0, Dissolve)),
    As(2, Classic, Revoke(4)),
    As(2, Modern, Revoke(6)),
    Retry(13, Path::Frame(Modern)),
];

const START: [Action; 3] = [
    Api(Admin, AddMember(0, 1)),
    Api(Admin, AddMember(0, 2)),
    As(1, Modern, Send(Room(0), None)),
];

async fn check_histories(runner: Runner, start: &[Action], histories: &[&[Action]]) {
    let mut violations = Vec::new();
    for actions in histories {
        let history: Vec<Step> = (1..).zip(start.iter().chain(*actions).copied()).collect();
        violations.extend(
            runner
                .run(&history)
                .await
                .err()
                .map(|violation| format!("{violation:?} in {actions:?}")),
        );
    }
    assert!(violations.is_empty(), "{violations:#?}");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn known_histories_hold_in_a_cluster() {
    let runner = Runner::start(Mode::Cluster, Policy::Plain).await;
    let histories = [&HISTORIES[..], &LOCAL_HISTORIES, &RIGHTS_HISTORIES].concat();
    check_histories(runner, &START, &histories).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn known_histories_hold_at_the_lowest_limits() {
    let runner = Runner::start(Mode::Cluster, Policy::Tight).await;
    check_histories(runner, &[], &TIGHT_HISTORIES).await;
}

#[tim_macros::scenario]
async fn only_authors_erase_messages_where_the_configuration_says_so() {
    let runner = Runner::start(Mode::Cluster, Policy::Tight).await;
    check_histories(runner, &[], &[OTHERS_MESSAGES]).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_known_histories_hold_across_data_centers() {
    let runner = Runner::start(Mode::DataCenters, Policy::Plain).await;
    check_histories(runner, &START, &HISTORIES).await;
}

/// Each side revokes what the other goes on using. The second half starts at step 31, with the other side's
/// clock a day ahead.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn revocations_hold_after_a_cut() {
    let before = [
        Api(Admin, AddMember(0, 1)),
        As(0, Modern, In(0, CreateLink)),
        As(1, Modern, Send(Room(0), None)),
        Api(Admin, IssueBot(1)),
        Remember(1),
        As(1, Modern, React(3)),
    ];
    let during = [
        Fault(Skew(1, 86_400)),
        Api(Admin, RemoveBot(1)),
        Api(Holder(4), Post(1, Room(0))),
        As(1, Classic, Forget),
        LogIn(5),
        As(0, Classic, In(0, RevokeLinks)),
        As(2, Modern, In(0, Follow(2))),
        As(0, Modern, In(0, Configure(Closed, false))),
        As(0, Classic, Pin(3, true)),
        As(0, Modern, Pin(33, true)),
        As(0, Modern, RemoveReaction(3, 1)),
        As(1, Classic, Clear(3)),
        As(1, Modern, Hide(Room(0))),
        As(0, Classic, In(0, Ban(2))),
    ];
    let history: Vec<Step> = (1..).zip(before).chain((STEPS / 2 + 1..).zip(during)).collect();
    let runner = Runner::start(Mode::CutDataCenters, Policy::Plain).await;
    runner.run(&history).await.unwrap();
}

/// User 1 is its cluster's only member, and revokes its message around its departure.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn former_members_erasure_reaches_all_clusters() {
    let cut = [Fault(Cut(0, 1)), Fault(Cut(1, 2))];
    let revoke = As(1, Modern, Revoke(1));
    let remove = As(0, Modern, In(0, Remove(1)));
    let ban = As(0, Modern, In(0, Ban(1)));
    let edit = As(1, Modern, Edit(1));
    let leave = As(1, Modern, In(0, Leave));
    let histories: [&[Action]; 3] = [
        &[cut[0], cut[1], remove, edit, revoke],
        &[cut[0], cut[1], leave, revoke],
        // The edit is refused, and the revocation depends on it.
        &[cut[0], cut[1], ban, edit, Fault(Heal), revoke],
    ];
    let runner = Runner::start(Mode::Federation, Policy::Plain).await;
    for actions in histories {
        let start = [As(1, Modern, Send(Room(0), None)), Fault(Heal)];
        let history: Vec<Step> = (1..).zip(start.iter().chain(actions).copied()).collect();
        let result = runner.run(&history).await;
        assert!(result.is_ok(), "{actions:?}: {result:?}");
    }
}
