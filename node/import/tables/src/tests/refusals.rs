//! Files and rows that are refused, with their causes.

use super::{account, accounts, named, read};
use crate::text::ROW_BYTES_MAX;
use crate::{Error, Options, from_bytes};

fn assert_refused(cases: &[(&str, &str)]) {
    for (text, cause) in cases {
        let error = read(text).expect_err(text);
        assert!(error.contains(cause), "{text}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn empty_file_is_reported() {
    for text in [
        "",
        "\u{feff}",
        " \r\n\n",
        "login,pwd\n,\n",
        "[]",
        "{}",
        r#"{"users": [], "total": 0}"#,
    ] {
        assert!(
            matches!(
                from_bytes(text.as_bytes(), &Options::default()),
                Err(Error::Empty)
            ),
            "{text}"
        );
    }
}

#[test]
fn missing_duplicate_and_ambiguous_columns_refuse_the_file() {
    assert_refused(&[
        ("ann,hunter2\nbob,user", "no header"),
        ("user,frend\nann,bob", "do not show what the file holds"),
        (
            "account,peer\nann,bob",
            "fit friendships and blocks; choose one with --kind",
        ),
        ("email,pwd\na@b.example,BCRYPT", "such as username or user_id"),
        ("login,passwrd\nann,BCRYPT", "rename it to password_hash"),
        (
            "login,Login,pwd\nann,bob,",
            "\"login\" and \"Login\" hold the same field",
        ),
        ("user,username,pwd\nann,bob,", "hold the same field"),
        ("user_id,name,pwd\nann,Ann Lee,", "could identify the account"),
        ("user,friend\nann,1002", "rename it to friend_id or friend_name"),
        ("user,pwd\nann,\nQdH6CCms5EU,", "could hold IDs or names"),
        (
            r#"[{"type": "account", "account": "a"}, {"type": "block", "account": "a"}]"#,
            "several types",
        ),
    ]);
}

#[test]
fn broken_syntax_names_its_line() {
    assert_refused(&[
        (
            "login,pwd\rann,\r\"bob,\rcarl,",
            "line 3: a quote is never closed",
        ),
        ("login,pwd\n\"ann\"x,", "line 2: text follows a closing quote"),
        ("login,pwd,nick\nann,", "line 2: the row has 2 of the header's 3"),
        (
            "login,pwd\nann,$argon2id$v=19$m=64,t=1",
            "line 2: the row has more than",
        ),
        ("[{\"login\": \"ann\"},\n", "line 2: invalid JSON"),
        (
            "[{\"login\": \"ann\"}\n{}]",
            "line 2: invalid JSON: expected a comma or ]",
        ),
        ("[{\"login\": \"ann\"}]\n[]", "line 2: invalid JSON: text follows"),
        (
            "```json\n[{}]\n```",
            "line 1: JSON allows no comments or code fences",
        ),
        ("[[\"ann\"]]", "expected an object"),
        (r#"{"users": [{"login": "a"}], "rooms": [{}]}"#, "second array"),
        (r#"[{"login": "a", "login": "b", "pwd": ""}]"#, "occurs twice"),
        (r#"[{"login": "a", "pwd": hunter2}]"#, "not valid JSON"),
    ]);
}

#[test]
fn rows_are_limited_in_size_and_columns() {
    let input = crate::text::Input {
        source: crate::text::Source::Bytes(vec![b'x'; ROW_BYTES_MAX + 1].into()),
        encoding: None,
    };
    let mut text = input.text().unwrap();
    let error = (0..=ROW_BYTES_MAX).find_map(|_| text.take().err()).unwrap();
    assert!(
        error
            .to_string()
            .starts_with("line 1: the row is larger than 1 MiB")
    );
    let keys: Vec<String> = (0..1_001).map(|key| format!("\"k{key}\": 1")).collect();
    assert_refused(&[
        (
            &format!("login,pwd\nann{}", ",".repeat(1_000)),
            "more than 1000 columns",
        ),
        (&format!("[{{{}}}]", keys.join(",")), "more than 1000 columns"),
    ]);
}

#[test]
fn damaged_and_ambiguous_values_refuse_their_row() {
    assert_refused(&[
        (
            "uuid,pwd\n-6.68947E+18,BCRYPT",
            "line 2: column \"uuid\": the number is in scientific notation",
        ),
        ("login;pwd\n1,38001E+10;", "scientific notation"),
        ("uuid,pwd\n-6689473182669750000,BCRYPT", "was rounded"),
        (r#"[{"uuid": -6689473182669755000, "pwd": null}]"#, "was rounded"),
        (
            "login,pwd\nann,8617911111022400000",
            "column \"pwd\": the number was rounded",
        ),
        ("uuid;pwd\n6.689.473.182.669.754.561;", "formatted"),
        ("user_id,pwd\n－１７,", "formatted"),
        ("user_id,pwd\n-,-", "placeholder"),
        ("user_id,pwd\n17.0,", "formatted"),
        ("login,password\nann,hunter2", "plaintext password"),
        ("login,pwd\nNULL,BCRYPT", "empty or NULL"),
        ("login,pwd\n\"ann \",BCRYPT", "spaces at an end"),
        ("login,pwd\nann\0,BCRYPT", "invisible"),
        ("login,pwd,nick\nann,,#NAME?", "spreadsheet error"),
        ("login,pwd\nTotal,", "row of totals"),
        (r#"[{"user": "ann", "friend": ["bob"]}]"#, "one row for each"),
        ("user,friend,status\nann,bob,1", "no fixed meaning"),
        ("user,friend,status\nann,bob,", "could mean friends or a request"),
        ("user,friend,status,accepted\nann,bob,pending,yes", "contradicts"),
        ("room,user,role\nlobby,ann,blocked", "is ambiguous"),
        ("room,owner,private,public\nlobby,ann,1,1", "contradicts"),
        ("room,owner,public\nlobby,ann,-1", "not a boolean"),
    ]);
}

#[test]
fn bad_row_spares_the_others_and_chance_zeros_are_no_rounding() {
    let table = from_bytes(b"user,friend\n\"a\"b,c\nann\nann,bob", &Options::default()).unwrap();
    assert_eq!(
        table.map(|item| item.record.is_ok()).collect::<Vec<_>>(),
        [false, false, true]
    );
    assert_eq!(
        accounts("uuid,pwd\n-6689473182669750000,\n-6689473182669754561,").len(),
        2
    );
}

#[test]
fn legacy_encoding_must_be_named() {
    for (encoding, name) in [
        (encoding_rs::GBK, "李"),
        (encoding_rs::SHIFT_JIS, "たなか"),
        (encoding_rs::WINDOWS_1250, "Věra"),
        (encoding_rs::WINDOWS_1251, "Иван"),
        (encoding_rs::WINDOWS_1252, "Muñoz"),
    ] {
        let text = format!("login,pwd\n{name},");
        let bytes = encoding.encode(&text).0;
        let error = from_bytes(&bytes, &Options::default()).unwrap_err().to_string();
        assert!(
            error.starts_with("line 2 is not valid UTF-8") && error.contains("--encoding"),
            "{name}: {error}"
        );
        let options = Options {
            encoding: Some(encoding),
            ..Options::default()
        };
        let item = from_bytes(&bytes, &options).unwrap().next().unwrap();
        assert_eq!(account(item.record.unwrap()).account, named(name));
    }
}
