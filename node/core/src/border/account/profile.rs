//! One register per field of an account's profile.
//!
//! A profile is a Thrift `TimUserBean`. Its fields have the stamp of the whole profile, unless a further
//! Thrift field lists an older one. Versions before 0.4.0 store and relay that field as part of the profile's
//! bytes, and drop it when they change the profile, which therefore counts as a write to all of its fields.
//!
//! Those versions keep the profile with the highest stamp, and the sweep compares only that stamp. A merge
//! that combines fields of two profiles therefore gives its result a higher stamp than both.

mod attested;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;
use tim_wire::thrift::{self, Kind, RawField, RawFields};
use tim_wire::{Encoding, TimUserBean, WireStruct as _};

use super::{Stamp, Stamps, Writer};
use crate::placement;
pub use attested::{Attested, changes_locked_name};

/// The maximum size of a profile without its stamps.
pub const MAX_BYTES: usize = 64 << 10;

/// The number of the Thrift field that lists the stamps.
const STAMPS_ID: i16 = i16::MAX;
/// The number of the Thrift field that hides the account from the people directory. `TimUserBean` lacks it,
/// so no client reads or overwrites it with a profile.
const UNLISTED_ID: i16 = i16::MAX - 1;
/// The number of the Thrift field with a backend's name for the account. `TimUserBean` lacks it too.
const DECLARED_NAME_ID: i16 = i16::MAX - 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Field<'a> {
    stamp: Stamp,
    raw: RawField<'a>,
}

impl Field<'_> {
    /// Of two writes with one stamp, the higher value wins.
    fn precedence(&self) -> (Stamp, u8, &[u8]) {
        (self.stamp, self.raw.kind.code(), self.raw.value)
    }
}

/// The fields that are set, by their numbers. No request clears one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Fields<'a>(BTreeMap<i16, Field<'a>>);

impl<'a> Fields<'a> {
    /// Returns `None` if the profile is unreadable.
    fn decode(profile: &'a [u8], whole: Stamp) -> Option<Self> {
        if profile.is_empty() {
            return Some(Self::default());
        }
        TimUserBean::decode_payload(&Bytes::copy_from_slice(profile), Encoding::Thrift).ok()?;
        let mut fields = BTreeMap::new();
        let mut reader = RawFields::new(profile);
        while let Some(raw) = reader.next_field().ok()? {
            fields.insert(raw.id, Field { stamp: whole, raw });
        }
        if let Some(list) = fields.remove(&STAMPS_ID) {
            let list = thrift::Reader::new(list.raw.value).binary().ok()?;
            for (id, stamp) in postcard::from_bytes::<Vec<(i16, Stamp)>>(list).ok()? {
                fields.get_mut(&id)?.stamp = stamp.min(whole);
            }
        }
        Some(Self(fields))
    }

    /// Lists the stamps that are older than `whole`, so none if that is the default.
    fn encode(&self, whole: Stamp) -> Vec<u8> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let mut writer = thrift::Writer::new();
        let mut previous = 0;
        let mut older = Vec::new();
        for (&id, field) in &self.0 {
            writer.field(previous, id, field.raw.kind);
            writer.raw(field.raw.value);
            older.extend((field.stamp < whole).then_some((id, field.stamp)));
            previous = id;
        }
        if !older.is_empty() {
            writer.field(previous, STAMPS_ID, Kind::Binary);
            // Integers always serialise.
            writer.binary(&postcard::to_stdvec(&older).unwrap_or_default());
        }
        writer.stop();
        writer.into_bytes()
    }

    fn fits(&self) -> bool {
        self.encode(Stamp::default()).len() <= MAX_BYTES
    }

    /// Takes the later writes of `other`. Returns whether there were any.
    fn merge(&mut self, other: Self) -> bool {
        let mut is_changed = false;
        for (id, field) in other.0 {
            if self
                .0
                .get(&id)
                .is_none_or(|own| field.precedence() > own.precedence())
            {
                self.0.insert(id, field);
                is_changed = true;
            }
        }
        is_changed
    }
}

/// Returns a stored profile with the fields of `given`, or `None` if that would exceed [`MAX_BYTES`]. An
/// unreadable one counts as empty, so that it can be overwritten. An [`Attested`] change always fits, so that
/// a user cannot prevent it by filling the profile.
///
/// Pass `stamping` if the account is replicated. Every given field is then written, even if it has that value
/// here, because it may have a concurrent change to override. A [`repeated`] one yields to a later write.
#[must_use]
pub fn update(stored: &[u8], given: &[u8], stamping: Option<(&mut Stamps, Writer)>) -> Option<Vec<u8>> {
    let mut before = Stamp::default();
    let mut after = Stamp::default();
    if let Some((stamps, writer)) = stamping {
        before = stamps.profile;
        stamps.change_profile(writer);
        after = stamps.profile;
    }
    let mut fields = Fields::decode(stored, before).unwrap_or_default();
    for (id, field) in Fields::decode(given, after).unwrap_or_default().0 {
        if fields.0.get(&id).is_none_or(|held| held.stamp <= field.stamp) {
            fields.0.insert(id, field);
        }
    }
    (fields.fits() || attested::is_attestation(given)).then(|| fields.encode(after))
}

/// Returns the argument of [`update`] that repeats `given`. `progress` is the profile's number in
/// [`Stamps::progress`] after the original write.
#[must_use]
pub fn repeated(given: &[u8], progress: u64) -> Vec<u8> {
    // The number may be that of another write that followed at once, which must win the merge.
    let stamp = Stamp(progress.saturating_sub(1));
    let fields = Fields::decode(given, stamp).unwrap_or_default();
    fields.encode(Stamp(u64::MAX))
}

/// Returns the nickname of a stored profile, or else its name.
#[must_use]
pub fn display_name(stored: &[u8]) -> Option<String> {
    let bean = TimUserBean::decode_payload(&Bytes::copy_from_slice(stored), Encoding::Thrift).ok()?;
    bean.nick_name
        .into_iter()
        .chain(bean.name)
        .find(|name| !name.is_empty())
}

/// Returns whether a stored profile hides its account from the people directory.
#[must_use]
pub fn is_unlisted(stored: &[u8]) -> bool {
    let mut fields = RawFields::new(stored);
    std::iter::from_fn(|| fields.next_field().ok()?)
        .any(|field| field.id == UNLISTED_ID && field.kind == Kind::True)
}

/// Returns the argument of [`update`] that sets [`is_unlisted`].
#[must_use]
pub fn listing(is_unlisted: bool) -> Vec<u8> {
    let mut writer = thrift::Writer::new();
    writer.field(0, UNLISTED_ID, if is_unlisted { Kind::True } else { Kind::False });
    writer.stop();
    writer.into_bytes()
}

/// Returns a stored profile that is unlisted. If it has no space for that, it loses its other fields.
#[must_use]
pub fn unlisted(stored: &[u8]) -> Vec<u8> {
    let listing = listing(true);
    update(stored, &listing, None).unwrap_or(listing)
}

/// Returns the name under which a backend has declared the account of a stored profile.
#[must_use]
pub fn declared_name(stored: &[u8]) -> Option<String> {
    let mut fields = RawFields::new(stored);
    let field = std::iter::from_fn(|| fields.next_field().ok()?)
        .find(|field| field.id == DECLARED_NAME_ID && field.kind == Kind::Binary)?;
    thrift::Reader::new(field.value).text().ok().map(str::to_owned)
}

/// Returns a profile with a [`declared_name`], or `None` if it has no space for that.
#[must_use]
pub fn with_declared_name(profile: &[u8], name: &str) -> Option<Vec<u8>> {
    let mut writer = thrift::Writer::new();
    writer.field(0, DECLARED_NAME_ID, Kind::Binary);
    writer.binary(name.as_bytes());
    writer.stop();
    update(profile, &writer.into_bytes(), None)
}

/// Returns a stored profile without the times of its changes, for comparing it or for showing it to another
/// cluster.
#[must_use]
pub fn without_stamps(stored: &[u8]) -> Vec<u8> {
    let none = Stamp::default();
    Fields::decode(stored, none).map_or_else(|| stored.to_vec(), |fields| fields.encode(none))
}

/// Returns whether two stored profiles differ in more than their stamps.
#[must_use]
pub fn differ(one: &[u8], other: &[u8]) -> bool {
    one != other && without_stamps(one) != without_stamps(other)
}

/// Merges two profiles with their stamps. The later one wins whole if either is unreadable, or if the result
/// would be too large.
pub(super) fn merge(ours: (Stamp, &[u8]), theirs: (Stamp, &[u8])) -> (Stamp, Vec<u8>) {
    let earlier = ours.min(theirs);
    let later = ours.max(theirs);
    combined(earlier, later).unwrap_or_else(|| (later.0, later.1.to_vec()))
}

/// Returns `None` if `earlier` adds nothing.
fn combined(earlier: (Stamp, &[u8]), later: (Stamp, &[u8])) -> Option<(Stamp, Vec<u8>)> {
    let mut fields = Fields::decode(later.1, later.0)?;
    if !(fields.merge(Fields::decode(earlier.1, earlier.0)?) && fields.fits()) {
        return None;
    }
    // The step is at most a millisecond. It varies, so that different combinations with `later` rarely get
    // the same stamp.
    let step = 1 + placement::hash(&fields.encode(later.0)) % 256;
    let stamp = Stamp(later.0.0.checked_add(step)?);
    Some((stamp, fields.encode(stamp)))
}
