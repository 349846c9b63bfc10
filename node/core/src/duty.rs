//! The work that nodes are assigned, and what each kind must reach. Like [`crate::placement`], this is a
//! contract between nodes and versions.

use crate::id::{AccountId, DataCenterNumber, DatabaseName, NodeName};
use crate::placement;
use crate::reachability::{Dependency, Kind, Standing};
use crate::view::{NodeInfo, View};

/// Work that one node does for the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty<'a> {
    Retention(&'a DatabaseName),
    /// The segments' index of accounts, and their search filters.
    SegmentIndex(&'a DatabaseName),
    Packing(&'a DatabaseName),
    JournalTrimming(&'a DatabaseName),
    TokenExpiry(&'a DatabaseName),
    MailboxExpiry(&'a DatabaseName),
    DuplicateCount(&'a DatabaseName),
    FileCollection(&'a DatabaseName),
    KeyEpochs(&'a DatabaseName),
    StalePresence(&'a DatabaseName),
    AccountDeletion(&'a AccountId),
    RewindRepair,
    LostAccounts,
    AccountIndex,
    TenantCrossings,
    RemoteStorageCount,
    /// Measures the storage pool of this name.
    CeilingSum(&'a str),
    /// Delivers one queue of a database's outbox, to an endpoint or to other queues.
    Outbox(&'a DatabaseName, Option<&'a Dependency>),
    /// The webhook of one bot.
    BotWebhook(&'a AccountId),
    Push(&'a DatabaseName),
    BorderGateway(&'a DatabaseName, DataCenterNumber),
    BorderAccounts(&'a DatabaseName, DataCenterNumber),
    BorderSweep(DataCenterNumber),
    BorderSessions,
    AttachmentCopies,
    FederationGateway(&'a DatabaseName),
    Hosting(&'a DatabaseName),
    Rebalancing,
}

impl Duty<'_> {
    /// Returns the node that has the duty; `None` only for an empty view.
    #[must_use]
    pub fn owner(self, view: &View) -> Option<&NodeName> {
        let (key, needs) = self.declaration();
        placement::highest(&key, needs.candidates(view).into_iter()).map(|node| &node.name)
    }

    /// Returns the key for rendezvous hashing, and what the owner must reach.
    fn declaration(self) -> (Vec<u8>, Needs) {
        use Kind::{AttachmentStore, BotWebhook, DataCenter, Database, FederatedCluster, PushService};
        let key = |job: &str, subject: &[u8]| [job.as_bytes(), b"\0", subject].concat();
        let per_cluster = |job: &str, kinds| (job.as_bytes().to_vec(), Needs::every(kinds));
        let per_account =
            |job, account: &AccountId, kinds| (key(job, account.as_bytes()), Needs::every(kinds));
        let per_database = |job, name: &DatabaseName, kinds| {
            (
                key(job, name.as_bytes()),
                Needs::every(kinds).and(Dependency::database(name)),
            )
        };
        let per_link = |job, name: &DatabaseName, peer: DataCenterNumber| {
            let needs = Needs::DATABASES
                .and(Dependency::database(name))
                .and(Dependency::data_center(peer));
            (key(job, &[&[peer.0], name.as_bytes()].concat()), needs)
        };
        match self {
            Self::Retention(name) => per_database("retention", name, &[Database]),
            Self::SegmentIndex(name) => per_database("segments", name, &[]),
            Self::Packing(name) => per_database("packing", name, &[]),
            Self::JournalTrimming(name) => per_database("journal", name, &[]),
            Self::TokenExpiry(name) => per_database("sweep", name, &[]),
            Self::MailboxExpiry(name) => per_database("mailboxes", name, &[]),
            Self::DuplicateCount(name) => per_database("duplicate accounts", name, &[]),
            Self::FileCollection(name) => per_database("attachments", name, &[Database, AttachmentStore]),
            Self::KeyEpochs(name) => per_database("rekey", name, &[Database]),
            Self::StalePresence(name) => per_database("webhook", name, &[Database]),
            Self::AccountDeletion(account) => per_account("deletion", account, &[Database]),
            Self::RewindRepair => per_cluster("rewind repair", &[Database]),
            Self::LostAccounts => per_cluster("lost accounts", &[Database]),
            Self::AccountIndex => per_cluster("directory", &[Database]),
            Self::TenantCrossings => per_cluster("tenant crossings", &[Database]),
            Self::RemoteStorageCount => per_cluster("remote storage", &[Database]),
            Self::CeilingSum(pool) => per_cluster(pool, &[Database]),
            Self::Outbox(name, endpoint) => {
                let (key, mut needs) = per_database("webhook", name, &[Database]);
                needs.essential.extend(endpoint.cloned());
                (key, needs)
            }
            Self::BotWebhook(bot) => per_account("bot", bot, &[Database, BotWebhook]),
            Self::Push(name) => per_database("webhook", name, &[Database, PushService]),
            Self::BorderGateway(name, peer) => per_link("border", name, peer),
            Self::BorderAccounts(name, peer) => per_link("border accounts", name, peer),
            Self::BorderSweep(peer) => (
                key("sweep", &[peer.0]),
                Needs::DATABASES.and(Dependency::data_center(peer)),
            ),
            Self::BorderSessions => per_cluster("border sessions", &[DataCenter]),
            Self::AttachmentCopies => {
                per_cluster("attachment copies", &[Database, DataCenter, AttachmentStore])
            }
            Self::FederationGateway(name) => per_database("federation", name, &[Database, FederatedCluster]),
            Self::Hosting(name) => {
                per_database("hosting", name, &[Database, FederatedCluster, AttachmentStore])
            }
            Self::Rebalancing => per_cluster("rebalance", &[]),
        }
    }
}

/// What a node must reach for some work. Work with a placement of its own, such as homes, chooses among the
/// candidates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Needs {
    /// Without one of these, none of the work can be done.
    essential: Vec<Dependency>,
    /// Each dependency of these kinds is needed for a part of the work.
    kinds: &'static [Kind],
}

/// How unfit a node is for some work. The fields are in order of importance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Handicap {
    lacks_essential: bool,
    databases_cut_off: usize,
    others_cut_off: usize,
    is_recovering: bool,
}

impl Needs {
    /// For presence shards, whose owners notify friends and webhooks, and for incoming replication.
    pub const DATABASES: Self = Self::every(&[Kind::Database]);
    /// For the control group's leader, which coordinates repartitions, key rotations and the join of a data
    /// centre.
    pub const LEADER: Self = Self::every(&[Kind::Database, Kind::DataCenter]);
    /// For the federation's directory.
    pub const DIRECTORY: Self = Self::every(&[Kind::Database, Kind::FederatedCluster]);

    /// For the homes of a database's conversations.
    #[must_use]
    pub fn homes(database: &DatabaseName) -> Self {
        Self::every(&[]).and(Dependency::database(database))
    }

    const fn every(kinds: &'static [Kind]) -> Self {
        Self {
            essential: Vec::new(),
            kinds,
        }
    }

    fn and(mut self, dependency: Dependency) -> Self {
        self.essential.push(dependency);
        self
    }

    /// Returns the serving nodes that can do the most of the work. It is empty only for an empty view.
    #[must_use]
    pub fn candidates<'a>(&self, view: &'a View) -> Vec<&'a NodeInfo> {
        let mut nodes = Vec::from_iter(view.nodes());
        if !view.cutoffs().is_empty() {
            let least = nodes.iter().map(|node| self.handicap(node, view)).min();
            nodes.retain(|node| Some(self.handicap(node, view)) == least);
        }
        nodes
    }

    /// Returns whether a node serves, but is not one of the [`Self::candidates`].
    #[must_use]
    pub fn excludes(&self, node: &NodeName, view: &View) -> bool {
        view.cutoffs().contains_key(node) && self.candidates(view).iter().all(|other| other.name != *node)
    }

    fn handicap(&self, node: &NodeInfo, view: &View) -> Handicap {
        let mut handicap = Handicap::default();
        for (dependency, standing) in view.cutoffs().get(&node.name).into_iter().flatten() {
            let is_essential = self.essential.contains(dependency);
            if !is_essential && !self.kinds.contains(&dependency.kind) {
                continue;
            }
            match standing {
                Standing::Recovering => handicap.is_recovering = true,
                Standing::CutOff if is_essential => handicap.lacks_essential = true,
                Standing::CutOff if dependency.kind == Kind::Database => handicap.databases_cut_off += 1,
                Standing::CutOff => handicap.others_cut_off += 1,
            }
        }
        handicap
    }
}

#[cfg(test)]
mod tests;
