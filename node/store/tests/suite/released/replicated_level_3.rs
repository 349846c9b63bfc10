//! What feature level 3 adds to the databases of data centres and federated clusters.

use std::collections::HashMap;

use tim_core::border::shipping::{LogRange, Page};
use tim_core::conversation::{
    MemberStateChange, Operation, Part, Replicated, RoomOperation, Submission, Write,
};
use tim_core::id::{ConversationId, DataCenterNumber, Mid, RoomId, Seq, Slot};
use tim_core::placement;
use tim_federation::{Body, ClusterId, Payer, Source, Transfer};
use tim_store::attachment::{self, Obstacle};
use tim_store::hosting_task::{self, Work};
use tim_store::owed::{self, OwedKind, OwedOrder, OwedQuery, Subject};
use tim_store::{
    Database, MemberStateId, MemberStateOutcome, account, load, mailbox, member_state, peer, remote_usage,
    replication,
};

use super::level_3::{check_credentials, check_room, read_mailbox};
use crate::support::{EPOCH, account};

type Facts = HashMap<String, String>;

fn room(facts: &Facts, name: &str) -> ConversationId {
    placement::room_conversation(&RoomId::new(&facts[name]).unwrap())
}

async fn events(database: &Database, conversation: ConversationId) -> Vec<Submission> {
    let states = load::open_conversations(database, &[(conversation, EPOCH)]).await;
    let range = LogRange {
        conversation,
        from: Seq(1),
        to: states.unwrap().remove(0).unwrap().head,
    };
    match replication::read_logs(database, &[(range, EPOCH)], 1 << 20)
        .await
        .unwrap()
        .remove(0)
    {
        Page::Events(events) => events.into_iter().map(|event| event.submission).collect(),
        other => panic!("{other:?}"),
    }
}

/// East has written everything. West has received all of it except the mailboxes.
pub(super) async fn check_data_center(cluster: &str, database: &Database, facts: &Facts) {
    check_replicated_room(database, facts).await;
    check_room_events(database, facts).await;
    for name in ["ivan", "judy"] {
        let access = account::device_access(database, EPOCH, &account(&facts[name])).await;
        check_credentials(name, &access.unwrap().unwrap().devices);
    }
    let (attachments, _) = attachment::scan(database, None).await.unwrap();
    let notes = attachments.iter().find(|it| it.name == "notes.txt").unwrap();
    assert!(notes.content_key().is_some(), "{cluster}");
    assert_eq!(notes.replication.copy_of.is_some(), cluster == "west");
    if cluster == "east" {
        check_owed_mailboxes(database).await;
    }
}

async fn check_replicated_room(database: &Database, facts: &Facts) {
    let conversation = room(facts, "announcement_room");
    let states = load::open_conversations(database, &[(conversation, EPOCH)]).await;
    let state = states.unwrap().remove(0).unwrap();
    let [ivan, judy, kim] = ["ivan", "judy", "kim"].map(|name| account(&facts[name]));
    check_room(&state.room.unwrap(), &ivan, &judy);

    let [agenda, draft] = ["agenda", "draft"].map(|name| Mid(facts[name].parse().unwrap()));
    check_registers(database, conversation, [agenda, draft]).await;

    let id = |account| MemberStateId {
        conversation,
        account,
    };
    let states = member_state::find_many(database, &[(id(kim), EPOCH)]).await;
    let state = states.unwrap().remove(0).unwrap().unwrap();
    assert!(state.has_read(draft) && state.hidden.contains(draft));
    assert!(state.cleared.contains(agenda) && !state.cleared.contains(draft));

    // A new read position starts from the stored set of arrived events. That of an older row has no limit per
    // origin.
    let read = MemberStateChange {
        read: Some(draft),
        ..MemberStateChange::default()
    };
    let mut outcomes = crate::member_state::save(database, &[((id(judy), read), EPOCH)], 0).await;
    let MemberStateOutcome::Applied { after, .. } = outcomes.remove(0).unwrap() else {
        panic!("the read position was refused")
    };
    for seen in [state.seen, after.seen] {
        assert!(seen.origins().any(|limit| limit == draft), "{seen:?}");
    }
}

/// Each register has the stamp of its own event, which is before or after the room's two messages.
async fn check_registers(database: &Database, room: ConversationId, [agenda, draft]: [Mid; 2]) {
    let mut stamps = HashMap::new();
    for part in replication::registers(database, EPOCH, &room, None)
        .await
        .unwrap()
        .parts
    {
        let Replicated::Baseline(baseline) = part.replicated.as_deref().unwrap() else {
            panic!("{part:?} is not a baseline")
        };
        stamps.extend(baseline.writes.iter().filter_map(|(stamp, write)| match write {
            Write::LinkEpoch(_) => Some(("links", stamp.mid)),
            Write::Founder(_) => Some(("founder", stamp.mid)),
            Write::Managers(_) => Some(("managers", stamp.mid)),
            Write::Announcement(_) => Some(("announcement", stamp.mid)),
            _ => None,
        }));
    }
    let order = [
        Mid(0),
        stamps["links"],
        stamps["founder"],
        stamps["managers"],
        agenda,
        draft,
        stamps["announcement"],
    ];
    assert!(order.is_sorted_by(|one, next| one < next), "{order:?}");
}

/// The log has every operation and register write of level 3.
async fn check_room_events(database: &Database, facts: &Facts) {
    let events = events(database, room(facts, "announcement_room")).await;
    let agenda = Mid(facts["agenda"].parse().unwrap());
    for operation in [
        RoomOperation::Invite,
        RoomOperation::Accept,
        RoomOperation::Decline,
        RoomOperation::JoinByLink,
        RoomOperation::Pin,
        RoomOperation::Unreact(agenda),
    ] {
        let is_logged = events
            .iter()
            .any(|event| event.operation == Operation::Room(operation));
        assert!(is_logged, "{operation:?}");
    }
    let writes = Vec::from_iter(
        events
            .iter()
            .flat_map(|event| event.replicated.as_ref().unwrap().writes()),
    );
    let [ivan, judy, kim, leo] = ["ivan", "judy", "kim", "leo"].map(|name| account(&facts[name]));
    for write in [
        Write::Part(leo, Part::Invited),
        Write::Founder(ivan),
        Write::Managers(vec![judy, kim.clone()]),
        Write::Manager(kim, false),
        Write::Announcement(true),
    ] {
        assert!(writes.contains(&&write), "{write:?} is not in {writes:?}");
    }
    assert!(writes.iter().any(|write| matches!(write, Write::LinkEpoch(1..))));
    let pins = |write: &&Write| matches!(write, Write::Pins(pins) if pins.messages().eq([agenda]));
    assert!(writes.iter().any(pins));
}

async fn check_owed_mailboxes(database: &Database) {
    let query = OwedQuery {
        peer: DataCenterNumber(2),
        kind: OwedKind::Mailbox,
        order: OwedOrder::Newest,
        limit: 100,
    };
    let owed = owed::list(database, query).await.unwrap();
    let mailboxes = mailbox::scan(database, None).await.unwrap().mailboxes;
    assert_eq!((mailboxes.len(), owed.len()), (4, 4));
    for (id, mailbox) in mailboxes {
        assert!(owed.iter().any(|row| row.subject == Subject::Mailbox(id)));
        read_mailbox(database, EPOCH, id, &mailbox).await;
    }
}

/// Alpha has rotated its key. Alice has sent two files there, and her standby host gamma accepts only one.
pub(super) async fn check_federated_cluster(cluster: &str, database: &Database, facts: &Facts) {
    let alpha: ClusterId = facts["alpha"].parse().unwrap();
    let (attachments, _) = attachment::scan(database, None).await.unwrap();
    match cluster {
        "alpha" => {
            assert!(attachments.iter().any(|it| it.replication.sha256.is_some()));
            check_files_pass(database, facts).await;
        }
        "beta" => {
            let pinned = peer::find(database, EPOCH, &alpha).await.unwrap().key.unwrap();
            assert_eq!(pinned.root().to_string(), facts["alpha_root_key"]);
            check_usage(database, alpha, facts).await;
            check_expired_events(database, facts).await;
        }
        _ => {
            let [copy] = &attachments[..] else {
                panic!("{attachments:?}")
            };
            assert!(copy.replication.copy_of.is_some() && copy.content_key().is_some());
            assert_eq!(copy.size, 100);
        }
    }
}

async fn check_files_pass(database: &Database, facts: &Facts) {
    let tasks = hosting_task::next(database, 100).await.unwrap();
    let pass = tasks.into_iter().find_map(|queued| match queued.task?.work {
        Work::Files(pass) => Some(pass),
        _ => None,
    });
    let pass = pass.unwrap();
    assert_eq!(pass.other.to_string(), facts["gamma"]);
    let tally = pass.last.unwrap();
    let (obstacle, conversation, _) = tally.stalled.unwrap();
    assert_eq!((tally.files, tally.copied), (2, 1));
    assert_eq!(
        (obstacle, conversation),
        (Obstacle::OverQuota, room(facts, "files_room"))
    );
}

/// Beta charges alpha for Alice's events and key record, and for her place in each conversation.
async fn check_usage(database: &Database, alpha: ClusterId, facts: &Facts) {
    let usage = remote_usage::page(database, EPOCH, Slot(0)).await.unwrap().usage;
    let charged = |source: Source| -> u64 {
        let payer = Some(Payer { peer: alpha, source });
        usage.iter().filter(|row| row.0 == payer).map(|row| row.1).sum()
    };
    assert!(charged(Source::Account(facts["alice"].parse().unwrap())) > 16 << 10);
    assert!(charged(Source::Conversation(room(facts, "room"))) >= 4 << 10);
}

/// Retention has left only the headers of the oldest events.
async fn check_expired_events(database: &Database, facts: &Facts) {
    let events = events(database, room(facts, "files_room")).await;
    // An encoded transfer begins with its format.
    let bodies = events
        .iter()
        .map(|event| postcard::from_bytes::<Transfer>(&event.body[1..]).unwrap().body);
    let bodies = Vec::from_iter(bodies);
    assert!(bodies.contains(&Body::Expired(None)), "{bodies:?}");
    assert!(matches!(bodies.last(), Some(Body::Present(_))));
}
