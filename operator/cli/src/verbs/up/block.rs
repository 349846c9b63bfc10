//! The summary of a started cluster: client URLs, data and log paths, and suggested commands.

use crate::table::{Align, Table, WIDTH_MAX, wrap};
use crate::terminal::{Colour, Painted};
use kube::ResourceExt as _;
use tim_crds::cluster::{DATABASES_MAX, PartitioningMode};
use tim_local::databases::{DatabaseLocation, Location};
use tim_local::view::{ClusterView, NodeView};

/// The summary's inputs besides the cluster.
#[derive(Debug, Clone)]
pub(super) struct Context {
    /// The command with which the user runs `tim`.
    pub(super) command: &'static str,
    /// The cluster's directory, formatted for display.
    pub(super) folder: String,
    /// The watched manifest.
    pub(super) file: String,
    /// Whether the cluster runs in the background.
    pub(super) detached: bool,
}

/// Renders the summary within the width limit.
pub(super) fn lines(seen: &ClusterView, context: &Context) -> Vec<String> {
    let mut lines = vec![String::new()];
    lines.extend(nodes(&seen.nodes));
    lines.push(String::new());
    lines.extend(places(seen, context));
    lines.push(String::new());
    lines.extend(next(seen, context));
    lines.push(if context.detached {
        format!(
            "Running in the background; {} down stops the cluster and keeps its data.",
            context.command
        )
    } else {
        "Ctrl-C stops the cluster and keeps its data.".to_owned()
    });
    lines
}

/// Renders the summary of several clusters, of which this command has `started` some.
pub(super) fn summary(seen: &[ClusterView], started: &[&str], context: &Context) -> Vec<String> {
    let command = context.command;
    let all: Vec<NodeView> = seen.iter().flat_map(|cluster| cluster.nodes.clone()).collect();
    let mut lines = vec![String::new()];
    lines.extend(nodes(&all));
    lines.push(String::new());
    if let [first, second, ..] = seen {
        let [one, other] = [first, second].map(|seen| seen.cluster.name_any());
        let (peer_cluster, why) = match first.cluster.spec.data_center {
            Some(_) => (&other, "reply from another data centre"),
            None => (&one, "reply from a second terminal"),
        };
        let mut tries = if first.cluster.spec.federation.is_some() && second.cluster.spec.federation.is_some()
        {
            across_the_network(command, &one, &other)
        } else {
            vec![
                (
                    format!("{command} chat --cluster {one} --as alice bob"),
                    "chat with bob".into(),
                ),
                (
                    format!("{command} chat --cluster {peer_cluster} --as bob alice"),
                    why.into(),
                ),
            ]
        };
        tries.extend([
            (
                format!("{command} down {one}"),
                format!("stop one cluster; {command} up starts it again"),
            ),
            (
                format!("{command} status --cluster {other}"),
                "show the state of another".into(),
            ),
        ]);
        lines.extend(suggestions(tries));
    }
    lines.push(if context.detached {
        format!("Running in the background; {command} down --all stops the clusters and keeps their data.")
    } else {
        format!("Ctrl-C stops {} and keeps the data.", started.join(", "))
    });
    lines
}

fn across_the_network(command: &str, one: &str, other: &str) -> Vec<(String, String)> {
    vec![
        (
            format!("{command} network join --cluster {one} --as alice"),
            "get an address for alice".into(),
        ),
        (
            format!("{command} network join --cluster {other} --as bob"),
            "get one for bob on another cluster".into(),
        ),
        (
            format!("{command} chat --cluster {one} --as alice ADDRESS"),
            "chat with bob's address".into(),
        ),
    ]
}

fn nodes(nodes: &[NodeView]) -> Vec<String> {
    if nodes.is_empty() {
        return vec!["  no nodes running: replicas is 0".into()];
    }
    let mut table = Table::new(&[
        ("NODE", Align::Left),
        ("PID", Align::Left),
        ("CLIENT URL", Align::Left),
        ("ADMIN", Align::Left),
    ]);
    for node in nodes {
        let record = node.record.as_ref();
        table.row([
            node.name.clone(),
            node.pid().map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
            record.map_or_else(|| "-".to_owned(), |record| record.client_url()),
            record.map_or_else(|| "-".to_owned(), |record| record.admin_url()),
        ]);
    }
    let mut lines: Vec<String> = table.lines().iter().map(|line| format!("  {line}")).collect();
    for node in nodes {
        for note in port_notes(node) {
            lines.extend(
                wrap(&format!("{}: {note}", node.name), WIDTH_MAX - 4)
                    .into_iter()
                    .map(|line| format!("    {line}")),
            );
        }
    }
    lines
}

/// Returns one line per port that was in use. The last note, which is the remedy, joins the first line.
fn port_notes(node: &NodeView) -> Vec<String> {
    let mut notes = node
        .record
        .as_ref()
        .map(|record| record.port_notes.clone())
        .unwrap_or_default();
    if notes.len() > 1
        && let Some(advice) = notes.pop()
    {
        notes[0] = format!("{}; {advice}", notes[0]);
    }
    notes
}

fn places(seen: &ClusterView, context: &Context) -> Vec<String> {
    let folder = &context.folder;
    let data = format!("{folder}/data");
    let logs = format!("{folder}/logs");
    let mut lines = vec![
        format!("  data   {data}"),
        format!("  logs   {logs}   ({} logs -f)", context.command),
        format!("  token  {folder}/keys/administrator.token   (admin API and /console)"),
    ];
    let in_files: Vec<&DatabaseLocation> = seen
        .places
        .iter()
        .filter(|place| matches!(place.location, Location::File(_)))
        .collect();
    let declared = !seen.cluster.spec.databases.is_empty();
    if declared && !in_files.is_empty() {
        let names: Vec<&str> = in_files.iter().map(|place| place.name.as_str()).collect();
        let note = format!("{}: SQLite files in {data}", names.join(", "));
        lines.extend(indented(&note));
    }
    lines.extend(by_secret(seen).iter().flat_map(|note| indented(note)));
    lines
}

/// Lists the databases whose DSN comes from a Secret, which is easy to overlook if an earlier start stored
/// it.
fn by_secret(seen: &ClusterView) -> Vec<String> {
    let elsewhere = seen
        .places
        .iter()
        .filter(|place| matches!(place.location, Location::Elsewhere { .. }));
    elsewhere
        .filter_map(|place| {
            let mut declared = seen.cluster.spec.databases.iter();
            let secret = &declared
                .find(|database| database.name == place.name)?
                .dsn_secret_ref
                .name;
            Some(format!(
                "{}: {}, configured by Secret {secret}",
                place.name,
                place.kind()
            ))
        })
        .collect()
}

fn indented(note: &str) -> impl Iterator<Item = String> + use<> {
    wrap(note, WIDTH_MAX - 2)
        .into_iter()
        .map(|line| format!("  {line}"))
}

fn next(seen: &ClusterView, context: &Context) -> Vec<String> {
    let command = context.command;
    let name = seen.cluster.metadata.name.clone().unwrap_or_default();
    let mut tries = Vec::new();
    if !seen.nodes.is_empty() {
        tries.push((
            format!("{command} chat --as alice bob"),
            "chat with bob (in a second terminal: --as bob alice)".to_owned(),
        ));
    }
    tries.extend(chat_page(seen));
    if seen.cluster.spec.federation.is_some() {
        tries.push((
            format!("{command} network join --cluster {name} --as alice"),
            "get an address for chats with other clusters".to_owned(),
        ));
    }
    let victim = seen.nodes.get(1).or(seen.nodes.first()).and_then(NodeView::pid);
    if let Some(pid) = victim.filter(|_| seen.nodes.len() > 1) {
        tries.push((
            format!("kill -9 {pid}"),
            "kill a node and watch its clients fail over".to_owned(),
        ));
    }
    if !seen.cluster.spec.databases.is_empty() {
        let mode = seen.cluster.spec.partitioning.mode;
        let present = seen.cluster.spec.databases.len();
        let databases = (2 * present).min(DATABASES_MAX);
        if mode != PartitioningMode::Declarative && databases > present {
            tries.push((
                format!("{command} scale {name} --databases {databases}"),
                format!("spread the data over {databases} databases while you chat"),
            ));
        }
        let more = seen.cluster.spec.replicas + 2;
        tries.push((
            format!("{command} scale {name} --replicas {more}"),
            format!("add nodes (or edit {})", context.file),
        ));
        if let Some(slot) = slot_to_split(seen).filter(|_| mode.is_manual()) {
            tries.push((
                format!("{command} split {name} --at {slot}"),
                "split a partition by hand".to_owned(),
            ));
        }
    }
    suggestions(tries)
}

fn suggestions(tries: Vec<(String, String)>) -> Vec<String> {
    let widest = tries
        .iter()
        .map(|(what, _)| what.chars().count())
        .max()
        .unwrap_or(0);
    let mut lines = vec![Painted::new("Try next", Colour::Strong).to_string()];
    for (what, why) in tries {
        let line = format!("  {what:widest$}    {why}");
        if line.chars().count() <= WIDTH_MAX {
            lines.push(line);
        } else {
            lines.push(format!("  {what}"));
            lines.extend(
                wrap(&why, WIDTH_MAX - 6)
                    .into_iter()
                    .map(|line| format!("      {line}")),
            );
        }
    }
    lines
}

/// Returns the suggestion to open the first node's chat page.
fn chat_page(seen: &ClusterView) -> Option<(String, String)> {
    let why = "chat as two users in a browser and trace each message".to_owned();
    Some((format!("open {}", chat_page_url(seen)?), why))
}

pub(super) fn chat_page_url(seen: &ClusterView) -> Option<String> {
    let record = seen.nodes.iter().find_map(|node| node.record.as_ref())?;
    let scheme = if record.client_tls { "https" } else { "http" };
    let url = record.client_url();
    let (_, authority) = url.strip_suffix("/tim")?.split_once("://")?;
    Some(format!("{scheme}://{authority}/chat"))
}

/// Returns the middle slot of the first range.
fn slot_to_split(seen: &ClusterView) -> Option<u32> {
    let maps = seen
        .nodes
        .iter()
        .filter_map(|node| node.reply.as_ref()?.map.as_ref());
    let map = maps.max_by_key(|map| tim_status::snapshot::recency(map))?;
    let mut starts: Vec<u32> = map.ranges.iter().map(|range| range.from).collect();
    starts.sort_unstable();
    let end = starts.get(1).copied().unwrap_or(tim_crds::SLOT_COUNT);
    Some(end / 2).filter(|slot| *slot > 0)
}

#[cfg(test)]
mod tests;
