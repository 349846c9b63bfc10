//! Runs a maintenance subcommand of `tim-node`, and turns its last line into a result.

use crate::arguments::{Global, S3Options};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use crate::verbs::up::program;
use serde_json::Value;
use std::ffi::OsStr;
use std::io::Write as _;
use std::process::Stdio;
use tim_catalogue::{Class, command_line, storage};
use tim_crds::TimCluster;
use tim_local::directory::LocalDirectory;
use tim_local::launch::LaunchError;
use tim_local::maintenance::{self, MaintenanceError};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

/// Makes `tim-node restore` succeed without output if an earlier attempt has completed this restore.
pub(super) const IF_EMPTY: &str = "--if-empty";

/// The exit code of `tim-node` for a complete backup that lacks data.
const EXIT_LACKS_DATA: i32 = 3;

/// What a pipe holds on every supported system. The longest key ring has 12 KB.
const PIPE_BYTES: usize = 16 << 10;

pub(crate) struct Node {
    pub(crate) command: Command,
}

impl Node {
    /// `program` is `tim-node`, or a program that runs it.
    pub(crate) fn of(program: impl AsRef<OsStr>) -> Self {
        let mut command = Command::new(program);
        command
            .env("TIM_TELEMETRY__LOG_FILTER", "warn,tim_backup=info")
            .env("TIM_TELEMETRY__LOG_JSON", "false")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        Self { command }
    }

    /// `place` is a flag and its value.
    pub(super) fn new(
        terminal: &Terminal,
        subcommand: &str,
        (flag, place): (&str, &str),
        s3: &S3Options,
    ) -> Outcome<Self> {
        let Self { mut command } = Self::of(program::find(terminal, false)?);
        command.args([subcommand, &format!("{flag}={place}")]);
        for (key, value) in [
            ("ENDPOINT", &s3.s3_endpoint),
            ("REGION", &s3.s3_region),
            ("ACCESS_KEY_ID_FILE", &s3.s3_access_key_id_file),
            ("SECRET_ACCESS_KEY_FILE", &s3.s3_secret_access_key_file),
            ("CA_FILE", &s3.s3_ca_file),
            ("CHECKSUM", &s3.s3_checksum),
        ] {
            let Some(value) = value else { continue };
            if !place.starts_with("s3://") {
                return Err(Failure::usage(format!(
                    "the --s3 options need an s3:// place, not {place}"
                )));
            }
            command.env(format!("TIM_BACKUP__S3__{key}"), value);
        }
        Ok(Self { command })
    }

    /// Passes a text through a pipe, and names that in a variable, so that it reaches no disk.
    pub(super) fn pass_as_file(&mut self, variable: &str, text: &str) -> Outcome<()> {
        let (reader, mut writer) = std::io::pipe().map_err(|error| Failure::unexpected(&error))?;
        if text.len() > PIPE_BYTES {
            return Err(Failure::usage("the key file is too large"));
        }
        writer
            .write_all(text.as_bytes())
            .map_err(|error| Failure::unexpected(&error))?;
        self.command.stdin(reader).env(variable, "/dev/stdin");
        Ok(())
    }

    /// Passes the configuration of a local cluster.
    pub(crate) fn configure(&mut self, directory: &LocalDirectory, cluster: &TimCluster) -> Outcome<()> {
        let files = maintenance::configuration(directory, cluster).map_err(|error| match error {
            MaintenanceError::Launch(LaunchError::Refused(report)) => Failure::from_report(report),
            other => Failure::unexpected(&other),
        })?;
        for file in files {
            self.command.arg("--config").arg(file);
        }
        Ok(())
    }

    /// Shows the progress, and returns the backup's manifest, a list of backups, or null if there was nothing
    /// to do.
    pub(crate) async fn run(self, terminal: &Terminal, global: &Global) -> Outcome<Value> {
        let finished = self.finish(terminal);
        let Some(limit) = global.timeout else {
            return finished.await;
        };
        tokio::time::timeout(limit, finished).await.unwrap_or_else(|_| {
            let observed = format!("stopped after {} s, before it was complete", limit.as_secs());
            let failure = Failure::new(&command_line::WAIT_RAN_OUT, observed);
            Err(failure
                .remedy("run the command again with a longer --timeout")
                .exit(Exit::TimedOut))
        })
    }

    async fn finish(mut self, terminal: &Terminal) -> Outcome<Value> {
        let mut child = self
            .command
            .spawn()
            .map_err(|error| Failure::unexpected(&error))?;
        let mut failure = None;
        if let Some(stderr) = child.stderr.take() {
            let mut lines = BufReader::new(stderr).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                match parse_failure(&line) {
                    Some(reported) => failure = Some(reported),
                    None => terminal.message(line),
                }
            }
        }
        let output = child
            .wait_with_output()
            .await
            .map_err(|error| Failure::unexpected(&error))?;
        let manifest = match output.stdout.as_slice() {
            [] if self.command.as_std().get_args().any(|word| word == IF_EMPTY) => Some(Value::Null),
            printed => serde_json::from_slice(printed).ok(),
        };
        // The manifest of a backup that lacks data records that, so the caller decides.
        let lacks_data = output.status.code() == Some(EXIT_LACKS_DATA);
        let manifest = manifest.filter(|_| output.status.success() || lacks_data);
        let ended = || {
            Failure::new(
                &command_line::BACKUP_PROCESS_FAILED,
                format!("tim-node ended with {}", output.status),
            )
        };
        manifest.ok_or_else(|| failure.unwrap_or_else(ended))
    }
}

/// Parses `tim-node: CODE OBSERVED. try: REMEDY`.
fn parse_failure(line: &str) -> Option<Failure> {
    let (code, rest) = line.strip_prefix("tim-node: ")?.split_once(' ')?;
    let cause = tim_catalogue::find(code)?;
    let failure = match rest.rsplit_once(" try: ") {
        Some((observed, remedy)) => Failure::new(cause, observed).remedy(remedy),
        None => Failure::new(cause, rest),
    };
    let refusals = [&storage::BACKUP_PLACE_IN_USE, &storage::RESTORE_TARGET_NOT_EMPTY];
    Some(if refusals.contains(&cause) {
        failure.exit(Exit::Refused)
    } else if cause.class() == Class::Configuration {
        failure.exit(Exit::Usage)
    } else {
        failure
    })
}
