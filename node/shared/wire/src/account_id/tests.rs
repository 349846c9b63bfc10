//! Test vectors for account and room IDs.

use proptest::prelude::*;

use super::*;

const DOMAIN: &str = "tlnet.top";

#[test]
fn checksums_have_their_check_values() {
    assert_eq!(CRC_64.checksum(b"123456789"), 0x995D_C9BB_DF19_39FA);
    assert_eq!(CRC_8.checksum(b"123456789"), 0xF4);
}

#[test]
fn default_scheme_matches_upstream_tim() {
    let scheme = IdScheme::default();
    assert_eq!(scheme.check_seed, [0, 0x10, 0, 0, 0, 0, 0, 0]);
    for (name, id) in [
        ("tim1", "UHuS8PoK2LX"),
        ("tim2", "QdH6CCms5EU"),
        ("js1", "CpsQjjWDkV"),
        ("rm1", "QKcerXrj5ko"),
        ("rm2", "UgG98YTZ7E8"),
        ("rm3", "Z2NYoKvgGkN"),
        ("of1", "6E66PX9dZY6"),
        ("of2", "9Du8P7srDKT"),
    ] {
        assert_eq!(scheme.account_id(name, DOMAIN), id, "{name}");
        assert!(scheme.is_valid(id), "{id}");
    }
    assert_eq!(base58::decode("UHuS8PoK2LX"), Some(0xa32a_3794_5481_af40));
    assert_eq!(base58::decode("QdH6CCms5EU"), Some(0x8d3f_5a48_3348_0d4d));
    assert!(scheme.is_valid("NRKxQdJEzAo"));
}

#[test]
fn stored_number_gives_its_id_only_under_its_seed() {
    let scheme = IdScheme::default();
    let negative = 0xa32a_3794_5481_af40_u64.cast_signed();
    assert_eq!(scheme.id_of_number(negative).as_deref(), Some("UHuS8PoK2LX"));
    let positive = i64::try_from(base58::decode("6E66PX9dZY6").unwrap()).unwrap();
    assert_eq!(scheme.id_of_number(positive).as_deref(), Some("6E66PX9dZY6"));
    assert_eq!(scheme.id_of_number(negative + 1), None);
    assert_eq!(IdScheme::with_mask_seed("j").id_of_number(negative), None);
}

#[test]
fn system_sender_is_not_a_valid_id() {
    for scheme in [IdScheme::default(), IdScheme::default().with_names_as_ids()] {
        assert!(!scheme.is_valid("|system"));
    }
}

#[test]
fn seed_and_mask_seed_of_the_first_family_agree() {
    for scheme in [IdScheme::with_seed(9_589_443), IdScheme::with_mask_seed("j")] {
        assert_eq!(scheme.account_id("tim1", DOMAIN), "UHuS8PoK2Mi");
        assert_eq!(scheme.account_id("tim2", DOMAIN), "QdH6CCms5FV");
        for id in [
            "5pThTQ6Ycp1",
            "AaAGFd4JaHf",
            "Q6uWRj6inkY",
            "AoCr4JXU9KM",
            "NGhMpCbk2wQ",
            "JXjh2vcocNk",
            "d4RCZD2bxiW",
        ] {
            assert!(scheme.is_valid(id), "{id}");
            assert!(!IdScheme::default().is_valid(id), "{id}");
        }
    }
}

#[test]
fn second_family_has_mask_seed_t() {
    let scheme = IdScheme::with_mask_seed("t");
    assert_eq!(scheme.account_id("tim1", DOMAIN), "UHuS8PoK2M9");
    for id in [
        "QdH6CCms5Ex",
        "KonwQpiwisv",
        "5UuHvyshZND",
        "ZsV5WMTqYAv",
        "h3NZByXYMA9",
    ] {
        assert!(scheme.is_valid(id), "{id}");
    }
}

#[test]
fn families_differ_from_the_default_by_one_check_byte() {
    let number = |id: &str| base58::decode(id).unwrap();
    for (first, default, second) in [
        ("QdH6CCms5FV", "QdH6CCms5EU", "QdH6CCms5Ex"),
        ("UHuS8PoK2Mi", "UHuS8PoK2LX", "UHuS8PoK2M9"),
    ] {
        assert_eq!(number(first) ^ number(default), 0xc5);
        assert_eq!(number(second) ^ number(default), 0x24);
    }
}

#[test]
fn names_are_valid_ids_unless_they_contain_a_separator() {
    let scheme = IdScheme::default().with_names_as_ids();
    assert_eq!(
        scheme.account_id("user-4711@example", DOMAIN),
        "user-4711@example"
    );
    let long = "a".repeat(65);
    for (id, valid) in [
        ("user-4711@example", true),
        ("哈", true),
        (&long[..64], true),
        ("", false),
        (&long[..], false),
        ("a|b", false),
        // Its middle byte is 131.
        ("メ\u{30c3}", false),
    ] {
        assert_eq!(scheme.is_valid(id), valid, "{id}");
    }
}

#[test]
fn an_empty_domain_is_left_out() {
    let scheme = IdScheme::default();
    assert_ne!(scheme.account_id("tim1", ""), scheme.account_id("tim1", DOMAIN));
    assert!(scheme.is_valid(&scheme.account_id("tim1", "")));
}

proptest! {
    #[test]
    fn derived_ids_are_valid_and_altered_ones_are_not(random in any::<[u8; 8]>(), flip in 0_u32..64) {
        let scheme = IdScheme::default();
        let id = scheme.room_id(random, DOMAIN);
        prop_assert!(scheme.is_valid(&id));
        let changed = base58::decode(&id).unwrap() ^ (1 << flip);
        prop_assert!(!scheme.is_valid(&base58::encode(changed)));
    }

    #[test]
    fn validating_arbitrary_text_never_panics(text in ".{0,80}") {
        let _ = IdScheme::default().is_valid(&text);
    }
}

#[test]
fn only_a_key_makes_ids_unrelated_between_clusters() {
    let number =
        |scheme: &IdScheme, name: &str| scheme.number_of(&scheme.account_id(name, DOMAIN)).unwrap() >> 8;
    let difference = |scheme: IdScheme| number(&scheme, "alice") ^ number(&scheme, "bob");
    let salted = |byte: u8| IdScheme::default().with_salt(&[byte; 16]);
    let keyed = |byte: u8| IdScheme::default().with_key([byte; 16]);
    assert_eq!(difference(salted(7)), difference(salted(8)));
    assert_ne!(difference(keyed(7)), difference(keyed(8)));
    assert_ne!(keyed(7).rule(), keyed(8).rule());
    assert_ne!(keyed(7).rule(), salted(7).rule());
    assert_ne!(keyed(7).account_id("ab", "c"), keyed(7).account_id("a", "bc"));
    // Stored IDs depend on this value, which Python's hashlib has computed.
    assert_eq!(number(&keyed(7), "bob"), 0x0059_63df_57cc_197e);
}

#[test]
fn addresses_are_reserved_only_in_a_network() {
    let address = format!("tim1{}q", "b".repeat(51));
    let room = format!("{address}abcd2345");
    let local = IdScheme::default().with_names_as_ids();
    assert!(local.is_valid(&address) && !local.is_address(&address) && !local.is_network_room(&room));
    let federated = local.clone().with_addresses();
    assert_eq!(federated.rule(), local.rule());
    assert!(federated.is_address(&address) && !federated.is_valid(&address));
    assert!(federated.is_network_room(&room) && !federated.is_valid(&room) && !federated.is_address(&room));
    // Padding bits, case and length: each key has one spelling.
    for name in [
        address.replace('q', "b"),
        address.to_uppercase(),
        address.replacen('b', "", 1),
    ] {
        assert!(
            federated.is_valid(&name) && !federated.is_address(&name),
            "{name}"
        );
    }
}
