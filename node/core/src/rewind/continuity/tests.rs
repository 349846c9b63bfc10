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
    Receipt {
        tag,
        mark,
        marked_ms: 0,
        lowest_id: 0,
        at: Some(NOW),
    }
}

fn writer(node: usize, state: WriterState) -> Writer {
    Writer {
        node: node.to_string(),
        process: node as u64,
        state,
        mark: MARK,
    }
}

/// Each step advances one connection. Tags count the commits in the server's order. Returns the receipts and
/// the acknowledged tags.
fn run(steps: &[(usize, usize)]) -> (Vec<Receipts>, Vec<u64>) {
    let mut nodes = vec![Receipts::default(); NODES];
    let mut connections = [[Connection::Idle; CONNECTIONS]; NODES];
    let mut tags = 0..;
    let mut acknowledged = Vec::new();
    for &(node, index) in steps {
        connections[node][index] = match connections[node][index] {
            Connection::Idle => Connection::Sent(nodes[node].begin(u64::MAX)),
            Connection::Sent(began) => Connection::Committed(began, tags.next().unwrap()),
            Connection::Committed(began, tag) => {
                nodes[node].add(began, receipt(tag, MARK));
                nodes[node].end(u64::MAX, None);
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
    assert_eq!(receipts.unconfirmed(promoted), [receipt(1, MARK)]);
}

/// Reads a journal of tags, whose IDs start at 1, from an ID on. Returns the next read's start.
fn read(receipts: &mut Receipts, journal: &[u64], from: usize) -> usize {
    let newest = journal
        .last()
        .filter(|_| journal.len() >= from)
        .map(|tag| Receipt {
            lowest_id: journal.len() as u64,
            ..receipt(*tag, MARK)
        });
    receipts.note_page(
        from as u64,
        journal.iter().copied().skip(from.saturating_sub(1)),
        newest,
    );
    receipts.note_end_of_journal(receipts.position());
    journal.len()
}

proptest! {
    #[test]
    fn reads_miss_a_row_exactly_if_one_that_was_written_or_read_is_lost(
        steps in prop::collection::vec(0..4_u8, 1..30),
        crash in 0..30_u64,
        lost in 0..4_usize,
    ) {
        let mut receipts = Receipts::default();
        let mut journal = Vec::new();
        let mut from = 0;
        let mut known = BTreeSet::new();
        for (tag, step) in (0..).zip(steps) {
            match step {
                0 => {
                    let began = receipts.begin(tag);
                    journal.push(tag);
                    receipts.add(began, receipt(tag, MARK));
                    receipts.end(tag, None);
                    known.insert(tag);
                }
                1 => journal.push(tag),
                2 => receipts.cover(receipts.position(), MARK),
                _ => {
                    from = read(&mut receipts, &journal, from);
                    known.extend(&journal);
                }
            }
            if tag == crash {
                journal.truncate(journal.len().saturating_sub(lost));
            }
        }
        read(&mut receipts, &journal, from);
        let missed = receipts.unconfirmed(MARK);
        if known.iter().all(|tag| journal.contains(tag)) {
            prop_assert!(missed.is_empty());
        } else {
            prop_assert!(missed.iter().any(|receipt| !journal.contains(&receipt.tag)));
        }
    }
}

#[test]
fn ids_tell_a_lost_row_from_a_trimmed_one_after_any_time() {
    let located = Receipt {
        lowest_id: 50,
        ..receipt(7, MARK)
    };
    for now in [NOW, Moment(100 * RETENTION_MS)] {
        let journals = [0..=0, 10..=40, 50..=90, 51..=90, 10..=50 + SEARCHED_IDS];
        assert_eq!(
            journals.map(|ids| located.must_be_within(&ids, now)),
            [true, true, true, false, false]
        );
        assert_eq!(receipt(7, MARK).must_be_within(&(10..=40), now), now == NOW);
    }
}

#[test]
fn stopped_writer_is_parsed_whole_or_not_at_all() {
    let text = "7 12 71:11:1700:40 58:12:1900:0\n8 13\n";
    let whole = StoppedWriters::parse(text);
    assert_eq!(whole.to_string(), text);
    assert_eq!(StoppedWriters::parse(&text.repeat(2)), whole);
    for end in 0..text.len() {
        assert!(
            whole
                .writers()
                .starts_with(StoppedWriters::parse(&text[..end]).writers())
        );
    }
    assert_eq!(
        StoppedWriters::parse(&text.replace("58", "-1")).to_string(),
        "8 13\n"
    );
}
