//! Confirmation before data is deleted or moved: the user types the cluster's name, or passes `--yes`.

use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use std::io::BufRead;
use tim_catalogue::command_line;

/// Prompts for the cluster's name, unless `yes` is set.
///
/// # Errors
/// There is no terminal, or the name does not match. Nothing was changed.
pub fn confirm(terminal: &Terminal, cluster: &str, yes: bool) -> Outcome<()> {
    if yes {
        return Ok(());
    }
    let refused =
        |observed: &str| Err(Failure::new(&command_line::NEEDS_CONFIRMATION, observed).exit(Exit::Refused));
    if !terminal.can_ask() {
        return refused("cannot prompt for confirmation without a terminal");
    }
    terminal.message(format!("Type {cluster} to confirm:"));
    let mut typed = String::new();
    let read = std::io::stdin().lock().read_line(&mut typed);
    if read.is_ok() && typed.trim() == cluster {
        Ok(())
    } else {
        refused("the input did not match the name")
    }
}
