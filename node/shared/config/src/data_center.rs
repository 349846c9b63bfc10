//! Replication between data centres.

use crate::LoadError;
use crate::secrets::{Inbound, Revocations};
use serde::{Deserialize, Serialize};

/// Most members that are not retired.
pub const DATA_CENTERS_MAX: usize = 8;

/// Section `[data_center]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct DataCenter {
    /// Name of this data centre in `members`. Empty disables replication. Cannot be changed or removed once
    /// the cluster replicates.
    pub name: String,
    /// Raise this after restoring a backup. The data centre is then unready until it has caught up with
    /// another one. Reloaded when it changes.
    pub resync: u64,
    /// Lets a majority of three or more data centres create accounts, instead of the registrar. Set it in all
    /// of them. It is final once it has taken effect. Reloaded when it changes.
    pub majority_registration: bool,
    /// File with the key that authenticates the data centres to each other (32 bytes, base64). With one key
    /// per line, the first is used and all are accepted. Reloaded when it changes.
    pub link_key_file: Inbound,
    /// The access that a newer configuration has revoked.
    #[serde(skip)]
    pub revocations: Revocations,
    /// All data centres, including this one, as tables with `name`, `number` (1 to 255, rising, never
    /// reused), `address` (`HOST:PORT` of its border listener), `client_url` and `retired` (final). Reloaded
    /// when it changes.
    pub members: Vec<DataCenterMember>,
}

/// One table of `[[data_center.members]]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DataCenterMember {
    /// The name that the data centre has in its own configuration.
    pub name: String,
    /// 1 to 255. A new member needs a higher number than all earlier ones.
    pub number: u8,
    /// `HOST:PORT` of its border listener. Optional for this data centre and for retired ones.
    #[serde(default)]
    pub address: String,
    /// The `ws://` or `wss://` URL at which clients reach it. If empty, clients are not routed there.
    #[serde(default)]
    pub client_url: String,
    /// Stops replicating with it for good.
    #[serde(default)]
    pub retired: bool,
}

impl Default for DataCenter {
    fn default() -> Self {
        Self {
            name: String::new(),
            resync: 0,
            majority_registration: false,
            link_key_file: Inbound::from("/etc/tim/datacenter/link.key"),
            revocations: Revocations::default(),
            members: Vec::new(),
        }
    }
}

impl DataCenter {
    /// Whether the cluster is one of several data centres.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.name.is_empty()
    }

    /// This data centre's entry in `members`.
    #[must_use]
    pub fn own(&self) -> Option<&DataCenterMember> {
        self.members.iter().find(|member| member.name == self.name)
    }

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        if *self == Self::default() {
            return Ok(());
        }
        if !self.is_enabled() {
            return Err(LoadError::missing("data_center.name"));
        }
        if self.members.is_empty() {
            return Err(LoadError::missing("data_center.members"));
        }
        for (index, member) in self.members.iter().enumerate() {
            let key = format!("data_center.members[{index}]");
            member.validate(&key, member.name != self.name && !member.retired)?;
            let earlier = &self.members[..index];
            let unique = |field, value: &str| {
                LoadError::invalid(&format!("{key}.{field}"), value, "one that no other member has")
            };
            if earlier.iter().any(|other| other.name == member.name) {
                return Err(unique("name", &member.name));
            }
            if earlier.iter().any(|other| other.number == member.number) {
                return Err(unique("number", &member.number.to_string()));
            }
        }
        if self.own().is_none() {
            let names: Vec<_> = self.members.iter().map(|member| member.name.clone()).collect();
            return Err(LoadError::unknown_name("data_center.name", &self.name, &names));
        }
        let count = self.members.iter().filter(|member| !member.retired).count();
        if !(1..=DATA_CENTERS_MAX).contains(&count) {
            let valid = format!("1 to {DATA_CENTERS_MAX} members that are not retired");
            return Err(LoadError::invalid(
                "data_center.members",
                &count.to_string(),
                &valid,
            ));
        }
        Ok(())
    }
}

impl DataCenterMember {
    fn validate(&self, key: &str, needs_address: bool) -> Result<(), LoadError> {
        let invalid = |field, value, valid| Err(LoadError::invalid(&format!("{key}.{field}"), value, valid));
        let in_label = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !(1..=63).contains(&self.name.len()) || !self.name.bytes().all(in_label) {
            return invalid("name", &self.name, "1 to 63 lower-case letters, digits or '-'");
        }
        LoadError::in_range(&format!("{key}.number"), self.number.into(), 1..=255)?;
        if self.address.is_empty() && needs_address {
            return Err(LoadError::missing(&format!("{key}.address")));
        }
        if !self.address.is_empty() && !is_host_and_port(&self.address) {
            return invalid("address", &self.address, "HOST:PORT, such as east.example:5084");
        }
        let url = &self.client_url;
        if !url.is_empty() && !is_client_url(url) {
            return invalid("client_url", url, "a ws:// or wss:// URL");
        }
        Ok(())
    }
}

/// Whether `url` is a `ws://` or `wss://` URL.
#[must_use]
pub fn is_client_url(url: &str) -> bool {
    let rest = url.strip_prefix("ws://").or_else(|| url.strip_prefix("wss://"));
    rest.is_some_and(|rest| !rest.is_empty() && !rest.contains(char::is_whitespace))
}

/// Whether `address` is a DNS name or an IP address, followed by a port.
#[must_use]
pub fn is_host_and_port(address: &str) -> bool {
    let in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    address.rsplit_once(':').is_some_and(|(host, port)| {
        let is_name = !host.is_empty() && host.bytes().all(in_name);
        let is_host = is_name || address.parse::<std::net::SocketAddr>().is_ok();
        is_host && port.parse::<u16>().is_ok_and(|port| port != 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        let section: DataCenter = toml::from_str(text).unwrap();
        section
            .validate()
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    }

    #[test]
    fn invalid_members_are_refused_by_key() {
        for (member, expected) in [
            ("name = 'west', number = 2, address = 'west.example:5084'", ""),
            (
                "name = 'west', number = 2, address = '[::1]:5084', client_url = 'wss://w/tim'",
                "",
            ),
            ("name = 'west', number = 2, retired = true", ""),
            ("name = 'west', number = 2", "members[1].address is not set"),
            (
                "name = 'west', number = 2, address = 'west'",
                "members[1].address",
            ),
            (
                "name = 'west', number = 2, address = 'https://west:1'",
                "members[1].address",
            ),
            (
                "name = 'west', number = 2, address = 'w:1', client_url = 'w/tim'",
                "members[1].client_url",
            ),
            ("name = 'west', number = 1, address = 'w:1'", "members[1].number"),
            ("name = 'west', number = 0, address = 'w:1'", "members[1].number"),
            ("name = 'east', number = 2", "members[1].name"),
            ("name = 'West', number = 2, address = 'w:1'", "members[1].name"),
        ] {
            let error = error(&format!(
                "name = 'east'\nmembers = [{{name = 'east', number = 1}}, {{{member}}}]"
            ));
            assert!(
                error.contains(expected) && error.is_empty() == expected.is_empty(),
                "{member}: {error}"
            );
        }
    }

    #[test]
    fn section_needs_its_own_member() {
        assert_eq!(error(""), "");
        assert!(error("resync = 1").contains("data_center.name is not set"));
        assert!(error("name = 'east'").contains("data_center.members is not set"));
        let other = "name = 'east'\nmembers = [{name = 'west', number = 2, address = 'w:1'}]";
        assert!(error(other).contains("valid: west"));
        let retired = "name = 'east'\nmembers = [{name = 'east', number = 1, retired = true}]";
        assert!(error(retired).contains("not retired"));
    }
}
