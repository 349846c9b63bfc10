//! Moves, merges, rollbacks and settings.

use super::*;

const REVERSIBLE: Direction = Direction::Reversible {
    source_homes: HomePlacement::PerDatabase,
};

fn id() -> OperationId {
    OperationId("a".to_owned())
}

/// Returns a plan for the whole upper range, which is in d1.
fn whole(kind: Kind, target: &str) -> Plan {
    Plan {
        from: Slot(524_288),
        until: Slot(SLOT_COUNT),
        source: name("d1"),
        target: name(target),
        kind,
        ..plan("a")
    }
}

fn window(seconds: u32) -> Settings {
    Settings {
        rollback_window_seconds: seconds,
        ..Settings::default()
    }
}

fn reversible(plan: Plan) -> Start {
    let plan = Plan {
        direction: REVERSIBLE,
        ..plan
    };
    Start {
        settings: window(60),
        ..plan.into()
    }
}

fn started(start: Start) -> ControlState {
    let mut state = with_map();
    assert_eq!(state.apply(Command::Start(start)), Response::Done);
    state
}

/// Publishes the changes, then again as late duplicates would, and returns the ranges.
fn publish(state: &mut ControlState, changes: &[MapChange]) -> Vec<String> {
    for change in changes.iter().chain(changes.iter().rev()) {
        assert_eq!(state.apply(Command::publish(id(), *change)), Response::Done);
    }
    let ranges = state.map.as_ref().unwrap().ranges().iter();
    ranges
        .map(|range| format!("{} {} {}", range.from, range.database, range.epoch))
        .collect()
}

fn enter(state: &mut ControlState, phase: Phase, revision: u64) -> Response {
    let progress = Progress {
        phase,
        revision,
        ..state.running()[0].progress.clone()
    };
    let term = Term(1);
    state.apply(Command::Report { term, progress })
}

fn update(state: &mut ControlState, settings: Settings) -> Response {
    let operation = id();
    state.apply(Command::Update { operation, settings })
}

#[test]
fn move_and_merge_change_the_map_once() {
    let mut state = started(whole(Kind::Move, "d2").into());
    assert_eq!(publish(&mut state, &[MapChange::Move]), ["0 d0 1", "524288 d2 2"]);
    let mut state = started(whole(Kind::Merge, "d0").into());
    assert_eq!(
        publish(&mut state, &[MapChange::Move, MapChange::Join]),
        ["0 d0 3"]
    );
    assert_eq!(state.map.unwrap().version(), 3);
}

#[test]
fn rollback_restores_the_ranges_at_a_higher_epoch() {
    let mut state = started(reversible(Plan {
        homes: HomePlacement::PerConversation,
        ..whole(Kind::Move, "d2")
    }));
    let changes = [MapChange::Move, MapChange::MoveBack, MapChange::Join];
    assert_eq!(publish(&mut state, &changes[..2]), ["0 d0 1", "524288 d1 3"]);
    assert_eq!(state.map.unwrap().ranges()[1].homes, HomePlacement::PerDatabase);
    let mut state = started(reversible(plan("a")));
    assert_eq!(publish(&mut state, &changes), ["0 d0 4", "524288 d1 1"]);
}

#[test]
fn move_and_merge_must_fit_the_map() {
    let with_kind = |kind| Plan { kind, ..plan("a") };
    let first = Plan {
        from: Slot(0),
        ..with_kind(Kind::Merge)
    };
    for (plan, reason) in [
        (with_kind(Kind::Move), "no range starts at slot 1000"),
        (whole(Kind::Move, "d1"), "the same database"),
        (whole(Kind::Merge, "d2"), "is in d0"),
        (first, "no range below"),
    ] {
        let refused = with_map().check_start(&plan.into()).unwrap_err().to_string();
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn rollback_is_accepted_only_while_the_window_is_open() {
    let rollback = Settings {
        rollback: true,
        ..window(60)
    };
    for (phase, expected) in [
        (Phase::Copying, Response::Refused(Refused::NotSwitched)),
        (Phase::Switched, Response::Done),
        (Phase::ClosingWindow, Response::Refused(Refused::WindowClosed)),
        (Phase::Completed, Response::Refused(Refused::WindowClosed)),
    ] {
        let mut state = started(reversible(plan("a")));
        enter(&mut state, phase, 1);
        assert_eq!(update(&mut state, window(60)), Response::Done, "unchanged");
        assert_eq!(update(&mut state, rollback), expected);
    }
    let refused = update(&mut started(plan("a").into()), rollback);
    assert_eq!(refused, Response::Refused(Refused::NotReversible));
    let refused = update(&mut started(reversible(plan("a"))), window(u32::MAX));
    assert_eq!(refused, Response::Refused(Refused::WindowTooLong));
}

#[test]
fn accepted_rollback_is_neither_withdrawn_nor_overtaken_by_the_deadline() {
    let mut state = started(reversible(plan("a")));
    enter(&mut state, Phase::Switched, 1);
    let rollback = Settings {
        rollback: true,
        ..window(60)
    };
    update(&mut state, rollback);
    let withdrawn = update(&mut state, window(60));
    assert_eq!(withdrawn, Response::Refused(Refused::RollbackRequested));
    let closed = enter(&mut state, Phase::ClosingWindow, 2);
    assert_eq!(closed, Response::Refused(Refused::Outdated));
}

#[test]
fn outdated_progress_is_refused() {
    let mut state = started(reversible(plan("a")));
    let phase = Phase::RollingBack(Rollback::Cleaning);
    assert_eq!(enter(&mut state, phase, 9), Response::Done);
    let outdated = enter(&mut state, Phase::Switched, 8);
    assert_eq!(outdated, Response::Refused(Refused::Outdated));
}

#[test]
fn plain_split_is_encoded_as_in_the_first_release() {
    let released = concat!(
        r#"{"operation":"a","from":1000,"until":524288,"source":"d0","source_epoch":1,"#,
        r#""target":"d2","target_epoch":2,"homes":"PerDatabase"}"#
    );
    assert_eq!(serde_json::to_string(&plan("a")).unwrap(), released);
    let progress =
        format!(r#"{{"plan":{released},"phase":"Preparing","rows_copied":0,"cutovers":0,"mismatches":0}}"#);
    let stored = format!(r#"{{"progress":{progress},"term":0,"cancel":false,"started":1}}"#);
    let held: Repartition = serde_json::from_str(&stored).unwrap();
    assert_eq!(started(plan("a").into()).running(), [&held]);
}

#[test]
fn divide_adds_a_range_in_place_and_needs_its_feature_like_a_hold() {
    let divide = Plan {
        kind: Kind::Divide,
        target: name("d0"),
        ..plan("a")
    };
    let mut state = started(divide.clone().into());
    assert_eq!(
        publish(&mut state, &[MapChange::Move]),
        ["0 d0 1", "1000 d0 2", "524288 d1 1"]
    );
    let elsewhere = Plan {
        target: name("d1"),
        ..divide.clone()
    };
    for start in [
        whole(Kind::Divide, "d1").into(),
        elsewhere.into(),
        reversible(divide),
    ] {
        assert!(matches!(with_map().check_start(&start), Err(Refused::BadPlan(_))));
    }
}
