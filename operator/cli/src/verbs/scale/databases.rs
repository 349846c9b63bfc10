//! `tim scale --databases`: edits a local cluster's `spec.databases`, and lets Balanced mode move the data.

use crate::arguments::{Global, ScaleArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::target::{LocalTarget, Target, find_cluster};
use crate::terminal::Terminal;
use crate::verbs::layout;
use tim_catalogue::command_line::LAYOUT_IS_DECLARATIVE;
use tim_crds::TimCluster;
use tim_crds::cluster::{Database, PartitioningMode, SecretKey};
use tim_local::documents::{add_split_database, remove_split_database};
use tim_plan::names::ONLY_DATABASE;

pub(super) async fn run(
    terminal: &Terminal,
    global: &Global,
    arguments: &ScaleArguments,
    count: usize,
) -> Outcome {
    let target = LocalTarget::open(global)?;
    let cluster = find_cluster(&target, Some(&arguments.cluster)).await?;
    terminal.message(target.describe(&cluster));
    let spec = target.object(&cluster).await?.spec;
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
    let change = format!("{cluster}: databases {} → {count}", spec.databases.len().max(1));
    if arguments.dry_run {
        terminal.result(format!("{change} (dry run: nothing was changed)"));
        return Ok(Exit::Done);
    }
    target.check_changeable(&cluster).await?;
    // The file of a removed database is kept, and must not be mistaken for a new one.
    let has_file = |name: &str| target.database_file(&cluster, name).exists();
    target.edit(&cluster, |object| resize(object, count, has_file))?;
    terminal.result(change);
    if !spec.partitioning.mode.is_balanced() {
        terminal.message("partitioning.mode is Balanced until the manifest is applied again");
    }
    if arguments.wait {
        return layout::follow(terminal, global, &target, &cluster).await;
    }
    Ok(Exit::Done)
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
