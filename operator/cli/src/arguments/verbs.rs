//! The subcommands and their arguments.

use super::admin::{
    AdminOptions, BotsArguments, InvitationsArguments, ListOptions, NewAccountOptions, OneAccountOptions,
    RoomsArguments,
};
use super::backup::{BackupArguments, RestoreArguments};
use super::bench::BenchArguments;
use super::bulk_import::BulkImportArguments;
use super::chat::{ChatArguments, ExportArguments, ImportArguments};
use super::network::NetworkArguments;
use super::production::{ExpandArguments, PrepareArguments};
use super::repair::{DeclareRestoreArguments, RepairArguments};
use super::repartition::{
    DatabaseArguments, DivideArguments, MergeArguments, MoveArguments, RepartitionArguments, SplitArguments,
};
use super::reports::ReportsArguments;
use super::rewind::{AcknowledgeArguments, RefillArguments, SwitchoverArguments};
use super::takeover::TakeoverArguments;
use super::tenants::TenantsArguments;
use clap::{Args, Subcommand, ValueEnum};
use std::net::Ipv4Addr;
use std::path::PathBuf;

/// Help text for the columns of `tim status`.
const STATUS_COLUMNS: &str = "\
Columns
  MSG/S        messages stored per second for the node's clients, over the last 10 s
  ACK P99      p99 acknowledgement latency of those messages
  LAG          Raft log entries (partition map changes) known to any node but not yet applied by this one
  SIZE         size of the whole database, measured within the last minute
  COMMIT P99   p99 group commit latency on the slowest node, over the last 10 s
  OWED         conversations, cursors and accounts with changes that a data centre has not confirmed
  OLDEST       age of the oldest such change";

/// Help text for the input format of `tim accounts import`.
const IMPORT_LINES: &str = "\
Input format: one JSON object per line
  {\"name\": \"bob\", \"domain\": \"example.org\", \"passwordHash\": \"$2a$10$...\", \"profile\": {\"nickname\": \"Bobby\"}}
  {\"account\": \"QdH6CCms5EU\", \"passwordHash\": \"$argon2id$...\"}
  {\"account\": -6689473186292977856, \"passwordHash\": \"$2a$10$...\"}    upstream tim's timuser.uuid
Existing accounts are not modified, so it is safe to rerun an import.";

/// Subcommands.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Start local clusters
    #[command(before_help = "\
Examples
  tim up                               use the previous manifest, or examples/chat.yaml
  tim up my.yaml --port 6000           use my.yaml, with client port 6000 on the first node
  tim up examples/datacenters.yaml     start those of the manifest's clusters that are stopped
  tim up --detach                      run in the background; stop with tim down
  tim up --kubernetes                  run the operator and the example on kind, minikube or k3d
  tim up --fresh                       start with empty databases
  tim up my.yaml --dry-run             validate the manifest and show what would change")]
    Up(UpArguments),
    /// Stop a local cluster and keep its data
    #[command(before_help = "\
Examples
  tim down                             stop the cluster in the current directory
  tim down --all                       stop all clusters in the current directory
  tim down --kubernetes                remove what tim up --kubernetes installed, with its data
  tim down chat --dir ~/work           stop the cluster named chat in ~/work")]
    Down(DownArguments),
    /// Show cluster health, nodes and partitions
    #[command(before_help = "\
Examples
  tim status                           print the status once
  tim status -w                        refresh until interrupted
  tim status --wait-for healthy --timeout 5m
  tim status --output json             print JSON for scripts
  kubectl tim status chat -n chat      query a cluster on Kubernetes", after_help = STATUS_COLUMNS)]
    Status(StatusArguments),
    /// Change the number of nodes or databases
    #[command(before_help = "\
Examples
  tim scale chat --databases 4 --wait  spread the data over four databases
  tim scale chat --replicas 5          scale up without interrupting clients
  tim scale chat --replicas 2          scale down; nodes are drained before they stop")]
    Scale(ScaleArguments),
    /// Show each database's share, and follow or approve planned moves
    #[command(before_help = "\
Examples
  tim layout chat                      show the shares and the planned moves
  tim layout chat --approve plan-1f0c9a42 --wait
  kubectl tim layout chat -n chat      the same on Kubernetes")]
    Layout(LayoutArguments),
    /// Spread the sessions over the nodes, by making some clients reconnect
    #[command(before_help = "\
Examples
  tim rebalance chat --dry-run         show each node's sessions and its target
  tim rebalance chat                   move sessions, and wait until they are even
  kubectl tim rebalance chat -n chat   the same on Kubernetes")]
    Rebalance(RebalanceArguments),
    /// Split a partition online, moving its upper slots to another database
    #[command(before_help = "\
Examples
  tim split chat --at 262144           move to a new SQLite database (local clusters only)
  tim split chat --at 262144 --to d2   move to a database listed in spec.databases
  tim split chat --at 262144 --wait --yes        skip the prompt and wait for completion
  tim split chat --at 262144 --cutover manual --rollback-window 1h --rows-per-second 5000
To have the slots chosen for you, use tim scale --databases, or partitioning.mode: Balanced.")]
    Split(SplitArguments),
    /// Move a whole partition to another database online
    #[command(before_help = "\
Examples
  tim move chat --from 524288 --to d2 --wait     move the partition that starts at slot 524288
  tim move chat --from 524288 --to d2 --dry-run  show what would move, with an estimate")]
    Move(MoveArguments),
    /// Join a partition to the one below it online
    #[command(before_help = "\
Examples
  tim merge chat --from 524288 --wait  move the partition to its lower neighbour's database and join them")]
    Merge(MergeArguments),
    /// Divide a partition in two on the same database, without copying data
    #[command(before_help = "\
Examples
  tim divide chat --at 131072 --wait   make the slots below 131072 a partition
  tim move chat --from 0 --to d2       then move only those")]
    Divide(DivideArguments),
    /// Show or control a running split, move or merge
    #[command(before_help = "\
Examples
  tim repartition status chat          show the phase, progress and estimated time left
  tim repartition pause chat           suspend the copy; continue with resume
  tim repartition approve chat --wait  allow a cutover that was started with --cutover manual
  tim repartition rollback chat        switch back during the --rollback-window")]
    Repartition(RepartitionArguments),
    /// Remove a local database that tim scale, split or move created
    #[command(before_help = "\
Examples
  tim database remove chat d2          remove d2 after its last partition has moved away
To remove any other database, delete it from spec.databases in the manifest.")]
    Database(DatabaseArguments),
    /// Restore the control group (Raft) after it has lost its quorum
    #[command(before_help = "\
Examples
  tim recover chat                     recover after most nodes have lost their volumes
  tim recover chat --force             also treat unreachable nodes as lost
  kubectl tim recover chat -n chat     recover a cluster on Kubernetes
Clients stay connected. The partition map and a running repartition are kept.")]
    Recover(RecoverArguments),
    /// Refill a lost database from a backup, while the others keep serving
    #[command(before_help = "\
Examples
  tim refill chat d1 --from backups      use the newest whole backup in that directory
  kubectl tim refill chat db-2 -n chat   use the newest whole backup of spec.backup
  tim refill chat d1 --accept-loss       give its ranges back empty
A database that is not lost is never written. Run the command again to continue an interrupted refill.")]
    Refill(RefillArguments),
    /// Accept the loss after a database has gone back in time
    #[command(before_help = "\
Examples
  tim acknowledge chat --dry-run         show the rewind, and count the lost accounts
  tim acknowledge chat                   delete them, and end the alert
  kubectl tim acknowledge chat -n chat   the same on Kubernetes
If a DSN leads to an old copy by mistake, correct it instead: the accounts come back.")]
    Acknowledge(AcknowledgeArguments),
    /// Let a restored cluster replace its original
    #[command(before_help = "\
Examples
  tim takeover chat                   own the attachment store, and turn webhooks and push on
  kubectl tim takeover chat -n chat   the same on Kubernetes
Stop the original first. After an upgrade from 0.8.0, this confirms who owns the store.")]
    Takeover(TakeoverArguments),
    /// Announce a database switchover that loses no commits
    #[command(before_help = "\
Examples
  tim switchover chat d0                   then switch d0 to its standby within 10 minutes
  kubectl tim switchover chat d0 -n chat   the same on Kubernetes")]
    Switchover(SwitchoverArguments),
    /// Replace damaged and missing messages with tombstones
    #[command(before_help = "\
Examples
  tim repair chat --dry-run            list the damage
  tim repair chat                      give it up, so that delivery and erasure continue
  kubectl tim repair chat -n chat      the same on Kubernetes, in a node's pod
It reads every row, beside chat. The exit code is 3 if damage remains.")]
    Repair(RepairArguments),
    /// Mark a database as restored from a dump, a snapshot or an archive
    #[command(before_help = "\
Examples
  tim declare-restore --dsn-file d0.dsn
  echo \"$DSN\" | tim declare-restore --dsn-file /dev/stdin
It connects to the database itself, so the nodes may be stopped. They then report a rewind.")]
    DeclareRestore(DeclareRestoreArguments),
    /// Replace a node and its volume on Kubernetes
    #[command(before_help = "\
Examples
  kubectl tim replace chat-1 -n chat           drain chat-1, then recreate its pod and volume
  kubectl tim replace chat-1 -n chat --force   replace a node whose machine is lost
Messages are in the databases and are not affected. A volume that holds a SQLite database is refused.")]
    Replace(ReplaceArguments),
    /// Back up a cluster online, or list or check backups
    #[command(before_help = "\
Examples
  tim backup chat --to backups/monday  back up the databases and attachments to a new directory
  tim backup chat --to s3://backups/monday --s3-access-key-id-file id --s3-secret-access-key-file secret
  kubectl tim backup chat -n chat      back up to the bucket in spec.backup
  tim backup list backups              list the backups in a directory
  tim backup verify backups/monday     check a backup without restoring it
A backup is encrypted. Run tim backup create-key first, or keep a copy of the storage key.
The exit code is 3 if the backup lacks data that the cluster had lost.")]
    Backup(BackupArguments),
    /// Create a local cluster from a backup
    #[command(before_help = "\
Examples
  tim restore backups/monday chat.yaml --storage-key-file storage.key   then start it with tim up
  tim restore backups/monday chat.yaml --recovery-key-file recovery.key
The manifest may have other databases, engines and partitions than the cluster that was backed up.")]
    Restore(RestoreArguments),
    /// Replace the storage key or the key of a federated cluster, online
    #[command(before_help = "\
Examples
  tim rotate storage-key --wait                           rotate, and wait until every row has the new key
  kubectl tim rotate storage-key --cluster chat -n chat   rotate on Kubernetes
  tim rotate federation-key --root-key-file root.key      replace the federation key; the cluster's ID stays
Back up the key file afterwards. The storage key's keeps the earlier keys, so it also opens older database backups.")]
    Rotate(RotateArguments),
    /// Print the Secret that several data centres share
    #[command(before_help = "\
Examples
  tim secret datacenters > chat-dc.yaml                   generate keys for new data centres
  kubectl tim secret datacenters --cluster chat -n chat   keep the keys of an existing cluster
Apply the same output at every site. It contains the key that decrypts the databases.")]
    Secret(SecretArguments),
    /// Create a manifest's Secrets, and save its keys outside Kubernetes
    #[command(before_help = "\
Examples
  kubectl tim prepare chat.yaml --keys keys --s3-access-key-id-file id --s3-secret-access-key-file secret
Run it before kubectl apply, and again before a restore. It never replaces a storage key or a recovery key.")]
    Prepare(PrepareArguments),
    /// Print a TimCluster with its short forms expanded
    #[command(before_help = "\
Examples
  kubectl tim expand chat -n chat   show what host, objectStorage and a database class stand for
The output is for reading. Keep applying your own manifest.")]
    Expand(ExpandArguments),
    /// Chat from the terminal
    #[command(before_help = "\
Examples
  tim chat --as alice bob              register alice if needed, add bob as a friend and chat
  tim chat --as bob alice              reply from a second terminal (or use a browser)
  tim chat --as alice bob --encrypt    use end-to-end encryption; bob needs it too
  tim chat --as alice ADDRESS          chat with a user of any cluster, after tim network join
  tim chat --as alice --network        read messages and answer friend requests, without a peer
  tim chat --as alice --private        chat with contacts that servers do not store
  tim chat --as alice bob --url ws://127.0.0.1:5080/tim
  tim chat --as alice bob --url wss://chat.example:5080/tim --ca ca.crt
Each line is sent as a message; Ctrl-D exits. If the account was created elsewhere, such as
on the chat page, tim prompts for its password. Scripts can set TIM_PASSWORD instead.")]
    Chat(ChatArguments),
    /// Get an address that users of other clusters can reach, and choose its hosts
    #[command(before_help = "\
Examples
  tim network join --cluster alpha --as alice      get an address, hosted by alpha
  tim network find ADDRESS                         show the hosts of an address
  tim network leave --cluster alpha --as alice --recovery-file alice.recovery")]
    Network(NetworkArguments),
    /// Save an account's profile, contacts, rooms and messages to a file
    #[command(before_help = "\
Examples
  tim export --as alice alice.jsonl    export with this machine's keys, if it has any
  tim export --as alice alice.jsonl --recovery-file alice.recovery --url wss://chat.example/tim
The file holds decrypted messages, and only you can read it.")]
    Export(ExportArguments),
    /// Restore an account's profile, identity and contacts from an export
    #[command(before_help = "\
Examples
  tim import --as alice alice.jsonl --recovery-file alice.recovery --url wss://new.example/tim
Registers the account if needed. The messages become a local archive, which /history in tim chat shows.")]
    Import(ImportArguments),
    /// Print client URLs, or the commands to run an example client
    #[command(before_help = "\
Examples
  tim url                              list every node's URLs
  tim url --for go                     print the commands to run the Go example
  tim url --output json                print JSON for scripts")]
    Url(UrlArguments),
    /// Measure throughput and latency, and check for lost, duplicated or reordered messages
    #[command(before_help = "\
Examples
  tim bench                            run 8 pairs at full speed for 10 s on the local cluster
  tim bench direct --pairs 32 --rate 4000 --duration 1m
  tim bench app --rate 200             add an app's typing, read receipts and list syncs
  tim bench idle --sessions 5000       measure memory per connected client
  tim bench reconnect --sessions 5000  kill a local node and measure client failover time
  tim bench relay --url ws://127.0.0.1:5080/tim --output json")]
    Bench(BenchArguments),
    /// Create, list, import, ban, export and delete accounts
    #[command(before_help = "\
Examples
  tim accounts create --name dave --display-name Dave
  tim accounts list --domain shop                  list the first 100 accounts of a tenant
  tim accounts import accounts.ndjson              import into the local cluster
  export-users | tim accounts import - --url https://chat.example:5082 --token-file admin.token
  tim accounts import accounts.ndjson --dry-run    validate the input only
  tim accounts ban name:dave --for 7d
  tim accounts unban name:dave
  tim accounts export name:dave --to dave
  tim accounts delete name:dave --domain shop", after_help = IMPORT_LINES)]
    Accounts(AccountsArguments),
    /// Create and list bot accounts
    #[command(before_help = "\
Examples
  tim bots create helper               print BOT_ACCOUNT and BOT_TOKEN of a new bot
  tim bots create helper --webhook http://127.0.0.1:8000/    also print BOT_SECRET")]
    Bots(BotsArguments),
    /// List rooms, and erase deleted ones
    #[command(before_help = "\
Examples
  tim rooms list                       list the first 100 rooms
  tim rooms list --domain shop --limit 0    list all rooms of a tenant")]
    Rooms(RoomsArguments),
    /// Import a service's accounts, relations, rooms and history
    #[command(before_help = "\
Examples
  tim bulk-import export.jsonl --dry-run    report problems, and change nothing
  tim bulk-import export.jsonl              import into the local cluster, then compare
  tim bulk-import users.csv friends.csv     import tables
  tim bulk-import --tim-config tim.json --url https://chat.example:5082 --token-file admin.token
Run it again to resume, or to catch up with the source.")]
    BulkImport(BulkImportArguments),
    /// Create, list and revoke the invitation codes with which users register
    #[command(before_help = "\
Examples
  tim invitations create               print a code that admits one account within 7 days
  tim invitations list                 list the valid codes and their uses
  tim invitations revoke ID            revoke a code; its accounts stay
Clients need a code to register, unless accounts.registration says otherwise.")]
    Invitations(InvitationsArguments),
    /// List and resolve users' reports of abuse
    #[command(before_help = "\
Examples
  tim reports list                     show the open reports
  tim reports resolve ID dismissed     record a decision
The role operate is enough. For a diagnostic bundle, use tim report.")]
    Reports(ReportsArguments),
    /// Export or erase a tenant, and find the relations between tenants
    #[command(before_help = "\
Examples
  tim tenants export shop shop-export  write a tenant to a directory, in the format of tim bulk-import
  tim tenants erase shop --dry-run     count what an erasure would delete
  tim tenants check                    list the relations between domains
  tim tenants infer --dry-run          list the domains that older accounts would get
  tim tenants infer                    record those domains")]
    Tenants(TenantsArguments),
    /// Show the logs of nodes
    #[command(before_help = "\
Examples
  tim logs                             print the last lines of every node's log
  tim logs chat-1 -f                   follow one node's log
  kubectl tim logs chat-1 --previous   print the log of a container before its restart")]
    Logs(LogsArguments),
    /// Print a support bundle of a cluster on Kubernetes, without secrets or message content
    #[command(before_help = "\
Examples
  kubectl tim report chat -n chat > report.yaml   save the status, objects, Events and logs")]
    Report(ReportArguments),
    /// Explain an error code such as TIM-N104 or 4104
    #[command(before_help = "\
Examples
  tim explain TIM-S103                 show the cause, effect and remedy
  tim explain 4104                     explain an error code returned to a client
  tim explain                          list all codes")]
    Explain(ExplainArguments),
    /// Print the version
    #[command(before_help = "\
Examples
  tim version
  tim version --output json")]
    Version,
    /// Print a shell completion script
    #[command(before_help = "\
Examples
  source <(tim completion bash)
  tim completion fish > ~/.config/fish/completions/tim.fish")]
    Completion(CompletionArguments),
    /// Generate man pages
    #[command(before_help = "\
Examples
  tim man                               print the tim(1) page
  tim man --to ~/.local/share/man/man1  write one page per subcommand, such as tim-up(1)")]
    Man(ManArguments),
    /// Show help for a subcommand or topic
    #[command(before_help = "\
Examples
  tim help up
  tim help exit-codes")]
    Help(HelpArguments),
}

/// The arguments of `tim up` that do not apply to Kubernetes.
const ONLY_LOCAL: [&str; 6] = ["files", "cluster", "fresh", "public", "listen", "admin_listen"];

/// `tim up`.
#[derive(Debug, Clone, Args)]
pub struct UpArguments {
    /// Manifests containing TimClusters and their related objects
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Start only this cluster of the manifests
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Run in the background and return once the cluster is ready
    #[arg(long)]
    pub detach: bool,
    /// Delete the cluster's data, keys and logs before starting
    #[arg(long)]
    pub fresh: bool,
    /// Client port of the first cluster's first node (default: 5080, or a free port if 5080 is in use)
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// Accept other machines on the federation ports and, if it has TLS, the client port (IPv4)
    #[arg(long)]
    pub public: bool,
    /// Address of the client ports: 127.0.0.1, or 0.0.0.0 to accept other machines even without TLS
    #[arg(long, value_name = "ADDRESS", value_parser = tim_local::exposure::parse_address)]
    pub listen: Option<Ipv4Addr>,
    /// Address of the admin ports: 127.0.0.1, or 0.0.0.0 to accept other machines even without TLS
    #[arg(long, value_name = "ADDRESS", value_parser = tim_local::exposure::parse_address)]
    pub admin_listen: Option<Ipv4Addr>,
    /// Number of nodes; overrides the manifest
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..=1000))]
    pub replicas: Option<i32>,
    /// Delete data without prompting for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Validate the manifests and show the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
    /// Build images, and install the operator and examples/chat.yaml on a local Kubernetes cluster
    #[arg(long, conflicts_with_all = ONLY_LOCAL)]
    pub kubernetes: bool,
    /// Also install an OpenTelemetry Collector, Prometheus, Jaeger and Grafana
    #[arg(long, requires = "kubernetes", conflicts_with_all = ONLY_LOCAL)]
    pub observability: bool,
    /// Accept any Kubernetes context, and load each image by running COMMAND ARCHIVE
    #[arg(long, value_name = "COMMAND", requires = "kubernetes", conflicts_with_all = ONLY_LOCAL)]
    pub load_with: Option<String>,
    /// Run as the background process of --detach
    #[arg(long, hide = true)]
    pub background: bool,
}

/// `tim down`.
#[derive(Debug, Clone, Args)]
pub struct DownArguments {
    /// Cluster name; required if there is more than one
    #[arg(value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// The same as CLUSTER
    #[arg(long = "cluster", value_name = "NAME", conflicts_with = "cluster")]
    pub cluster_option: Option<String>,
    /// Stop all clusters
    #[arg(long, conflicts_with_all = ["cluster", "cluster_option"])]
    pub all: bool,
    /// Show the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
    /// Remove what tim up --kubernetes installed, including its data
    #[arg(long, conflicts_with_all = ["cluster", "cluster_option", "all"])]
    pub kubernetes: bool,
    /// Delete data without prompting for confirmation
    #[arg(long, requires = "kubernetes")]
    pub yes: bool,
}

impl DownArguments {
    /// Returns the cluster's name, from the positional argument or `--cluster`.
    pub fn cluster_name(&self) -> Option<&str> {
        self.cluster.as_deref().or(self.cluster_option.as_deref())
    }
}

/// What `tim status` waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum WaitFor {
    /// The verdict is HEALTHY.
    Healthy,
}

/// `tim status`.
#[derive(Debug, Clone, Args)]
pub struct StatusArguments {
    /// Cluster name; required if there is more than one
    #[arg(value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// The same as CLUSTER
    #[arg(long = "cluster", value_name = "NAME", conflicts_with = "cluster")]
    pub cluster_option: Option<String>,
    /// Refresh until interrupted
    #[arg(long, short)]
    pub watch: bool,
    /// Also show conditions, certificates and databases
    #[arg(long, short)]
    pub verbose: bool,
    /// Wait until the cluster reaches STATE
    #[arg(long, value_enum, value_name = "STATE")]
    pub wait_for: Option<WaitFor>,
}

impl StatusArguments {
    /// Returns the cluster's name, from the positional argument or `--cluster`.
    pub fn cluster_name(&self) -> Option<&str> {
        self.cluster.as_deref().or(self.cluster_option.as_deref())
    }
}

/// What `tim secret` prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SecretType {
    /// The storage key and link key for spec.dataCenter.secretRef
    #[value(alias = "datacentres")]
    Datacenters,
}

/// `tim secret`.
#[derive(Debug, Clone, Args)]
pub struct SecretArguments {
    /// Secret to print
    #[arg(value_enum, value_name = "KIND")]
    pub kind: SecretType,
    /// Keep the storage key of this existing cluster, and its link key if it has one
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Name of the Secret (default: the one that --cluster refers to, or chat-dc)
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
}

/// What `tim rotate` replaces.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum RotateType {
    /// The key that encrypts the databases
    StorageKey,
    /// The key with which a federated cluster authenticates to others
    FederationKey,
}

/// `tim rotate`.
#[derive(Debug, Clone, Args)]
pub struct RotateArguments {
    /// Key to rotate
    #[arg(value_enum, value_name = "KIND")]
    pub kind: RotateType,
    /// Cluster name; required if there is more than one
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// For storage-key: wait until every row is re-encrypted
    #[arg(long, conflicts_with = "root_key_file")]
    pub wait: bool,
    /// For federation-key: the root key that certifies the new key. The first rotation creates it
    #[arg(long, value_name = "FILE", required_if_eq("kind", "federation-key"))]
    pub root_key_file: Option<PathBuf>,
    /// For federation-key: change this key file instead of a cluster's, for nodes without the operator or a
    /// Secret from a vault
    #[arg(long, value_name = "FILE", requires_all = ["root_key_file", "network"], conflicts_with = "cluster")]
    pub key_file: Option<PathBuf>,
    /// With --key-file: the name of the cluster's network
    #[arg(long, value_name = "NAME", requires = "key_file")]
    pub network: Option<String>,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
}

/// `tim scale`.
#[derive(Debug, Clone, Args)]
#[command(group(clap::ArgGroup::new("size").required(true).args(["replicas", "databases"])))]
pub struct ScaleArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Number of nodes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..=1000))]
    pub replicas: Option<i32>,
    /// Number of databases. Sets spec.managedDatabases.count; a local cluster without that field gains SQLite
    /// files or empties its last databases
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=tim_crds::cluster::DATABASES_MAX as i64))]
    pub databases: Option<u8>,
    /// Wait until all nodes are serving, or the data has moved
    #[arg(long)]
    pub wait: bool,
    /// Show the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
}

/// `tim layout`.
#[derive(Debug, Clone, Args)]
pub struct LayoutArguments {
    /// Cluster name; required if there is more than one
    #[arg(value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// Approve the plan with this ID
    #[arg(long, value_name = "PLAN")]
    pub approve: Option<String>,
    /// Wait until the data has moved, or a plan needs approval (Balanced and Declarative mode)
    #[arg(long)]
    pub wait: bool,
}

/// `tim rebalance`.
#[derive(Debug, Clone, Args)]
pub struct RebalanceArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Show the sessions per node without moving any
    #[arg(long)]
    pub dry_run: bool,
}

/// `tim recover`.
#[derive(Debug, Clone, Args)]
pub struct RecoverArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Treat unreachable voters as permanently lost
    #[arg(long)]
    pub force: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    /// Show the state of the control group without changing it
    #[arg(long)]
    pub dry_run: bool,
}

/// `tim replace`.
#[derive(Debug, Clone, Args)]
pub struct ReplaceArguments {
    /// Node name, such as chat-1
    #[arg(value_name = "NODE")]
    pub node: String,
    /// Treat the machine of an unresponsive node as permanently lost
    #[arg(long)]
    pub force: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
}

/// `tim report`.
#[derive(Debug, Clone, Args)]
pub struct ReportArguments {
    /// Cluster name; required if there is more than one
    #[arg(value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// Number of lines to include from the end of each log
    #[arg(long, default_value_t = 1000, value_name = "N")]
    pub lines: u32,
}

/// `tim url`.
#[derive(Debug, Clone, Args)]
pub struct UrlArguments {
    /// Print the commands to run the example client for LANGUAGE
    #[arg(long = "for", value_enum, value_name = "LANGUAGE")]
    pub language: Option<ClientLanguage>,
    /// Local cluster name; required if there is more than one
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
}

/// Languages with an example client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ClientLanguage {
    /// Node.js
    #[value(alias = "js")]
    Javascript,
    /// Python
    #[value(alias = "py")]
    Python,
    /// Go
    Go,
    /// Rust
    Rust,
}

/// What `tim accounts` does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum AccountsAction {
    /// Create accounts from newline-delimited JSON
    Import,
    /// Create one account, and print its ID
    Create,
    /// List the accounts that are not bots
    List,
    /// End an account's sessions, and refuse its logins
    Ban,
    /// Lift an account's ban
    Unban,
    /// Write an account's data to a file
    Export,
    /// Delete an account permanently
    Delete,
}

/// `tim accounts`.
#[derive(Debug, Clone, Args)]
pub struct AccountsArguments {
    /// Action to perform
    #[arg(value_enum, value_name = "ACTION")]
    pub action: AccountsAction,
    /// To import, a file with one account per line, or - for standard input. Otherwise an ID or name:NAME
    #[arg(value_name = "SUBJECT", required_if_eq("action", "import"), conflicts_with_all = ["limit", "after"])]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub list: ListOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub new: NewAccountOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub one: OneAccountOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
    /// Validate the input without contacting a server
    #[arg(long)]
    pub dry_run: bool,
}

/// `tim logs`.
#[derive(Debug, Clone, Args)]
pub struct LogsArguments {
    /// Node name (default: all nodes)
    #[arg(value_name = "NODE")]
    pub node: Option<String>,
    /// Print new lines as they are written
    #[arg(long, short)]
    pub follow: bool,
    /// Show the log of the previous container (Kubernetes only)
    #[arg(long, short, conflicts_with = "follow")]
    pub previous: bool,
    /// Number of lines to show from the end of each log
    #[arg(long, default_value_t = 20, value_name = "N")]
    pub lines: usize,
    /// Cluster name; required if there is more than one
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
}

/// `tim explain`.
#[derive(Debug, Clone, Args)]
pub struct ExplainArguments {
    /// Error code; omit to list all codes
    #[arg(value_name = "CODE")]
    pub code: Option<String>,
}

/// `tim completion`.
#[derive(Debug, Clone, Args)]
pub struct CompletionArguments {
    /// Shell to generate completions for
    #[arg(value_enum, value_name = "SHELL")]
    pub shell: clap_complete::Shell,
}

/// `tim man`.
#[derive(Debug, Clone, Args)]
pub struct ManArguments {
    /// Write all pages to this directory
    #[arg(long, value_name = "DIRECTORY")]
    pub to: Option<PathBuf>,
}

/// `tim help`.
#[derive(Debug, Clone, Args)]
pub struct HelpArguments {
    /// A subcommand, or exit-codes
    #[arg(value_name = "TOPIC")]
    pub topic: Option<String>,
}
