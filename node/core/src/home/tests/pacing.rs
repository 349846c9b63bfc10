use super::*;
use crate::placement::hash;

const COMMIT_MS: u64 = 2;
/// The pacer has measured the load by then.
const WARM_MS: u64 = 2_000;
const END_MS: u64 = 12_000;

/// Sends to the conversations that `senders` returns in each millisecond, given the conversations that have
/// just got their echo. Returns the commits after [`WARM_MS`], and how many of them have waited for the tick.
fn commits(conversations: usize, senders: impl Fn(u64, &[usize]) -> Vec<usize>) -> (usize, usize) {
    let names = Vec::from_iter((0..conversations).map(|number| format!("p{number}")));
    let peers = Vec::from_iter(names.iter().map(String::as_str));
    let ids = Vec::from_iter(peers.iter().map(|peer| lane(peer).conversation));
    let mut config = Config::default();
    config.tick.assumes_busy = true;
    let mut rig = Rig::open(config, HomePlacement::PerConversation, &peers);
    let mut sent = vec![0_u32; conversations];
    let mut running: Vec<(u64, RequestId, Vec<ConversationBatch>)> = Vec::new();
    let mut total = 0;
    let mut waited = 0;
    for now in 0..END_MS {
        rig.now = now;
        let mut effects = rig.event(Event::Timer);
        let has_waited = !effects.is_empty();
        let mut echoed = Vec::new();
        for (_, request, batches) in running.extract_if(.., |(due, ..)| *due == now) {
            effects.extend(rig.done(request, commit(&batches)));
            for batch in &batches {
                echoed.extend(ids.iter().position(|id| *id == batch.conversation));
            }
        }
        for number in senders(now, &echoed) {
            effects.extend(rig.submit(peers[number], sent[number], sent[number] as u8));
            sent[number] += 1;
        }
        waited += usize::from(has_waited && now >= WARM_MS);
        for effect in effects {
            if let Effect::RunBatch {
                request,
                conversations,
                ..
            } = effect
            {
                running.push((now + COMMIT_MS, request, conversations));
                total += usize::from(now >= WARM_MS);
            }
        }
    }
    (total, waited)
}

/// Half of the messages go to 64 conversations, as to rooms, and half to 2,560 others.
fn app_commits(per_second: u64) -> (usize, usize) {
    commits(64 + 2_560, |now, _| {
        let random = |salt: u64| hash(&(now * 4 + salt).to_be_bytes());
        let number = if random(0) % 2 == 1 {
            random(1) % 64
        } else {
            64 + random(1) % 2_560
        };
        Vec::from_iter((random(2) % 1_000 < per_second).then_some(number as usize))
    })
}

#[test]
fn hundred_messages_a_second_never_wait() {
    let (total, waited) = app_commits(100);
    assert!(total > 800 && waited == 0, "{waited} of {total}");
}

#[test]
fn three_hundred_messages_a_second_get_the_full_tick() {
    let (total, _) = app_commits(307);
    assert!((490..=520).contains(&total), "{total}");
}

#[test]
fn senders_that_await_their_echoes_never_wait() {
    for senders in [4, 40] {
        let (total, waited) = commits(senders, |now, echoed| match now {
            0 => Vec::from_iter(0..senders),
            _ => echoed.to_vec(),
        });
        assert!(total >= 5_000 && waited == 0, "{waited} of {total}");
    }
}

#[test]
fn large_batch_does_not_wait() {
    let mut config = Config::default();
    config.tick.load_factor = 1_000;
    let mut rig = Rig::open(config, HomePlacement::PerConversation, &["b"]);
    rig.now = 100;
    let (request, batches) = batch(&rig.submit("b", 0, 0));
    rig.done(request, commit(&batches));
    let waiting = (1..).take_while(|&index| rig.submit("b", index, index as u8).is_empty());
    assert_eq!(waiting.count() + 1, config.max_batch / 4);
}
