//! The members of a deployment and this data centre's place among them.

use tim_core::border::registration::{Electorates, Quorum};
use tim_core::id::DataCenterNumber;

/// Chosen at random by the first data centre, and shared by all that join it.
pub type DeploymentId = [u8; 16];

/// A data centre's stage in joining a deployment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Phase {
    /// Has not founded or joined a deployment, and behaves like a single cluster.
    #[default]
    Inactive,
    /// Copies from a peer. Nothing else may write.
    Joining,
    /// Replicates, but takes no clients until it has caught up.
    Syncing,
    Active,
}

impl Phase {
    /// Whether the data centre sends and accepts changes.
    pub fn replicates(self) -> bool {
        matches!(self, Self::Syncing | Self::Active)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Inactive => "Inactive",
            Self::Joining => "Joining",
            Self::Syncing => "Syncing",
            Self::Active => "Active",
        }
    }
}

/// A data centre of the deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    pub number: DataCenterNumber,
    /// `HOST:PORT` of its border listener. Empty if this node's configuration has none.
    pub address: String,
    /// Empty if this node's configuration has none.
    pub client_url: String,
    pub retired: bool,
}

impl From<&tim_config::DataCenterMember> for Member {
    fn from(member: &tim_config::DataCenterMember) -> Self {
        Self {
            name: member.name.clone(),
            number: DataCenterNumber(member.number),
            address: member.address.clone(),
            client_url: member.client_url.clone(),
            retired: member.retired,
        }
    }
}

/// The state that changes only with the configuration or the phase. All lists are ordered by number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    pub phase: Phase,
    /// `None` while inactive.
    pub deployment: Option<DeploymentId>,
    pub own: Member,
    /// The other members that are not retired.
    pub peers: Vec<Member>,
    pub retired: Vec<Member>,
    /// The peers to which every node marks changes as owed, so that they may copy from this data centre.
    pub joinable: Vec<DataCenterNumber>,
    /// The voters on new accounts.
    pub electorates: Electorates,
    /// Whether [`Quorum::after_succession`] applies.
    pub is_after_succession: bool,
}

impl Topology {
    /// An inactive data centre. Returns `None` if `members` lacks `own`.
    pub fn new(own: DataCenterNumber, mut members: Vec<Member>) -> Option<Self> {
        members.sort_by_key(|member| member.number);
        let own = members.remove(members.iter().position(|member| member.number == own)?);
        let (retired, peers) = members.into_iter().partition(|member| member.retired);
        Some(Self {
            phase: Phase::Inactive,
            deployment: None,
            own,
            peers,
            retired,
            joinable: Vec::new(),
            electorates: Electorates::default(),
            is_after_succession: false,
        })
    }

    pub fn peer(&self, number: DataCenterNumber) -> Option<&Member> {
        self.peers.iter().find(|member| member.number == number)
    }

    /// Finds any member, including this one and retired ones.
    pub fn member(&self, number: DataCenterNumber) -> Option<&Member> {
        let mut members = self.peers.iter().chain(&self.retired).chain([&self.own]);
        members.find(|member| member.number == number)
    }

    /// The data centres that must agree to a new account.
    pub fn quorum(&self) -> Quorum {
        let live = self
            .peers
            .iter()
            .chain([&self.own])
            .filter(|member| !member.retired);
        let quorum = self
            .electorates
            .quorum(self.own.number, live.map(|member| member.number).collect());
        if self.is_after_succession {
            quorum.after_succession()
        } else {
            quorum
        }
    }
}
