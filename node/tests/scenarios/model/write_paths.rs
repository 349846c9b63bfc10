//! Tries every [`WritePath`] after every [`Ending`] on a real node. Content must pass exactly if the table
//! says that this ending does not stop it.

mod app_profile;
mod world;

use crate::support::TestCluster;
use crate::support::backend;
use tim_node_service::policy::{Ending, WritePath};
use world::World;

/// Who gets a probe's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum To {
    Room,
    /// One account, through a room.
    Member,
    /// One account, whatever the rooms are.
    Account,
}

/// A request of `$writer`, as a command's number or an operation's name, and a body.
type Probe = (To, &'static str, &'static str);

const MESSAGE: &[Probe] = &[
    (
        To::Room,
        "90",
        r#"{"msType":3,"odType":$kind,"roomTid":{"node":"$room"},"mid":$in_room,"dataString":"$text"}"#,
    ),
    (
        To::Member,
        "90",
        r#"{"msType":2,"odType":$kind,"toTid":{"node":"$reader"},"mid":$direct,"dataString":"$text"}"#,
    ),
    (
        To::Member,
        "90",
        r#"{"msType":2,"odType":$kind,"toTid":{"node":"$reader"},"roomTid":{"node":"$room"},"mid":$direct,"dataString":"$text"}"#,
    ),
];

/// Returns a path's probes and, for a message, its `odType`.
fn probes(path: WritePath) -> (&'static [Probe], u8) {
    let probes: &[Probe] = match path {
        WritePath::Message => return (MESSAGE, 1),
        WritePath::Transient => return (MESSAGE, 5),
        WritePath::Edit => return (MESSAGE, 20),
        WritePath::Reaction => return (MESSAGE, 21),
        WritePath::Signal => return (MESSAGE, 31),
        WritePath::Streamed => &[
            (To::Room, "startMessage", r#"{"room":"$room","messageId":$n}"#),
            (To::Member, "startMessage", r#"{"peer":"$reader","messageId":$n}"#),
        ],
        WritePath::Typing => &[
            (To::Room, "typing", r#"{"room":"$room"}"#),
            (To::Member, "typing", r#"{"peer":"$reader"}"#),
        ],
        WritePath::Upload => &[
            (To::Room, "upload", r#"{"room":"$room","name":"file","size":1}"#),
            (
                To::Member,
                "upload",
                r#"{"peer":"$reader","name":"file","size":1}"#,
            ),
        ],
        WritePath::Forward => &[
            (
                To::Room,
                "copyAttachment",
                r#"{"peer":"$writer","mid":$file,"toRoom":"$room"}"#,
            ),
            (
                To::Member,
                "copyAttachment",
                r#"{"peer":"$writer","mid":$file,"toPeer":"$reader"}"#,
            ),
        ],
        WritePath::Pin => &[
            (
                To::Room,
                "pinMessage",
                r#"{"room":"$room","mid":$in_room,"pinned":true}"#,
            ),
            (
                To::Member,
                "pinMessage",
                r#"{"peer":"$reader","mid":$direct,"pinned":true}"#,
            ),
        ],
        WritePath::Grants => &[(
            To::Room,
            "putGrants",
            r#"{"room":"$secret","epoch":"$epoch_of_secret","session":"s","header":"AA==","boxes":[{"account":"$reader","data":"AA=="}]}"#,
        )],
        WritePath::MemberList => &[(
            To::Room,
            "putMemberList",
            r#"{"room":"$own","epoch":"$epoch_of_own","version":1,"memberList":"AA=="}"#,
        )],
        WritePath::RoomDetails => &[(
            To::Room,
            "42",
            r#"{"ntype":7,"roommap":{"$room":{"topic":"$text"}}}"#,
        )],
        WritePath::MembershipNote => &[(
            To::Member,
            "41",
            r#"{"rtype":13,"node":"$room","node2":"$third","reqStr":"$text"}"#,
        )],
        WritePath::JoinNote => &[(To::Member, "41", r#"{"rtype":9,"node":"$room","reqStr":"$text"}"#)],
        WritePath::FriendNote => &[(
            To::Account,
            "41",
            r#"{"rtype":4,"node":"$reader","reqStr":"$text"}"#,
        )],
        WritePath::PresenceText => &[(
            To::Account,
            "91",
            r#"{"toTid":{"node":"$reader"},"status":"$text"}"#,
        )],
        // They use no room, and have no single recipient that a node knows.
        WritePath::Profile | WritePath::KeyRecord | WritePath::LiveStream | WritePath::Mailbox => &[],
    };
    (probes, 0)
}

/// Users make these requests only while they reach everyone, when direct messages need no room.
fn needs_full_reach(path: WritePath) -> bool {
    matches!(
        path,
        WritePath::JoinNote | WritePath::FriendNote | WritePath::PresenceText
    )
}

/// Whether the request succeeds also if its text is withheld, or has no response.
fn is_seen_only_by_delivery(path: WritePath) -> bool {
    needs_full_reach(path) || matches!(path, WritePath::MembershipNote | WritePath::Transient)
}

async fn check(has_full_reach: bool) {
    let reach = if has_full_reach { "everyone" } else { "assigned" };
    let config = format!("[accounts]\nreach = \"{reach}\"\nallow_non_friend_messages = true\n");
    let cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    let it = Box::pin(backend::start_on(cluster, &config)).await;
    let mut violations = Vec::new();
    for ending in Ending::ALL.iter().copied().map(Some).chain([None]) {
        let mut world = Box::pin(World::new(&it, &format!("{ending:?}"))).await;
        Box::pin(world.end(ending)).await;
        for &path in WritePath::ALL
            .iter()
            .filter(|path| needs_full_reach(**path) == has_full_reach)
        {
            if path == WritePath::JoinNote {
                Box::pin(world.leave()).await;
            }
            let (probes, kind) = probes(path);
            let stopped_by = path.rules().stopped_by;
            assert_eq!(probes.is_empty(), stopped_by.is_empty(), "{path:?}");
            for &(to, target, body) in probes {
                let applies = |ending| ending != Ending::Block || to != To::Room;
                let is_stopped = ending.is_some_and(|ending| applies(ending) && stopped_by.contains(&ending));
                let response = Box::pin(world.write(target, &body.replace("$kind", &kind.to_string()))).await;
                let has_passed = if is_seen_only_by_delivery(path) {
                    Box::pin(world.text_arrives()).await
                } else {
                    response.is_success()
                };
                if has_passed == is_stopped {
                    violations.push(format!(
                        "{path:?} after {ending:?}, passed: {has_passed}: {body}: {response}"
                    ));
                }
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[tim_macros::scenario]
async fn each_ending_stops_the_paths_of_a_member_that_the_table_lists() {
    Box::pin(check(false)).await;
}

#[tim_macros::scenario]
async fn each_ending_stops_the_paths_of_an_outsider_that_the_table_lists() {
    Box::pin(check(true)).await;
}
