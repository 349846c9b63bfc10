//! The fields of a profile that only a sign-on provider decides. `TimUserBean` lacks their numbers, so no
//! client can write them.

use bytes::Bytes;
use tim_wire::thrift::{self, Kind, RawField, RawFields};
use tim_wire::{Encoding, TimUserBean, WireStruct as _};

use super::{Fields, Stamp};

const DEACTIVATED_ID: i16 = i16::MAX - 4;
const HANDLE_ID: i16 = i16::MAX - 3;
const NAME_LOCK_ID: i16 = i16::MAX - 2;

/// What a provider has stated about an account's person.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attested {
    /// The display name, if nobody else may change it.
    pub locked_name: Option<String>,
    /// A text that identifies the person, such as an email address.
    pub handle: Option<String>,
    /// Whether the provider has ended the person's last sign-on.
    pub is_deactivated: bool,
}

fn raw_fields(profile: &[u8]) -> impl Iterator<Item = RawField<'_>> {
    let mut fields = RawFields::new(profile);
    std::iter::from_fn(move || fields.next_field().ok()?)
}

fn bean(profile: &[u8]) -> TimUserBean {
    TimUserBean::decode_payload(&Bytes::copy_from_slice(profile), Encoding::Thrift).unwrap_or_default()
}

const fn flag(is_set: bool) -> Kind {
    if is_set { Kind::True } else { Kind::False }
}

impl Attested {
    /// Reads them from a stored profile.
    #[must_use]
    pub fn of(stored: &[u8]) -> Self {
        let mut found = Self::default();
        for field in raw_fields(stored) {
            match (field.id, field.kind) {
                (DEACTIVATED_ID, Kind::True) => found.is_deactivated = true,
                (HANDLE_ID, Kind::Binary) => {
                    let text = thrift::Reader::new(field.value).text().ok();
                    found.handle = text.filter(|text| !text.is_empty()).map(str::to_owned);
                }
                (NAME_LOCK_ID, Kind::True) => found.locked_name = bean(stored).nick_name,
                _ => {}
            }
        }
        found
    }

    /// Returns the argument of [`super::update`] that stores them.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = thrift::Writer::new();
        writer.field(0, DEACTIVATED_ID, flag(self.is_deactivated));
        writer.field(DEACTIVATED_ID, HANDLE_ID, Kind::Binary);
        writer.binary(self.handle.as_deref().unwrap_or_default().as_bytes());
        writer.field(HANDLE_ID, NAME_LOCK_ID, flag(self.locked_name.is_some()));
        writer.stop();
        let own = writer.into_bytes();
        // Clients show either field.
        let names = TimUserBean {
            name: self.locked_name.clone(),
            nick_name: self.locked_name.clone(),
            ..TimUserBean::default()
        };
        let names = names.encode_payload(Encoding::Thrift);
        let none = Stamp::default();
        let mut fields = Fields::decode(&names, none).unwrap_or_default();
        fields.0.extend(Fields::decode(&own, none).unwrap_or_default().0);
        fields.encode(none)
    }
}

pub(super) fn is_attestation(given: &[u8]) -> bool {
    raw_fields(given).any(|field| field.id == NAME_LOCK_ID)
}

/// Returns whether an update must be refused, because it would replace a locked name.
#[must_use]
pub fn changes_locked_name(stored: &[u8], given: &[u8]) -> bool {
    let Some(locked) = Attested::of(stored).locked_name else {
        return false;
    };
    let wanted = bean(given);
    !is_attestation(given)
        && wanted
            .name
            .iter()
            .chain(&wanted.nick_name)
            .any(|name| *name != locked)
}

#[cfg(test)]
mod tests {
    use super::super::{MAX_BYTES, display_name, update};
    use super::*;

    fn given(name: Option<&str>, nick_name: Option<&str>, cover_bytes: usize) -> Vec<u8> {
        let profile = TimUserBean {
            name: name.map(str::to_owned),
            nick_name: nick_name.map(str::to_owned),
            cover: Some("x".repeat(cover_bytes)),
            ..TimUserBean::default()
        };
        profile.encode_payload(Encoding::Thrift).to_vec()
    }

    #[test]
    fn profile_at_its_size_limit_takes_an_attestation_and_keeps_it() {
        let attested = Attested {
            locked_name: Some("Carol Jones".to_owned()),
            handle: Some("carol@example.org".to_owned()),
            is_deactivated: true,
        };
        let full = update(&[], &given(None, Some("Alice"), MAX_BYTES - 16), None).unwrap();
        let locked = update(&full, &attested.encode(), None).unwrap();
        assert!(locked.len() > MAX_BYTES);
        let stored = update(&locked, &given(None, None, 1), None).unwrap();
        assert_eq!(Attested::of(&stored), attested);
        for (name, nick_name, is_refused) in [
            (Some("Alice"), None, true),
            (None, Some(""), true),
            (None, Some("Carol Jones"), false),
            (None, None, false),
        ] {
            assert_eq!(
                changes_locked_name(&stored, &given(name, nick_name, 1)),
                is_refused
            );
        }
        let released = update(&stored, &Attested::default().encode(), None).unwrap();
        assert_eq!(Attested::of(&released), Attested::default());
        assert_eq!(display_name(&released).as_deref(), Some("Carol Jones"));
    }
}
