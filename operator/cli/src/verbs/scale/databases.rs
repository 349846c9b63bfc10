//! `tim scale --databases`: sets `spec.managedDatabases.count`, or else edits a local cluster's
//! `spec.databases`. Balanced mode then moves the data.

use crate::arguments::{Global, ScaleArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::target::{LocalTarget, choose, find_cluster};
use crate::terminal::Terminal;
use crate::verbs::layout;
use tim_catalogue::command_line::LAYOUT_IS_DECLARATIVE;
use tim_crds::cluster::{Database, ManagedDatabases, PartitioningMode, SecretKey};
use tim_crds::{TimCluster, TimClusterSpec};
use tim_local::documents::{add_split_database, remove_split_database};
use tim_plan::names::ONLY_DATABASE;

pub(super) async fn run(
    terminal: &Terminal,
    global: &Global,
    arguments: &ScaleArguments,
    count: usize,
) -> Outcome {
    let target = choose(global, global.is_plugin).await?;
    let target = target.as_ref();
    let cluster = find_cluster(target, Some(&arguments.cluster)).await?;
    terminal.message(target.describe(&cluster));
    let spec = target.object(&cluster).await?.spec;
    let before = match &spec.managed_databases {
        Some(managed) => check_managed(managed, count)?,
        None => check_declared(&cluster, &spec, count, target.is_local())?,
    };
    let change = format!("{cluster}: databases {before} → {count}");
    if arguments.dry_run {
        terminal.result(format!("{change} (dry run: nothing was changed)"));
        return Ok(Exit::Done);
    }
    target.check_changeable(&cluster).await?;
    if spec.managed_databases.is_some() {
        target
            .scale_databases(&cluster, u32::try_from(count).unwrap_or(u32::MAX))
            .await?;
    } else {
        let local = LocalTarget::open(global)?;
        // The file of a removed database is kept, and must not be mistaken for a new one.
        let has_file = |name: &str| local.database_file(&cluster, name).exists();
        local.edit(&cluster, |object| resize(object, count, has_file))?;
    }
    terminal.result(change);
    if spec.managed_databases.is_none() && !spec.partitioning.mode.is_balanced() {
        terminal.message("partitioning.mode is Balanced until the manifest changes the mode or the layout");
    }
    if arguments.wait {
        return layout::follow(terminal, global, target, &cluster).await;
    }
    Ok(Exit::Done)
}

/// Returns the present count, if the new one is possible.
fn check_managed(managed: &ManagedDatabases, count: usize) -> Outcome<usize> {
    if let Some(limit) = managed.max_count.filter(|limit| count > *limit as usize) {
        let failure = Failure::usage(format!(
            "--databases exceeds managedDatabases.maxCount, which is {limit}"
        ));
        return Err(failure.remedy("raise spec.managedDatabases.maxCount in the manifest"));
    }
    Ok(managed.count as usize)
}

/// The same for a cluster that lists its databases.
fn check_declared(cluster: &str, spec: &TimClusterSpec, count: usize, is_local: bool) -> Outcome<usize> {
    if !is_local {
        let failure = Failure::usage(format!(
            "{cluster} has no spec.managedDatabases, whose count this sets"
        ));
        return Err(failure.remedy("add that field, or change spec.databases in Balanced mode"));
    }
    if spec.partitioning.mode == PartitioningMode::Declarative {
        let observed =
            format!("{cluster} has partitioning.mode: Declarative, so its layout decides where data is");
        return Err(Failure::new(&LAYOUT_IS_DECLARATIVE, observed).exit(Exit::Refused));
    }
    let is_unused = |database: &Database| database.spare || database.weight == Some(0);
    if spec
        .databases
        .get(..count)
        .is_some_and(|kept| kept.iter().all(is_unused))
    {
        let failure = Failure::usage("the databases that would remain are spares or have weight 0");
        return Err(failure.remedy("edit spec.databases in the manifest"));
    }
    Ok(spec.databases.len().max(1))
}

fn resize(object: &mut TimCluster, count: usize, has_file: impl Fn(&str) -> bool) {
    let cluster = object.metadata.name.clone().unwrap_or_default();
    let database = |name: &str| Database {
        name: name.to_owned(),
        dsn_secret_ref: SecretKey {
            name: format!("{cluster}-{name}"),
            key: "dsn".into(),
        },
        ..Database::default()
    };
    // The first entry would otherwise replace the implicit database.
    if object.spec.databases.is_empty() {
        add_split_database(object, database(ONLY_DATABASE));
    }
    let declared: Vec<String> = object
        .spec
        .databases
        .iter()
        .map(|known| known.name.clone())
        .collect();
    for name in declared.iter().skip(count) {
        remove_split_database(object, name);
    }
    let names = (0..).map(|number: u32| format!("d{number}"));
    let free = names.filter(|name| !declared.contains(name) && !has_file(name));
    for name in free.take(count.saturating_sub(declared.len())) {
        add_split_database(object, database(&name));
    }
    object.spec.partitioning.mode = PartitioningMode::Balanced;
    object.spec.partitioning.layout.clear();
}
