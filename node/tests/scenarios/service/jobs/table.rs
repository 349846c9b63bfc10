//! Every job has a row here, which shows that its statements do not grow with the data, that a new owner
//! resumes it, and that it reports a failing item while the others finish.

use super::check::{Case, Fault, Handover, Items, Resumes};
use super::world::{ITEMS, PADDING, World};
use crate::service::inbox::post;
use crate::service::mentions::mentioning;
use crate::service::{create_room, roster, user};
use crate::support::authority::base64_key;
use crate::support::datacenters::WEST;
use crate::support::messenger::with_peer;
use crate::support::{TestCluster, eventually, http, replace_file};
use futures::future::LocalBoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::storage::DISK_FULL;
use tim_core::account_keys::KeysUpdate;
use tim_core::conversation::{Operation, SentMessages};
use tim_core::device::{Constraints, DeviceList, Identity};
use tim_core::id::{AccountId, DeviceClass, MessageKey, Seq};
use tim_core::placement;
use tim_node_runtime::jobs::Kind;
use tim_node_service::accounts::deletion;
use tim_node_service::messenger::Chat;
use tim_store::attachment::{Attachment, AttachmentState, Quota, Replication};
use tim_wire::TimMessage;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::operation::NORMAL;

/// Declares a test for each row. A new kind of job does not compile without one.
macro_rules! table {
    ($($(#[$attribute:meta])* $kind:ident => $row:ident,)+) => {
        fn row(kind: Kind) -> Option<LocalBoxFuture<'static, Case>> {
            match kind {
                $(Kind::$kind => Some(Box::pin($row(kind))),)+
                // The store runs their batches, so the runner cannot interrupt them. See `journal` and
                // `online_migration` among its tests.
                Kind::JournalTrimming | Kind::OnlineMigration => None,
            }
        }

        mod follows_the_rule {$(
            #[tim_macros::scenario]
            $(#[$attribute])*
            async fn $row() {
                super::check(super::Kind::$kind).await;
            }
        )+}
    };
}

table! {
    RowExpiry => row_expiry,
    Retention => retention,
    AccountDeletion => account_deletion,
    RoomErasure => room_erasure,
    #[ignore = "slow"] Packing => packing,
    #[ignore = "slow"] SegmentIndex => segment_index,
    #[ignore = "slow"] SearchFilters => search_filters,
    #[ignore = "slow"] MentionIndex => mention_index,
    #[ignore = "slow"] FileCollection => file_collection,
    #[ignore = "slow"] MailboxExpiry => mailbox_expiry,
    #[ignore = "slow"] KeyRotation => key_rotation,
    #[ignore = "slow"] AccountIndex => account_index,
    #[ignore = "slow"] NameIndex => name_index,
    #[ignore = "slow"] RewindRepair => rewind_repair,
    #[ignore = "slow"] LostAccounts => lost_accounts,
    #[ignore = "slow"] KeyEpochs => key_epochs,
    #[ignore = "slow"] StaleCursors => stale_cursors,
    #[ignore = "slow"] StalePresence => stale_presence,
    #[ignore = "slow"] TenantCrossings => tenant_crossings,
    #[ignore = "slow"] DataCenterSweep => data_center_sweep,
    #[ignore = "slow"] MailboxSweep => mailbox_sweep,
    #[ignore = "slow"] AttachmentComparison => attachment_comparison,
    #[ignore = "slow"] FederationSweep => federation_sweep,
    #[ignore = "slow"] RemoteStorageCount => remote_storage_count,
    #[ignore = "slow"] AddressPublication => address_publication,
}

fn check(kind: Kind) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move { row(kind).unwrap().await.check().await })
}

async fn row_expiry(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    world
        .execute("INSERT INTO tim_outbox VALUES (0, RANDOMBLOB(16), 1, 1, 1, X'', 1)")
        .await;
    world.pad("tim_outbox", 10_240, &[]).await;
    world.execute("UPDATE tim_outbox SET version = 1").await;
    Case {
        world,
        rows_max: 1_024,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_outbox WHERE sent = 1"),
        fault: Fault::Refused("DELETE ON tim_outbox"),
    }
}

async fn retention(kind: Kind) -> Case {
    let world = World::alone(kind, "[storage.retention]\nentries_per_conversation_max = 1").await;
    world.chats().await;
    world.pad("tim_conversation", 2_000, &["head"]).await;
    Case {
        world,
        rows_max: 200,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_conversation WHERE slot NOT IN (SELECT slot FROM tim_trimmed)"),
        fault: Fault::Refused("DELETE ON tim_message"),
    }
}

async fn account_deletion(kind: Kind) -> Case {
    let world = World::alone(kind, "[accounts.deletion]\nsettle_seconds = 1").await;
    let alice = world.chats().await;
    world.pad("tim_message", 5_000, &[]).await;
    deletion::begin(&world.service.accounts, &alice.account, SentMessages::Erased)
        .await
        .unwrap();
    world.pad("tim_account_deletion", 1, &[]).await;
    Case {
        world,
        rows_max: 500,
        resumes: Resumes::WithRemainingWork,
        items: Items::Unfinished("tim_message WHERE kind = 1"),
        fault: Fault::Refused("UPDATE ON tim_message"),
    }
}

async fn room_erasure(kind: Kind) -> Case {
    let world = World::alone(kind, "[accounts.deletion]\nsettle_seconds = 1").await;
    for founder in &world.users().await {
        let room = create_room(&world.service, founder).await;
        let message = mentioning(&Chat::Room(room.clone()), "*");
        post(&world.service, founder, message).await.unwrap();
        world.service.delete_room(&room).await.unwrap();
    }
    world.pad("tim_room", 2_500, &[]).await;
    Case {
        world,
        rows_max: 256,
        resumes: Resumes::WithRemainingWork,
        items: Items::Unfinished("tim_directory WHERE kind = 5"),
        fault: Fault::Refused("UPDATE ON tim_room"),
    }
}

async fn packing(kind: Kind) -> Case {
    let world = World::packing(kind).await;
    world.chats().await;
    world.execute("UPDATE tim_conversation SET head = 300").await;
    world.execute("UPDATE tim_message SET timestamp_ns = 1").await;
    world.pad("tim_conversation", 2_000, &["head"]).await;
    Case {
        world,
        rows_max: 256,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_message WHERE TRUE"),
        fault: Fault::Refused("INSERT ON tim_message_block"),
    }
}

async fn segment_index(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    world.chats().await;
    world.execute("UPDATE tim_conversation SET head = 300").await;
    world.pad("tim_conversation", 5_000, &["head"]).await;
    Case {
        world,
        rows_max: 500,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished(
            "tim_conversation WHERE slot NOT IN (SELECT slot FROM tim_segment_progress)",
        ),
        fault: Fault::Refused("INSERT ON tim_segment_progress"),
    }
}

async fn search_filters(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    world.chats().await;
    world.execute("UPDATE tim_conversation SET head = 300").await;
    world.pad("tim_conversation", 2_000, &["head"]).await;
    Case {
        world,
        rows_max: 256,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_conversation WHERE slot NOT IN (SELECT slot FROM tim_search_filter)"),
        fault: Fault::Refused("INSERT ON tim_search_filter"),
    }
}

async fn mention_index(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    let alice = user(&world.service, "alice").await;
    for friend in &world.users().await {
        roster(&world.service, &alice, friend, Operation::AddFriend).await;
        roster(&world.service, friend, &alice, Operation::AddFriend).await;
        let chat = Chat::Peer(friend.account.clone());
        post(&world.service, &alice, mentioning(&chat, "*"))
            .await
            .unwrap();
    }
    world.execute("DELETE FROM tim_segment_account").await;
    world.pad("tim_conversation", 400, &["head"]).await;
    Case {
        world,
        rows_max: 256,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished(
            "tim_message WHERE kind = 1 AND slot NOT IN (SELECT slot FROM tim_segment_account)",
        ),
        fault: Fault::Refused("INSERT ON tim_segment_account"),
    }
}

async fn file_collection(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    let quota = Quota {
        bytes: 1,
        files: 1,
        pending: 1,
    };
    for user in world.users().await {
        let expired = Attachment {
            conversation: placement::system_conversation(&user.account),
            owner: user.account,
            id: MessageKey([1; 16]),
            name: String::new(),
            media_type: String::new(),
            size: 1,
            expires_ms: 1,
            state: AttachmentState::Reserved,
            version: 0,
            replication: Replication::default(),
            evidence_of: None,
        };
        world
            .databases()
            .reserve_attachment(&expired, quota)
            .await
            .unwrap()
            .unwrap();
    }
    world.pad("tim_attachment", 1_000, &[]).await;
    Case {
        world,
        rows_max: 100,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_attachment WHERE TRUE"),
        fault: Fault::Refused("DELETE ON tim_attachment"),
    }
}

async fn mailbox_expiry(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    world.mailboxes(5_000).await;
    Case {
        world,
        rows_max: 1_024,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_mailbox WHERE version = 1"),
        fault: Fault::Refused("UPDATE ON tim_mailbox"),
    }
}

async fn key_rotation(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    world.users().await;
    world.pad("tim_account", 10_240, &[]).await;
    let ring = [7, 8].map(base64_key).join("\n");
    replace_file(&world.cluster().directory.path().join("storage.key"), &ring);
    Case {
        world,
        rows_max: 1_024,
        resumes: Resumes::WithRemainingWork,
        items: Items::Unfinished("tim_account WHERE (SELECT completed FROM tim_storage_key) < 2"),
        fault: Fault::Blocked("UPDATE ON tim_storage_key"),
    }
}

async fn account_index(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    world.users().await;
    world.pad("tim_account", 10_000, &[]).await;
    world.execute("DELETE FROM tim_directory").await;
    Case {
        world,
        rows_max: 1_000,
        resumes: Resumes::WithRemainingWork,
        items: Items::Unfinished("tim_account WHERE slot NOT IN (SELECT slot FROM tim_directory)"),
        fault: Fault::Blocked("INSERT ON tim_directory"),
    }
}

async fn name_index(kind: Kind) -> Case {
    let world = World::alone(kind, "[directory]\nenabled = true").await;
    for number in 0..250 {
        user(&world.service, &format!("user{number}")).await;
    }
    // The job would otherwise complete the account index first, which has larger batches.
    while world.databases().advance_index().await.unwrap() < 100 {}
    world.execute("UPDATE tim_name_scan SET next_slot = 0").await;
    Case {
        world,
        rows_max: 100,
        resumes: Resumes::WithRemainingWork,
        items: Items::Unfinished("tim_account WHERE slot >= (SELECT next_slot FROM tim_name_scan)"),
        fault: Fault::Blocked("UPDATE ON tim_name_scan"),
    }
}

async fn rewind_repair(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    world.chats().await;
    world
        .pad("tim_conversation", 10_240, &["last_timestamp_ns"])
        .await;
    world.execute("DELETE FROM tim_account_conversation").await;
    world.rewind().await;
    Case {
        world,
        rows_max: 1_024,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_account WHERE slot NOT IN (SELECT slot FROM tim_account_conversation)"),
        fault: Fault::Refused("INSERT ON tim_account_conversation"),
    }
}

async fn lost_accounts(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    world.rewind().await;
    let databases = world.databases();
    eventually("the rewind", async || {
        databases.store().rewind_summary().repair.completed > 0
    })
    .await;
    for account in accounts(210) {
        databases.reserve_lost(&account).await.unwrap();
    }
    databases.confirm_rewinds(databases.rewind_epoch()).await.unwrap();
    Case {
        world,
        rows_max: 200,
        resumes: Resumes::WithRemainingWork,
        items: Items::Unfinished("tim_account_deletion WHERE slot NOT IN (SELECT slot FROM tim_account)"),
        fault: Fault::Refused("INSERT ON tim_account"),
    }
}

async fn key_epochs(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    let update = KeysUpdate {
        token: None,
        record: "record".into(),
        vault: "vault".into(),
        rekey: true,
        merged: Vec::new(),
    };
    for user in world.users().await {
        world
            .databases()
            .put_account_keys(&user.account, &update)
            .await
            .unwrap();
    }
    world.pad("tim_account_keys", 2_000, &[]).await;
    Case {
        world,
        rows_max: 1_000,
        resumes: Resumes::WithRemainingWork,
        items: Items::Unfinished("tim_account_keys WHERE pending = 1"),
        fault: Fault::Padding("tim_account_keys"),
    }
}

async fn stale_cursors(kind: Kind) -> Case {
    let world = World::alone(kind, "").await;
    let identity = Identity::explicit("phone", DeviceClass(1), None).unwrap();
    let register = |list: &mut DeviceList, used: &BTreeSet<DeviceClass>| {
        let constraints = Constraints {
            used,
            reserved: used,
            online: used,
        };
        list.register(&identity, constraints, 1);
        list.class_of(&identity.id).unwrap()
    };
    let databases = world.databases();
    for user in world.users().await {
        let account = &user.account;
        let removed = databases
            .change_devices(account, &register)
            .await
            .unwrap()
            .unwrap();
        let conversation = placement::system_conversation(account);
        for (class, seq) in [(removed, Seq(1)), (DeviceClass(0), Seq(2))] {
            databases
                .confirm(account, class, &conversation, (Seq(0), seq))
                .await
                .unwrap();
        }
        assert!(
            world
                .service
                .accounts
                .remove_device(account, &identity.id, None)
                .await
                .unwrap()
        );
    }
    world.pad("tim_member", 640, &[]).await;
    Case {
        world,
        rows_max: 64,
        resumes: Resumes::WithRemainingWork,
        items: Items::Unfinished("tim_member WHERE position = 1"),
        fault: Fault::Refused("DELETE ON tim_member"),
    }
}

#[tim_macros::scenario]
async fn outage_of_one_account_does_not_block_the_cursor_cleanup_of_others() {
    let case = row(Kind::StaleCursors).unwrap().await;
    let world = &case.world;
    let first = placement::slot(&placement::system_conversation(&accounts(1)[0]).0).0;
    // A full disk counts as an outage. SQLite reports one when a table has used up its row IDs.
    let fault = format!(
        "CREATE TABLE disk (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO disk VALUES ({}); \
         CREATE TRIGGER disk_full AFTER DELETE ON tim_member WHEN OLD.slot = {first} \
         BEGIN INSERT INTO disk VALUES (NULL); END",
        i64::MAX
    );
    world.execute(&fault).await;
    let jobs = &world.service.runtime.jobs;
    jobs.attach(Arc::new(Handover::never(Kind::StaleCursors)) as _);
    // The accounts are due after a minute.
    tokio::time::sleep(Duration::from_mins(1)).await;

    let stale = format!("SELECT slot FROM tim_member WHERE position = 1 AND version <> {PADDING}");
    eventually("the other accounts", async || {
        world.numbers(&stale) == [u64::from(first)]
    })
    .await;
    eventually("the report", async || {
        jobs.status()
            .iter()
            .any(|job| job.skipped == 1 && job.problem.contains(DISK_FULL.code))
    })
    .await;
}

async fn stale_presence(kind: Kind) -> Case {
    let port = tim_test_support::free_port().unwrap();
    let webhooks = format!("[webhooks]\nurl = 'http://127.0.0.1:{port}/'\nsecret_file = SECRET");
    let world = World::alone(kind, &webhooks).await;
    world
        .databases()
        .put_presence_events(&accounts(ITEMS.into()), true, &[], 1)
        .await
        .unwrap();
    world.pad("tim_outbox", 10_000, &["made_ns"]).await;
    Case {
        world,
        rows_max: 1_000,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_outbox WHERE target = 3 AND sent = 0"),
        fault: Fault::Refused("INSERT ON tim_outbox"),
    }
}

async fn tenant_crossings(kind: Kind) -> Case {
    let world = World::alone(kind, "[tenants]\nenabled = true").await;
    world.chats().await;
    world.pad("tim_account", 1_280, &[]).await;
    Case {
        world,
        rows_max: 128,
        resumes: Resumes::AtPosition,
        items: Items::Read("tim_account WHERE TRUE"),
        fault: Fault::Damaged("tim_account_conversation", "sealed"),
    }
}

async fn data_center_sweep(kind: Kind) -> Case {
    let world = World::with_peer(kind).await;
    world.chats().await;
    world.pad("tim_account_conversation", 5_000, &[]).await;
    let padding = format!("SELECT * FROM main.tim_account_conversation WHERE version = {PADDING}");
    world
        .execute(&format!("INSERT INTO peer.tim_account_conversation {padding}"))
        .await;
    Case {
        world,
        rows_max: 4_096,
        resumes: Resumes::AtPosition,
        items: Items::Read("tim_account WHERE TRUE"),
        fault: Fault::Damaged("tim_account", "credential"),
    }
}

async fn mailbox_sweep(kind: Kind) -> Case {
    let world = World::with_peer(kind).await;
    world.mailboxes(0).await;
    Case {
        world,
        rows_max: 1_024,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_mailbox WHERE slot NOT IN (SELECT slot FROM peer.tim_mailbox)"),
        fault: Fault::Refused("INSERT ON peer.tim_mailbox"),
    }
}

async fn attachment_comparison(kind: Kind) -> Case {
    let world = World::with_peer(kind).await;
    for name in ["alice", "bob", "carol"] {
        send_file(&world.deployment()[WEST], name).await;
    }
    world.cluster().until_files(3).await;
    world.pad("peer.tim_attachment", 1_000, &[]).await;
    Case {
        world,
        rows_max: 100,
        resumes: Resumes::AtPosition,
        items: Items::Read("tim_attachment WHERE TRUE"),
        fault: Fault::Damaged("tim_attachment", "sealed"),
    }
}

async fn federation_sweep(kind: Kind) -> Case {
    let world = World::federated(kind).await;
    world.pad("tim_replica", 1_000, &[]).await;
    Case {
        world,
        rows_max: 100,
        resumes: Resumes::AtPosition,
        items: Items::Read("tim_replica WHERE TRUE"),
        fault: Fault::Padding("tim_replica"),
    }
}

async fn remote_storage_count(kind: Kind) -> Case {
    let world = World::federated(kind).await;
    world.execute("DELETE FROM tim_remote_usage").await;
    world.pad("tim_replica", 20_000, &[]).await;
    Case {
        world,
        rows_max: 2_000,
        resumes: Resumes::AtPosition,
        items: Items::Unfinished("tim_replica WHERE slot NOT IN (SELECT slot FROM tim_remote_usage)"),
        fault: Fault::Refused("INSERT ON tim_remote_usage"),
    }
}

async fn address_publication(kind: Kind) -> Case {
    let world = World::federated(kind).await;
    world.execute("DELETE FROM tim_host WHERE hosted = 0").await;
    world.pad("tim_host", 5_000, &[]).await;
    Case {
        world,
        rows_max: 500,
        resumes: Resumes::WithRemainingWork,
        items: Items::Read("tim_host WHERE hosted = 1"),
        fault: Fault::Padding("tim_host"),
    }
}

fn accounts(count: usize) -> Vec<AccountId> {
    Vec::from_iter((0..count).map(|number| AccountId::new(format!("user{number}")).unwrap()))
}

/// Registers an account, which sends a file to itself.
async fn send_file(cluster: &TestCluster, name: &str) {
    let id = cluster.register(0, name).await;
    let mut client = cluster.login(0, name).await;
    let reservation = TimRequest {
        name: Some("notes.txt".to_owned()),
        size: Some(1),
        ..with_peer(op::UPLOAD, &id)
    };
    let upload = client.call(reservation).await.attachment.unwrap();
    http::request(cluster.port(0), "PUT", &upload.path, b"x")
        .await
        .unwrap();
    let mut message = TimMessage::direct(id.as_str(), NORMAL);
    message.extend = Some([(ATTACHMENT.to_owned(), upload.id)].into());
    client.echo_of(&message).await;
}
