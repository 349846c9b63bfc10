//! Push registrations and notices.

use crate::support::{EPOCH, NOW_NS, Pair};
use tim_core::id::{ConversationId, DeviceClass, Seq};
use tim_core::push::{Change, MessageRef, Missed, Provider, Registration};
use tim_store::push::{self, DeviceId};
use tim_store::{Database, block, live, room};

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
            push::register(database, EPOCH, &device(pair), &registration)
                .await
                .unwrap()
        );
    }
}

pub(crate) async fn wake(database: &Database, pair: &Pair, room: ConversationId) {
    register(database, std::slice::from_ref(pair)).await;
    push::notices(database, NOW_MS, NOW_MS, 20, &Default::default())
        .await
        .unwrap();
    live::are_live(database, &[((pair.id, Seq(3)), EPOCH)])
        .await
        .unwrap();
    live::entries(database, &[((room, Seq(3)), EPOCH)]).await.unwrap();
    live::is_cancelled_room(database, EPOCH, &room).await.unwrap();
    block::are_blocked(database, &[(pair.other.clone(), EPOCH)], NOW_MS)
        .await
        .unwrap();
    room::members_of_each(database, &[(room, EPOCH)]).await.unwrap();
    push::registrations(database, &[(pair.other.clone(), EPOCH)], NOW_MS)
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
        push::change(database, &[((device(pair), change), EPOCH)], NOW_MS)
            .await
            .unwrap();
        assert_eq!(
            push::due_wakes(database, Provider::Apns, NOW_MS, 20, &Default::default())
                .await
                .unwrap()
                .len(),
            due
        );
    }
}
