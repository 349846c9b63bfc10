//! Columns and values that are accepted.

use super::{BCRYPT, account, accounts, named, read, read_with};
use crate::{Kind, Options, from_bytes, is_json_lines, open};
use std::path::Path;
use tim_import_format::{Block, Friendship, FriendshipState, Id, MemberRole, Record, Time};

const UUID: &str = "-6689473182669754561";

#[test]
fn examples_are_valid_and_both_account_files_agree() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../examples/import");
    let records = |name: &str, kind: Kind| {
        let table = open(&directory.join(name), &Options::default()).unwrap();
        assert_eq!(
            (table.kind(), table.ignored_columns(), table.notes()),
            (kind, &[][..], &[][..])
        );
        table.map(|item| item.record.unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(
        records("accounts.csv", Kind::Accounts),
        records("accounts.json", Kind::Accounts)
    );
    assert_eq!(records("friendships.csv", Kind::Friendships).len(), 3);
    assert!(
        open(&directory, &Options::default())
            .unwrap_err()
            .to_string()
            .contains("regular file")
    );
}

#[test]
fn timuser_is_read_from_csv_and_from_sql_shells() {
    let row = format!("7,{UUID},{BCRYPT},1711377000123456789,\\x00ff,1");
    let csv = format!("id,uuid,pwd,createtime,ubean,timeseries\n{row}\n");
    let psql = format!(
        " id | uuid | pwd | createtime | ubean | timeseries\n----+------\n {}\n(1 row)\n",
        row.replace(',', " | ")
    );
    let mysql = format!(
        "+--+\n|id|uuid|pwd|createtime|ubean|timeseries|\n+--+\n|{}|\n+--+\n",
        row.replace(',', "|")
    );
    let options = Options {
        domain: Some("shop".to_owned()),
        ..Options::default()
    };
    for text in [csv.replace(UUID, &format!("=\"{UUID}\"")), csv, psql, mysql] {
        let table = from_bytes(text.as_bytes(), &options).unwrap();
        assert_eq!(table.ignored_columns(), ["id", "ubean", "timeseries"]);
        let [user] = &table
            .map(|item| account(item.record.unwrap()))
            .collect::<Vec<_>>()[..]
        else {
            panic!("{text}")
        };
        assert_eq!(
            (&user.account, user.domain.as_deref()),
            (&Id::Text(UUID.to_owned()), Some("shop"))
        );
        assert_eq!(
            (user.password_hash.as_deref(), user.created_at),
            (Some(BCRYPT), Some(Time(1_711_377_000_123_456_789)))
        );
    }
}

#[test]
fn input_of_the_account_import_is_a_table() {
    let text = format!(
        r#"{{"account": "QdH6CCms5EU", "passwordHash": "BCRYPT", "devices": [{{"a": 1}}]}}
        {{"account": {UUID}, "passwordHash": 8617911111022407811, "createdAt": {{"$date": {{"$numberLong": "1711377000000"}}}}}}
        {{"name": "bob", "domain": "shop", "profile": {{"name": "Bob B.", "gender": 1, "photos": ["a"], "extend": {{"k": "v"}}}}}}"#
    );
    let users = accounts(&text);
    let bob = Id::Name {
        name: "bob".to_owned(),
        domain: "shop".to_owned(),
    };
    let ids: Vec<_> = users.iter().map(|user| user.account.clone()).collect();
    assert_eq!(
        ids,
        [Id::Text("QdH6CCms5EU".to_owned()), Id::Text(UUID.to_owned()), bob]
    );
    assert_eq!(users[1].created_at, Some(Time(1_711_377_000_000_000_000)));
    let profile = users[2].profile.clone().unwrap();
    assert_eq!(
        (profile.name.as_deref(), profile.gender),
        (Some("Bob B."), Some(1))
    );
    assert_eq!(
        (
            profile.photos.unwrap()[0].as_str(),
            profile.extend.unwrap()["k"].as_str()
        ),
        ("a", "v")
    );
}

#[test]
fn login_name_is_preferred_to_another_systems_key_and_text_is_kept() {
    let user = accounts("id,name,username,nick,sex,password\n1,Ann Lee,007,None,female,\n").remove(0);
    let profile = user.profile.unwrap();
    assert_eq!((user.account, user.password_hash), (named("007"), None));
    assert_eq!(
        (profile.name.as_deref(), profile.nickname.as_deref()),
        (Some("Ann Lee"), Some("None"))
    );
    assert_eq!(profile.extend.unwrap()["gender"], "female");
    assert_eq!(accounts("用户名,密码\n\"NULL\",BCRYPT")[0].account, named("NULL"));
}

#[test]
fn header_shows_the_kind_of_relation() {
    let account = named("ann");
    let peer = named("bob");
    let friendship = |state| {
        Record::Friendship(Friendship {
            account: account.clone(),
            peer: peer.clone(),
            state,
        })
    };
    let block = Record::Block(Block {
        account: account.clone(),
        peer: peer.clone(),
    });
    for (text, expected) in [
        ("user,friend\nann,bob", friendship(FriendshipState::Friends)),
        (
            "id,Requester,Addressee,Status\n1,ann,bob,PENDING",
            friendship(FriendshipState::Requested),
        ),
        (
            "friend_login,login,accepted\nbob,ann,f",
            friendship(FriendshipState::Requested),
        ),
        (
            "user,friend,state\nann,bob,none",
            friendship(FriendshipState::None),
        ),
        ("user,friend,state\nann,bob,blocked", block.clone()),
        ("blocker,blockedUserName\nann,bob", block.clone()),
    ] {
        assert_eq!(read(text), Ok(vec![expected]), "{text}");
    }
    let options = Options {
        kind: "blocks".parse().ok(),
        ..Options::default()
    };
    assert_eq!(read_with("user1,user2\nann,bob", &options), Ok(vec![block]));
    let [Record::Friendship(across)] = &read("user,friend,friend_domain\nann,bob,bank").unwrap()[..] else {
        panic!()
    };
    let foreign = Id::Name {
        name: "bob".to_owned(),
        domain: "bank".to_owned(),
    };
    assert_eq!((&across.account, &across.peer), (&account, &foreign));
}

#[test]
fn rooms_and_members_agree_on_keys_and_ids() {
    let rooms = read("id,name,owner,is_public\n17,Lobby,ann,YES\nQKcerXrj5ko,Staff,ann,\n").unwrap();
    let members =
        read("group_id,member,role,status\n17,bob,Admin,active\nQKcerXrj5ko,bob,admin,banned\n").unwrap();
    let expected = [
        (named("17"), "Lobby", false, MemberRole::Manager),
        (
            Id::Text("QKcerXrj5ko".to_owned()),
            "Staff",
            true,
            MemberRole::Banned,
        ),
    ];
    for (index, (id, topic, private, role)) in expected.into_iter().enumerate() {
        let (Record::Room(room), Record::Member(member)) = (&rooms[index], &members[index]) else {
            panic!()
        };
        assert_eq!(
            (&room.room, room.topic.as_deref(), room.private),
            (&id, Some(topic), private)
        );
        assert_eq!(
            (&member.room, &member.account, member.role),
            (&id, &named("bob"), role)
        );
    }
}

#[test]
fn assumptions_are_noted() {
    let text = b"Our users\nlogin,nick\nann ,Ann\nlogin,nick\n";
    let table = from_bytes(text, &Options::default()).unwrap();
    let notes = table.notes().join("\n");
    for part in [
        "headers: 2, the first on line 1",
        "no password",
        "\"login\", the first on line 3",
    ] {
        assert!(notes.contains(part), "{part}: {notes}");
    }
    assert_eq!(table.count(), 1);
}

#[test]
fn only_typed_records_are_the_bulk_format() {
    let long = format!(r#"{{"text": "{}"#, "x".repeat(5_000));
    for text in [
        r#"{"type":"account"}"#,
        "\n{oops\n{\"id\": 1, \"type\" : \"message\"}",
        &long,
    ] {
        assert!(is_json_lines(text.as_bytes()), "{text}");
    }
    for text in [
        "",
        "type,user",
        r#"[{"type":"member"}]"#,
        r#"{"rows": [ {"type":"member"}]}"#,
        r#"{"type":"admin"}"#,
    ] {
        assert!(!is_json_lines(text.as_bytes()), "{text}");
    }
}
