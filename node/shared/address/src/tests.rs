use proptest::prelude::*;

use super::*;

/// `node/clients/typescript/test/address.test.mjs` has the same vector.
#[test]
fn forms_of_a_known_key() {
    let key = b"0123456789abcdefghijklmnopqrstuv";
    assert_eq!(
        to_id(key),
        "tim1gaytemzugu3doobzmfrggzdfmztwq2lknnwg23tpobyxe43uov3a"
    );
    assert_eq!(
        to_checksummed(key),
        "timc1xqcnyve5x5mrwwpev93xxer9venks6t2ddkx6mn0wpchyum5w4mq8gunfv"
    );
}

#[test]
fn link_to_a_chat_page_is_an_invitation() {
    let invitation = format!("tim:{}?via=ID@[::1]:5084", to_checksummed(&[1; 32]));
    let link = format!("https://a.example/chat?tenant=b#add={invitation}");
    assert!(is_meant_as_address(&link));
    assert_eq!(parse(&link).map(|parsed| parsed.with_checksum()), Ok(invitation));
    assert!(!is_meant_as_address("https://a.example/chat#add=alice"));
}

#[test]
fn names_are_not_taken_for_addresses() {
    for name in ["", "alice", "tim1", "timc1", "tim:alice", &"é".repeat(32)] {
        assert!(!is_meant_as_address(name) && parse(name).is_err(), "{name}");
        assert_eq!(to_account(name), Ok(name.into()));
    }
    assert!(is_meant_as_address("tim:timc1q") && is_meant_as_address("tim:tim1a"));
}

proptest! {
    #[test]
    fn both_forms_name_the_same_account(key: [u8; 32], route in proptest::option::of("[!-~]{0,20}")) {
        let id = to_id(&key);
        let checksummed = to_checksummed(&key);
        let parsed = Parsed { key, route: route.as_deref() };
        for text in [parsed.with_id(), parsed.with_checksum(), format!(" {}\n", parsed.with_checksum())] {
            prop_assert_eq!(parse(&text), Ok(parsed));
            prop_assert!(is_meant_as_address(&text));
        }
        for text in [&id, &checksummed, &checksummed.to_uppercase()] {
            prop_assert_eq!(to_account(text), Ok(id.as_str().into()));
        }
        prop_assert_eq!((from_id(&id), from_id(&checksummed)), (Some(key), None));
    }

    #[test]
    fn up_to_four_wrong_characters_are_reported_as_a_typo(
        key: [u8; 32],
        typos in proptest::collection::vec((5..63_usize, "[a-z0-9]"), 1..=4),
    ) {
        let mut text = to_checksummed(&key);
        for (at, character) in typos {
            text.replace_range(at..=at, &character);
        }
        prop_assume!(text != to_checksummed(&key));
        prop_assert_eq!((parse(&text), to_account(&text)), (Err(Error::Mistyped), Err(Error::Mistyped)));
    }

    #[test]
    fn missing_or_extra_characters_never_give_an_address(key: [u8; 32], at in 0..63_usize, extra in "[a-z0-9]") {
        let text = to_checksummed(&key);
        let (start, end) = text.split_at(at);
        for changed in [start.to_owned(), [start, &end[1..]].concat(), [start, &extra, end].concat()] {
            prop_assert!(parse(&changed).is_err(), "{changed}");
        }
    }

    #[test]
    fn only_the_spellings_of_a_key_are_parsed(text in "(tim:)?(tim1|timc1|TIMC1)?([a-z2-7]{52}|\\PC{0,70})") {
        if let Ok(Parsed { key, .. }) = parse(&text) {
            prop_assert!(text.contains(&to_id(&key)) || text.to_lowercase().contains(&to_checksummed(&key)));
        }
    }
}
