//! Converts between the sweep's types and their protobuf messages.

use tim_core::border::sweep::{Digest, Kind, Range};
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;
use tim_proto::border::v1::{SweepDigest, SweepKind, SweepRange};

/// Converts the prefix of `range` that ends before `until`.
pub(super) fn range_to_proto(range: Range, until: Slot) -> SweepRange {
    let kind = match range.kind {
        Kind::Accounts => SweepKind::Accounts,
        Kind::Lists => SweepKind::Lists,
        Kind::Conversations => SweepKind::Conversations,
        Kind::MemberStates => SweepKind::MemberStates,
        Kind::Registers => SweepKind::Registers,
        Kind::Cursors => SweepKind::Cursors,
    };
    SweepRange {
        kind: kind.into(),
        from_slot: range.from.0,
        until_slot: until.0,
    }
}

/// Returns `None` for an unknown kind or an invalid range.
pub(super) fn range(range: SweepRange) -> Option<Range> {
    let kind = match range.kind() {
        SweepKind::Unspecified => return None,
        SweepKind::Accounts => Kind::Accounts,
        SweepKind::Lists => Kind::Lists,
        SweepKind::Conversations => Kind::Conversations,
        SweepKind::MemberStates => Kind::MemberStates,
        SweepKind::Registers => Kind::Registers,
        SweepKind::Cursors => Kind::Cursors,
    };
    let from = Slot(range.from_slot);
    let until = Slot(range.until_slot);
    (from < until && until.0 <= SLOT_COUNT).then_some(Range { kind, from, until })
}

pub(super) fn digests_to_proto(digests: &[Digest]) -> Vec<SweepDigest> {
    let convert = |digest: &Digest| SweepDigest {
        slot: digest.slot.0,
        key: digest.key.to_vec().into(),
        hash: digest.hash,
        versions: digest.versions.clone(),
    };
    digests.iter().map(convert).collect()
}

/// Returns `None` unless all digests are well formed, ordered and within `slots`.
pub(super) fn digests(digests: Vec<SweepDigest>, slots: std::ops::Range<Slot>) -> Option<Vec<Digest>> {
    let convert = |digest: SweepDigest| {
        Some(Digest {
            slot: Some(Slot(digest.slot)).filter(|slot| slots.contains(slot))?,
            key: digest.key[..].try_into().ok()?,
            hash: digest.hash,
            versions: digest.versions,
        })
    };
    let digests: Vec<Digest> = digests.into_iter().map(convert).collect::<Option<_>>()?;
    digests.is_sorted_by_key(|digest| digest.slot).then_some(digests)
}
