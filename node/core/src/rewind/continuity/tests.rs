use proptest::prelude::*;

use super::*;

const NODES: usize = 3;
const CONNECTIONS: usize = 3;
const MARK: HighWaterMark = HighWaterMark(1);
const NOW: Moment = Moment(0);

#[derive(Clone, Copy)]
enum Connection {
    Idle,
    Sent(Position),
    Committed(Position, u64),
}

fn receipt(tag: u64, mark: HighWaterMark) -> Receipt {
    Receipt { tag, mark, at: NOW }
}

fn writer(node: usize, state: WriterState) -> Writer {
    Writer {
        node: node.to_string(),
        process: node as u64,
        state,
        mark: MARK,
    }
}

/// Each step advances one connection. Tags count the commits in the server's order. Returns the receipts and the acknowledged tags.
fn run(steps: &[(usize, usize)]) -> (Vec<Receipts>, Vec<u64>) {
    let mut nodes = vec![Receipts::default(); NODES];
    let mut connections = [[Connection::Idle; CONNECTIONS]; NODES];
    let mut tags = 0..;
    let mut acknowledged = Vec::new();
    for &(node, index) in steps {
        connections[node][index] = match connections[node][index] {
            Connection::Idle => Connection::Sent(nodes[node].begin()),
            Connection::Sent(began) => Connection::Committed(began, tags.next().unwrap()),
            Connection::Committed(began, tag) => {
                nodes[node].add(began, receipt(tag, MARK));
                nodes[node].end(None);
                acknowledged.push(tag);
                Connection::Idle
            }
        };
        assert!(nodes[node].all().len() <= CONNECTIONS);
    }
    (nodes, acknowledged)
}

proptest! {
    #[test]
    fn replica_is_proven_exactly_if_it_is_complete_and_no_writer_has_died(
        steps in prop::collection::vec((0..NODES, 0..CONNECTIONS), 0..90),
        dead in prop::option::of(0..NODES),
    ) {
        let (nodes, acknowledged) = run(&steps);
        let writers = Vec::from_iter((0..NODES).map(|node| writer(node, WriterState::Active)));
        let claim = |node: usize| (node.to_string(), Some(Claim::new(node as u64, &nodes[node].all(), MARK, NOW)));
        let claims: Claims = (0..NODES).filter(|node| dead != Some(*node)).map(claim).collect();
        for length in 0..45 {
            let is_complete = acknowledged.iter().all(|tag| *tag < length);
            match Continuity::of(&writers, &claims, &(0..length).collect()) {
                Continuity::Proven => prop_assert!(is_complete && dead.is_none()),
                Continuity::Broken => prop_assert!(!is_complete),
                Continuity::Unknown(nodes) => prop_assert_eq!(Vec::from_iter(nodes), [dead.unwrap().to_string()]),
            }
        }
    }
}

#[test]
fn proof_needs_every_open_writer_and_every_live_node() {
    let unknown = Continuity::Unknown(BTreeSet::from(["0".to_owned()]));
    let of = |state, claim| {
        Continuity::of(
            &[writer(0, state)],
            &vec![("0".to_owned(), claim)],
            &BTreeSet::new(),
        )
    };
    let restarted = Some(Claim::new(9, &[], MARK, NOW));
    assert_eq!(of(WriterState::Closed, restarted.clone()), Continuity::Proven);
    assert_eq!(of(WriterState::Suspected, restarted), unknown);
    assert_eq!(of(WriterState::Closed, None), unknown);

    let lacking = |floor, now| {
        of(
            WriterState::Active,
            Some(Claim::new(0, &[receipt(7, MARK)], floor, now)),
        )
    };
    assert_eq!(lacking(MARK, NOW), Continuity::Broken);
    assert_eq!(lacking(MARK, Moment(RETENTION_MS)), unknown, "it may be trimmed");
    assert_eq!(
        lacking(HighWaterMark::first(1), NOW),
        Continuity::Proven,
        "its loss is declared"
    );
    assert_eq!(
        Continuity::of(&[], &Vec::new(), &BTreeSet::new()),
        Continuity::default()
    );
}

#[test]
fn commit_on_the_next_server_covers_nothing_of_the_previous_one() {
    let promoted = HighWaterMark(MARK.0 + PROMOTION_TICKS);
    let mut receipts = Receipts::default();
    for (tag, mark) in [(1, MARK), (2, promoted), (3, promoted)] {
        receipts.add(receipts.position(), receipt(tag, mark));
    }
    assert_eq!(receipts.all(), [receipt(1, MARK), receipt(3, promoted)]);
    assert_eq!(receipts.before_jump(promoted), [receipt(1, MARK)]);
}
