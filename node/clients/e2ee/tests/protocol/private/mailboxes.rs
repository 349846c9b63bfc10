//! An in-memory cluster for the mailbox operations of command 98.

use std::collections::{BTreeMap, BTreeSet};

use rand_voprf::{CryptoRng, RngCore};
use serde_json::{Value, json};
use sha2_e2ee::{Digest as _, Sha256};
use vodozemac::{Ed25519PublicKey, Ed25519Signature};
use voprf::{BlindedElement, Group as _, Ristretto255, VoprfServer};

use crate::server::{decode, encode, items, refusal, text};

pub(crate) const DAY_MS: u64 = 86_400_000;
const PAGE_ENTRIES: usize = 4;

/// SplitMix64. It also serves the token proofs, which protect nothing here.
#[derive(Clone)]
pub(crate) struct Random(pub u64);

impl Random {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next_u64() % bound as u64).unwrap()
    }
}

impl CryptoRng for Random {}

impl RngCore for Random {
    fn next_u32(&mut self) -> u32 {
        self.next_u64() as u32
    }

    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        bytes.fill_with(|| self.next_u64() as u8);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), rand_voprf::Error> {
        self.fill_bytes(bytes);
        Ok(())
    }
}

#[derive(Clone, Default)]
pub(crate) struct Mailbox {
    writers: Vec<Value>,
    /// The write key and the deadline of an invitation.
    invitation: Option<(Value, u64)>,
    /// Every entry so far, including the trimmed ones. One that a rewind has lost is null, because its
    /// position is not used again.
    pub entries: Vec<Value>,
    pub trimmed: usize,
    pub deleted: bool,
    subscribers: BTreeSet<usize>,
}

#[derive(Clone)]
pub(crate) struct Cluster {
    pub mailboxes: BTreeMap<String, Mailbox>,
    /// The events that each connection has yet to read.
    pub events: BTreeMap<usize, Vec<Value>>,
    pub entries_max: usize,
    pub is_down: bool,
    pub latency_ms: u64,
    /// Whether an invitation admits every guest, as in data centres that are cut off.
    pub is_split: bool,
    /// Adds old, later and foreign entries to each page.
    pub liar: Option<Random>,
    /// Issues tokens with another key than the public one.
    pub tags_tokens: bool,
    pub period: u8,
    pub tokens_left: usize,
    restarts: usize,
    /// The number of positions that each mailbox had used before the last rewind.
    used: BTreeMap<String, usize>,
}

fn refused(code: &str) -> Value {
    refusal(4100, &format!("{code} refused"))
}

fn position(count: usize) -> Value {
    encode(count.to_string().as_bytes())
}

fn count(position: &Value) -> usize {
    position.as_str().map_or(0, |_| {
        String::from_utf8(decode(position)).unwrap().parse().unwrap()
    })
}

fn public_key(issuer: &VoprfServer<Ristretto255>) -> Value {
    encode(&Ristretto255::serialize_elem(issuer.get_public_key()))
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self {
            mailboxes: BTreeMap::new(),
            events: BTreeMap::new(),
            entries_max: 8_192,
            is_down: false,
            latency_ms: 0,
            is_split: false,
            liar: None,
            tags_tokens: false,
            period: 1,
            tokens_left: usize::MAX,
            restarts: 0,
            used: BTreeMap::new(),
        }
    }

    /// Closes every connection.
    pub(crate) fn restart(&mut self) {
        self.restarts += 1;
        self.events.clear();
        self.mailboxes
            .values_mut()
            .for_each(|mailbox| mailbox.subscribers.clear());
    }

    /// Goes back to the mailboxes of `snapshot`, and closes every connection.
    pub(crate) fn rewind(&mut self, snapshot: &Self) {
        let lost = std::mem::replace(&mut self.mailboxes, snapshot.mailboxes.clone());
        self.used.extend(
            lost.into_iter()
                .map(|(name, mailbox)| (name, mailbox.entries.len())),
        );
        for (name, mailbox) in &mut self.mailboxes {
            mailbox.entries.resize(self.used[name], Value::Null);
        }
        self.restart();
    }

    fn issuer(&self, is_tagged: bool) -> VoprfServer<Ristretto255> {
        let mut key = [0; 32];
        key[..2].copy_from_slice(&[self.period, is_tagged.into()]);
        VoprfServer::new_with_key(&key).unwrap()
    }

    fn nonce(&self, connection: usize) -> Vec<u8> {
        format!("{connection:16}{:16}", self.restarts).into_bytes()
    }

    /// Only a repeated `mailboxInfo` has the token key, as if the connection were older than the period.
    pub(crate) fn info(&self, connection: usize) -> Value {
        json!({"mailboxInfo": {
            "nonce": encode(&self.nonce(connection)), "period": 0, "tokenKey": encode(&[0; 32]),
            "bytesMax": 16 << 20, "entriesMax": self.entries_max,
        }})
    }

    pub(crate) fn issue(&mut self, blinded: &Value) -> Value {
        let Some(left) = self.tokens_left.checked_sub(items(blinded).len()) else {
            return refused("TIM-P141");
        };
        self.tokens_left = left;
        let parse = |element| BlindedElement::<Ristretto255>::deserialize(&decode(element)).unwrap();
        let blinded: Vec<_> = items(blinded).iter().map(parse).collect();
        let issuer = self.issuer(self.tags_tokens);
        let prepared: Vec<_> = issuer.batch_blind_evaluate_prepare(blinded.iter()).collect();
        let result =
            issuer.batch_blind_evaluate_finish::<_, _, Vec<_>>(&mut Random(0), blinded.iter(), &prepared);
        let result = result.unwrap();
        let proof = encode(&result.proof.serialize());
        let evaluated: Vec<_> = result
            .messages
            .map(|element| encode(&element.serialize()))
            .collect();
        json!({"mailboxTokens": {"period": self.period, "key": public_key(&issuer), "evaluated": evaluated, "proof": proof}})
    }

    pub(crate) fn answer(&mut self, connection: usize, request: &Value, now_ms: u64) -> Value {
        let op = text(&request["op"]);
        let request = &request["mailbox"];
        if op == "mailboxInfo" {
            let mut response = self.info(connection);
            response["mailboxInfo"]["period"] = self.period.into();
            response["mailboxInfo"]["tokenKey"] = public_key(&self.issuer(false));
            return response;
        }
        let id = decode(&request["id"]);
        let key = decode(&request["key"]);
        let proof = [b"tim mailbox proof v1\0".as_slice(), &self.nonce(connection), &id].concat();
        let signature = Ed25519Signature::from_slice(&decode(&request["signature"])).unwrap();
        let verifier = Ed25519PublicKey::from_slice(key.as_slice().try_into().unwrap());
        verifier.unwrap().verify(&proof, &signature).unwrap();
        let hash: [u8; 32] = Sha256::digest([b"tim mailbox id v1\0".as_slice(), &key].concat()).into();
        assert_eq!(op != "put", hash.as_slice() == id, "{op} has the wrong key");

        let name = text(&request["id"]);
        match (op, self.mailboxes.get_mut(name)) {
            (_, Some(mailbox)) if mailbox.deleted => refused("TIM-P136"),
            ("createMailbox", Some(_)) => panic!("a secret was used twice"),
            ("createMailbox", None) => self.create(request, now_ms),
            (_, None) => refused("TIM-P135"),
            ("put", _) => self.put(request, now_ms),
            ("fetch", _) => self.fetch(connection, request),
            ("trim", Some(mailbox)) => {
                mailbox.trimmed = mailbox.trimmed.max(count(&request["position"]));
                json!({})
            }
            ("deleteMailbox", _) => {
                self.delete(name);
                json!({})
            }
            _ => panic!("unknown op {op}"),
        }
    }

    fn create(&mut self, request: &Value, now_ms: u64) -> Value {
        let token = self.issuer(false).evaluate(&decode(&request["id"])).unwrap();
        if request["token"] != encode(&token) || request["period"] != self.period {
            return refused("TIM-P140");
        }
        let mut mailbox = Mailbox::default();
        let key = request["writeKey"].clone();
        match request["invitationSeconds"].as_u64() {
            Some(seconds) => {
                mailbox.invitation = Some((key, (now_ms + 1000 * seconds).next_multiple_of(DAY_MS)))
            }
            None => mailbox.writers.push(key),
        }
        let name = text(&request["id"]);
        mailbox.entries = vec![Value::Null; self.used.get(name).copied().unwrap_or_default()];
        self.mailboxes.insert(name.to_owned(), mailbox);
        json!({})
    }

    fn put(&mut self, request: &Value, now_ms: u64) -> Value {
        assert!([1 << 10, 4 << 10, 16 << 10].contains(&decode(&request["data"]).len()));
        let name = text(&request["id"]);
        let mailbox = self.mailboxes.get_mut(name).unwrap();
        match (&mailbox.invitation, request.get("writeKey")) {
            (Some((key, deadline_ms)), Some(writer)) if *key == request["key"] => {
                if mailbox.writers.contains(writer) {
                    return json!({});
                } else if !mailbox.writers.is_empty() && !self.is_split {
                    return refused("TIM-P138");
                } else if now_ms > *deadline_ms {
                    return refused("TIM-P139");
                }
                mailbox.writers.push(writer.clone());
            }
            _ if mailbox.writers.contains(&request["key"]) => {}
            _ => {
                assert!(!self.used.is_empty(), "not a write key");
                return refused("TIM-P134");
            }
        }
        if mailbox.entries.len() - mailbox.trimmed >= self.entries_max {
            return refused("TIM-P137");
        }
        mailbox.entries.push(request["data"].clone());
        let entry = json!({"position": position(mailbox.entries.len()), "data": request["data"]});
        self.notify(name, &[entry]);
        json!({})
    }

    fn fetch(&mut self, connection: usize, request: &Value) -> Value {
        let name = text(&request["id"]);
        let after = count(&request["position"]);
        let mut entries = Vec::new();
        if let Some(random) = &mut self.liar {
            let all = self.mailboxes.values().flat_map(|mailbox| &mailbox.entries);
            let pool = self.mailboxes[name].entries.iter().chain(all.take(3));
            let pool: Vec<_> = pool.filter(|entry| !entry.is_null()).collect();
            for _ in 0..pool.len().min(3) {
                entries.push(json!({"position": position(after), "data": pool[random.below(pool.len())]}));
            }
        }
        let mailbox = self.mailboxes.get_mut(name).unwrap();
        let start = after.max(mailbox.trimmed);
        let mut stored = (start..mailbox.entries.len()).filter(|index| !mailbox.entries[*index].is_null());
        entries.extend(
            (stored.by_ref().take(PAGE_ENTRIES))
                .map(|index| json!({"position": position(index + 1), "data": mailbox.entries[index]})),
        );
        let more = stored.next().is_some();
        let truncated = after < mailbox.trimmed;
        if request["subscribe"] == true {
            mailbox.subscribers.insert(connection);
        }
        json!({"mailbox": {"id": name, "entries": entries, "more": more, "truncated": truncated}})
    }

    pub(crate) fn delete(&mut self, name: &str) {
        self.mailboxes.get_mut(name).unwrap().deleted = true;
        self.notify(name, &[]);
    }

    fn notify(&mut self, name: &str, entries: &[Value]) {
        let mailbox = &self.mailboxes[name];
        let page = json!({"id": name, "entries": entries, "more": false, "truncated": false, "deleted": mailbox.deleted});
        for connection in &mailbox.subscribers {
            self.events.entry(*connection).or_default().push(page.clone());
        }
    }
}
