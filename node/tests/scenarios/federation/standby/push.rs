//! The standby wakes a closed device while its home is down. All requests go to loopback receivers.

use super::{Pass, friend_at, partners, start};
use crate::support::WAIT_TIMEOUT;
use crate::support::federation::{ALPHA, BETA, GAMMA};
use crate::support::messenger::request;
use std::time::Duration;
use tim_test_support::push::{Push, PushReceiver};
use tim_wire::extension::{TimRequest, op};

async fn next(receiver: &PushReceiver) -> Push {
    tokio::time::timeout(WAIT_TIMEOUT, receiver.next()).await.unwrap()
}

#[tim_macros::scenario]
async fn standby_wakes_devices_with_the_key_of_their_home_only_while_that_is_down() {
    let receiver = PushReceiver::start().await.unwrap();
    let other_keys = PushReceiver::start().await.unwrap();
    let mut net = partners(3);
    let config = format!(
        "[push]\ndelay_millis = 200\ninterval_seconds = 1\n{}",
        receiver.config()
    );
    net[ALPHA].extra += &config;
    let [of_alpha, of_beta] =
        [&receiver, &other_keys].map(|keys| keys.file("vapid.pem").display().to_string());
    net[BETA].extra += &config.replace(&of_alpha, &of_beta);
    let (mut owner, mut alice) = start(&mut net).await;
    let mut bob = friend_at(&net, GAMMA, &mut alice).await;
    let home_key = alice.client.call(request(op::INFO)).await.push.unwrap().vapid_key;
    let pass = Pass::issue(&net, &mut owner, "laptop").await;
    for (device, provider, address) in [
        ("browser", "web", receiver.endpoint("browser")),
        ("iphone", "apns", "ab".repeat(32)),
        ("opted-out", "web", receiver.endpoint("opted-out")),
    ] {
        let mut user = owner.open(device).await;
        let registration = TimRequest {
            provider: Some(provider.to_owned()),
            address: Some(address),
            ..request(op::REGISTER_PUSH)
        };
        user.client.call(registration).await;
        net.until_synced(ALPHA).await;
        if device == "opted-out" {
            user.client.call(request(op::UNREGISTER_PUSH)).await;
        }
        user.client.close().await;
    }
    net.until_synced(ALPHA).await;
    let address = alice.id.clone();
    alice.client.close().await;

    for is_home_up in [true, false] {
        if !is_home_up {
            net.kill(ALPHA);
        }
        bob.send(&address, "wake up").await;
        let mut woken = [next(&receiver).await, next(&receiver).await];
        woken.sort_by_key(|push| push.provider);
        assert_eq!((woken[0].provider, woken[1].device.as_str()), ("apns", "browser"));
        let authorization = woken[1].headers["authorization"].to_str().unwrap();
        assert_eq!(
            authorization.split_once(",k=").map(|(_, key)| key),
            home_key.as_deref()
        );
        net[BETA].advance(Duration::from_secs(30)).await;
        assert!(receiver.try_next().is_none());
    }
    let mut guest = pass.log_in(&net, BETA).await.unwrap();
    assert_eq!(
        guest.client.call(request(op::INFO)).await.push.unwrap().vapid_key,
        home_key
    );
}
