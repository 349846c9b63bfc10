//! `tim repair` and `tim declare-restore`. A `tim-node` process does the work, directly on the databases.

use super::backup::node::Node;
use super::up::program;
use crate::arguments::{DeclareRestoreArguments, Global, RepairArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::question::confirm;
use crate::target::{KubernetesTarget, LocalTarget, Target as _, find_cluster, means_kubernetes};
use crate::terminal::{Terminal, sanitize};
use serde_json::Value;
use std::process::Stdio;
use tim_catalogue::storage::DAMAGE_FOUND;

/// Repairs all databases of a cluster.
///
/// # Errors
/// The user did not confirm, `tim-node` reports a failure, or damage remains.
pub async fn run(terminal: &Terminal, global: &Global, plugin: bool, arguments: &RepairArguments) -> Outcome {
    let mut node = node_of(terminal, global, plugin, &arguments.cluster).await?;
    let cluster = &arguments.cluster;
    if arguments.dry_run {
        node.command.arg("--dry-run");
    } else {
        terminal
            .message("What is damaged or missing will be given up. Backups that have it are not changed.");
        confirm(terminal, cluster, arguments.yes)?;
    }
    if arguments.all {
        node.command.arg("--all");
    }
    if let Some(database) = &arguments.accept_target {
        node.command.arg(format!("--accept-target={database}"));
        let done = node.run(terminal, global).await?;
        let text =
            format!("{cluster}: the rows that {database} lacks are given up, and the cleanup continues");
        return show(terminal, global, &done, &text);
    }
    let found = node.run(terminal, global).await?;
    let [lost, repaired, mut remaining] =
        ["lostMessages", "repairedRows", "remainingRows"].map(|field| found[field].as_u64().unwrap_or(0));
    let counts = format!("damaged or missing messages: {lost}, other damaged rows: {repaired}");
    let text = if lost + repaired + remaining == 0 {
        format!("{cluster}: no damage found")
    } else if arguments.dry_run {
        remaining += lost + repaired;
        format!("{cluster}: would repair {counts} (dry run: nothing was changed)")
    } else {
        format!("{cluster}: repaired {counts}")
    };
    show(terminal, global, &found, &text)?;
    if remaining > 0 {
        let observed = format!("damaged or missing rows that remain: {remaining}");
        return Err(Failure::new(&DAMAGE_FOUND, observed).exit(Exit::Unhealthy));
    }
    Ok(Exit::Done)
}

/// Returns `tim-node repair` with the cluster's configuration.
async fn node_of(terminal: &Terminal, global: &Global, plugin: bool, name: &str) -> Outcome<Node> {
    if means_kubernetes(global, plugin) {
        let target = KubernetesTarget::open(global).await?;
        let name = find_cluster(&target, Some(name)).await?;
        terminal.message(target.describe(&name));
        let mut node = Node::of("kubectl");
        node.command.args(
            global
                .context
                .iter()
                .map(|context| format!("--context={context}")),
        );
        node.command.args(target.node_command(&name).await?).arg("repair");
        return Ok(node);
    }
    let target = LocalTarget::open(global)?;
    let name = find_cluster(&target, Some(name)).await?;
    terminal.message(target.describe(&name));
    let cluster = target.keys(&name).await?.cluster;
    let mut node = Node::of(program::find(terminal, false)?);
    node.command.arg("repair");
    node.configure(target.directory(), &cluster)?;
    Ok(node)
}

/// Declares the restore of one database.
///
/// # Errors
/// The database is unreachable, or is none of a cluster.
pub async fn declare_restore(
    terminal: &Terminal,
    global: &Global,
    arguments: &DeclareRestoreArguments,
) -> Outcome {
    let mut node = Node::of(program::find(terminal, false)?);
    node.command
        .args(["declare-restore", "--dsn-file"])
        .arg(&arguments.dsn_file)
        .stdin(Stdio::inherit());
    let done = node.run(terminal, global).await?;
    let place = done["declared"].as_str().unwrap_or_default();
    show(terminal, global, &done, &format!("{place}: declared as restored"))
}

fn show(terminal: &Terminal, global: &Global, document: &Value, text: &str) -> Outcome {
    if global.output.is_document() {
        write_document(terminal, global.output, document)?;
    } else {
        terminal.result(sanitize(text));
    }
    Ok(Exit::Done)
}
