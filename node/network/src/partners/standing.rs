//! What this node knows about one partner.

use tim_proto::federation::v1::{PartnershipReply, StandbyCapabilities};

pub(super) const TOO_OLD: &str = "it is too old; ask its administrator to upgrade it to 0.8.0 or later, \
    and to remove upgrade.hold_feature_level";

/// Whether a partner can be the standby of this cluster's users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PartnerState {
    /// No call has finished yet.
    Connecting,
    Unreachable,
    /// It does not list this cluster.
    OneSided,
    /// Clients cannot fail over to it.
    NoClientUrl,
    /// One of its quotas for this cluster is used up.
    Full,
    Active,
}

impl PartnerState {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::Unreachable => "unreachable",
            Self::OneSided => "oneSided",
            Self::NoClientUrl => "noClientUrl",
            Self::Full => "full",
            Self::Active => "active",
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Standing {
    /// Its last response. An outage does not clear it.
    pub(crate) offer: Option<PartnershipReply>,
    /// Why the last call failed.
    pub(crate) failure: Option<String>,
    /// Its addresses here.
    pub(crate) guests: u64,
    /// From its cluster record.
    pub(crate) client_url: Option<String>,
    /// When it last responded, in Unix milliseconds.
    pub(super) responded_ms: i64,
    /// How many of its responses have called for a new comparison of the shared addresses.
    pub(super) changes: u64,
}

impl Standing {
    pub(super) fn observe(&mut self, result: Result<PartnershipReply, String>, now_ms: i64) {
        match result {
            Ok(offer) => {
                self.changes += u64::from(calls_for_comparison(self.offer.as_ref(), &offer));
                self.responded_ms = now_ms;
                self.offer = Some(offer);
                self.failure = None;
            }
            Err(failure) => self.failure = Some(failure),
        }
    }

    pub(super) fn state(&self) -> PartnerState {
        match (&self.failure, &self.offer) {
            (Some(_), _) => PartnerState::Unreachable,
            (None, None) => PartnerState::Connecting,
            (None, Some(offer)) => state_of(offer),
        }
    }

    /// A partner that is down is still offered, so that users who join meanwhile get their standby later.
    pub(super) fn accepts_addresses(&self) -> bool {
        let offer = self.offer.as_ref();
        offer.is_some_and(|offer| offer.addresses_max > 0 && state_of(offer) == PartnerState::Active)
    }

    /// Returns the address of its relay for this cluster.
    pub(crate) fn relay(&self) -> Option<&str> {
        let relay = &self.offer.as_ref()?.relay;
        // It goes into this cluster's record and log.
        let is_valid = relay.len() <= 260 && tim_config::is_host_and_port(relay);
        is_valid.then_some(relay)
    }

    /// Returns what this cluster's users would lose in a failover, and the remedy.
    pub(super) fn losses(&self, own: &StandbyCapabilities) -> Option<String> {
        let offer = self.offer.as_ref();
        let offer = offer.filter(|offer| offer.addresses > 0 || offer.addresses_max > 0)?;
        let theirs = offer.capabilities.as_ref()?;
        let mut losses = Vec::new();
        if own.file_bytes_max > 0 && theirs.file_bytes_max == 0 {
            losses.push("all files (configure an attachment store)".to_owned());
        } else {
            for (key, files, own, theirs) in [
                (
                    "file_bytes_max",
                    "files above",
                    own.file_bytes_max,
                    theirs.file_bytes_max,
                ),
                (
                    "quota_bytes",
                    "a user's files beyond",
                    own.quota_bytes,
                    theirs.quota_bytes,
                ),
            ] {
                if theirs < own {
                    losses.push(format!(
                        "{files} {theirs} bytes (raise attachments.{key} to {own})"
                    ));
                }
            }
        }
        for app in own.push_apps.iter().filter(|app| !theirs.push_apps.contains(app)) {
            losses.push(match app.split_once(':') {
                Some((provider, name)) => {
                    format!("push notifications (configure push.{provider} for {name})")
                }
                None => format!("push notifications (configure push.{app})"),
            });
        }
        (!losses.is_empty()).then(|| {
            let losses = losses.join(", and ");
            format!("a failover would lose {losses}; ask its administrator to do that")
        })
    }

    /// Returns the cause and the remedy. `guests_max` is this cluster's limit for the partner.
    pub(super) fn problem(&self, guests_max: u32) -> Option<String> {
        let offer = self.offer.clone().unwrap_or_default();
        Some(match self.state() {
            PartnerState::Unreachable => self.failure.clone()?,
            PartnerState::OneSided => "it does not list this cluster; ask its administrator to add this cluster's ID".into(),
            PartnerState::NoClientUrl => "it advertises no client URL; ask its administrator to set one".into(),
            PartnerState::Full if offer.is_storage_full => {
                "its disk quota is nearly used up; ask its administrator to raise federation.limits.stored_bytes_per_peer or \
                 stored_bytes_total".into()
            }
            PartnerState::Full => format!(
                "it hosts {} addresses of this cluster, and allows {}; ask its administrator to raise addresses_max",
                offer.addresses, offer.addresses_max
            ),
            PartnerState::Active if guests_max > 0 && self.guests >= guests_max.into() => {
                format!("this cluster hosts {} of its addresses, and allows {guests_max}; raise addresses_max", self.guests)
            }
            PartnerState::Connecting | PartnerState::Active => return None,
        })
    }
}

/// A cluster that starts with empty databases has no new rewind epoch, but no guests either. This node's
/// start compares all addresses too, but cannot delegate push notifications before the first response.
fn calls_for_comparison(earlier: Option<&PartnershipReply>, offer: &PartnershipReply) -> bool {
    let Some(earlier) = earlier else {
        return offer
            .capabilities
            .iter()
            .any(|offered| !offered.push_apps.is_empty());
    };
    earlier.rewind_epoch != offer.rewind_epoch
        || earlier.capabilities != offer.capabilities
        || (earlier.addresses > 0 && offer.addresses == 0)
}

/// Refuses the offer of a partner that would serve guests through an outage of any length.
pub(super) fn supported(offer: PartnershipReply) -> Result<PartnershipReply, String> {
    if offer.is_partner && !offer.limits_outages {
        return Err(TOO_OLD.to_owned());
    }
    Ok(offer)
}

fn state_of(offer: &PartnershipReply) -> PartnerState {
    if !offer.is_partner {
        PartnerState::OneSided
    } else if offer.addresses_max == 0 {
        PartnerState::Active
    } else if !offer.has_client_url {
        PartnerState::NoClientUrl
    } else if offer.is_storage_full || offer.addresses >= offer.addresses_max {
        PartnerState::Full
    } else {
        PartnerState::Active
    }
}

#[cfg(test)]
mod tests {
    use super::PartnerState::{Active, Full, NoClientUrl, OneSided, Unreachable};
    use super::*;

    #[test]
    fn losses_name_each_capability_that_the_partner_lacks() {
        let can = |file_bytes_max, quota_bytes, apps: &[&str]| StandbyCapabilities {
            file_bytes_max,
            quota_bytes,
            push_apps: apps.iter().map(|app| (*app).to_owned()).collect(),
        };
        let own = can(10, 100, &["web", "apns:chat"]);
        for (theirs, expected) in [
            (can(10, 200, &["apns:chat", "fcm:other", "web"]), &[][..]),
            (can(0, 0, &["apns:chat"]), &["attachment store", "push.web"]),
            (
                can(9, 99, &["web", "apns:other"]),
                &["file_bytes_max to 10", "quota_bytes to 100", "push.apns for chat"],
            ),
        ] {
            let offer = PartnershipReply {
                addresses_max: 1,
                capabilities: Some(theirs),
                ..PartnershipReply::default()
            };
            let mut standing = Standing::default();
            standing.observe(Ok(offer), 0);
            let text = standing.losses(&own).unwrap_or_default();
            assert_eq!(text.matches('(').count(), expected.len(), "{text}");
            assert!(expected.iter().all(|part| text.contains(part)), "{text}");
            assert_eq!(standing.losses(&can(0, 0, &[])), None);
        }
    }

    #[test]
    fn partner_that_ignores_the_outage_limit_is_refused_with_the_remedy() {
        let offer = |is_partner, limits_outages| PartnershipReply {
            is_partner,
            limits_outages,
            ..PartnershipReply::default()
        };
        assert_eq!(supported(offer(true, false)), Err(TOO_OLD.to_owned()));
        assert_eq!(supported(offer(true, true)), Ok(offer(true, true)));
        // A cluster that does not list the caller sets no field.
        assert_eq!(supported(offer(false, false)), Ok(offer(false, false)));
    }

    #[test]
    fn partner_is_offered_while_its_last_response_has_room() {
        type Change = fn(&mut PartnershipReply);
        let cases: [(Change, _, _); 6] = [
            (|_| {}, Active, true),
            (|offer| offer.addresses_max = 0, Active, false),
            (|offer| offer.addresses = 2, Full, false),
            (|offer| offer.is_storage_full = true, Full, false),
            (|offer| offer.has_client_url = false, NoClientUrl, false),
            (|offer| offer.is_partner = false, OneSided, false),
        ];
        for (change, state, is_offered) in cases {
            let mut offer = PartnershipReply {
                is_partner: true,
                addresses: 1,
                addresses_max: 2,
                has_client_url: true,
                ..PartnershipReply::default()
            };
            change(&mut offer);
            let mut standing = Standing::default();
            standing.observe(Ok(offer), 0);
            assert_eq!(
                (standing.state(), standing.accepts_addresses()),
                (state, is_offered)
            );
            assert_eq!(standing.problem(1).is_some(), state != Active, "{state:?}");
            standing.observe(Err("down".into()), 0);
            assert_eq!(
                (standing.state(), standing.accepts_addresses()),
                (Unreachable, is_offered)
            );
        }
    }
}
