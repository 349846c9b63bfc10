//! Writes generated accounts in generated dialects, and reads them back.

use super::{BCRYPT, HASH, named};
use crate::{DateOrder, Options, from_bytes};
use encoding_rs::{Encoding, GBK, WINDOWS_1252};
use jiff::Timestamp;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, SeedableRng as _};
use tim_import_format::{Account, Item, Profile, Record, Time};

const HEADERS: [&[&str]; 5] = [
    &["username", "User Name", "LOGIN", "login_name"],
    &["password_hash", "passwordHash", "PWD", "Password"],
    &["nickname", "Display-Name", "Nick"],
    &["created_at", "CreateTime", "Date Joined"],
    &["notes"],
];
const DATES: [&str; 8] = [
    "%Y-%m-%dT%H:%M:%SZ",
    "%Y-%m-%d %H:%M:%S",
    "%d.%m.%Y %H:%M:%S",
    "%d/%m/%Y %H:%M:%S",
    "%a, %d %b %Y %H:%M:%S +0000",
    "%B %-d, %Y %-I:%M:%S %p",
    "%s",
    "%s000000",
];
const PIECES: [&str; 13] = [
    "a", "Bo", " ", ",", ";", "\t", "|", "\"", "\n", "\r\n", "\\", "NULL", "[{",
];

type Values = [Option<String>; 5];

struct Writer {
    random: StdRng,
    text: String,
    line_end: &'static str,
    /// The line of each row.
    lines: Vec<usize>,
}

impl Writer {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.random).unwrap()
    }

    fn begin_row(&mut self) {
        let ends = self.text.replace("\r\n", "\n").matches(['\r', '\n']).count();
        self.lines.push(ends + 1);
    }

    fn csv(&mut self, names: &Values, rows: &[Values], order: &[usize]) {
        let separator = self.pick(&[",", ";", "\t", "|"]);
        let padding = self.pick(&["", "", " "]);
        let quotes_all = self.random.random_bool(0.3);
        let null = self.pick(&["", "NULL", "\\N"]);
        let trailer = separator.repeat(self.pick(&[0, 0, 2]));
        let title = self.pick(&["", "", "sep=*\n", "Users of our app\n\n"]);
        self.text = title.replace('*', separator).replace('\n', self.line_end);
        for row in std::iter::once(names).chain(rows) {
            let field = |index: &usize| match row[*index].as_deref() {
                None => null.to_owned(),
                Some(text)
                    if quotes_all
                        || text == "NULL"
                        || text.trim() != text
                        || text.contains(separator)
                        || text.contains(['"', '\n']) =>
                {
                    format!("{padding}\"{}\"{padding}", text.replace('"', "\"\""))
                }
                Some(text) => format!("{padding}{text}{padding}"),
            };
            self.begin_row();
            self.text += &order.iter().map(field).collect::<Vec<_>>().join(separator);
            self.text += &trailer;
            let line_ends = self.pick(&[1, 1, 1, 2]);
            self.text += &self.line_end.repeat(line_ends);
        }
        self.lines.remove(0);
    }

    fn json(&mut self, names: &Values, rows: &[Values], order: &[usize]) {
        let (open, between, close) = self.pick(&[
            ("[", ",", "]"),
            ("[\n", ",\n", "\n]\n"),
            (
                "{\"count\": 3, \"tags\": [\"a\"],\n\"users\": [",
                ",\n",
                "], \"next\": null}",
            ),
            ("", "\n", ""),
        ]);
        let inside = self.pick(&["", self.line_end]);
        let omits_nulls = self.random.random_bool(0.5);
        self.text = open.replace('\n', self.line_end);
        for (number, row) in rows.iter().enumerate() {
            if number > 0 {
                self.text += &between.replace('\n', self.line_end);
            }
            self.begin_row();
            let given = order
                .iter()
                .filter(|index| row[**index].is_some() || !omits_nulls);
            let field = |index: &usize| {
                format!(
                    "{inside}{}: {}",
                    serde_json::json!(names[*index]),
                    serde_json::json!(row[*index])
                )
            };
            self.text += &format!("{{{}}}", given.map(field).collect::<Vec<_>>().join(","));
        }
        self.text += &close.replace('\n', self.line_end);
    }

    fn account(&mut self, number: usize, word: &str, date: &str) -> (Record, Values) {
        let name = format!("{word}{number}");
        let hash = (number == 0 || self.random.random_bool(0.8))
            .then(|| self.pick(&[HASH, BCRYPT, "-8617911111022407811"]).to_owned());
        let pieces = self.random.random_range(0..5);
        let nickname: String = (0..pieces).map(|_| self.pick(&PIECES)).collect();
        let nickname = Some(nickname).filter(|text| !text.is_empty());
        let seconds = self
            .random
            .random_bool(0.8)
            .then(|| self.random.random_range(400_000_000..4_000_000_000_i64));
        let written = seconds.map(|seconds| {
            Timestamp::from_second(seconds)
                .unwrap()
                .strftime(date)
                .to_string()
        });
        let account = Account {
            password_hash: hash.clone(),
            created_at: seconds.map(|seconds| Time(seconds * 1_000_000_000)),
            profile: nickname.is_some().then(|| Profile {
                nickname: nickname.clone(),
                ..Profile::default()
            }),
            ..Account::new(named(&name))
        };
        // Some files are larger than the decoder's buffer.
        let notes = format!("{word} ").repeat(self.pick(&[1, 1, 1, 1, 1, 1, 1, 1, 1, 700]));
        (
            Record::Account(Box::new(account)),
            [Some(name), hash, nickname, written, Some(notes)],
        )
    }
}

fn round_trip(seed: u64) {
    let mut writer = Writer {
        random: StdRng::seed_from_u64(seed),
        text: String::new(),
        line_end: "",
        lines: Vec::new(),
    };
    writer.line_end = writer.pick(&["\n", "\r\n", "\r"]);
    let encoding = writer.pick(&[
        "utf-8",
        "utf-8-bom",
        "utf-16le",
        "utf-16le-bom",
        "utf-16be-bom",
        "windows-1252",
        "gbk",
    ]);
    let word = match encoding {
        "windows-1252" => writer.pick(&["Zoë", "Muñoz", "Søren", "O’Neil"]),
        "gbk" => "李雷",
        _ => writer.pick(&["alice", "Zoë", "李雷", "Юля👩‍💻"]),
    };
    let date = writer.pick(&DATES);
    let count = writer.random.random_range(1..6);
    let (records, rows): (Vec<_>, Vec<_>) = (0..count)
        .map(|number| writer.account(number, word, date))
        .unzip();
    let names = HEADERS.map(|names| Some(writer.pick(names).to_owned()));
    let mut order = [0, 1, 2, 3, 4];
    order.shuffle(&mut writer.random);
    if writer.random.random_bool(0.7) {
        writer.csv(&names, &rows, &order);
    } else {
        writer.json(&names, &rows, &order);
    }
    let mark = if encoding.ends_with("-bom") {
        "\u{feff}"
    } else {
        ""
    };
    let text = format!("{mark}{}", writer.text);
    let bytes = match encoding.trim_end_matches("-bom") {
        "utf-16le" => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        "utf-16be" => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        "windows-1252" => WINDOWS_1252.encode(&text).0.into_owned(),
        "gbk" => GBK.encode(&text).0.into_owned(),
        _ => text.clone().into_bytes(),
    };
    let options = Options {
        encoding: Encoding::for_label(encoding.as_bytes()),
        date_order: date.contains('/').then_some(DateOrder::DayFirst),
        ..Options::default()
    };
    let table = from_bytes(&bytes, &options).unwrap_or_else(|error| panic!("seed {seed}: {error}\n{text:?}"));
    assert_eq!(table.ignored_columns(), ["notes"], "seed {seed}");
    let item = |(line, record)| Item {
        place: format!("line {line}"),
        record: Ok(record),
    };
    let expected: Vec<Item> = writer.lines.into_iter().zip(records).map(item).collect();
    assert_eq!(
        table.collect::<Vec<_>>(),
        expected,
        "seed {seed}, {encoding}: {text:?}"
    );
}

#[test]
fn generated_dialects_read_back_with_their_lines() {
    let cases = std::env::var("PROPTEST_CASES").map_or(64, |cases| cases.parse::<u64>().unwrap());
    (0..2 * cases).for_each(round_trip);
}
