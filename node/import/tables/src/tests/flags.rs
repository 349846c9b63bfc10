//! Deactivated and deleted accounts, and archived rooms.

use super::{accounts, read};
use tim_import_format::Record;

#[test]
fn any_flag_deactivates_or_deletes_an_account() {
    for (columns, values, expected) in [
        ("is_active,banned", "false,true", (Some(true), false)),
        ("is_active,banned", "true,true", (Some(true), false)),
        ("Enabled,suspended,Is Banned", "1,no,", (Some(false), false)),
        ("active", "f", (Some(true), false)),
        ("banned_at,deleted_at", "01/02/2024,NULL", (Some(true), false)),
        ("banned_at,deletedAt", "0,2024-03-25", (Some(false), true)),
        ("status", "Suspended", (Some(true), false)),
        ("status", "deleted", (None, true)),
        ("status,active_at", "at lunch,", (None, false)),
    ] {
        let account = accounts(&format!("username,password_hash,{columns}\nann,BCRYPT,{values}")).remove(0);
        assert_eq!(
            (account.deactivated, account.deleted),
            expected,
            "{columns}: {values}"
        );
    }
    let error = read("username,password_hash,banned\nann,BCRYPT,2").unwrap_err();
    assert!(
        error.contains("banned") && error.contains("not a boolean"),
        "{error}"
    );
}

#[test]
fn room_is_archived_by_its_flag() {
    let rooms = read("room_name,owner_name,is_archived\nold,ann,yes\nnew,ann,no").unwrap();
    let archived = rooms
        .iter()
        .map(|record| matches!(record, Record::Room(room) if room.archived));
    assert_eq!(Vec::from_iter(archived), [true, false]);
}
