//! `tim-node run | drain --wait | backup | list-backups | verify-backup | restore | clone | repair |
//! declare-restore | admin-token | admin-password | --dump-config | --version`.

use crate::backup_commands::{BackupCommand, Output};
use crate::process;
use crate::reload::ConfigSource;
use crate::repair_commands::{self, RepairArguments};
use clap::{Args, Parser, Subcommand};
use std::collections::BTreeMap;
use std::io::{BufRead as _, Read as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tim_catalogue::{Report, command_line as causes};
use tim_config::{NodeConfig, Role};
use zeroize::Zeroizing;

/// The configuration is invalid. The project uses 2 for all usage errors, instead of `EX_CONFIG` (78).
const EXIT_USAGE: u8 = 2;
/// Longest input of `admin-password`.
const PASSWORD_BYTES_MAX: u64 = 4_096;
/// The node failed.
const EXIT_FAILED: u8 = 1;
/// The backup is complete, but lacks data.
const EXIT_LACKS_DATA: u8 = 3;
/// A wait timed out.
const EXIT_TIMEOUT: u8 = 4;

/// A TimCluster node.
#[derive(Debug, Parser)]
#[command(name = "tim-node", version, about, arg_required_else_help = true)]
struct CommandLine {
    /// Print the effective configuration with secrets redacted, and exit.
    #[arg(long)]
    dump_config: bool,
    #[command(flatten)]
    source: Source,
    #[command(subcommand)]
    command: Option<Command>,
}

/// Configuration sources: these files in order, then `TIM_SECTION__KEY` environment variables.
#[derive(Debug, Args)]
struct Source {
    /// TOML configuration file. Repeatable; later files override earlier ones.
    #[arg(long, global = true, value_name = "FILE")]
    config: Vec<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the node until it is stopped.
    Run,
    /// Drain the local node: move its clients to other nodes and leave the cluster.
    Drain {
        /// Wait for the drain to finish.
        #[arg(long)]
        wait: bool,
        /// Drain timeout in seconds, after which the node closes its remaining connections.
        #[arg(long, default_value_t = 300)]
        timeout: u64,
    },
    #[command(flatten)]
    Backups(BackupCommand),
    /// Bind copies of another cluster's databases to this configuration's cluster ID, as for a staging
    /// cluster.
    Clone {
        /// The ID of the cluster whose databases were copied.
        #[arg(long, value_name = "ID")]
        from_cluster: String,
    },
    /// Replace damaged and missing messages with tombstones, whether or not the cluster is running. Exits
    /// with 3 if damage remains.
    Repair(RepairArguments),
    /// Mark a database as restored from a dump, a snapshot or an archive. Needs no configuration.
    DeclareRestore {
        /// The file with the database's DSN, or /dev/stdin.
        #[arg(long, value_name = "FILE")]
        dsn_file: PathBuf,
    },
    /// Create an admin API token. Prints the token once, followed by its entry for admin.tokens_file.
    AdminToken {
        /// Token name, recorded in the audit log.
        #[arg(value_parser = administrator_name)]
        name: String,
        /// Role to grant.
        #[arg(long, value_enum)]
        role: RoleArgument,
        /// Confine the token to the tenant with this domain; an empty one is the default tenant. Needs
        /// tenants.enabled.
        #[arg(long, value_name = "DOMAIN")]
        tenant: Option<String>,
    },
    /// Create a console user for the tim 2.0 HTTP admin API. Reads the password from the first line of
    /// standard input and prints the entry for admin.tokens_file.
    AdminPassword {
        /// User name, as sent in the `username` header.
        #[arg(value_parser = administrator_name)]
        name: String,
    },
}

/// The roles as command-line values.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum RoleArgument {
    /// View profiles, blocks and online accounts.
    Read,
    /// As read, plus block accounts, close sessions, update profiles and manage virtual rooms.
    Operate,
    /// As operate, plus register accounts, set passwords and create login tokens.
    Admin,
}

impl From<RoleArgument> for Role {
    fn from(role: RoleArgument) -> Self {
        match role {
            RoleArgument::Read => Self::Read,
            RoleArgument::Operate => Self::Operate,
            RoleArgument::Admin => Self::Admin,
        }
    }
}

fn administrator_name(name: &str) -> Result<String, String> {
    if tim_config::is_administrator_name(name) {
        Ok(name.to_owned())
    } else {
        Err("must be 1 to 64 characters: letters, digits, '-', '_', '.' or '@'".to_owned())
    }
}

/// Runs the command line, and returns the exit code.
pub fn main() -> ExitCode {
    let command_line = CommandLine::parse();
    // These need no configuration, because they run where the secrets are kept and not on a node.
    match &command_line.command {
        Some(Command::AdminToken { name, role, tenant }) => {
            return admin_token(name, (*role).into(), tenant.as_deref());
        }
        Some(Command::AdminPassword { name }) => return admin_password(name),
        Some(Command::DeclareRestore { dsn_file }) => {
            return show(repair_commands::declare_restore(dsn_file).map(Some));
        }
        _ => {}
    }
    let environment: BTreeMap<String, String> = std::env::vars().collect();
    if let Some(Command::Backups(command)) = command_line
        .command
        .as_ref()
        .filter(|_| !command_line.dump_config)
    {
        return backups(command, &command_line.source, &environment);
    }
    let mut config = match tim_config::load(&command_line.source.config, &environment) {
        Ok(config) => config,
        Err(error) => return say(error.report(), EXIT_USAGE),
    };
    if command_line.dump_config {
        return dump(&config);
    }
    if matches!(command_line.command, Some(Command::Run)) {
        tim_config::pod::adapt(&mut config, &environment, tim_config::pod::ZONE_TIMEOUT);
    }
    let source = ConfigSource {
        files: command_line.source.config,
        environment,
    };
    match command_line.command {
        Some(Command::Run) => match process::run(config, source) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => say(&reported(error), EXIT_FAILED),
        },
        Some(Command::Clone { from_cluster }) => bind_clone(&config, &from_cluster),
        Some(Command::Repair(arguments)) => show(repair_commands::repair(&config, &arguments).map(Some)),
        Some(Command::Drain { wait, timeout }) => drain(&config, wait, Duration::from_secs(timeout)),
        Some(
            Command::AdminToken { .. }
            | Command::AdminPassword { .. }
            | Command::DeclareRestore { .. }
            | Command::Backups(_),
        )
        | None => say(
            &Report::new(&causes::USAGE, "no subcommand given").with_remedy("tim-node run --config FILE"),
            EXIT_USAGE,
        ),
    }
}

#[allow(clippy::print_stderr, reason = "the message of a command that failed")]
fn say(report: &Report, exit_code: u8) -> ExitCode {
    eprintln!("tim-node: {report}");
    ExitCode::from(exit_code)
}

/// Converts an error into its catalogue report. An error without one is reported as unexpected.
fn reported(error: anyhow::Error) -> Report {
    let text = format!("{error:#}");
    error
        .downcast::<Report>()
        .unwrap_or_else(|_| Report::new(&causes::UNEXPECTED, text))
}

#[allow(clippy::print_stdout, reason = "the result of the command")]
fn dump(config: &NodeConfig) -> ExitCode {
    match config.dump() {
        Ok(text) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Err(error) => say(&reported(error.into()), EXIT_FAILED),
    }
}

#[allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the result of the command"
)]
fn admin_token(name: &str, role: Role, tenant: Option<&str>) -> ExitCode {
    let made = tim_node_admin::new_token(name, role).of_tenant(tenant);
    // The secret goes to stderr, so that stdout can be appended to the tokens file.
    eprintln!(
        "Token for {name} (shown only once and not stored):\n{}\n",
        made.token
    );
    eprintln!("Add this to admin.tokens_file, or to the node configuration as [[admin.tokens]]:");
    print!("{}", made.lines);
    ExitCode::SUCCESS
}

#[allow(clippy::print_stdout, reason = "the result of the command")]
fn admin_password(name: &str) -> ExitCode {
    let mut line = Zeroizing::new(Vec::new());
    let read = std::io::stdin()
        .lock()
        .take(PASSWORD_BYTES_MAX)
        .read_until(b'\n', &mut line);
    let password = match read.and_then(|_| tim_config::text::decode(&line)) {
        Ok(password) => Zeroizing::new(password),
        Err(error) => return say(&reported(error.into()), EXIT_FAILED),
    };
    match hash_new_password(password.trim_end_matches(['\r', '\n'])) {
        Ok(hash) => {
            print!("[[users]]\nname = \"{name}\"\npassword_hash = \"{hash}\"\n");
            ExitCode::SUCCESS
        }
        Err(reason) => say(&Report::new(&causes::USAGE, reason.to_string()), EXIT_USAGE),
    }
}

fn backups(command: &BackupCommand, source: &Source, environment: &BTreeMap<String, String>) -> ExitCode {
    let config =
        match tim_config::merge(&source.config, environment).and_then(|config| command.configure(config)) {
            Ok(config) => config,
            Err(error) => return say(error.report(), EXIT_USAGE),
        };
    show(command.run(&config))
}

#[allow(clippy::print_stdout, reason = "the result of the command")]
fn show(result: anyhow::Result<Option<Output>>) -> ExitCode {
    match result {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(output)) => {
            println!("{}", output.document);
            output
                .loss
                .map_or(ExitCode::SUCCESS, |report| say(&report, EXIT_LACKS_DATA))
        }
        Err(error) => say(&reported(error), EXIT_FAILED),
    }
}

#[allow(clippy::print_stdout, reason = "the result of the command")]
fn bind_clone(config: &NodeConfig, original: &str) -> ExitCode {
    match crate::clone_command::run(config, original) {
        Ok(count) => {
            println!(
                "All databases belong to cluster {} ({count} changed).",
                config.node.cluster_id
            );
            ExitCode::SUCCESS
        }
        Err(error) => say(&reported(error), EXIT_FAILED),
    }
}

fn drain(config: &NodeConfig, wait: bool, limit: Duration) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = match runtime {
        Ok(runtime) => runtime.block_on(crate::drain_request::ask(config, wait, limit)),
        Err(error) => Err(error.into()),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => {
            let report = Report::new(
                &causes::WAIT_RAN_OUT,
                format!("the drain is still in progress after {} s", limit.as_secs()),
            );
            say(
                &report.with_remedy("run tim-node drain --wait again"),
                EXIT_TIMEOUT,
            )
        }
        Err(error) => say(&reported(error), EXIT_FAILED),
    }
}

/// Hashes the password of a console user.
fn hash_new_password(password: &str) -> anyhow::Result<String> {
    let least = tim_config::Passwords::default().characters_min as usize;
    anyhow::ensure!(
        password.chars().count() >= least,
        "the first line of standard input is too short; a password needs at least {least} characters"
    );
    tim_node_service::accounts::hash_password(password)
}
