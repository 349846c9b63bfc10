//! Push registrations and notices.

use crate::support::{EPOCH, NOW_NS, Pair};
use tim_core::id::{ConversationId, DeviceClass, Seq};
use tim_core::push::{Change, MessageRef, Missed, Provider, Registration};
use tim_store::Database;
use tim_store::push::DeviceId;

const NOW_MS: i64 = NOW_NS / 1_000_000;

fn device(pair: &Pair) -> DeviceId {
    DeviceId {
        account: pair.other.clone(),
        class: DeviceClass(1),
    }
}

pub(crate) async fn register(database: &Database, pairs: &[Pair]) {
    let registration = Registration::new(Provider::Apns, "00ff".to_owned(), NOW_MS);
    for pair in pairs {
        assert!(
            database
                .register_push(EPOCH, &device(pair), &registration)
                .await
                .unwrap()
        );
    }
}

pub(crate) async fn wake(database: &Database, pair: &Pair, room: ConversationId) {
    register(database, std::slice::from_ref(pair)).await;
    database
        .push_notices(NOW_MS, NOW_MS, 20, &Default::default())
        .await
        .unwrap();
    database.are_live(&[((pair.id, Seq(3)), EPOCH)]).await.unwrap();
    database.live_entries(&[((room, Seq(3)), EPOCH)]).await.unwrap();
    database.is_cancelled_room(EPOCH, &room).await.unwrap();
    database
        .are_blocked(&[(pair.other.clone(), EPOCH)], NOW_MS)
        .await
        .unwrap();
    database.members_of_rooms(&[(room, EPOCH)]).await.unwrap();
    database
        .push_registrations(&[(pair.other.clone(), EPOCH)], NOW_MS)
        .await
        .unwrap();
    let missed = Missed {
        message: MessageRef {
            conversation: pair.id,
            seq: Seq(3),
        },
        stored_ms: NOW_MS,
        confirmed: None,
        interval_ms: 1,
    };
    for (change, due) in [(Change::Missed(missed), 1), (Change::Remove, 0)] {
        database
            .change_push(&[((device(pair), change), EPOCH)], NOW_MS)
            .await
            .unwrap();
        assert_eq!(
            database
                .due_wakes(Provider::Apns, NOW_MS, 20, &Default::default())
                .await
                .unwrap()
                .len(),
            due
        );
    }
}
