use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::border::account::{AccountRecord, AccountState, LiveAccount};
use crate::fixture::account;
use crate::id::DataCenterNumber;

/// The name, the nickname and the area.
type Values = [Option<String>; 3];

fn encoded([name, nick_name, area]: Values) -> Vec<u8> {
    let bean = TimUserBean {
        name,
        nick_name,
        area,
        ..TimUserBean::default()
    };
    bean.encode_payload(Encoding::Thrift).to_vec()
}

/// One account in one data centre.
struct Site {
    number: u8,
    /// It runs a version before 0.4.0.
    is_old: bool,
    account: LiveAccount,
}

impl Site {
    fn new(number: u8, is_old: bool, values: Values) -> Self {
        let record = AccountRecord::new(account("alice"), 1, String::new(), encoded(values));
        Self {
            number,
            is_old,
            account: record.live().unwrap().clone(),
        }
    }

    fn values(&self) -> Values {
        let bean =
            TimUserBean::decode_payload(&self.account.profile.clone().into(), Encoding::Thrift).unwrap();
        [bean.name, bean.nick_name, bean.area]
    }

    fn write(&mut self, given: Values, now_ms: u64) -> Stamp {
        let data_center = DataCenterNumber(self.number);
        let LiveAccount { stamps, profile, .. } = &mut self.account;
        *profile = update(
            profile,
            &encoded(given),
            Some((stamps, Writer { data_center, now_ms })),
        )
        .unwrap();
        if self.is_old {
            self.account.profile = encoded(self.values());
        }
        self.account.stamps.profile
    }

    /// Merges an account that has crossed the link.
    fn receive(&mut self, sent: LiveAccount) {
        let record = AccountRecord {
            id: account("alice"),
            state: AccountState::Live(sent),
        };
        let record = AccountRecord::decode(&record.encode()).unwrap();
        let ours = &self.account;
        let theirs = record.live().unwrap();
        let order = |account: &LiveAccount| (account.stamps.profile, account.profile.clone());
        let later = std::cmp::max_by_key(ours, theirs, |account| order(account)).clone();
        let merged = ours.merge(theirs);
        assert_eq!(merged, theirs.merge(ours));
        assert!(
            merged == later || merged.stamps.profile > later.stamps.profile,
            "older versions adopt a new combination, and the sweep notices it"
        );
        self.account = if self.is_old { later } else { merged };
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Each step sets some fields in one data centre, whose clock is arbitrary, and then delivers any earlier
    /// record to it.
    #[test]
    fn every_field_keeps_its_latest_write_and_older_versions_converge(
        steps in prop::collection::vec(
            (0..3_usize, 1..20_u64, prop::array::uniform3(prop::option::of(0..3_u8)), any::<prop::sample::Index>()),
            0..12,
        ),
        n_old in prop_oneof![Just(0), 1..3_u8],
    ) {
        let imported = [Some("imported".to_owned()), None, None];
        let mut sites = [1, 2, 3].map(|number| Site::new(number, number <= n_old, imported.clone()));
        let mut latest = imported.map(|value| (Stamp::default(), value));
        let mut sent = vec![sites[0].account.clone()];
        for (at, now_ms, given, delivered) in steps {
            let given = given.map(|value| value.map(|value| value.to_string()));
            let stamp = sites[at].write(given.clone(), now_ms);
            for (latest, value) in latest.iter_mut().zip(given) {
                if value.is_some() && stamp > latest.0 {
                    *latest = (stamp, value);
                }
            }
            sent.push(sites[at].account.clone());
            sites[at].receive(delivered.get(&sent).clone());
            sent.push(sites[at].account.clone());
        }
        for (from, to) in [(0, 2), (1, 2), (2, 1), (2, 0)] {
            let account = sites[from].account.clone();
            sites[to].receive(account);
        }
        for site in &sites {
            prop_assert_eq!(&site.account, &sites[2].account);
        }
        if n_old == 0 {
            prop_assert_eq!(sites[0].values(), latest.map(|(_, value)| value));
            let end = sites[0].account.clone();
            for account in sent {
                prop_assert_eq!(end.merge(&account).profile, end.profile.clone());
            }
        }
    }
}

#[test]
fn stamps_are_no_part_of_what_is_shown() {
    let text = |text: &str| Some(text.to_owned());
    let mut site = Site::new(1, false, [text("Alice"), None, text("here")]);
    site.write([None, None, text("there")], 10);
    let before = site.account.profile.clone();
    let shown = encoded([text("Alice"), None, text("there")]);
    assert!(before != shown && without_stamps(&before) == shown);
    site.write([text("Alice"), None, None], 20);
    assert!(site.account.profile != before && !differ(&site.account.profile, &before));
    assert_eq!(update(&before, &[], None), Some(shown.clone()));
    assert_eq!(update(b"unreadable", &shown, None), Some(shown));
}

#[test]
fn later_profile_wins_whole_if_both_changes_exceed_the_limit() {
    let large = Some("x".repeat(MAX_BYTES / 2));
    let [mut east, mut west] = [1, 2].map(|number| Site::new(number, false, Values::default()));
    let nickname = [None, large.clone(), None];
    let area = [None, None, large];
    east.write(nickname, 10);
    west.write(area.clone(), 20);
    assert_eq!(update(&east.account.profile, &encoded(area.clone()), None), None);
    east.receive(west.account);
    assert_eq!(east.values(), area);
}
