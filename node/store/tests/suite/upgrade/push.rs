//! Pins the stored form of push registrations and notices.

use tim_core::push::{Audience, Provider};
use tim_store::push;

use super::*;
use crate::push::{NOW_MS, change, missed, register, with_push};

fn pair() -> Pair {
    Pair::new("push-sender", "push-recipient")
}

pub(super) async fn fill(fresh: &Fresh) {
    let database = with_push(fresh, "d0").await;
    let pair = pair();
    pair.befriend(&database).await;
    pair.send(&database, 2).await.unwrap();
    let device = register(&database, pair.other.as_str(), DeviceClass(1))
        .await
        .unwrap();
    change(&database, &device, missed(&pair)).await;
}

pub(super) async fn is_as_filled(fresh: &Fresh) {
    let database = fresh.node().await;
    let pair = pair();
    let mut notices = push::notices(&database, NOW_MS, NOW_MS, 10, &Default::default())
        .await
        .unwrap();
    let notice = notices.remove(0).notice.unwrap();
    assert_eq!((notice.sender, notice.stored_ms), (pair.one, NOW_MS));
    assert_eq!(notice.audience, Audience::Account(pair.other.clone()));
    let (device, registration) = push::due_wakes(&database, Provider::Apns, NOW_MS, 10, &Default::default())
        .await
        .unwrap()
        .remove(0);
    assert_eq!(
        (device.account, registration.address.as_str()),
        (pair.other, "00ff")
    );
    assert_eq!(registration.reason, Some(notice.message));
    assert_eq!(registration.pending.map(|pending| pending.due_ms), Some(NOW_MS));
}
