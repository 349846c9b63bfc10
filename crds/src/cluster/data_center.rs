//! Replication between the clusters of several data centres.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Time;

/// This cluster's place among the data centres that serve one set of users.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.name == oldSelf.name").message(
        "TIM-C104 dataCenter.name cannot be changed: stored messages carry the member's number. try: a new TimCluster"
    ),
    validation = Rule::new("self.resync >= oldSelf.resync").message(
        "TIM-C104 dataCenter.resync cannot be lowered"
    ),
    validation = Rule::new("self.members.exists(m, m.name == self.name && !m.retired)").message(
        "TIM-C102 dataCenter.name must be a member that is not retired. try: list it in members, or delete the TimCluster of a retired data centre"
    )
)]
pub struct DataCenter {
    /// The member that this cluster is. Immutable.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Secret with `storage.key` and `link.key`, equal in all data centres. `tim secret datacenters` prints
    /// one. If the manifests do not define it, `tim up` generates it.
    pub secret_ref: DataCenterSecret,
    /// Raise this after restoring a backup. The nodes then stay unready until they have caught up with the
    /// peers.
    #[serde(default)]
    #[schemars(range(max = 1_000_000))]
    pub resync: u32,
    /// All data centres, including this one and retired ones. At most 8 may be in service. A change triggers
    /// a rolling restart.
    #[schemars(length(min = 2, max = 64))]
    #[x_kube(
        merge_strategy = ListMerge::Map(vec!["name".into()]),
        validation = Rule::new("size(self.filter(m, !m.retired)) <= 8").message(
            "TIM-C102 dataCenter.members: at most 8 may be in service. try: retire one first"
        ),
        validation = Rule::new("self.all(m, self.exists_one(other, other.number == m.number))").message(
            "TIM-C102 dataCenter.members: two members cannot share a number"
        ),
        validation = Rule::new("oldSelf.all(old, self.exists(m, m.name == old.name && m.number == old.number))").message(
            "TIM-C104 dataCenter.members: a member cannot be removed, renamed or renumbered. try: retired: true"
        ),
        validation = Rule::new("oldSelf.all(old, !old.retired || self.all(m, m.name != old.name || m.retired))").message(
            "TIM-C104 dataCenter.members: retirement cannot be undone. try: add a member with a new name and number"
        ),
        validation = Rule::new("self.all(m, oldSelf.exists(old, old.name == m.name || old.number == m.number) || oldSelf.all(old, old.number < m.number))").message(
            "TIM-C104 dataCenter.members: a new member needs a higher number than all existing ones"
        )
    )]
    pub members: Vec<DataCenterMember>,
}

impl DataCenter {
    /// Returns this cluster's entry in `members`.
    pub fn own(&self) -> Option<&DataCenterMember> {
        self.members.iter().find(|member| member.name == self.name)
    }

    /// Returns the other members, including retired ones.
    pub fn peers(&self) -> impl Iterator<Item = &DataCenterMember> {
        self.members.iter().filter(|member| member.name != self.name)
    }
}

/// A Secret in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct DataCenterSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// One data centre.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct DataCenterMember {
    /// Name of the data centre.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Permanent number. The lowest number in service registers all accounts, so give 1 to a cluster that
    /// already has data.
    #[schemars(range(min = 1, max = 255))]
    pub number: u8,
    /// HOST:PORT of its border listener. Defaults to the TimCluster of that name in the same namespace or
    /// `.tim` directory. On Kubernetes, the default assumes that its listeners use the same ports as this
    /// cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 261),
        regex(pattern = r"^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$")
    )]
    pub address: Option<String>,
    /// The `ws://` or `wss://` URL that clients fail over to. Defaults like `address`, unless that names
    /// another host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = r"^wss?://[^ ]+$"))]
    pub client_url: Option<String>,
    /// Drops the backlog for this data centre and refuses its connections. Cannot be undone.
    #[serde(default)]
    pub retired: bool,
}

/// Replication to one other data centre.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct DataCenterStatus {
    /// Name of the member.
    #[schemars(length(max = 40))]
    pub name: String,
    /// Replication state.
    pub state: DataCenterState,
    /// Time at which the operator first observed this state.
    pub since: Time,
}

/// Replication state. If the nodes disagree, the last in this order applies.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataCenterState {
    /// Connected, and no change has waited for more than 10 s.
    InSync,
    /// Connected, but a change has waited for more than 10 s or replication reports an error.
    Behind,
    /// Connected, but one of the two data centres is not active yet.
    Joining,
    /// Not connected, or the handshake is refused.
    Unreachable,
    /// Permanently removed from service.
    Retired,
}

impl DataCenterState {
    /// Returns the name shown to users.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Joining => "Joining",
            Self::InSync => "InSync",
            Self::Behind => "Behind",
            Self::Unreachable => "Unreachable",
            Self::Retired => "Retired",
        }
    }
}
