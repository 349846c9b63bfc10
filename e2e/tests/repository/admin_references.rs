//! A handler of the admin API gets its IDs from its caller, which confines them to the tenant. The parsers
//! that confine nothing are visible to it, because the tim APIs in the same crate need them.

use crate::error_codes::sources;

const HANDLERS: &str = "node/admin/src/api/";

/// The ways from a text to the ID of an account or room.
const PARSERS: [&str; 13] = [
    "AccountId::new",
    "AccountId::try_from",
    "RoomId::new",
    "RoomId::try_from",
    "operations::account(",
    "operations::accounts_among",
    "operations::any_targets",
    "rooms::actor",
    "rooms::room_id",
    "tim::account(",
    "tim::room(",
    "Path<AccountId",
    "Path<(AccountId",
];

/// The texts that refer to no account, as (file, code).
const EXEMPT: [(&str, &str); 5] = [
    // They are read from a response.
    ("identifiers.rs", "AccountId::new(text)"),
    ("identifiers.rs", "RoomId::new(text)"),
    // The ID of an account to create. No tenant reaches the route.
    ("import.rs", "operations::account(\"account\", &id)"),
    // A position in a room's list, whose accounts are then confined to the tenant.
    ("rooms.rs", "cursor.is_empty()).map(AccountId::new)"),
    // A position in a list. No tenant reaches the route.
    ("sessions.rs", "operations::account(\"cursor\", &after)"),
];

#[test]
fn no_admin_handler_builds_an_id_from_text() {
    let mut found = Vec::new();
    let mut exempted = 0;
    for source in sources() {
        let Some(file) = source.path.strip_prefix(HANDLERS) else {
            continue;
        };
        for line in source.text.lines() {
            if EXEMPT
                .iter()
                .any(|(name, code)| *name == file && line.contains(code))
            {
                exempted += 1;
            } else if PARSERS.iter().any(|parser| line.contains(parser)) {
                found.push(format!("{file}: {}", line.trim()));
            }
        }
    }
    assert!(
        found.is_empty(),
        "take an AccountRef or a RoomRef instead: {found:#?}"
    );
    assert_eq!(exempted, EXEMPT.len(), "an exemption is outdated");
}
