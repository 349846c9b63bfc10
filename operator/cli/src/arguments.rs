//! The clap definition of the command line. Help begins with examples. Options shared by all subcommands are
//! in [`Global`].

mod admin;
mod backup;
mod bench;
mod bulk_import;
mod chat;
mod groups;
mod network;
mod production;
mod repair;
mod repartition;
mod reports;
mod rewind;
mod takeover;
mod tenants;
mod verbs;

pub use admin::{
    AdminOptions, BotsAction, BotsArguments, InvitationOptions, InvitationsAction, InvitationsArguments,
    ListArguments, ListOptions, NewAccountOptions, NewBotArguments, NewInvitationArguments,
    OneAccountOptions, RevokeInvitationArguments, RoomsAction, RoomsArguments,
};
pub use backup::{
    BackupAction, BackupArguments, BackupListArguments, CreateKeyArguments, RecoverKeysArguments,
    RestoreArguments, S3Options, VerifyArguments,
};
pub use bench::{BenchArguments, BenchClients, BenchEncoding, BenchLoad, BenchPhase, BenchSyncBurst};
pub use bulk_import::BulkImportArguments;
pub use chat::{ChatArguments, ExportArguments, ImportArguments, LoginArguments};
pub use network::{FindArguments, JoinArguments, NetworkAction, NetworkArguments};
pub use production::{ExpandArguments, PrepareArguments};
pub use repair::{DeclareRestoreArguments, RepairArguments};
pub use repartition::{
    ConfirmedArguments, ControlArguments, CutoverChoice, DatabaseAction, DatabaseArguments, DeleteArguments,
    DivideArguments, MergeArguments, MoveArguments, RepartitionAction, RepartitionArguments,
    RepartitionStatusArguments, Selection, SplitArguments, StartOptions, ThrottleArguments,
};
pub use reports::{ListReportsArguments, ReportsAction, ReportsArguments, ResolveReportArguments};
pub use rewind::{AcknowledgeArguments, RefillArguments, SwitchoverArguments};
pub use takeover::TakeoverArguments;
pub use tenants::{
    InferArguments, TenantEraseArguments, TenantExportArguments, TenantsAction, TenantsArguments,
};
pub use verbs::{
    AccountsAction, AccountsArguments, ClientLanguage, CompletionArguments, DownArguments, ExplainArguments,
    HelpArguments, LayoutArguments, LogsArguments, ManArguments, RebalanceArguments, RecoverArguments,
    ReplaceArguments, ReportArguments, RotateArguments, RotateType, ScaleArguments, SecretArguments,
    SecretType, StatusArguments, UpArguments, UrlArguments, Verb, WaitFor,
};

use crate::output::OutputFormat;
use crate::quantity::parse_duration;
use crate::terminal::ColourChoice;
use clap::{Args, CommandFactory, Parser};
use std::path::PathBuf;
use std::time::Duration;

/// No line exceeds 80 columns, because clap would break it without keeping the columns aligned.
const FIRST_SCREEN: &str = "\
Examples
  tim up                          start a local cluster from examples/chat.yaml
  tim chat --as alice bob         chat with bob (and as bob: --as bob alice)
  tim status                      show cluster health, nodes and partitions
  tim scale chat --databases 4    spread the data over four databases, online
  tim scale chat --replicas 5     add nodes (or edit the watched manifest)
  tim layout                      show each database's share

On Kubernetes: kubectl tim status chat -n chat, or tim --context prod status.
Only there: replace and report. Only locally: database, restore and url.
Exit codes: tim help exit-codes. Error codes: tim explain TIM-N104.";

/// Run and manage TimCluster, an instant-messaging server with online resharding.
#[derive(Debug, Parser)]
#[command(
    name = "tim",
    version,
    before_help = FIRST_SCREEN,
    disable_help_subcommand = true,
    disable_help_flag = true,
    arg_required_else_help = false,
    infer_long_args = false,
    max_term_width = 110,
    styles = clap::builder::Styles::plain()
)]
pub struct Arguments {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub global: Global,
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub verb: Option<Verb>,
    /// Show this help
    #[arg(long, short, global = true, action = clap::ArgAction::HelpShort, help_heading = "Global options")]
    help: Option<bool>,
}

/// Global options.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Directory that contains .tim (default: the current directory)
    #[arg(long, global = true, value_name = "DIRECTORY")]
    pub dir: Option<PathBuf>,
    /// Use Kubernetes with this kubeconfig context
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "dir")]
    pub context: Option<String>,
    /// Use Kubernetes with this namespace
    #[arg(long, short = 'n', global = true, value_name = "NAME", conflicts_with = "dir")]
    pub namespace: Option<String>,
    /// Output format
    #[arg(
        long,
        short,
        global = true,
        value_enum,
        default_value_t,
        value_name = "FORMAT"
    )]
    pub output: OutputFormat,
    /// When to use colour
    #[arg(long, global = true, value_enum, default_value_t, value_name = "WHEN")]
    pub color: ColourChoice,
    /// Maximum time to wait, such as 30s or 5m
    #[arg(long, global = true, value_parser = parse_duration, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Whether the binary was invoked as `kubectl tim`.
    #[arg(skip)]
    pub is_plugin: bool,
}

/// Returns whether the binary was invoked as `kubectl tim`.
pub fn is_kubectl_plugin(program: &str) -> bool {
    file_name(program).starts_with("kubectl-tim")
}

/// Returns whether kubectl invoked the binary to complete `kubectl tim …`.
pub fn is_kubectl_completion(program: &str) -> bool {
    file_name(program).starts_with("kubectl_complete-tim")
}

fn file_name(program: &str) -> &str {
    program.rsplit('/').next().unwrap_or(program)
}

/// Returns the command definition, for parsing, help and completion.
pub fn command() -> clap::Command {
    let command = Arguments::command();
    let template = groups::help_template(&command);
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn clap_definition_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn every_subcommand_help_begins_with_examples() {
        let root = command();
        let nested = root.get_subcommands().flat_map(clap::Command::get_subcommands);
        for verb in root.get_subcommands().chain(nested) {
            let help = verb
                .get_before_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            assert!(
                help.starts_with("Examples"),
                "{} has no examples first",
                verb.get_name()
            );
            assert!(
                verb.get_about().is_some(),
                "{} says nothing about itself",
                verb.get_name()
            );
        }
    }

    #[test]
    fn overview_fits_80_columns_and_leads_with_scaling() {
        let help = command().term_width(80).render_help().to_string();
        assert!(help.starts_with(FIRST_SCREEN), "a line was broken:\n{help}");
        assert!(FIRST_SCREEN.contains("--databases") && !FIRST_SCREEN.contains("tim split"));
    }

    #[test]
    fn no_secret_is_taken_from_a_flag() {
        for verb in command().get_subcommands() {
            for argument in verb.get_arguments() {
                let name = argument.get_id().as_str();
                assert!(
                    !["password", "token", "dsn", "key", "secret"].contains(&name),
                    "--{name}"
                );
            }
        }
    }

    #[test]
    fn documented_commands_parse() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let mut pages = vec![root.join("README.md")];
        let folder = std::fs::read_dir(root.join("docs/how-to")).unwrap();
        pages.extend(folder.map(|entry| entry.unwrap().path()));
        let mut commands = 0;
        for page in pages {
            let text = std::fs::read_to_string(&page).unwrap().replace("\\\n", "");
            let blocks = text.split("```sh\n").skip(1);
            let lines = blocks.flat_map(|block| block.split("```").next().unwrap_or_default().lines());
            for line in lines {
                let command = line.split(" #").next().unwrap_or_default();
                let command = command.split(" > ").next().unwrap_or_default();
                let command = command
                    .trim_start_matches("cargo ")
                    .trim_start_matches("kubectl ");
                if command.starts_with("tim ") {
                    let parsed = Arguments::try_parse_from(command.split_whitespace());
                    let refused = parsed.err().map(|error| error.to_string());
                    assert_eq!(refused, None, "{}: {line}", page.display());
                    commands += 1;
                }
            }
        }
        assert!(commands > 5, "only {commands} were found");
    }

    #[test]
    fn binary_name_selects_kubectl_mode() {
        assert!(is_kubectl_plugin("/usr/local/bin/kubectl-tim"));
        assert!(!is_kubectl_plugin("/usr/local/bin/tim"));
        assert!(is_kubectl_completion("kubectl_complete-tim"));
    }
}
