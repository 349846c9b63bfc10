//! The sources of records: JSON Lines, tables and upstream tim's databases.

use super::sender::stopped;
use crate::arguments::BulkImportArguments;
use crate::failure::{Failure, Outcome, chain};
use crate::terminal::{Terminal, sanitize};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};
use tim_config::text::WideEncoding;
use tim_import_format::{Item, Lines};
use tim_import_tables as tables;
use tim_import_upstream::{self as upstream, IdRule, Question};
use tokio::sync::{mpsc, oneshot};

/// The bytes that show a file's format.
const HEAD_BYTES: u64 = 4_096;
const BUFFER_BYTES: usize = 256 << 10;
/// Records of upstream tim that wait to be spooled.
const QUEUED_MAX: usize = 1_024;

/// Reading them blocks.
pub(super) type Items = Box<dyn Iterator<Item = io::Result<Item>> + Send>;

#[derive(Debug, Clone)]
enum Origin {
    Lines(PathBuf),
    /// JSON Lines from standard input, or from a file that is not regular.
    Pipe(Option<PathBuf>),
    Table(PathBuf, tables::Options),
    Tim(upstream::Options),
}

#[derive(Debug)]
pub(super) struct Input {
    pub(super) name: String,
    /// The only directory whose files its messages may attach.
    pub(super) directory: PathBuf,
    /// An estimate, for the progress.
    pub(super) records: Option<u64>,
    pub(super) id_rule: Option<IdRule>,
    origin: Origin,
}

fn unusable(path: &Path, cause: impl std::fmt::Display) -> Failure {
    Failure::usage(format!("{}: {cause}", path.display()))
}

fn head(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

fn lines(mut input: Box<dyn Read + Send>) -> io::Result<Items> {
    let head = head(&mut input)?;
    if let Some(name) = WideEncoding::detect(&head).map(WideEncoding::name) {
        let cause = format!(
            "it is encoded in {name}, but JSON Lines must be UTF-8; convert it with iconv -f {name} -t UTF-8"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
    }
    let whole = BufReader::with_capacity(BUFFER_BYTES, Cursor::new(head).chain(input));
    Ok(Box::new(Lines::new(Box::new(whole))))
}

fn count_lines(path: &Path) -> io::Result<u64> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, File::open(path)?);
    let mut count = 0;
    while input.skip_until(b'\n')? > 0 {
        count += 1;
    }
    Ok(count)
}

/// Returns whether a file holds records, in whatever encoding, or nothing.
fn is_json_lines(path: &Path, head: &[u8]) -> bool {
    let ascii: Vec<u8> = head
        .iter()
        .copied()
        .filter(|byte| (1..0x80).contains(byte))
        .collect();
    // A damaged first line must not turn the file into CSV.
    let is_damaged = path.extension().is_some_and(|ending| ending == "jsonl") && !ascii.starts_with(b"{");
    head.is_empty() || is_damaged || tables::is_json_lines(head) || tables::is_json_lines(&ascii)
}

impl Input {
    /// Detects a file's format, and reads it once. Also returns the warnings about it.
    fn of_file(path: &Path, options: &tables::Options) -> Outcome<(Self, Vec<String>)> {
        let unreadable = |error: io::Error| unusable(path, error);
        let is_standard = path == Path::new("-");
        let mut input = Self {
            name: if is_standard {
                "standard input".to_owned()
            } else {
                path.display().to_string()
            },
            directory: PathBuf::from("."),
            records: None,
            id_rule: None,
            origin: Origin::Pipe((!is_standard).then(|| path.to_owned())),
        };
        if is_standard {
            return Ok((input, Vec::new()));
        }
        match std::fs::metadata(path).map_err(unreadable)? {
            found if found.is_dir() => return Err(unusable(path, "it is a directory; name the files in it")),
            found if !found.is_file() => return Ok((input, Vec::new())),
            _ => input.directory.extend(path.parent()),
        }
        let start = File::open(path).and_then(|mut file| head(&mut file));
        if is_json_lines(path, &start.map_err(unreadable)?) {
            input.origin = Origin::Lines(path.to_owned());
            let first = input
                .origin
                .read(None)
                .and_then(|mut items| items.next().transpose());
            first.map_err(unreadable)?;
            input.records = Some(count_lines(path).map_err(unreadable)?);
            return Ok((input, Vec::new()));
        }
        let table = tables::open(path, options).map_err(|error| unusable(path, chain(&error)))?;
        let mut warnings = table.notes().to_vec();
        if !table.ignored_columns().is_empty() {
            warnings.push(format!(
                "these columns are ignored: {}",
                table.ignored_columns().join(", ")
            ));
        }
        input.records = Some(table.count() as u64);
        input.origin = Origin::Table(path.to_owned(), options.clone());
        Ok((input, warnings))
    }

    async fn of_tim(config: &Path, domains: &[String]) -> Outcome<Self> {
        let options = upstream::Options {
            config: config.to_owned(),
            domains: domains.to_vec(),
        };
        let unreadable = |error: upstream::Error| stopped(format!("{}: {}", config.display(), chain(&error)));
        let source = upstream::open(&options).await.map_err(unreadable)?;
        Ok(Self {
            name: config.display().to_string(),
            directory: PathBuf::from("."),
            records: Some(source.count().await.map_err(unreadable)?),
            id_rule: Some(source.id_rule()),
            origin: Origin::Tim(options),
        })
    }

    fn is_table(&self) -> bool {
        matches!(self.origin, Origin::Table(..))
    }

    /// Starts reading it from the beginning. Only tim's reader asks `cluster`.
    pub(super) async fn items(&self, cluster: Option<mpsc::Sender<Question>>) -> Outcome<Items> {
        let origin = self.origin.clone();
        let opened = tokio::task::spawn_blocking(move || origin.read(cluster)).await;
        let opened = opened.map_err(|error| Failure::unexpected(&error))?;
        opened.map_err(|error| stopped(format!("cannot read {}: {error}", self.name)))
    }
}

impl Origin {
    /// Must run on a blocking thread of the runtime.
    fn read(&self, cluster: Option<mpsc::Sender<Question>>) -> io::Result<Items> {
        match self {
            Self::Lines(path) | Self::Pipe(Some(path)) => lines(Box::new(File::open(path)?)),
            Self::Pipe(None) => lines(Box::new(io::stdin())),
            Self::Table(path, options) => {
                let table = tables::open(path, options).map_err(|error| io::Error::other(chain(&error)))?;
                Ok(Box::new(table.map(Ok::<Item, io::Error>)))
            }
            Self::Tim(options) => Ok(read_tim(options.clone(), cluster)),
        }
    }
}

fn read_tim(options: upstream::Options, cluster: Option<mpsc::Sender<Question>>) -> Items {
    let (sender, mut receiver) = mpsc::channel(QUEUED_MAX);
    let (end_sender, end) = oneshot::channel();
    tokio::spawn(async move {
        let sent = async {
            upstream::open(&options)
                .await?
                .against(cluster)
                .send(sender)
                .await
        };
        // The import may have stopped.
        let _ = end_sender.send(sent.await.map_err(|error: upstream::Error| chain(&error)));
    });
    let mut end = Some(end);
    Box::new(std::iter::from_fn(move || match receiver.blocking_recv() {
        Some(item) => Some(Ok(item)),
        None => {
            let ended = end.take()?.blocking_recv();
            let ended = ended.unwrap_or_else(|_| Err("the reader has crashed".to_owned()));
            ended.err().map(|cause| Err(io::Error::other(cause)))
        }
    }))
}

/// Opens the inputs that the arguments name.
pub(super) async fn open_all(terminal: &Terminal, arguments: &BulkImportArguments) -> Outcome<Vec<Input>> {
    let options = tables::Options {
        kind: arguments.kind,
        domain: arguments.domain.first().cloned(),
        date_order: arguments.date_order,
        time_zone: arguments.time_zone.clone(),
        encoding: arguments.encoding.clone(),
    };
    if arguments.tim_config.is_none() && arguments.domain.len() > 1 {
        let failure = Failure::usage("tables take one --domain");
        return Err(failure.remedy("add a domain column, or import each domain's tables separately"));
    }
    let mut inputs = Vec::new();
    for path in &arguments.files {
        let path = path.clone();
        let options = options.clone();
        let opened = tokio::task::spawn_blocking(move || Input::of_file(&path, &options)).await;
        let (input, warnings) = opened.map_err(|error| Failure::unexpected(&error))??;
        for warning in warnings {
            terminal.message(sanitize(&format!("{}: {warning}", input.name)));
        }
        inputs.push(input);
    }
    let for_tables = [
        ("--kind", options.kind.is_some()),
        (
            "--domain",
            options.domain.is_some() && arguments.tim_config.is_none(),
        ),
        ("--date-order", options.date_order.is_some()),
        ("--time-zone", options.time_zone.is_some()),
        ("--encoding", options.encoding.is_some()),
    ];
    let given = for_tables.into_iter().find(|(_, is_given)| *is_given);
    if let Some((option, _)) = given.filter(|_| !inputs.iter().any(Input::is_table)) {
        let failure = Failure::usage(format!("{option} applies only to tables, and no input is one"));
        return Err(failure.remedy(format!(
            "leave out {option}; records state their own type, domain and offset"
        )));
    }
    if let Some(config) = &arguments.tim_config {
        inputs.push(Input::of_tim(config, &arguments.domain).await?);
    }
    Ok(inputs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_detected() {
        let directory = tempfile::tempdir().unwrap();
        let open = |name: &str, content: &[u8]| {
            let path = directory.path().join(name);
            std::fs::write(&path, content).unwrap();
            Input::of_file(&path, &tables::Options::default()).map(|(input, _)| input)
        };
        let read = r#"{"type":"read","account":1,"peer":2}"#;
        let inputs = [
            open("history.txt", read.as_bytes()).unwrap(),
            open(
                "friends.csv",
                include_bytes!("../../../../../examples/import/friendships.csv"),
            )
            .unwrap(),
            open(
                "users.csv",
                include_bytes!("../../../../../examples/import/accounts.csv"),
            )
            .unwrap(),
        ];
        assert_eq!(inputs.each_ref().map(Input::is_table), [false, true, true]);
        let wide: Vec<u8> = format!("\u{feff}{read}\r\n")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        let failure = open("wide.jsonl", &wide).unwrap_err();
        assert!(failure.to_string().contains("iconv -f UTF-16LE"), "{failure}");
    }
}
