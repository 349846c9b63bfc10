//! The `tim` CLI, also installed as `kubectl-tim`.
//!
//! Results go to standard output, everything else to standard error. Subcommands act on a target: the
//! clusters of a local directory, or those of a Kubernetes namespace. This is a library so that the command
//! reference and JSON Schemas can be generated from it; the binary only calls [`main`].

#![allow(missing_docs, reason = "internal crate")]

mod admin_api;
mod admission;
pub mod arguments;
pub mod bench;
pub mod chat;
pub mod exit;
pub mod failure;
pub mod invocation;
pub mod output;
pub mod quantity;
pub mod question;
pub mod schemas;
pub mod servers;
pub mod status;
mod suggestion;
pub mod table;
pub mod target;
pub mod terminal;
pub mod verbs;

use arguments::{Arguments, Global, Verb};
use clap::FromArgMatches;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use exit::Exit;
use failure::{Failure, Outcome};
use std::process::ExitCode;
use terminal::{Capabilities, ColourChoice, Terminal};

/// Parses the process's arguments, runs the subcommand and returns the exit code.
pub fn main() -> ExitCode {
    let surroundings = Capabilities::of_process();
    let program = std::env::args().next().unwrap_or_default();
    let plain = Terminal::new(surroundings.clone(), ColourChoice::Auto);
    if arguments::is_kubectl_completion(&program) {
        let words: Vec<String> = std::env::args().skip(1).collect();
        return finish(&plain, verbs::completion::run_for_kubectl(&plain, &words));
    }
    let matches = arguments::command().try_get_matches();
    let mut arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        Err(error) => return finish(&plain, refuse(&plain, &error)),
    };
    arguments.global.is_plugin = arguments::is_kubectl_plugin(&program);
    let terminal = Terminal::new(surroundings, arguments.global.color);
    finish(&terminal, run(&terminal, arguments))
}

fn finish(terminal: &Terminal, outcome: Outcome) -> ExitCode {
    match outcome {
        Ok(exit) => exit.into(),
        Err(failure) => {
            terminal.message(failure.to_string());
            failure.exit_code().into()
        }
    }
}

/// Prints help or the version, or converts any other clap error to a usage error.
fn refuse(terminal: &Terminal, error: &clap::Error) -> Outcome {
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        terminal.result(error.to_string().trim_end());
        return Ok(Exit::Done);
    }
    if let Some(message) = unknown_word(error) {
        return Err(Failure::usage(message));
    }
    // clap takes a further word of `tim backup` for a subcommand. No other command has both kinds.
    if error.kind() == ErrorKind::ArgumentConflict
        && let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand)
    {
        let remedy = "tim backup CLUSTER --to PLACE, or a subcommand first, as in tim backup list PLACE";
        return Err(Failure::usage(format!("unexpected argument \"{word}\"")).remedy(remedy));
    }
    let text = error.to_string();
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let mut first = lines
        .next()
        .unwrap_or_default()
        .trim_start_matches("error: ")
        .to_owned();
    // clap puts a list, such as that of the missing arguments, below its sentence.
    if let Some(ContextValue::Strings(items)) = error.get(ContextKind::InvalidArg)
        && first.ends_with(':')
    {
        let listed: Vec<&str> = lines.by_ref().take(items.len()).collect();
        first = format!("{first} {}", listed.join(", "));
    }
    let failure = lines
        .filter(|line| !line.starts_with("For more information"))
        .fold(Failure::usage(first), |failure, line| failure.detail(line));
    Err(failure)
}

/// Describes an unknown subcommand or a misspelt option.
fn unknown_word(error: &clap::Error) -> Option<String> {
    let word = |kind| match error.get(kind)? {
        ContextValue::String(word) => Some(word.clone()),
        // clap lists the closest match last.
        ContextValue::Strings(words) => words.last().cloned(),
        _ => None,
    };
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let unknown = word(ContextKind::InvalidSubcommand)?;
            let root = arguments::command();
            // The usage line names the command that the word was given to.
            let usage = error.get(ContextKind::Usage)?.to_string();
            let mut parent = &root;
            for name in usage.split_whitespace() {
                parent = parent.find_subcommand(name).unwrap_or(parent);
            }
            Some(match suggestion::subcommand(parent, &unknown) {
                Some(meant) => format!("unknown subcommand \"{unknown}\"; did you mean {meant}?"),
                None => format!("unknown subcommand \"{unknown}\""),
            })
        }
        ErrorKind::UnknownArgument => Some(format!(
            "unknown option {}; did you mean {}?",
            word(ContextKind::InvalidArg)?,
            word(ContextKind::SuggestedArg)?,
        )),
        _ => None,
    }
}

fn run(terminal: &Terminal, arguments: Arguments) -> Outcome {
    let format = arguments.global.output;
    match arguments.verb {
        None => verbs::help::run(terminal, None),
        Some(Verb::Help(help)) => verbs::help::run(terminal, help.topic.as_deref()),
        Some(Verb::Explain(explain)) => verbs::explain::run(terminal, format, explain.code.as_deref()),
        Some(Verb::Version) => verbs::version::run(terminal, format),
        Some(Verb::Man(man)) => verbs::man::run(terminal, &man),
        Some(Verb::Completion(completion)) => verbs::completion::run(terminal, &completion),
        Some(verb) => run_asynchronously(terminal, &arguments.global, verb),
    }
}

/// Runs a subcommand that needs the async runtime. Ctrl-C aborts it, except that `tim up` first stops its
/// cluster.
fn run_asynchronously(terminal: &Terminal, global: &Global, verb: Verb) -> Outcome {
    let plugin = global.is_plugin;
    target::refuse_kubernetes(global, plugin, &verb)?;
    // Fails only if a provider is already installed.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::unexpected(&error))?;
    let outcome = runtime.block_on(async {
        if let Verb::Up(up) = &verb {
            if up.kubernetes {
                return Box::pin(verbs::demo::up(terminal, global, up)).await;
            }
            return Box::pin(verbs::up::run(terminal, global, up)).await;
        }
        tokio::select! {
            // The first poll installs the signal handler, which must precede any output.
            biased;
            _ = tokio::signal::ctrl_c() => Ok(Exit::Interrupted),
            outcome = Box::pin(act(terminal, global, plugin, verb)) => outcome,
        }
    });
    // Do not wait for blocking terminal reads, which may never return.
    runtime.shutdown_background();
    outcome
}

async fn act(terminal: &Terminal, global: &Global, plugin: bool, verb: Verb) -> Outcome {
    match verb {
        Verb::Down(down) if down.kubernetes => verbs::demo::down(terminal, global, &down).await,
        Verb::Down(down) => verbs::down::run(terminal, global, &down).await,
        Verb::Logs(logs) if target::means_kubernetes(global, plugin) => {
            let target = target::KubernetesTarget::connect(global, logs.follow).await?;
            verbs::logs::run_on_kubernetes(terminal, &target, &logs).await
        }
        Verb::Logs(logs) => verbs::logs::run(terminal, global, &logs).await,
        Verb::Replace(replace) => {
            let target = target::only_kubernetes(global, plugin, "replace").await?;
            verbs::replace::run(terminal, &target, global.timeout, &replace).await
        }
        Verb::Report(report) => {
            let target = target::only_kubernetes(global, plugin, "report").await?;
            verbs::report::run(terminal, &target, global.output, &report).await
        }
        Verb::Status(status) => {
            let target = target::choose(global, plugin).await?;
            verbs::status::run(terminal, target.as_ref(), global, global.timeout, &status).await
        }
        Verb::Scale(scale) => verbs::scale::run(terminal, global, &scale).await,
        Verb::Layout(layout) => verbs::layout::run(terminal, global, &layout).await,
        Verb::Split(_) | Verb::Move(_) | Verb::Merge(_) | Verb::Divide(_) | Verb::Repartition(_) => {
            let target = target::choose(global, plugin).await?;
            let context = verbs::repartition::Context::new(terminal, target.as_ref(), global, plugin);
            context.run(&verb).await
        }
        Verb::Database(database) => verbs::database::run(terminal, global, &database).await,
        Verb::Recover(recover) => {
            let target = target::choose(global, plugin).await?;
            verbs::recover::run(terminal, target.as_ref(), global.timeout, &recover).await
        }
        Verb::Acknowledge(it) => verbs::acknowledge::run(terminal, global, plugin, &it).await,
        Verb::Refill(it) => verbs::refill::run(terminal, global, &it).await,
        Verb::Takeover(it) => verbs::takeover::run(terminal, global, plugin, &it).await,
        Verb::Switchover(it) => verbs::switchover::run(terminal, global, plugin, &it).await,
        Verb::Repair(it) => verbs::repair::run(terminal, global, plugin, &it).await,
        Verb::DeclareRestore(it) => verbs::repair::declare_restore(terminal, global, &it).await,
        Verb::Rebalance(once) => verbs::rebalance::run(terminal, global, plugin, &once).await,
        Verb::Rotate(rotate) => verbs::rotate::run(terminal, global, plugin, &rotate).await,
        Verb::Backup(backup) => verbs::backup::run(terminal, global, plugin, &backup).await,
        Verb::Restore(restore) => verbs::backup::restore(terminal, global, &restore).await,
        Verb::Prepare(it) => verbs::backup::prepare(terminal, global, &it).await,
        Verb::Expand(it) => verbs::expand::run(terminal, global, &it).await,
        Verb::Secret(secret) => verbs::secret::run(terminal, global, plugin, &secret).await,
        Verb::Chat(chat) => Box::pin(chat::run(terminal, global, &chat)).await,
        Verb::Network(network) => chat::network(terminal, global, &network).await,
        Verb::Export(export) => chat::export(terminal, global, &export).await,
        Verb::Import(import) => chat::import(terminal, global, &import).await,
        Verb::Url(url) => verbs::url::run(terminal, global, &url).await,
        Verb::Accounts(accounts) => verbs::accounts::run(terminal, global, &accounts).await,
        Verb::Bots(bots) => verbs::bots::run(terminal, global, &bots.action).await,
        Verb::Rooms(rooms) => verbs::rooms::run(terminal, global, &rooms.action).await,
        Verb::BulkImport(import) => verbs::bulk_import::run(terminal, global, &import).await,
        Verb::Invitations(codes) => verbs::invitations::run(terminal, global, &codes.action).await,
        Verb::Reports(abuse) => verbs::abuse_reports::run(terminal, global, &abuse.action).await,
        Verb::Tenants(tenants) => verbs::tenants::run(terminal, global, &tenants.action).await,
        Verb::Bench(bench) => Box::pin(bench::run(terminal, global, &bench)).await,
        // The subcommands that need no runtime have been handled earlier.
        Verb::Up(_)
        | Verb::Explain(_)
        | Verb::Version
        | Verb::Completion(_)
        | Verb::Man(_)
        | Verb::Help(_) => Ok(Exit::Done),
    }
}
