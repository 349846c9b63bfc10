//! Checks the settings that two data centres must agree on. Both ends run the same check.

use super::mismatch;
use tim_catalogue::{Cause, Report, node as causes};
use tim_core::feature::FeatureLevel;
use tim_core::id::DataCenterNumber;
use tim_node_runtime::datacenters::{DeploymentId, Phase, Topology};
use tim_proto::border::v1 as api;
use tim_store::{Store, migration};

/// The other end of a connection, as its last heartbeat described it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Verified {
    pub(super) number: DataCenterNumber,
    pub(super) deployment: Option<DeploymentId>,
    pub(super) phase: Phase,
}

pub(super) fn introduce(topology: &Topology, store: &Store) -> api::Introduction {
    let phase = match topology.phase {
        Phase::Inactive => api::Phase::Inactive,
        Phase::Joining => api::Phase::Joining,
        Phase::Syncing => api::Phase::Syncing,
        Phase::Active => api::Phase::Active,
    };
    api::Introduction {
        name: topology.own.name.clone(),
        number: topology.own.number.0.into(),
        storage_key_check: migration::storage_key_check(store).to_vec().into(),
        account_rule: migration::account_rule_check(store).to_vec().into(),
        deployment: topology.deployment.map(Vec::from).unwrap_or_default().into(),
        phase: phase.into(),
    }
}

/// Checks the other end's introduction against this node's. The report names both, because either may show
/// it.
pub(super) fn verify(
    topology: &Topology,
    own: &api::Introduction,
    other: &api::Introduction,
) -> Result<Verified, Report> {
    let own_name = &own.name;
    let name = other.name.escape_debug().take(63).collect::<String>();
    let differs = |cause: &'static Cause, what| Report::new(cause, format!("{name} and {own_name} {what}"));
    // The account rule is hashed under the storage key, so the key comes first.
    if other.storage_key_check != own.storage_key_check {
        return Err(differs(
            &causes::DATA_CENTER_STORAGE_KEY_DIFFERS,
            "have different storage keys",
        ));
    }
    if other.account_rule != own.account_rule {
        return Err(differs(
            &causes::DATA_CENTER_ACCOUNT_RULE_DIFFERS,
            "derive account IDs differently",
        ));
    }
    let number = u8::try_from(other.number).ok().map(DataCenterNumber);
    let member = number.and_then(|number| topology.member(number));
    let member = match member.filter(|member| member.number != topology.own.number) {
        Some(member) if member.retired => {
            let observed = format!("{own_name} has retired number {} ({})", other.number, member.name);
            return Err(Report::new(&causes::DATA_CENTER_RETIRED, observed));
        }
        Some(member) if member.name == other.name => member,
        _ => {
            return Err(mismatch(format!(
                "{own_name} has no peer {name} with number {}",
                other.number
            )));
        }
    };
    if !own.deployment.is_empty() && !other.deployment.is_empty() && own.deployment != other.deployment {
        return Err(differs(&causes::OTHER_DEPLOYMENT, "were founded separately"));
    }
    let phase = match other.phase() {
        api::Phase::Inactive => Phase::Inactive,
        api::Phase::Joining => Phase::Joining,
        api::Phase::Syncing => Phase::Syncing,
        api::Phase::Active => Phase::Active,
    };
    Ok(Verified {
        number: member.number,
        deployment: other.deployment.as_ref().try_into().ok(),
        phase,
    })
}

/// Returns the level that a peer agrees to, if it can read this data centre's events.
pub(super) fn check_level(name: &str, reported: u32) -> Result<FeatureLevel, Report> {
    let level = FeatureLevel::clamped(reported);
    let floor = FeatureLevel::FLOOR;
    if level >= floor {
        return Ok(level);
    }
    let observed = format!("data centre {name} is below feature level {floor}, so its backlog is kept");
    let remedy = format!("upgrade {name} to 0.8.0 or later, without upgrade.hold_feature_level");
    Err(Report::new(&causes::UNSUPPORTED_VERSION, observed).with_remedy(&remedy))
}

#[cfg(test)]
mod tests {
    use super::super::record::tests::{config, record};
    use super::*;

    #[test]
    fn peer_below_the_floor_is_refused() {
        for reported in 0..u32::from(FeatureLevel::FLOOR) {
            assert_eq!(
                check_level("west", reported).unwrap_err().cause().code,
                "TIM-N105"
            );
        }
        assert_eq!(check_level("west", 7).unwrap(), FeatureLevel(7));
    }

    #[test]
    fn each_disagreement_has_its_code() {
        let config = config(&[("east", 1, false), ("west", 2, false), ("north", 3, true)]);
        let topology = record(&config).topology(&config).unwrap();
        let own = api::Introduction {
            name: "east".into(),
            number: 1,
            deployment: vec![7; 16].into(),
            ..Default::default()
        };
        let code = |change: fn(&mut api::Introduction)| {
            let mut other = own.clone();
            other.name = "west".into();
            other.number = 2;
            change(&mut other);
            verify(&topology, &own, &other)
                .err()
                .map(|report| report.cause().code)
        };
        assert_eq!(code(|_| {}), None);
        assert_eq!(code(|other| other.deployment.clear()), None);
        assert_eq!(
            code(|other| other.storage_key_check = "x".into()),
            Some("TIM-N152")
        );
        assert_eq!(code(|other| other.account_rule = "x".into()), Some("TIM-N153"));
        assert_eq!(
            code(|other| other.deployment = vec![8; 16].into()),
            Some("TIM-N154")
        );
        assert_eq!(code(|other| other.name = "south".into()), Some("TIM-N155"));
        assert_eq!(code(|other| other.number = 258), Some("TIM-N155"));
        assert_eq!(
            code(|other| (other.name, other.number) = ("east".into(), 1)),
            Some("TIM-N155")
        );
        assert_eq!(code(|other| other.number = 3), Some("TIM-N156"));
    }
}
