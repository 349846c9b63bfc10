//! One register per field of a room's profile.
//!
//! No request clears a field, so a [`Write::Profile`] writes the fields that are set in it. Version 0.2.0
//! replaces the whole profile with the first such write of an event and ignores any other. To change only
//! some fields, an event therefore has the whole profile, followed by a *mask* that has empty values in those
//! fields.

use super::{EventRef, Write};
use crate::conversation::RoomProfile;

/// One flag per field.
type Fields = [bool; 6];

/// The stamp of each field.
pub(super) type ProfileStamps = [EventRef; 6];

fn fields_of(profile: &RoomProfile) -> Fields {
    [
        profile.topic.is_some(),
        profile.cover.is_some(),
        profile.label.is_some(),
        profile.kind.is_some(),
        profile.extend.is_some(),
        profile.extra.is_some(),
    ]
}

fn select(profile: &RoomProfile, [topic, cover, label, kind, extend, extra]: Fields) -> RoomProfile {
    let profile = profile.clone();
    RoomProfile {
        topic: profile.topic.filter(|_| topic),
        cover: profile.cover.filter(|_| cover),
        label: profile.label.filter(|_| label),
        kind: profile.kind.filter(|_| kind),
        extend: profile.extend.filter(|_| extend),
        extra: profile.extra.filter(|_| extra),
    }
}

fn mask([topic, cover, label, kind, extend, extra]: Fields) -> RoomProfile {
    RoomProfile {
        topic: topic.then(Default::default),
        cover: cover.then(Default::default),
        label: label.then(Default::default),
        kind: kind.then(Default::default),
        extend: extend.then(Default::default),
        extra: extra.then(Default::default),
    }
}

fn whole_with_mask(profile: &RoomProfile, fields: Fields) -> impl Iterator<Item = Write> {
    let mask = (fields != fields_of(profile)).then(|| mask(fields));
    let profiles = std::iter::once(profile.clone()).chain(mask);
    profiles.map(|profile| Write::Profile(Box::new(profile)))
}

/// Returns the writes of a request that has set the fields of `given`, with the result `after`.
pub(super) fn writes(after: &RoomProfile, given: &RoomProfile) -> Vec<Write> {
    whole_with_mask(after, fields_of(given)).collect()
}

/// Returns the stamps of a profile that one event has written.
pub(super) fn uniform_stamps(profile: &RoomProfile, stamp: EventRef) -> ProfileStamps {
    fields_of(profile).map(|is_set| if is_set { stamp } else { EventRef::default() })
}

/// Returns writes that reproduce the registers. `newest` is the stamp of the latest write.
pub(super) fn stamped(
    profile: &RoomProfile,
    stamps: ProfileStamps,
    newest: EventRef,
) -> Vec<(EventRef, Write)> {
    let with = |stamp| stamps.map(|own| own == stamp);
    let mut writes: Vec<_> = whole_with_mask(profile, with(newest))
        .map(|write| (newest, write))
        .collect();
    for stamp in stamps {
        if stamp != EventRef::default() && writes.iter().all(|(known, _)| *known != stamp) {
            writes.push((stamp, Write::Profile(Box::new(select(profile, with(stamp))))));
        }
    }
    writes
}

/// Writes the fields of `values` that are set in `mask`.
pub(super) fn apply(
    (profile, stamps): (&mut RoomProfile, &mut ProfileStamps),
    stamp: EventRef,
    (values, mask): (&RoomProfile, &RoomProfile),
) {
    fn set<T: Ord>(own: &mut Option<T>, own_stamp: &mut EventRef, stamp: EventRef, value: Option<T>) {
        if value.is_some() && super::registers::wins((stamp, &value), (*own_stamp, own)) {
            *own = value;
            *own_stamp = stamp;
        }
    }
    let given = select(values, fields_of(mask));
    let [topic, cover, label, kind, extend, extra] = stamps;
    set(&mut profile.topic, topic, stamp, given.topic);
    set(&mut profile.cover, cover, stamp, given.cover);
    set(&mut profile.label, label, stamp, given.label);
    set(&mut profile.kind, kind, stamp, given.kind);
    set(&mut profile.extend, extend, stamp, given.extend);
    set(&mut profile.extra, extra, stamp, given.extra);
}
