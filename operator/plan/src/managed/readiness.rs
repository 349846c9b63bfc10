//! Reads from a template's object whether its controller considers the database ready.

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::{Inventory, Presence};

const DEFAULT_CONDITION: &str = "Ready";
/// How long an updated database is watched before the next one is updated. Its controller may take a while to
/// restart it, and until then its ready condition describes the previous template.
pub const SOAK: SignedDuration = SignedDuration::from_mins(5);
/// How long a controller may take to notice an update.
const REACTION: SignedDuration = SignedDuration::from_mins(1);

/// The state of an object's ready condition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Readiness {
    /// It has none, and the spec names none.
    #[default]
    Unreported,
    Ready,
    /// It is true, but may describe the object before its last update. CloudNativePG, for one, records no
    /// generation.
    Unconfirmed,
    /// The text says why, and follows the object's name.
    Unready(String),
}

impl Readiness {
    /// Reads an object's `status`. `named` is `managedDatabases.readyCondition`, and `updated` is when the
    /// operator last changed the object.
    pub fn of(
        status: &Value,
        named: Option<&str>,
        generation: Option<i64>,
        updated: Option<Timestamp>,
    ) -> Self {
        let type_ = named.unwrap_or(DEFAULT_CONDITION);
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let Some(condition) = conditions.find(|condition| condition["type"] == type_) else {
            return match named {
                Some(_) => Self::Unready(format!(
                    "has no condition {type_}, which managedDatabases.readyCondition names"
                )),
                None => Self::Unreported,
            };
        };
        let value = condition["status"].as_str().unwrap_or("Unknown");
        if value != "True" {
            // CloudNativePG has the cause only in its phase.
            let details = [&condition["message"], &status["phase"], &status["phaseReason"]];
            let details = details.into_iter().filter_map(Value::as_str);
            let mut parts = vec![format!("has {type_}={value}")];
            parts.extend(details.filter(|text| !text.is_empty()).map(str::to_owned));
            return Self::Unready(parts.join(": "));
        }
        let seen = condition["observedGeneration"].as_i64();
        let changed = condition["lastTransitionTime"].as_str();
        let changed = changed.and_then(|time| time.parse::<Timestamp>().ok());
        match seen.or(status["observedGeneration"].as_i64()) {
            Some(seen) if Some(seen) < generation => {
                Self::Unready("has a change that its controller has not processed".to_owned())
            }
            None if changed < updated => Self::Unconfirmed,
            _ => Self::Ready,
        }
    }

    /// Returns the value of `status.databases[].ready`.
    pub(crate) fn shown(&self) -> Option<bool> {
        match self {
            Self::Unreported => None,
            Self::Ready | Self::Unconfirmed => Some(true),
            Self::Unready(_) => Some(false),
        }
    }
}

impl Inventory {
    /// Returns whether a database must get no data yet. Only a managed one can be such.
    pub(crate) fn awaits_readiness(&self, database: &str, now: Timestamp) -> bool {
        let Some(Presence::Ours(found)) = self.ledger.get(database).map(|entry| self.presence(entry)) else {
            return false;
        };
        match found.readiness {
            Readiness::Unreported | Readiness::Ready => false,
            Readiness::Unconfirmed => found
                .updated
                .is_some_and(|time| now.duration_since(time) < REACTION),
            Readiness::Unready(_) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn true_condition_counts_only_for_the_latest_update() {
        let updated = "2027-01-01T12:00:00Z".parse().ok();
        let of = |condition: Value, named: Option<&str>| {
            let status = json!({"conditions": [condition], "phase": "Upgrading"});
            Readiness::of(&status, named, Some(2), updated)
        };
        let since = |time: &str| json!({"type": "Ready", "status": "True", "lastTransitionTime": time});
        let seen = |number: i64| json!({"type": "Ready", "status": "True", "observedGeneration": number});
        assert_eq!(of(since("2027-01-01T11:00:00Z"), None), Readiness::Unconfirmed);
        assert_eq!(of(since("2027-01-01T12:01:00Z"), None), Readiness::Ready);
        assert_eq!(of(seen(1), None).shown(), Some(false));
        assert_eq!(of(seen(2), None), Readiness::Ready);
        assert_eq!(of(seen(2), Some("Healthy")).shown(), Some(false));
        let other = json!({"type": "Healthy", "status": "False", "message": "1 of 3 is down"});
        assert_eq!(of(other.clone(), None), Readiness::Unreported);
        assert_eq!(
            of(other, Some("Healthy")),
            Readiness::Unready("has Healthy=False: 1 of 3 is down: Upgrading".into())
        );
    }
}
