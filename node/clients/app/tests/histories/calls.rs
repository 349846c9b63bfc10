//! The signalling of a call in an encrypted conversation, to an account with two devices.

use tim_app::{Call, CallEnd, CallEvent, CallOutcome, CallPhase, CallSignal, Calls};
use tim_client::wire::extension::message::{CALL, RING};

use super::World;
use super::device::eventually;

async fn reaches(calls: &Calls, phase: CallPhase) -> Call {
    eventually(async || {
        let call = calls.current().filter(|call| call.phase == phase);
        call.ok_or_else(|| format!("{:?} is not {phase:?}", calls.current()))
    })
    .await
}

async fn next_signal(calls: &Calls) -> CallSignal {
    loop {
        if let CallEvent::Signal { signal } = calls.next_event().await.unwrap() {
            return signal;
        }
    }
}

pub(crate) async fn one_call(ports: &[u16]) {
    let world = Box::pin(World::new(ports, "calls")).await;
    let alice = &world.devices[0];
    let bob = &world.devices[1];
    let callee = alice.messenger.calls().unwrap();
    let caller = bob.messenger.calls().unwrap();
    assert!(bob.messenger.calls().is_err());
    assert!(caller.ice_configuration().await.unwrap().servers.is_empty());
    caller.start(alice.account.clone(), true).unwrap();
    let call = reaches(&callee, CallPhase::Ringing).await;
    assert!(call.is_video && !call.is_outgoing && call.peer == bob.account);
    // A handle that is created later still rings.
    let other = world.devices[2].messenger.calls().unwrap();
    reaches(&other, CallPhase::Ringing).await;

    let page = world.observer.client().history_page(&world.chats[1], None, 1);
    let stored = Box::pin(page).await.unwrap().messages.remove(0).message;
    let readable = stored.extend.unwrap();
    assert!(readable.contains_key(RING) && !readable.contains_key(CALL));

    assert!(callee.answer().unwrap());
    let end = reaches(&other, CallPhase::Ended).await.end;
    assert_eq!(end, Some(CallEnd::AnsweredElsewhere));
    reaches(&caller, CallPhase::Connecting).await;
    let offer = CallSignal::Offer { sdp: "o".into() };
    let answer = CallSignal::Answer { sdp: "a".into() };
    for (from, to, signal) in [(&caller, &callee, offer), (&callee, &caller, answer)] {
        from.send_signals(vec![signal.clone()]).unwrap();
        assert_eq!(next_signal(to).await, signal);
        to.set_connected(true);
    }
    callee.hang_up();
    assert_eq!(
        reaches(&caller, CallPhase::Ended).await.end,
        Some(CallEnd::HungUp)
    );
    for device in &world.devices {
        eventually(async || {
            let items = device.views[1].screen().items;
            let outcomes: Vec<_> = items
                .iter()
                .map(|item| item.call.and_then(|call| call.outcome))
                .collect();
            let is_recorded = outcomes == [Some(CallOutcome::Completed)];
            is_recorded.then_some(()).ok_or_else(|| format!("{items:?}"))
        })
        .await;
    }

    caller.start(alice.account.clone(), false).unwrap();
    reaches(&callee, CallPhase::Ringing).await;
    assert!(callee.answer().unwrap());
    reaches(&caller, CallPhase::Connecting).await;
    // The account's other device blocks the caller.
    let blocker = &world.devices[2].messenger;
    blocker.block(bob.account.clone()).await.unwrap();
    assert_eq!(
        reaches(&callee, CallPhase::Ended).await.end,
        Some(CallEnd::HungUp)
    );
}
