use super::super::{assemble, read_fences};
use super::*;
use tim_core::id::Term;
use tim_core::map::HomePlacement;
use tim_core::placement::SLOT_COUNT;
use tim_core::repartition::{Direction, Kind, OperationId, Plan, Step};
use tim_store::{Limits, StorageKeys, Store, StoreConfig, migration, repartition};

const HOMES: HomePlacement = HomePlacement::PerDatabase;
const AT: u32 = 1_000;

type Held = (DatabaseName, HomePlacement, Fence);

fn name(index: usize) -> DatabaseName {
    DatabaseName::new(format!("d{index}")).unwrap()
}

fn held(database: usize, (from, to): (u32, u32), epoch: u64, state: FenceState) -> Held {
    let fence = Fence {
        from: Slot(from),
        to: Slot(to),
        epoch: Epoch(epoch),
        state,
        moving: None,
        copying: false,
        term: Term(0),
        closings: 0,
    };
    (name(database), HOMES, fence)
}

#[test]
fn every_slot_belongs_to_the_newest_fence_that_serves_it() {
    let bounds = [0, AT, 2 * AT, SLOT_COUNT];
    let spans = [(0, 1), (0, 2), (0, 3), (1, 2), (1, 3), (2, 3)].map(|(from, to)| (bounds[from], bounds[to]));
    // Each of three databases has one of these fences.
    let choices = spans.len() * 2;
    for case in 0..choices.pow(3) {
        let fences = [(0, 2), (1, 3), (2, 1)].map(|(database, epoch): (u32, u64)| {
            let choice = case / choices.pow(database) % choices;
            let state = [FenceState::Open, FenceState::Moved(name(3))][choice % 2].clone();
            held(database as usize, spans[choice / 2], epoch, state)
        });
        let owner = |slot: Slot| {
            let serving = fences
                .iter()
                .filter(|(_, _, one)| one.is_serving() && one.covers(slot));
            serving.map(|(of, _, one)| (one.epoch, of)).max()
        };
        let mut slots = bounds
            .windows(2)
            .flat_map(|pair| [Slot(pair[0]), Slot(pair[1] - 1)]);
        match assemble(&fences) {
            Err(gap) => assert_eq!(Some(gap), slots.find(|slot| owner(*slot).is_none()), "{fences:?}"),
            Ok(map) => {
                for slot in slots {
                    let range = map.range_of(slot);
                    assert_eq!(Some((range.epoch, &range.database)), owner(slot), "{fences:?}");
                }
            }
        }
    }
}

/// What has happened to d1.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Intact,
    Rewound,
    Unreachable,
    /// It is back, after d0 has stood in for it under epoch 3.
    Returned,
}

/// Returns the repairs for a node that has the map of the fences `before`.
fn shown(before: &[Held], fences: &[&Held], target: Target) -> Vec<String> {
    let is_answering = |index: &usize| *index != 1 || target != Target::Unreachable;
    let seen = Seen {
        fences: fences.iter().copied().cloned().collect(),
        answered: (0..3).filter(is_answering).map(name).collect(),
        error: None,
    };
    let is_rewound = |database: &DatabaseName| *database == name(1) && target == Target::Rewound;
    let ledger = match target {
        Target::Returned => Ledger::parse("d1 7 1 0 undone 5 false d0:3\nd1 8 4 0 unconfirmed 9 false"),
        _ => Ledger::default(),
    };
    let found = repairs(&seen, &assemble(before).unwrap(), &ledger, is_rewound);
    let shown = found.into_iter().map(|(database, fence, repair)| {
        let action = match repair {
            Repair::FinishMove => "finish".to_owned(),
            Repair::Fence(FenceRepair::Renew(epoch)) => format!("renew as {}", epoch.0),
            Repair::Fence(FenceRepair::Supersede { holder, .. }) => format!("give to {holder}"),
        };
        format!("{database} at {}: {action}", fence.from.0)
    });
    shown.collect()
}

#[test]
fn only_a_database_that_has_lost_a_range_is_replaced() {
    const FINISH: &str = "d0 at 1000: finish";
    let all = (0, SLOT_COUNT);
    let upper = (AT, SLOT_COUNT);
    let whole = held(0, all, 1, FenceState::Open);
    let rest = held(0, (0, AT), 1, FenceState::Open);
    let moved = held(0, upper, 2, FenceState::Moved(name(1)));
    let incoming = held(1, upper, 2, FenceState::Incoming);
    let open = held(1, upper, 2, FenceState::Open);
    let split = [rest.clone(), open.clone()];
    let after = |fences: &[&Held], target| shown(&split, fences, target);

    // The target has gone back.
    let taken_back = [FINISH, "d0 at 1000: renew as 3"];
    assert_eq!(after(&[&rest, &moved], Target::Rewound), taken_back);
    assert_eq!(after(&[&rest, &moved, &incoming], Target::Rewound), taken_back);
    // The source has, or both have.
    assert_eq!(after(&[&whole, &open], Target::Intact), ["d0 at 0: give to d1"]);
    assert_eq!(
        after(&[&whole, &incoming], Target::Rewound),
        ["d0 at 0: renew as 3"]
    );
    let onwards = held(1, upper, 3, FenceState::Moved(name(2)));
    let third = held(2, upper, 3, FenceState::Open);
    assert_eq!(
        after(&[&whole, &onwards, &third], Target::Intact),
        ["d0 at 0: give to d2"]
    );

    // A wrong DSN leads to an empty database, in which no move can be finished. The right one may have the
    // range.
    assert_eq!(after(&[&rest, &moved], Target::Intact), [FINISH]);
    assert!(after(&[&whole], Target::Intact).is_empty());
    assert!(after(&[&rest, &moved], Target::Unreachable).is_empty());
    assert!(after(&[&whole], Target::Unreachable).is_empty());

    // A join is lost, and nodes accept no lower epoch.
    let joined = held(0, all, 4, FenceState::Open);
    let returned = held(0, upper, 3, FenceState::Open);
    assert_eq!(
        shown(&[joined], &[&rest, &returned], Target::Intact),
        ["d0 at 0: renew as 5", "d0 at 1000: renew as 5"]
    );

    // Only the real target gets its range back from the source.
    let fences = [&rest, &returned, &open];
    assert_eq!(after(&fences, Target::Returned), ["d1 at 1000: renew as 4"]);
    assert_eq!(after(&fences, Target::Rewound), ["d1 at 1000: give to d0"]);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Completed,
    RolledBack,
    Cancelled,
    WindowClosed,
}

/// Plans a repartition of the last range.
fn plan(map: &PartitionMap, kind: Kind, end: End) -> Plan {
    let last = map.ranges().last().unwrap();
    let next = (0..3).find(|index| name((index + 2) % 3) == last.database);
    Plan {
        operation: OperationId(format!("{kind:?}-{end:?}")),
        from: match kind {
            Kind::Split | Kind::Divide => Slot(last.from.0 + AT),
            Kind::Move | Kind::Merge => last.from,
        },
        until: Slot(SLOT_COUNT),
        source: last.database.clone(),
        source_epoch: last.epoch,
        target: match kind {
            Kind::Split | Kind::Move => name(next.unwrap()),
            Kind::Merge => map.range_below(last.from).unwrap().database.clone(),
            Kind::Divide => last.database.clone(),
        },
        target_epoch: Epoch(map.version() + 1),
        homes: HOMES,
        kind,
        direction: match end {
            End::Completed | End::Cancelled => Direction::OneWay,
            End::RolledBack | End::WindowClosed => Direction::Reversible { source_homes: HOMES },
        },
    }
}

/// Returns the coordinator's steps that change a fence.
fn steps(plan: &Plan, end: End) -> Vec<(Plan, Step)> {
    let of =
        |plan: &Plan, steps: &[Step]| Vec::from_iter(steps.iter().map(|step| (plan.clone(), step.clone())));
    if plan.kind == Kind::Divide {
        return of(plan, &[Step::Divide]);
    }
    let cutover = [
        Step::Close { attempt: 1 },
        Step::Move { attempt: 1 },
        Step::OpenTarget,
    ];
    let cleanup = |plan: &Plan| match plan.kind {
        Kind::Merge => of(plan, &[Step::Join, Step::CleanSource]),
        Kind::Split | Kind::Move | Kind::Divide => of(plan, &[Step::CleanSource]),
    };
    let back = plan.reversed();
    let rest = match end {
        End::Completed => vec![of(plan, &cutover), cleanup(plan)],
        End::RolledBack => vec![of(plan, &cutover), of(&back, &cutover), cleanup(&back)],
        End::Cancelled => vec![of(plan, &[Step::UnmarkSource, Step::CleanTarget])],
        End::WindowClosed => vec![
            of(plan, &cutover),
            of(&back, &[Step::UnmarkSource]),
            cleanup(plan),
        ],
    };
    [of(plan, &[Step::PrepareTarget, Step::MarkSource]), rest.concat()].concat()
}

#[tokio::test]
async fn repartitions_need_no_repair_except_to_finish_a_cutover() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(StoreConfig {
        cluster: "test".to_owned(),
        keys: StorageKeys::single([1; 32].into()).unwrap(),
    });
    let first = PartitionMap::even(&[(name(0), HOMES), (name(1), HOMES)]).unwrap();
    for index in 0..3 {
        let dsn = format!("sqlite:{}/{index}.db", directory.path().display());
        let database = store.add(name(index), &dsn, Limits::default()).unwrap();
        migration::prepare(&database).await.unwrap();
        migration::create_fences(&database, &first).await.unwrap();
    }
    // A node may have any earlier map.
    let mut maps = vec![first];
    for end in [End::Completed, End::RolledBack, End::Cancelled, End::WindowClosed] {
        // The divide comes last, because a merge here expects another database below.
        let divide = matches!(end, End::WindowClosed).then_some(Kind::Divide);
        for kind in [Kind::Split, Kind::Move, Kind::Merge].into_iter().chain(divide) {
            for (plan, step) in steps(&plan(maps.last().unwrap(), kind, end), end) {
                repartition::run_step(&store, &plan, Term(1), &step)
                    .await
                    .unwrap();
                let seen = read_fences(&store, &[]).await;
                maps.extend(assemble(&seen.fences).ok());
                maps.dedup();
                let is_decided = matches!(step, Step::Move { .. });
                let expected = is_decided.then_some((&plan.source, plan.from, Repair::FinishMove));
                for map in &maps {
                    // An old rewind stays on record. A repair is tried only if the earlier ones do not apply.
                    let found = repairs(&seen, map, &Ledger::default(), |_| true)
                        .into_iter()
                        .next();
                    let found = found.map(|(database, fence, repair)| (database, fence.from, repair));
                    assert_eq!(found, expected, "{step:?} of {plan:?}");
                }
            }
        }
    }
}
