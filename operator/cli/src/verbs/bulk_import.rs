//! `tim bulk-import`: sorts a source's records, sends them to the admin API, and then compares both sides.
//!
//! ```text
//! input -> load (names, line) -> spool (on disk) -> window -> sender (checkpoint) -> tally -> document
//!                                  '-> audit ------------------------------------------^
//! ```

mod audit;
mod checkpoint;
mod document;
mod files;
mod input;
mod line;
mod listing;
mod load;
mod names;
pub(super) mod progress;
mod sender;
mod spool;
mod tally;
mod window;

pub use document::BulkImportDocument;

use crate::admin_api::Endpoint;
use crate::arguments::{BulkImportArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::terminal::Terminal;
use checkpoint::Checkpoint;
use progress::Progress;
use sender::{Pass, Sender};
use spool::Spool;
use tally::Tally;
use tim_catalogue::command_line;
use tim_import_format::Mode;
use window::Window;

/// Imports, validates or compares a source.
///
/// # Errors
/// The source cannot be read, the node is unreachable, or records have problems. The other records are still
/// imported.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &BulkImportArguments) -> Outcome {
    let inputs = input::open_all(terminal, arguments).await?;
    let sender = Sender::connect(Endpoint::open(global, &arguments.admin).await?, arguments).await?;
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
    let mut tally = Tally::new(mode, inputs.iter().map(|input| input.name.clone()).collect());
    if sender.rewind_unconfirmed {
        tally.add_unconfirmed_rewind();
    }
    let spool = Spool::new()?;
    let is_catch_up = load::all(terminal, &sender, &inputs, &spool, &mut tally).await?;
    let total = spool.sort().await?;
    for mode in [mode]
        .into_iter()
        .chain((mode == Mode::Apply).then_some(Mode::Compare))
    {
        let progress = Progress::new(terminal, progress::verb(mode), Some(total));
        let epoch = sender.rewind_epoch.filter(|_| mode == Mode::Apply);
        let checkpoint = epoch.and_then(|epoch| {
            let opened = Checkpoint::open(checkpoint::path(global, arguments, epoch));
            opened
                .inspect_err(|error| {
                    progress.message(&format!(
                        "cannot keep a checkpoint, so a resume will be slower: {error}"
                    ))
                })
                .ok()
        });
        let pass = Pass::new(mode, &inputs, &progress, checkpoint);
        send_all(&sender, &pass, &spool, &mut tally).await?;
        pass.finish();
        if mode != Mode::Apply {
            audit::budgets(&sender, &spool, &mut tally).await?;
            if is_catch_up {
                audit::surplus(&sender, &spool, &mut tally).await?;
            }
            tally.print(&progress);
        }
    }
    let is_erased = tally.is_erased();
    let document = tally.into_document();
    if global.output.is_document() {
        write_document(terminal, global.output, &document)?;
    } else {
        document.print(terminal);
    }
    match document.failure() {
        Some(observed) => Err(Failure::new(&command_line::RECORDS_REFUSED, observed).exit(Exit::Unhealthy)),
        None if is_erased => Err(Failure::new(
            &command_line::RECORDS_REFUSED,
            "nothing is imported, because the source's accounts were deleted in this cluster",
        )
        .remedy("import into another cluster; the names of deleted accounts stay taken in this one")
        .exit(Exit::Unhealthy)),
        None => Ok(Exit::Done),
    }
}

/// Sends each window while the next one is read.
async fn send_all(sender: &Sender, pass: &Pass<'_>, spool: &Spool, tally: &mut Tally) -> Outcome<()> {
    let mut window = Window::read(spool, 0).await?;
    while let Some(end) = window.end() {
        let sending = sender.window(pass, &window);
        let (mut results, next) = futures::future::try_join(sending, Window::read(spool, end)).await?;
        let mut storage = Vec::new();
        for sent in &mut results {
            storage.append(&mut sent.result.storage);
        }
        audit::add_storage(spool, storage).await?;
        for (lines, sent) in window.batches.iter().zip(results) {
            tally.add(lines, pass.mode, sent);
        }
        tally.print(pass.progress);
        window = next;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
