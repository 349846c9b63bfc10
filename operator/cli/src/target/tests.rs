use super::*;
use crate::status::observation::DeclaredDatabase;
use tim_proto::control::v1::{Database, PartitionMap, Range, StatusReply};
use tim_status::snapshot::{NodeObservation, Snapshot};

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn cluster_must_be_named_unless_it_is_the_only_one() {
    assert_eq!(pick_cluster(&names(&["chat"]), None).unwrap(), "chat");
    assert_eq!(pick_cluster(&names(&["a", "b"]), Some("b")).unwrap(), "b");
    let wrong = pick_cluster(&names(&["chat", "other"]), Some("chatt")).unwrap_err();
    assert_eq!((wrong.exit_code(), wrong.code()), (Exit::Usage, "TIM-L104"));
    assert!(wrong.to_string().contains("Known: chat, other"), "{wrong}");
    assert_eq!(
        pick_cluster(&names(&["a", "b"]), None).unwrap_err().exit_code(),
        Exit::Usage
    );
    assert_eq!(pick_cluster(&[], None).unwrap_err().code(), "TIM-L104");
}

fn observed() -> Observation {
    let range = |from, database: &str| Range {
        from,
        database: database.into(),
        epoch: 1,
    };
    let map = PartitionMap {
        version: 1,
        ranges: vec![range(524_288, "d1"), range(0, "d0")],
    };
    Observation {
        databases: ["d0", "d1", "d2"]
            .iter()
            .map(|name| DeclaredDatabase {
                name: (*name).into(),
                ..DeclaredDatabase::default()
            })
            .collect(),
        snapshot: Snapshot {
            nodes: vec![NodeObservation {
                reply: Some(StatusReply {
                    map: Some(map),
                    ..StatusReply::default()
                }),
                ..NodeObservation::default()
            }],
            ..Snapshot::default()
        },
        ..Observation::default()
    }
}

fn declared(name: &str) -> Destination {
    Destination::Declared(name.into())
}

#[test]
fn a_split_takes_the_upper_part_of_the_range_that_holds_the_slot() {
    let request = Request::split(&observed(), 262_144, declared("d2")).unwrap();
    assert_eq!(
        (
            request.movement.range,
            request.movement.to_string(),
            request.new_database
        ),
        (0, "split: slots 262144 … 524287 move from d0 to d2".into(), false)
    );
    let last = Request::split(&observed(), 1_000_000, Destination::New("d3".into())).unwrap();
    assert_eq!(
        (last.movement.range, last.movement.to_string(), last.new_database),
        (
            524_288,
            "split: slots 1000000 … 1048575 move from d1 to d3".into(),
            true
        )
    );
}

#[test]
fn invalid_split_lists_the_valid_choices() {
    let code = |at, to| Request::split(&observed(), at, to).unwrap_err().code();
    assert_eq!(code(524_288, declared("d2")), "TIM-R102", "the bound of a range");
    assert_eq!(code(10, declared("d0")), "TIM-R101", "the source itself");
    assert_eq!(code(10, declared("dd")), "TIM-R101", "not declared");
    assert_eq!(
        code(10, Destination::Missing),
        "TIM-L106",
        "no target named and none can be made"
    );
    let unknown_map = Request::split(&Observation::default(), 10, declared("d2"));
    assert_eq!(unknown_map.unwrap_err().code(), "TIM-N104");
}

#[test]
fn invalid_move_or_merge_is_a_usage_error_that_lists_the_choices() {
    let refusals = [
        (
            Request::move_to(&observed(), 7, declared("d2")),
            "TIM-R116",
            "ranges begin at 0, 524288",
        ),
        (
            Request::move_to(&observed(), 0, declared("dd")),
            "TIM-R101",
            "Known: d0, d1, d2",
        ),
        (
            Request::move_to(&observed(), 0, Destination::Missing),
            "TIM-L106",
            "databases: d1, d2",
        ),
        (Request::merge(&observed(), 0), "TIM-R117", "no range below"),
    ];
    for (outcome, code, text) in refusals {
        let failure = outcome.unwrap_err();
        assert_eq!((failure.code(), failure.exit_code()), (code, Exit::Usage));
        assert!(failure.to_string().contains(text), "{failure}");
    }
}

#[test]
fn approximate_size_is_the_share_of_the_source_slots() {
    let mut observed = observed();
    let request = Request::split(&observed, 393_216, declared("d2")).unwrap();
    assert_eq!(request.approximate_bytes(&observed), None);
    observed.nodes[0].reply.as_mut().unwrap().databases = vec![Database {
        name: "d0".into(),
        size_bytes: Some(4_000),
        ..Database::default()
    }];
    assert_eq!(request.approximate_bytes(&observed), Some(1_000));
}
