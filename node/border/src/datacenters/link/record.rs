//! The record that a data centre stores about itself and the members.
//!
//! Every field only grows, and [`Record::merge`] gives the same result in any order. So any node may write
//! the record, and the copies in the databases converge without a lock that spans them.

use super::mismatch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tim_catalogue::{Report, storage};
use tim_config::DataCenter;
use tim_core::border::registration::{Electorate, Electorates};
use tim_core::id::DataCenterNumber;
use tim_node_runtime::datacenters::{DeploymentId, Member, Phase, Topology};

/// Stored as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    deployment: DeploymentId,
    name: String,
    number: u8,
    /// Whether the initial copy is complete.
    pub(super) copied: bool,
    /// The highest `data_center.resync` of any node.
    pub(super) resync: u64,
    /// The value of `resync` when the last clean sweep began.
    pub(super) synced: Option<u64>,
    /// The epoch of the latest rewind in which all databases were restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) restored: Option<u64>,
    /// The value of `restored` when the last clean sweep began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) caught_up: Option<u64>,
    /// Every member that was ever configured, by number.
    pub(super) members: BTreeMap<u8, Recorded>,
    /// The voters on new accounts. Empty until a majority has been chosen.
    #[serde(default, skip_serializing_if = "Electorates::is_empty")]
    pub(super) electorates: Electorates,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Recorded {
    name: String,
    pub(super) retired: bool,
    /// Whether every node marks changes as owed to it.
    pub(super) joinable: bool,
    /// Its last configured address, after a revision number. The configuration may omit it once the member is
    /// marked as retired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    address: Option<(u64, String)>,
}

impl Record {
    /// The record of a data centre that is about to copy from a peer.
    pub(super) fn joining(own: &Member, deployment: DeploymentId) -> Self {
        Self {
            deployment,
            name: own.name.clone(),
            number: own.number.0,
            copied: false,
            resync: 0,
            synced: None,
            restored: None,
            caught_up: None,
            members: BTreeMap::new(),
            electorates: Electorates::default(),
        }
    }

    /// The record of the first data centre, which is active at once.
    pub(super) fn founding(own: &Member, deployment: DeploymentId, resync: u64) -> Self {
        Self {
            copied: true,
            resync,
            synced: Some(resync),
            ..Self::joining(own, deployment)
        }
    }

    pub(super) fn merge(mut self, other: Self) -> Self {
        // Two leaders have activated the cluster at the same moment.
        match self.deployment.cmp(&other.deployment) {
            std::cmp::Ordering::Less => return self,
            std::cmp::Ordering::Greater => return other,
            std::cmp::Ordering::Equal => {}
        }
        self.copied |= other.copied;
        self.resync = self.resync.max(other.resync);
        self.synced = self.synced.max(other.synced);
        self.restored = self.restored.max(other.restored);
        self.caught_up = self.caught_up.max(other.caught_up);
        self.electorates.merge(other.electorates);
        for (number, theirs) in other.members {
            let member = self.members.entry(number).or_insert_with(|| theirs.clone());
            member.retired |= theirs.retired;
            member.joinable |= theirs.joinable;
            member.address = theirs.address.max(member.address.take());
            member.name = theirs.name.min(member.name.clone());
        }
        self
    }

    /// Returns the electorate of the recorded members.
    pub(super) fn electorate(&self) -> Option<Electorate> {
        let members = self.members.iter();
        let members = members.map(|(number, member)| (DataCenterNumber(*number), member.retired));
        Electorate::of(&Vec::from_iter(members))
    }

    /// Checks that the node is configured as the data centre that the databases belong to.
    pub(super) fn check_identity(&self, config: &DataCenter) -> Result<(), Report> {
        let configured = match config.own() {
            Some(own) if own.name == self.name && own.number == self.number => return Ok(()),
            Some(own) => format!("is configured as {} (number {})", own.name, own.number),
            None => "has no data_center section".to_owned(),
        };
        let name = &self.name;
        let number = self.number;
        let observed = format!(
            "the databases belong to data centre {name} (number {number}), but this node {configured}"
        );
        Err(mismatch(observed).with_remedy("restore this node's data_center section (spec.dataCenter)"))
    }

    /// Adds what the configuration has and the record lacks. Skips members that contradict it, and reports
    /// the first.
    pub(super) fn adopt(&mut self, config: &DataCenter) -> Option<Report> {
        self.resync = self.resync.max(config.resync);
        let highest = self.members.keys().next_back().copied().unwrap_or(0);
        let mut listed: Vec<_> = config.members.iter().collect();
        listed.sort_by_key(|member| member.number);
        let mut conflicts = Vec::new();
        for member in listed {
            let name = &member.name;
            let number = member.number;
            let namesake = self
                .members
                .iter()
                .find(|(_, other)| other.name == *name && !other.retired);
            let namesake = namesake.map(|(number, _)| *number);
            match (self.members.get_mut(&number), namesake) {
                (Some(known), _) if known.name == *name => known.retired |= member.retired,
                (Some(known), _) => {
                    conflicts.push(format!("number {number} belongs to {}, not {name}", known.name))
                }
                (None, Some(other)) => conflicts.push(format!("{name} has number {other}, not {number}")),
                (None, None) if number < highest && !member.retired => {
                    conflicts.push(format!("the new member {name} needs a number above {highest}"));
                }
                (None, None) => {
                    let name = name.clone();
                    let retired = member.retired;
                    self.members.insert(
                        number,
                        Recorded {
                            name,
                            retired,
                            joinable: false,
                            address: None,
                        },
                    );
                }
            }
        }
        conflicts
            .first()
            .map(|conflict| mismatch(format!("data_center.members: {conflict}")))
            .or_else(|| self.registration_conflict(config))
    }

    fn registration_conflict(&self, config: &DataCenter) -> Option<Report> {
        let is_withdrawn = self.electorates.settled().is_some() && !config.majority_registration;
        is_withdrawn.then(|| {
            mismatch("a majority creates accounts, which cannot be undone".to_owned())
                .with_remedy("set data_center.majority_registration = true")
        })
    }

    /// Records the addresses of the other members that are not retired.
    pub(super) fn adopt_addresses(&mut self, config: &DataCenter) {
        for member in &config.members {
            if let Some(known) = self.members.get_mut(&member.number)
                && !(member.retired || known.retired || member.number == self.number)
                && known.address.as_ref().map(|(_, address)| address) != Some(&member.address)
            {
                let revision = known.address.as_ref().map_or(0, |(revision, _)| revision + 1);
                known.address = Some((revision, member.address.clone()));
            }
        }
    }

    pub(super) fn phase(&self) -> Phase {
        match self.synced {
            _ if !self.copied => Phase::Joining,
            Some(synced) if synced >= self.resync && self.caught_up >= self.restored => Phase::Active,
            _ => Phase::Syncing,
        }
    }

    /// The recorded members with the addresses in `config`. Returns `None` before the first [`Self::adopt`].
    pub(super) fn topology(&self, config: &DataCenter) -> Option<Topology> {
        let is_replaced = |number: u8, member: &Recorded| {
            let mut later = self.members.range(number..).skip(1);
            member.retired && number != self.number && later.any(|(_, other)| other.name == member.name)
        };
        let current = self
            .members
            .iter()
            .filter(|(number, member)| !is_replaced(**number, member));
        let members = current.map(|(number, member)| {
            let mut listed = config.members.iter();
            let listed = listed.find(|listed| listed.number == *number && listed.name == member.name);
            let mut listed = listed.cloned().unwrap_or_default();
            if let Some((_, address)) = &member.address
                && listed.retired
                && listed.address.is_empty()
            {
                listed.address.clone_from(address);
            }
            Member {
                name: member.name.clone(),
                number: DataCenterNumber(*number),
                retired: member.retired,
                ..Member::from(&listed)
            }
        });
        let joinable = self.members.iter().filter(|(_, member)| member.joinable);
        Some(Topology {
            phase: self.phase(),
            deployment: Some(self.deployment),
            electorates: self.electorates.clone(),
            joinable: joinable.map(|(number, _)| DataCenterNumber(*number)).collect(),
            ..Topology::new(DataCenterNumber(self.number), members.collect())?
        })
    }
}

/// Merges the copies of the record in a backup into the one to restore. The data centre then stays unready
/// until it has caught up with its peers, as after raising `data_center.resync`.
///
/// # Errors
/// The backup is of another data centre, or of one that had not finished joining.
pub fn restored_record(copies: &[String], config: &DataCenter) -> Result<Option<Vec<u8>>, Report> {
    let refused = |observed: String| Report::new(&storage::BACKUP_INCOMPATIBLE, observed);
    let unreadable =
        |error: serde_json::Error| refused(format!("the data centre's record is unreadable: {error}"));
    let records: Result<Vec<Record>, _> = copies.iter().map(|copy| serde_json::from_str(copy)).collect();
    let Some(mut record) = records.map_err(unreadable)?.into_iter().reduce(Record::merge) else {
        return Ok(None);
    };
    record.check_identity(config).map_err(|report| {
        refused(report.observed().to_owned())
            .with_remedy("use the spec.dataCenter of the cluster that was backed up")
    })?;
    if record.synced.take().is_none() {
        let observed = format!("data centre {} has not caught up with its peers yet", record.name);
        return Err(refused(observed).with_remedy("take the backup once the data centre is active"));
    }
    serde_json::to_vec(&record).map(Some).map_err(unreadable)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use tim_config::DataCenterMember;

    /// The first member is this data centre.
    pub(crate) fn config(members: &[(&str, u8, bool)]) -> DataCenter {
        let member = |&(name, number, retired): &(&str, u8, bool)| DataCenterMember {
            name: name.to_owned(),
            number,
            address: format!("{name}:5084"),
            client_url: String::new(),
            retired,
        };
        DataCenter {
            name: members[0].0.to_owned(),
            members: members.iter().map(member).collect(),
            ..DataCenter::default()
        }
    }

    pub(crate) fn record(config: &DataCenter) -> Record {
        let mut record = Record::founding(&config.own().unwrap().into(), [7; 16], 0);
        assert_eq!(record.adopt(config), None);
        record
    }

    fn peers(record: &Record, config: &DataCenter) -> Vec<(u8, String)> {
        let peers = record.topology(config).unwrap().peers.into_iter();
        peers.map(|peer| (peer.number.0, peer.address)).collect()
    }

    #[test]
    fn stored_form_is_stable() {
        let stored = r#"{"deployment":[7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7],"name":"east","number":1,"copied":true,"resync":0,
            "synced":0,"members":{"1":{"name":"east","retired":false,"joinable":false},
            "2":{"name":"west","retired":true,"joinable":false}}}"#;
        let expected = record(&config(&[("east", 1, false), ("west", 2, true)]));
        assert_eq!(serde_json::from_str::<Record>(stored).unwrap(), expected);
    }

    #[test]
    fn numbers_are_never_reused_or_changed() {
        let original = record(&config(&[
            ("east", 1, false),
            ("west", 3, true),
            ("north", 4, false),
        ]));
        for (member, conflict) in [
            (("south", 3, false), Some("number 3 belongs to west, not south")),
            (("north", 5, false), Some("north has number 4, not 5")),
            (("south", 2, false), Some("needs a number above 4")),
            (("west", 3, false), None),
        ] {
            let mut record = original.clone();
            let config = config(&[("east", 1, false), member]);
            let reported = record.adopt(&config);
            assert_eq!(reported.is_some(), conflict.is_some(), "{member:?}");
            assert!(
                reported
                    .zip(conflict)
                    .is_none_or(|(report, text)| report.observed().contains(text))
            );
            assert_eq!(record, original);
            assert_eq!(
                peers(&record, &config),
                [(4, String::new())],
                "an unlisted peer stays owed"
            );
        }
    }

    #[test]
    fn retired_name_can_return_under_a_new_number() {
        let mut record = record(&config(&[("west", 2, false), ("east", 1, true)]));
        let config = config(&[("west", 2, false), ("east", 3, false)]);
        assert_eq!(record.adopt(&config), None);
        assert_eq!(peers(&record, &config), [(3, "east:5084".to_owned())]);
        let topology = record.topology(&config).unwrap();
        assert_eq!((topology.quorum().proposer().0, topology.retired.len()), (2, 0));
    }

    #[test]
    fn retiring_member_keeps_its_last_address() {
        let mut config = config(&[("east", 1, false), ("west", 2, false)]);
        let mut stale = record(&config);
        stale.adopt_addresses(&config);
        let mut moved = stale.clone();
        config.members[1].address = "elsewhere:5084".to_owned();
        moved.adopt_addresses(&config);
        config.members[1].retired = true;
        config.members[1].address = String::new();
        for mut merged in [stale.clone().merge(moved.clone()), moved.merge(stale)] {
            merged.adopt_addresses(&config);
            assert_eq!(peers(&merged, &config), [(2, "elsewhere:5084".to_owned())]);
        }
    }

    #[test]
    fn withdrawn_majority_registration_is_reported() {
        let mut config = config(&[("east", 1, false), ("west", 2, false), ("north", 3, false)]);
        let mut record = record(&config);
        let electorate = record.electorate().unwrap();
        record.electorates.adopt(electorate.clone());
        record.electorates.settle(electorate.generation);
        assert!(record.adopt(&config).is_some());
        config.majority_registration = true;
        assert_eq!(record.adopt(&config), None);
    }

    #[test]
    fn raised_resync_holds_until_a_later_sweep() {
        let mut config = config(&[("east", 1, false)]);
        let stale = record(&config);
        let mut raised = record(&config);
        config.resync = 2;
        raised.adopt(&config);
        assert_eq!(
            stale.clone().merge(raised.clone()),
            raised.clone().merge(stale.clone())
        );
        for (synced, phase) in [(1, Phase::Syncing), (2, Phase::Active)] {
            raised.synced = Some(synced);
            assert_eq!(stale.clone().merge(raised.clone()).phase(), phase);
        }
    }

    #[test]
    fn restored_data_center_keeps_its_identity_and_must_catch_up() {
        let own = config(&[("east", 1, false), ("west", 2, false)]);
        let copies = [serde_json::to_string(&record(&own)).unwrap()];
        let restored = String::from_utf8(restored_record(&copies, &own).unwrap().unwrap()).unwrap();
        assert_eq!(
            serde_json::from_str::<Record>(&restored).unwrap().phase(),
            Phase::Syncing
        );
        assert!(restored_record(&[restored], &own).is_err());
        assert!(restored_record(&copies, &config(&[("west", 2, false)])).is_err());
        assert!(restored_record(&copies, &DataCenter::default()).is_err());
        assert_eq!(restored_record(&[], &own), Ok(None));
    }

    #[test]
    fn own_name_and_number_are_fixed() {
        let record = record(&config(&[("east", 1, false)]));
        assert_eq!(record.check_identity(&config(&[("east", 1, false)])), Ok(()));
        for other in [
            config(&[("east", 2, false)]),
            config(&[("west", 1, false)]),
            DataCenter::default(),
        ] {
            assert_eq!(
                record.check_identity(&other).unwrap_err().cause().code,
                "TIM-N155"
            );
        }
    }
}
