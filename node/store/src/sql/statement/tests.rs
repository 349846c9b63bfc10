use super::*;
use crate::sql::entity::{CONVERSATION, MEMBER, MESSAGE, MOVING, TRIMMED};
use proptest::prelude::*;

#[test]
fn key_rows_are_json_of_numbers_and_hexadecimal_text() {
    let mut keys = KeyRows::new();
    assert!(keys.is_empty());
    keys.row().number(7).bytes(&[0xab, 0x01]);
    keys.row().number(-1).bytes(&[]);
    assert_eq!(keys.finish(), Value::from("[[7,\"ab01\"],[-1,\"\"]]"));
    assert_eq!(KeyRows::new().finish(), Value::from("[]"));
}

#[test]
fn placeholders_are_numbered_only_for_postgres() {
    assert_eq!(
        placeholders(Engine::Postgres, "a = ? AND b = ?"),
        "a = $1 AND b = $2"
    );
    assert_eq!(placeholders(Engine::Sqlite, "a = ? AND b = ?"), "a = ? AND b = ?");
}

#[test]
fn an_upsert_compares_versions_in_every_dialect() {
    let rows = |count: usize| {
        let cells = CONVERSATION.columns.iter().map(|column| match column.kind {
            Kind::Key => Cell::bytes(&[7; 16]),
            _ => Cell::Number(7),
        });
        vec![cells.collect::<Row>(); count]
    };
    let (postgres, values) = CONVERSATION.write(OnConflict::Upsert, Engine::Postgres, rows(2));
    assert!(
        postgres.starts_with("INSERT INTO tim_conversation (slot, conversation,"),
        "{postgres}"
    );
    assert!(
        postgres.contains("relations, version) ON CONFLICT (slot, conversation)"),
        "{postgres}"
    );
    assert!(
        postgres.ends_with("WHERE excluded.version > tim_conversation.version"),
        "{postgres}"
    );
    assert_eq!(values.len(), CONVERSATION.columns.len());
    let (mysql, _) = CONVERSATION.write(OnConflict::Upsert, Engine::MySql, rows(1));
    assert!(
        mysql.ends_with("version = IF(VALUES(version) > version, VALUES(version), version)"),
        "{mysql}"
    );
}

#[test]
fn sqlite_uses_one_text_for_any_number_of_small_rows() {
    let row = |number| {
        vec![
            Cell::Number(number),
            Cell::bytes(&[0xab; 16]),
            Cell::Number(0),
            Cell::Number(number),
        ]
    };
    let (one, _) = TRIMMED.write(OnConflict::New, Engine::Sqlite, vec![row(1)]);
    let (two, values) = TRIMMED.write(OnConflict::New, Engine::Sqlite, vec![row(1), row(2)]);
    assert_eq!(one, two);
    assert_eq!(values.len(), 1);
    let (large, values) = MESSAGE.write(OnConflict::New, Engine::Sqlite, vec![vec![Cell::Nothing; 10]; 2]);
    assert!(large.contains("VALUES (?"), "{large}");
    assert_eq!(values.len(), 20);
}

#[test]
fn large_row_gets_its_own_insert() {
    let rows = vec![vec![Cell::Bytes(vec![0; MAX_INSERT_BYTES + 1])]; 2];
    for engine in [Engine::Postgres, Engine::MySql] {
        assert_eq!(piece(engine, &rows), 1);
    }
}

proptest! {
    #[test]
    fn inserts_have_few_sizes_and_bounded_bytes(rows in 1_usize..1_500, bytes in prop::sample::select(vec![0_usize, 100, 9_000, 40_000])) {
        let mut rows: Vec<Row> = vec![vec![Cell::Number(1), Cell::Bytes(vec![0; bytes])]; rows];
        let total = rows.len();
        let mut pieces = Vec::new();
        while !rows.is_empty() {
            let piece = piece(Engine::MySql, &rows);
            prop_assert!(piece <= MAX_FEW_ROWS || piece.is_power_of_two());
            prop_assert!(piece == 1 || piece * bytes <= MAX_INSERT_BYTES);
            rows.drain(..piece);
            pieces.push(piece);
        }
        let largest = pieces[0].max(1);
        prop_assert_eq!(pieces.iter().sum::<usize>(), total);
        prop_assert!(pieces.len() <= total / largest + 8, "{:?}", pieces);
    }

    #[test]
    fn row_keys_keep_the_order_and_can_be_read_back(
        one: ([u8; 16], [u8; 16], i16, i64), other: ([u8; 16], [u8; 16], i16, i64),
    ) {
        let message = |of: ([u8; 16], [u8; 16], i16, i64)| {
            vec![Cell::Number(1), Cell::bytes(&of.0), Cell::Number(of.2.into()), Cell::Number(of.3)]
        };
        let order = (one.0, one.2, one.3).cmp(&(other.0, other.2, other.3));
        let first = message(one);
        let second = message(other);
        prop_assert_eq!(MESSAGE.row_key(&first).cmp(&MESSAGE.row_key(&second)), order);
        prop_assert_eq!(MESSAGE.parse_row_key(&MESSAGE.row_key(&first)), Some(first[1..].to_vec()));
        let member = [Cell::Number(1), Cell::bytes(&one.0), Cell::bytes(&one.1), Cell::Number(one.2.into())];
        prop_assert_eq!(MEMBER.parse_row_key(&MEMBER.row_key(&member)), Some(member[1..].to_vec()));
        for table in MOVING {
            prop_assert_eq!(table.parse_row_key(&[1, 2, 3]), None);
        }
    }
}
