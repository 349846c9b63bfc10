//! Everything that a cluster's administrator keeps, and a search for links in it.
//!
//! Rows are decrypted here without the store's code, so that a new table or column cannot escape the search.

use crate::support::TestCluster;
use crate::support::collector::Collector;
use crate::support::sqlite::{self, Cell};
use aws_lc_rs::{aead, hkdf, hmac};
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fs;
use tim_core::withdrawal::SegmentId;
use tim_telemetry::{Settings, Telemetry};
use tokio::runtime::Runtime;

/// The storage key of every [`TestCluster`].
const STORAGE_KEY: [u8; 32] = [7; 32];
/// The size of a row key. Any two records that share so many random bytes can be joined.
const KEY_BYTES: usize = 16;
/// The source of the withdrawal log's records.
pub(super) const WITHDRAWAL_LOG: &str = "withdrawal log";

/// A decrypted row or withdrawal, a log line, or the spans of one trace.
#[derive(Clone)]
pub(super) struct Record {
    /// The table, [`WITHDRAWAL_LOG`], `log` or `trace`.
    pub(super) source: String,
    cells: Vec<Vec<u8>>,
}

impl Record {
    pub(super) fn text(source: &str, text: &str) -> Self {
        Self {
            source: source.to_owned(),
            cells: vec![text.into()],
        }
    }

    pub(super) fn contains(&self, needle: &[u8]) -> bool {
        let holds = |cell: &Vec<u8>| cell.windows(needle.len()).any(|window| window == needle);
        self.cells.iter().any(holds)
    }

    pub(super) fn mentions(&self, subject: &Subject) -> bool {
        subject.0.iter().any(|needle| self.contains(needle))
    }

    /// Overwrites a public value that unrelated records share, such as a cluster's ID.
    pub(super) fn blank(&mut self, value: &[u8]) {
        for cell in &mut self.cells {
            while let Some(start) = cell.windows(value.len()).position(|window| window == value) {
                cell[start..start + value.len()].fill(0);
            }
        }
    }

    /// Returns the row keys, and every run of bytes that looks like a part of a key, hash or ciphertext. The
    /// upper bytes of a timestamp beside a constant text have too few non-ASCII bytes.
    fn join_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.cells.iter().flat_map(|cell| {
            cell.windows(KEY_BYTES).filter(|window| {
                let is_binary =
                    cell.len() == KEY_BYTES || window.iter().filter(|byte| !byte.is_ascii()).count() >= 5;
                is_binary && distinct(window) >= 12
            })
        })
    }
}

fn distinct(bytes: &[u8]) -> u32 {
    let mut seen = [0_u128; 2];
    for byte in bytes {
        seen[usize::from(byte >> 7)] |= 1 << (byte & 127);
    }
    seen[0].count_ones() + seen[1].count_ones()
}

/// The forms in which a user or a mailbox can appear.
#[derive(Default)]
pub(super) struct Subject(Vec<Vec<u8>>);

impl Subject {
    pub(super) fn with_text(mut self, text: &str) -> Self {
        self.0.push(text.into());
        self
    }

    pub(super) fn with_account(self, id: &str) -> Self {
        self.with_text(id).with_bytes(&account_key(id))
    }

    pub(super) fn with_bytes(mut self, bytes: &[u8]) -> Self {
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let base64 = [
            BASE64_STANDARD_NO_PAD.encode(bytes),
            BASE64_URL_SAFE_NO_PAD.encode(bytes),
        ];
        let debug = format!("{bytes:?}");
        self.0.push(bytes.to_vec());
        self.0
            .extend(base64.into_iter().chain([hex, debug]).map(String::into_bytes));
        self
    }
}

/// Returns the sources and join keys along a chain of joined records from one that mentions `from` to one for
/// which `is_target` holds.
pub(super) fn link(
    records: &[Record],
    from: &Subject,
    is_target: impl Fn(&Record) -> bool,
) -> Option<Vec<String>> {
    let mut by_key = HashMap::<&[u8], Vec<&Record>>::new();
    for record in records {
        record
            .join_keys()
            .for_each(|key| by_key.entry(key).or_default().push(record));
    }
    let starts = records.iter().filter(|record| record.mentions(from));
    let mut queue: VecDeque<(&Record, Vec<String>)> = starts.map(|record| (record, Vec::new())).collect();
    assert!(!queue.is_empty(), "no record mentions the subject");
    let mut seen = BTreeSet::new();
    while let Some((record, mut chain)) = queue.pop_front() {
        if !seen.insert(std::ptr::from_ref(record)) {
            continue;
        }
        chain.push(record.source.clone());
        if is_target(record) {
            return Some(chain);
        }
        for key in record.join_keys() {
            let chain = || [&chain[..], &[key.escape_ascii().to_string()]].concat();
            queue.extend(
                by_key
                    .remove(key)
                    .into_iter()
                    .flatten()
                    .map(|next| (next, chain())),
            );
        }
    }
    None
}

/// Returns the decrypted rows, log lines and withdrawals of a cluster with one node and one database.
pub(super) fn records(cluster: &TestCluster) -> Vec<Record> {
    let file = cluster.directory.path().join("data/d0.db");
    let mut records = Vec::new();
    for table in sqlite::query(&file, "SELECT name FROM sqlite_master WHERE type = 'table'") {
        let table = table[0].text();
        let columns = format!("SELECT name, \"notnull\" FROM pragma_table_info('{table}')");
        let columns = sqlite::query(&file, &columns);
        let rows = sqlite::query(&file, &format!("SELECT * FROM {table}"));
        records.extend(rows.iter().map(|row| decrypt_row(table, &columns, row)));
    }
    records.extend(cluster.log(0).lines().map(|line| Record::text("log", line)));
    for log in fs::read_dir(cluster.nodes[0].directory.join("state/withdrawals")).unwrap() {
        for file in fs::read_dir(log.unwrap().path()).unwrap() {
            let file = file.unwrap();
            if let Some(id) = file.file_name().to_str().and_then(SegmentId::parse) {
                records.extend(decrypt_segment(id, &fs::read(file.path()).unwrap()));
            }
        }
    }
    records
}

/// A frame is a length of 4 bytes and an encrypted value. The last may still be incomplete.
fn decrypt_segment(id: SegmentId, bytes: &[u8]) -> Vec<Record> {
    let mut records = Vec::new();
    let mut offset = 0;
    while let Some((length, rest)) = bytes[offset..].split_first_chunk::<4>()
        && let Some(value) = rest.get(..u32::from_be_bytes(*length) as usize)
    {
        let mut place = b"tim_journal\0withdrawal log\0".to_vec();
        place.extend(id.start_ms.to_be_bytes());
        place.extend(id.stream.0.to_be_bytes());
        place.extend((offset as u128).to_be_bytes());
        let plain = decrypt(place, value.to_vec());
        records.push(Record {
            source: WITHDRAWAL_LOG.to_owned(),
            cells: vec![plain.unwrap_or_else(|| panic!("cannot decrypt {} at {offset}", id.name()))],
        });
        offset += length.len() + value.len();
    }
    records
}

/// Fails for a binary cell that is longer than a key and does not decrypt. A column is its name and whether
/// it is `NOT NULL`.
fn decrypt_row(table: &str, columns: &[Vec<Cell>], row: &[Cell]) -> Record {
    let cells = || columns.iter().zip(row);
    let mut keys: Vec<u8> = cells()
        .filter(|(column, cell)| column[1].text() == "1" && cell.is_binary && cell.bytes.len() == KEY_BYTES)
        .flat_map(|(_, cell)| cell.bytes.clone())
        .collect();
    if table == "tim_journal" {
        keys.extend(row[1].text().parse::<u128>().unwrap().to_be_bytes());
    }
    let open = |(column, cell): (&Vec<Cell>, &Cell)| {
        if !cell.is_binary || cell.bytes.len() <= KEY_BYTES {
            return cell.bytes.clone();
        }
        let column = column[0].text();
        let place = [table.as_bytes(), b"\0", column.as_bytes(), b"\0", &keys].concat();
        decrypt(place, cell.bytes.clone()).unwrap_or_else(|| panic!("cannot decrypt {table}.{column}"))
    };
    Record {
        cells: cells().map(open).collect(),
        source: table.to_owned(),
    }
}

/// A value is a version, a key ID of 4 bytes, a nonce of 12 bytes and the ciphertext.
fn decrypt(mut place: Vec<u8>, mut value: Vec<u8>) -> Option<Vec<u8>> {
    let secret = hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, &derive(b"tim store seal v1"));
    let key =
        aead::LessSafeKey::new(aead::UnboundKey::new(&aead::AES_256_GCM, &expand(&secret, &place)).ok()?);
    let nonce = aead::Nonce::try_assume_unique_for_key(&value[5..17]).ok()?;
    place.extend(Some(value[0]).filter(|version| *version >= 2));
    let plain = key.open_in_place(nonce, aead::Aad::from(place), &mut value[17..]);
    plain.ok().map(|plain| plain.to_vec())
}

/// Returns the key that stands for an account in its rows.
pub(super) fn account_key(id: &str) -> Vec<u8> {
    keyed("account", &[id.as_bytes()])
}

/// Returns the key of the list that has all people of a tenant.
pub(super) fn tenant_key(domain: &str) -> Vec<u8> {
    keyed("tenant list", &[[1_u8].as_slice(), domain.as_bytes()])
}

fn keyed(label: &str, parts: &[&[u8]]) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &derive(b"tim store ids v1"));
    let mut input = label.as_bytes().to_vec();
    for part in parts {
        input.extend((part.len() as u64).to_be_bytes());
        input.extend_from_slice(part);
    }
    hmac::sign(&key, &input).as_ref()[..KEY_BYTES].to_vec()
}

fn derive(label: &[u8]) -> [u8; 32] {
    expand(
        &hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(&STORAGE_KEY),
        label,
    )
}

fn expand(secret: &hkdf::Prk, info: &[u8]) -> [u8; 32] {
    let mut key = [0; 32];
    secret
        .expand(&[info], hkdf::HKDF_SHA256)
        .unwrap()
        .fill(&mut key)
        .unwrap();
    key
}

/// Records every span of this process's nodes. The exporter and the collector run on real time.
pub(super) struct Tracing {
    runtime: Runtime,
    collector: Collector,
    telemetry: Telemetry,
}

impl Tracing {
    pub(super) fn start() -> Self {
        let start = || {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            let runtime = builder.worker_threads(1).enable_all().build().unwrap();
            let (collector, telemetry) = runtime.block_on(async {
                let (collector, otlp_endpoint) = Collector::start().await;
                let settings = Settings {
                    otlp_endpoint,
                    log_filter: "off".to_owned(),
                    trace_ratio: 1.0,
                    ..Settings::new("tim-node", "test")
                };
                (collector, tim_telemetry::start(&settings).unwrap())
            });
            Self {
                runtime,
                collector,
                telemetry,
            }
        };
        std::thread::spawn(start).join().unwrap()
    }

    /// Returns one record per trace, with the names and attributes of its spans.
    pub(super) fn finish(self) -> Vec<Record> {
        let Self {
            runtime,
            collector,
            telemetry,
        } = self;
        let flush = move || runtime.block_on(telemetry.shutdown(crate::support::WAIT_TIMEOUT));
        std::thread::spawn(flush).join().unwrap();
        let mut traces = HashMap::<Vec<u8>, String>::new();
        for span in collector.spans() {
            let text = format!("{} {:?}\n", span.name, span.attributes);
            traces.entry(span.trace).or_default().push_str(&text);
        }
        traces.values().map(|text| Record::text("trace", text)).collect()
    }
}
