//! Runs external tools. Their errors and progress go to the terminal.

use crate::failure::{Failure, Outcome};
use std::process::Stdio;
use tim_catalogue::command_line::TOOL_FAILED;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Runs a command and returns its trimmed output.
pub(super) async fn output(command: &mut Command) -> Outcome<String> {
    output_for(command, "").await
}

/// Like [`output`], with a standard input.
pub(super) async fn output_for(command: &mut Command, input: &str) -> Outcome<String> {
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| {
        Failure::new(&TOOL_FAILED, format!("cannot run {program}: {error}"))
            .remedy(format!("install {program}, and add it to PATH"))
    })?;
    if let Some(mut stdin) = child.stdin.take() {
        // A tool that has stopped reading reports why.
        let _ = stdin.write_all(input.as_bytes()).await;
    }
    let ended = child.wait_with_output().await;
    let ended = ended.map_err(|error| Failure::unexpected(&error))?;
    let text = String::from_utf8_lossy(&ended.stdout).trim().to_owned();
    if ended.status.success() {
        return Ok(text);
    }
    let arguments: Vec<_> = command
        .as_std()
        .get_args()
        .map(|word| word.to_string_lossy())
        .collect();
    let observed = format!("{program} {} ({})", arguments.join(" "), ended.status);
    Err(text
        .lines()
        .fold(Failure::new(&TOOL_FAILED, observed), Failure::detail))
}
