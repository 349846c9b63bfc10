use proptest::prelude::*;

use super::*;

const ID: MailboxId = MailboxId([0; 32]);
const DAY: u32 = 20_000;
const WRITER: Key = [1; 32];

/// One data centre's copy, stored as the store does it.
#[derive(Debug, Clone)]
struct Site {
    context: Context,
    mailbox: Option<Mailbox>,
    rows: BTreeMap<Stamp, Bytes>,
}

impl Site {
    fn empty(origin: u8) -> Self {
        let limits = Limits {
            bytes: 1_000,
            entries: 200,
            entry_days: 10,
            idle_days: 20,
        };
        let context = Context {
            origin,
            today: DAY,
            started_seconds: 0,
            limits,
        };
        Self {
            context,
            mailbox: None,
            rows: BTreeMap::new(),
        }
    }

    fn created(origin: u8, last_day: Option<u32>) -> Self {
        let mut site = Self::empty(origin);
        let key = WRITER;
        site.apply(&Operation::Create { key, last_day }).unwrap();
        site
    }

    fn apply(&mut self, operation: &Operation) -> Result<(), Refusal> {
        let before = self.mailbox.clone();
        let mut effects = Effects::default();
        let result = apply(&mut self.mailbox, operation, &self.context, &mut effects);
        assert!(result.is_ok() || (self.mailbox == before && effects.appended.is_empty()));
        for Entry { stamp, data } in effects.appended {
            assert_eq!(self.rows.insert(stamp, data), None);
        }
        for span in effects.dropped {
            for (stamp, data) in self.rows.extract_if(.., |stamp, _| contains(span, *stamp)) {
                self.mailbox
                    .as_mut()
                    .unwrap()
                    .note_deleted(stamp, data.len() as u64);
            }
        }
        let counted = self.mailbox.as_ref().map_or((0, 0), |it| (it.entries, it.bytes));
        let bytes = self.rows.values().map(|data| data.len() as u64).sum();
        assert_eq!(counted, (self.rows.len() as u32, bytes));
        result
    }

    fn put(&mut self, key: Option<Key>, new_key: Option<Key>, data: &[u8]) -> Result<(), Refusal> {
        let data = Bytes::copy_from_slice(data);
        self.apply(&Operation::Put { key, new_key, data })
    }

    fn read(&self, position: &Position, limit: usize) -> Option<Page> {
        let mut page = Page::begin(self.mailbox.clone()?, position);
        let spans: Vec<Span> = page.unread().collect();
        let is_unread = |stamp: Stamp| spans.iter().any(|span| contains(*span, stamp));
        for (stamp, data) in self.rows.iter().filter(|row| is_unread(*row.0)).take(limit) {
            page.push(*stamp, Some(data.clone()));
        }
        Some(page)
    }

    fn ship_to(&self, peer: &mut Self, limit: usize) {
        let heads = peer.mailbox.as_ref().map(Mailbox::heads).unwrap_or_default();
        if let Some(page) = self.read(&heads, limit) {
            let shipment = Shipment::decode(&Shipment::of_page(ID, page).encode()).unwrap();
            peer.apply(&Operation::Merge(Box::new(shipment))).unwrap();
        }
    }
}

fn contains(span: Span, stamp: Stamp) -> bool {
    stamp.origin == span.origin && span.after < stamp.seq && stamp.seq <= span.through
}

#[test]
fn invitation_admits_one_guest_who_can_repeat_its_put() {
    let guest = Some([2; 32]);
    let rival = Some([3; 32]);
    let mut site = Site::created(0, Some(DAY + 1));
    assert_eq!(site.put(Some(WRITER), None, b"a"), Err(Refusal::Denied));
    assert_eq!(site.put(Some(WRITER), Some(WRITER), b"a"), Err(Refusal::Denied));
    assert_eq!(site.put(guest, guest, b"a"), Err(Refusal::Denied));
    let mut late = site.clone();
    late.context.today = DAY + 2;
    assert_eq!(
        late.put(Some(WRITER), guest, b"a"),
        Err(Refusal::InvitationExpired)
    );
    site.context.today = DAY + 1;
    assert_eq!(site.put(Some(WRITER), guest, b"a"), Ok(()));
    site.context.today = DAY + 2;
    assert_eq!(site.put(Some(WRITER), guest, b"a, encrypted again"), Ok(()));
    assert_eq!(site.put(Some(WRITER), rival, b"b"), Err(Refusal::InvitationUsed));
    assert_eq!(site.put(guest, rival, b"b"), Err(Refusal::Denied));
    assert_eq!(site.put(None, rival, b"b"), Err(Refusal::Denied));
    assert_eq!(
        (site.put(guest, None, b"c"), site.put(None, None, b"d")),
        (Ok(()), Ok(()))
    );
    assert_eq!(Vec::from_iter(site.rows.values()), ["a", "c", "d"]);
}

#[test]
fn mailbox_at_its_limit_recognises_a_retry_and_takes_more_after_a_trim() {
    let mut site = Site::created(0, None);
    assert_eq!(site.put(Some(WRITER), None, &[1; 1_000]), Ok(()));
    assert_eq!(site.put(Some(WRITER), None, b"a"), Err(Refusal::Full));
    assert_eq!(site.put(Some(WRITER), None, &[1; 1_000]), Ok(()));
    let beyond = Position::decode(&[0, 255, 255, 255, 255, 255, 255, 255]).unwrap();
    site.apply(&Operation::Trim(beyond)).unwrap();
    site.context.limits.entries = 1;
    assert_eq!(site.put(Some(WRITER), None, b"a"), Ok(()));
    assert_eq!(site.put(Some(WRITER), None, b"b"), Err(Refusal::Full));
    let page = site.read(&Position::default(), 9).unwrap();
    assert!(page.truncated && page.entries.len() == 1);
    assert!(!site.read(&page.end, 9).unwrap().truncated);
}

#[test]
fn entries_and_mailboxes_expire_and_a_tombstone_outlives_the_token() {
    let mut site = Site::created(0, None);
    let on = |site: &mut Site, day| {
        site.context.today = DAY + day;
        let is_needed = site.mailbox.as_ref().unwrap().needs_expiry(&site.context);
        site.apply(&Operation::Expire).unwrap();
        (
            is_needed,
            site.rows.len(),
            site.mailbox.as_ref().unwrap().is_deleted(),
        )
    };
    site.put(None, None, b"a").unwrap();
    assert_eq!(on(&mut site, 10), (false, 1, false));
    site.put(None, None, b"b").unwrap();
    site.apply(&Operation::Touch).unwrap();
    assert_eq!(on(&mut site, 11), (true, 1, false));
    assert_eq!(on(&mut site, 30), (true, 0, false));
    assert_eq!(on(&mut site, 31), (true, 0, true));
    let key = WRITER;
    let last_day = None;
    assert_eq!(
        site.apply(&Operation::Create { key, last_day }),
        Err(Refusal::Deleted)
    );
    assert_eq!(on(&mut site, 31 + 2 * PERIOD_DAYS), (false, 0, true));
    assert!(site.mailbox.unwrap().is_forgotten(DAY + 33 + 2 * PERIOD_DAYS));
}

#[test]
fn reader_gets_new_entries_after_a_restore() {
    let mut site = Site::created(0, None);
    let mut restored = site.clone();
    site.put(None, None, b"lost").unwrap();
    let position = site.read(&Position::default(), 9).unwrap().end;
    restored.context.started_seconds = u64::from(DAY) * DAY_SECONDS + 1;
    restored.put(None, None, b"new").unwrap();
    assert_eq!(restored.read(&position, 9).unwrap().entries.len(), 1);
}

#[test]
fn deletion_wins_in_both_directions() {
    let mut east = Site::created(1, None);
    let mut west = Site::created(2, None);
    west.put(None, None, b"a").unwrap();
    east.apply(&Operation::Delete).unwrap();
    west.ship_to(&mut east, 9);
    east.ship_to(&mut west, 9);
    for site in [&mut east, &mut west] {
        assert_eq!(
            (site.put(None, None, b"b"), site.rows.len()),
            (Err(Refusal::Deleted), 0)
        );
    }
}

#[test]
fn expired_tombstone_spares_a_new_mailbox_with_its_id() {
    let mut east = Site::empty(1);
    let mut west = Site::created(2, None);
    west.apply(&Operation::Delete).unwrap();
    east.context.today = DAY + TOMBSTONE_DAYS + 1;
    let key = WRITER;
    let last_day = None;
    east.apply(&Operation::Create { key, last_day }).unwrap();
    east.put(None, None, b"a").unwrap();
    west.ship_to(&mut east, 9);
    assert_eq!((east.put(None, None, b"b"), east.rows.len()), (Ok(()), 2));
}

#[test]
fn pages_are_bounded_by_entries_and_bytes() {
    assert_eq!(page_length([1; 100].into_iter()), PAGE_ENTRIES);
    assert_eq!(page_length([PAGE_BYTES / 2, PAGE_BYTES / 2, 1].into_iter()), 2);
}

proptest! {
    /// The reader changes data centre at will, and trims what it has read.
    #[test]
    fn roaming_reader_gets_every_entry_once_and_copies_converge(
        steps in prop::collection::vec((0..7_u8, 0..3_usize, 1..3_usize, 0..3_usize), 0..80),
    ) {
        let mut sites = [Site::created(1, None), Site::empty(2), Site::empty(3)];
        let mut position = Position::default();
        let mut sent = Vec::new();
        let mut received = Vec::new();
        let flush = (0..12).map(|turn| (2, turn % 3, 1 + turn / 3 % 2, 99)).chain([(5, 0, 0, 99)]);
        for (number, (kind, at, distance, limit)) in (0_u8..).zip(steps.into_iter().chain(flush)) {
            match kind {
                0 | 1 => sent.extend(sites[at].put(Some(WRITER), None, &[number]).map(|()| number)),
                2..=4 => sites[at].clone().ship_to(&mut sites[(at + distance) % 3], limit),
                5 => if let Some(page) = sites[at].read(&position, limit) {
                    prop_assert!(!page.truncated);
                    received.extend(page.entries.iter().map(|entry| entry.data[0]));
                    position = Position::decode(&page.end.encode()).unwrap();
                },
                _ => _ = sites[at].apply(&Operation::Trim(position.clone())),
            }
        }
        received.sort_unstable();
        prop_assert_eq!(received, sent);
        prop_assert!(sites.iter().all(|site| site.rows == sites[0].rows));
    }

    #[test]
    fn decoders_take_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..120)) {
        drop(Shipment::decode(&bytes));
        let words = &bytes[..bytes.len() % 25];
        if let Some(position) = Position::decode(words) {
            prop_assert_eq!(Position::decode(&position.encode()), Some(position));
        }
    }
}
