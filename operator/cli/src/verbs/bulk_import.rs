//! `tim bulk-import`: streams a source's records to the admin API, and then compares both sides.
//!
//! ```text
//! input -> window (read while the previous one is sent) -> sender -> tally -> document
//! ```
//!
//! It keeps no state. The server skips what it already has, so running the command again resumes it.

mod document;
mod files;
mod input;
mod listing;
mod progress;
mod sender;
mod tally;
mod window;

pub use document::BulkImportDocument;

use crate::admin_api::Endpoint;
use crate::arguments::{BulkImportArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::terminal::Terminal;
use input::Input;
use progress::Progress;
use sender::{Sender, stopped};
use tally::Tally;
use tim_catalogue::command_line;
use tim_import_format::Mode;
use tim_import_upstream::Question;
use tokio::sync::mpsc;
use window::Window;

/// Imports, validates or compares a source.
///
/// # Errors
/// The source cannot be read, the node is unreachable, or records have problems. The other records are still imported.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &BulkImportArguments) -> Outcome {
    let inputs = input::open_all(terminal, arguments).await?;
    let sender = Sender::connect(Endpoint::open(global, &arguments.admin).await?).await?;
    for input in &inputs {
        if let Some(rule) = &input.id_rule {
            sender.check_id_rule(terminal, rule).await?;
        }
    }
    let mode = match (arguments.dry_run, arguments.compare) {
        (true, _) => Mode::Validate,
        (false, true) => Mode::Compare,
        (false, false) => Mode::Apply,
    };
    let mut tally = Tally::new(mode);
    let (mut first, mut second) = (Vec::new(), Vec::new());
    for input in &inputs {
        match (mode, input.is_repeatable()) {
            // A pipe can be read only once, so each of its windows is compared at once.
            (Mode::Apply, false) => first.push((input, vec![Mode::Apply, Mode::Compare])),
            (Mode::Apply, true) => {
                first.push((input, vec![mode]));
                second.push((input, vec![Mode::Compare]));
            }
            _ => first.push((input, vec![mode])),
        }
    }
    // The comparison after a first import lists nothing, because no relation is left from an earlier one.
    let mut lists = true;
    for (mode, inputs) in [(mode, first), (Mode::Compare, second)] {
        let total: Option<u64> = inputs.iter().map(|(input, _)| input.records).sum();
        let progress = Progress::new(terminal, mode, total);
        for (input, modes) in inputs {
            let (cluster, questions) = mpsc::channel(1);
            let cluster = lists.then_some(cluster);
            let passing = Box::pin(pass(&sender, (input, &modes[..]), cluster, &progress, &mut tally));
            let answering = Box::pin(listing::answer(&sender, questions, &progress));
            lists = futures::future::try_join(passing, answering).await?.1;
        }
    }
    let document = tally.into_document();
    if global.output.is_document() {
        write_document(terminal, global.output, &document)?;
    } else {
        document.print(terminal);
    }
    match document.failure() {
        Some(observed) => Err(Failure::new(&command_line::RECORDS_REFUSED, observed).exit(Exit::Unhealthy)),
        None => Ok(Exit::Done),
    }
}

/// Reads an input once, and sends each window in every one of `modes`.
async fn pass(
    sender: &Sender,
    (input, modes): (&Input, &[Mode]),
    cluster: Option<mpsc::Sender<Question>>,
    progress: &Progress<'_>,
    tally: &mut Tally,
) -> Outcome<()> {
    let read =
        |mut items: input::Items| tokio::task::spawn_blocking(move || (Window::read(&mut items), items));
    let mut reading = read(input.items(cluster).await?);
    let mut is_empty = true;
    loop {
        let (window, items) = reading.await.map_err(|error| Failure::unexpected(&error))?;
        let window = window.map_err(|error| stopped(format!("cannot read {}: {error}", input.name)))?;
        if window.is_empty() {
            break;
        }
        is_empty = false;
        reading = read(items);
        for (round, mode) in modes.iter().copied().enumerate() {
            let sent = sender.window(input, &window, mode, (round == 0).then_some(progress));
            for finding in tally.add(input, &window, mode, sent.await?) {
                progress.message(&finding);
            }
        }
    }
    if is_empty && let Some(finding) = tally.add_empty(input, modes[0]) {
        progress.message(&finding);
    }
    Ok(())
}
