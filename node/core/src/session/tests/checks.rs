//! Which periodic checks search the database.

use super::*;

const SEARCH: Effect = Effect::FetchUndelivered { all: false };

/// Advances to the next check. Returns whether it searched.
fn check(rig: &mut Rig, lossless_since: u64) -> bool {
    rig.now += Config::default().check_ms;
    rig.event(Event::LosslessSince(Moment(lossless_since)));
    let searched = rig.event(Event::Timer).contains(&SEARCH);
    if searched {
        rig.undelivered(&[]);
    }
    searched
}

fn idle() -> Rig {
    Rig::ready(Config::default(), &[(CHAT, 1, 1)]).0
}

#[test]
fn without_loss_every_twentieth_check_searches() {
    let mut rig = idle();
    let searched: Vec<u32> = (1..=45).filter(|_| check(&mut rig, 0)).collect();
    assert_eq!(searched, [20, 40]);
}

#[test]
fn checks_search_until_one_began_after_the_loss() {
    let mut rig = idle();
    let since = rig.now + Config::default().check_ms + 1;
    assert_eq!([(); 3].map(|()| check(&mut rig, since)), [true, true, false]);
}

#[test]
fn search_with_another_cause_is_never_skipped() {
    let causes: [fn(&mut Rig); 4] = [
        |rig| drop(rig.event(Event::ViewChanged { check_after_ms: 1 })),
        |rig| drop(rig.event(Event::UndeliveredFailed)),
        |rig| drop(rig.push(3..=3, 1)),
        |rig| {
            *rig = Rig::new(Config::default());
            rig.at(Config::default().register_wait_ms);
            rig.undelivered(&[]);
        },
    ];
    for (case, cause) in causes.into_iter().enumerate() {
        let mut rig = idle();
        cause(&mut rig);
        assert!(check(&mut rig, 0), "case {case}");
    }
}

#[test]
fn late_answer_does_not_count_for_a_search_wanted_since() {
    let mut rig = idle();
    assert_eq!(rig.event(Event::Registered), [SEARCH]);
    assert_eq!(rig.event(Event::Registered), []);
    assert_eq!(rig.at(rig.now + Config::default().answer_timeout_ms), [SEARCH]);
    assert_eq!(rig.undelivered(&[]), [SEARCH]);
}
