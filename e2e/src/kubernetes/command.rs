//! Runs kubectl, helm and the test cluster's script as a user would.

use std::path::Path;
use std::process::Stdio;

use anyhow::Context as _;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::progress::while_progressing;
use crate::kubernetes::repository_root;

/// The result of a command.
#[derive(Debug, Clone)]
pub struct Output {
    /// Whether it exited with 0.
    pub success: bool,
    pub stdout: String,
    pub stderr: String,
}

/// Runs a command in the repository's root, with `input` as its standard input.
///
/// # Errors
/// It cannot be started, or the cluster stalls while it runs. A non-zero exit is reported in the [`Output`].
pub async fn run(
    program: impl AsRef<Path>,
    arguments: &[&str],
    input: Option<&str>,
) -> anyhow::Result<Output> {
    let program = program.as_ref();
    let mut child = Command::new(program)
        .args(arguments)
        .current_dir(repository_root())
        .stdin(if input.is_some() {
            Stdio::piped()
        } else {
            Stdio::null()
        })
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("start {}", program.display()))?;
    if let (Some(mut pipe), Some(text)) = (child.stdin.take(), input) {
        pipe.write_all(text.as_bytes()).await?;
    }
    let output = while_progressing(child.wait_with_output())
        .await
        .with_context(|| format!("waited for {} {arguments:?}", program.display()))??;
    Ok(Output {
        success: output.status.success(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

/// As [`run`], but returns the standard output.
///
/// # Errors
/// Also a non-zero exit. The error contains the command's output.
pub async fn expect(
    program: impl AsRef<Path>,
    arguments: &[&str],
    input: Option<&str>,
) -> anyhow::Result<String> {
    let output = run(&program, arguments, input).await?;
    anyhow::ensure!(
        output.success,
        "{} {} failed:\n{}{}",
        program.as_ref().display(),
        arguments.join(" "),
        output.stdout,
        output.stderr
    );
    Ok(output.stdout)
}

/// Runs `kubectl` with [`expect`].
///
/// # Errors
/// A non-zero exit.
pub async fn kubectl(arguments: &[&str]) -> anyhow::Result<String> {
    expect("kubectl", arguments, None).await
}

/// Runs `helm` with [`expect`].
///
/// # Errors
/// A non-zero exit.
pub async fn helm(arguments: &[&str]) -> anyhow::Result<String> {
    expect("helm", arguments, None).await
}
