//! The sources of records: JSON Lines, tables and upstream tim's databases.

use super::sender::stopped;
use crate::arguments::BulkImportArguments;
use crate::failure::{Failure, Outcome, chain};
use crate::terminal::{Terminal, sanitize};
use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::{Path, PathBuf};
use tim_config::text::{self, Encoding};
use tim_import_format::{Item, Lines};
use tim_import_tables as tables;
use tim_import_upstream::{self as upstream, IdRule, Question};
use tokio::sync::{mpsc, oneshot};

/// The bytes that show a file's format.
const HEAD_BYTES: u64 = 4_096;
/// Records of upstream tim that wait to be spooled.
const QUEUED_MAX: usize = 1_024;

/// Reading them blocks.
pub(super) type Items = Box<dyn Iterator<Item = io::Result<Item>> + Send>;

#[derive(Debug, Clone)]
enum Origin {
    Lines(PathBuf, Option<&'static Encoding>),
    /// JSON Lines from standard input, or from a file that is not regular.
    Pipe(Option<PathBuf>, Option<&'static Encoding>),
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

/// Adds `--encoding` to the remedies of text that cannot be decoded.
fn with_remedy(error: io::Error) -> io::Error {
    if !text::is_undecodable(&error) {
        return error;
    }
    io::Error::new(error.kind(), format!("{error}, {}", tables::ENCODING_REMEDY))
}

fn lines(input: impl Read + Send + 'static, encoding: Option<&'static Encoding>) -> io::Result<Items> {
    let lines = Lines::new(Box::new(text::Reader::new(input, encoding)?));
    Ok(Box::new(lines.map(|item| item.map_err(with_remedy))))
}

/// Returns the start of a file's text.
fn head(path: &Path, encoding: Option<&'static Encoding>) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    let reader = text::Reader::new(File::open(path)?, encoding)?;
    reader.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

fn count_lines(path: &Path, encoding: Option<&'static Encoding>) -> io::Result<u64> {
    let mut input = text::Reader::new(File::open(path)?, encoding)?;
    let mut count = 0;
    while input.skip_until(b'\n')? > 0 {
        count += 1;
    }
    Ok(count)
}

/// Returns whether a file is UTF-8 that `named` would read as other text. One `--encoding` applies to all
/// files of an import, and most legacy encodings accept any bytes.
fn would_garble(path: &Path, named: &'static Encoding) -> io::Result<bool> {
    let mut plain = text::Reader::new(File::open(path)?, None)?;
    if plain.encoding() == text::Reader::new(File::open(path)?, Some(named))?.encoding() {
        return Ok(false);
    }
    let mut is_ascii = true;
    loop {
        let length = match plain.fill_buf() {
            Ok([]) => return Ok(!is_ascii),
            Ok(chunk) => {
                is_ascii &= chunk.is_ascii();
                chunk.len()
            }
            Err(error) if text::is_undecodable(&error) => return Ok(false),
            Err(error) => return Err(error),
        };
        plain.consume(length);
    }
}

/// Returns whether a file holds records, or nothing.
fn is_json_lines(path: &Path, head: &[u8]) -> bool {
    // A damaged first line must not turn the file into CSV.
    let is_damaged = path.extension().is_some_and(|ending| ending == "jsonl") && !head.starts_with(b"{");
    head.is_empty() || is_damaged || tables::is_json_lines(head)
}

impl Input {
    /// Detects a file's format, and reads it once. Also returns the warnings about it.
    fn of_file(path: &Path, options: &tables::Options) -> Outcome<(Self, Vec<String>)> {
        let unreadable = |error: io::Error| unusable(path, with_remedy(error));
        let encoding = options.encoding;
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
            origin: Origin::Pipe((!is_standard).then(|| path.to_owned()), encoding),
        };
        if is_standard {
            return Ok((input, Vec::new()));
        }
        match std::fs::metadata(path).map_err(unreadable)? {
            found if found.is_dir() => return Err(unusable(path, "it is a directory; name the files in it")),
            found if !found.is_file() => return Ok((input, Vec::new())),
            _ => input.directory.extend(path.parent()),
        }
        if let Some(named) = encoding
            && would_garble(path, named).map_err(unreadable)?
        {
            let name = named.name();
            let cause =
                format!("the file is valid UTF-8, which {name} would garble; omit --encoding for this file");
            return Err(unusable(path, cause));
        }
        if is_json_lines(path, &head(path, encoding).map_err(unreadable)?) {
            input.origin = Origin::Lines(path.to_owned(), encoding);
            let first = input
                .origin
                .read(None)
                .and_then(|mut items| items.next().transpose());
            first.map_err(|error| unusable(path, error))?;
            input.records = Some(count_lines(path, encoding).map_err(unreadable)?);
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
            Self::Lines(path, encoding) | Self::Pipe(Some(path), encoding) => {
                lines(File::open(path)?, *encoding)
            }
            Self::Pipe(None, encoding) => lines(io::stdin(), *encoding),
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
        encoding: arguments.encoding,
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
    }

    #[test]
    fn records_and_tables_accept_the_same_encodings() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |content: &[u8], label: Option<&str>| {
            std::fs::write(&file, content).unwrap();
            let options = tables::Options {
                encoding: label.map(|label| text::encoding(label).unwrap()),
                ..tables::Options::default()
            };
            let (input, _) = Input::of_file(file.path(), &options).map_err(|failure| failure.to_string())?;
            let item = input.origin.read(None).unwrap().next().unwrap().unwrap();
            Ok::<_, String>(String::from_utf8(item.record.unwrap().to_line()).unwrap())
        };
        for content in [
            "username,password_hash\r\nVěra,\r\n",
            "\r\n{\"type\":\"account\",\"account\":{\"name\":\"Věra\"}}\r\n",
        ] {
            let expected = read(content.as_bytes(), None).unwrap();
            assert!(expected.contains("Věra"), "{expected}");
            let marked = format!("\u{feff}{content}");
            let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let legacy = text::encoding("windows-1250").unwrap().encode(content).0;
            assert_eq!(read(&wide, None).unwrap(), expected);
            assert_eq!(read(&legacy, Some("windows-1250")).unwrap(), expected);
            assert_eq!(read(marked.as_bytes(), Some("windows-1250")).unwrap(), expected);

            let error = read(&legacy, None).unwrap_err();
            assert!(
                error.contains("line 2 is not valid UTF-8") && error.contains("--encoding"),
                "{error}"
            );
            let error = read(content.as_bytes(), Some("windows-1250")).unwrap_err();
            assert!(error.contains("omit --encoding"), "{error}");
        }
    }
}
