//! Private contacts between real `tim-client` devices on two clusters, and what the clusters keep of them.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests stop at the first failure"
)]

mod evidence;
mod outages;

use crate::support::federation::users::Owner;
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::raw::DOMAIN;
use crate::support::{WAIT_TIMEOUT, eventually};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use evidence::{Record, Subject, Tracing, WITHDRAWAL_LOG, account_key, link, tenant_key};
use std::path::PathBuf;
use std::time::Duration;
use tim_client::encryption::{DeviceStore, Encryption, RecoveryKey};
use tim_client::messenger::MessengerOptions;
use tim_client::network::{AddressLogin, Join, JoinMode};
use tim_client::private::{
    Contact, ContactState, Message, PrivateContacts, PrivateEvent, PrivateEvents, PrivateOptions,
};
use tim_client::{Client, Credentials, Options};
use tim_federation::Address;

const MARKER: &str = "xyzzy";
const MAILBOX_TABLES: [&str; 2] = ["tim_mailbox", "tim_mailbox_entry"];

/// An address, and the local account that owns it.
struct User {
    name: &'static str,
    owner: String,
    key: RecoveryKey,
    invitation: String,
    options: Options,
    directory: PathBuf,
}

struct Device {
    encryption: Encryption,
    contacts: PrivateContacts,
    events: PrivateEvents,
}

impl User {
    async fn join(net: &Federation, site: usize, name: &'static str) -> Self {
        let Owner { id, client, .. } = Owner::register(net, site, name).await;
        client.close().await;
        let credentials = Credentials::password(name, "secret", DOMAIN);
        let options = Options::new(net[site].client_url(0).parse().unwrap(), credentials);
        let (owner, _events) = Box::pin(Client::connect(options.clone())).await.unwrap();
        let key = RecoveryKey::generate();
        let first = Join {
            mode: JoinMode::New,
            ..Join::default()
        };
        let invitation = owner.join_network(&key, first).await.unwrap().invitation.unwrap();
        owner.close().await;
        Self {
            name,
            owner: id,
            key,
            invitation,
            options,
            directory: net[site].directory.path().to_owned(),
        }
    }

    /// Adds a device, or starts one again from its file.
    async fn device(&self, name: &str) -> Device {
        let mut store = DeviceStore::open(&self.directory.join(name)).unwrap();
        eventually("the last run has closed the file", async || {
            if store.is_shared() {
                store = DeviceStore::open(&self.directory.join(name)).unwrap();
            }
            !store.is_shared()
        })
        .await;
        let login = MessengerOptions::default().address(AddressLogin::new(self.key.address()));
        let connecting = Encryption::connect(self.options.clone(), login, store);
        let (encryption, mut ordinary) = Box::pin(connecting).await.unwrap();
        tokio::spawn(async move { while ordinary.next().await.is_some() {} });
        Box::pin(encryption.device().await.set_up_address(&self.key, name))
            .await
            .unwrap();
        let starting = encryption.private_contacts(PrivateOptions::default());
        let (contacts, events) = Box::pin(starting).await.unwrap();
        Device {
            encryption,
            contacts,
            events,
        }
    }

    fn subject(&self) -> Subject {
        let address = self.key.address();
        let master = address.parse::<Address>().unwrap().0;
        let local = Subject::default().with_text(self.name).with_account(&self.owner);
        local.with_account(&address).with_bytes(&master)
    }
}

impl Device {
    /// Waits for the event of a message, so it must arrive without a call from the application.
    async fn message_where(&mut self, fits: impl Fn(&Message) -> bool) -> Message {
        let find = async {
            loop {
                match self.events.next().await.unwrap() {
                    PrivateEvent::Message { message, .. } if fits(&message) => return message,
                    _ => {}
                }
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, find).await.unwrap()
    }

    async fn receive(&mut self, text: &str) -> Message {
        let text = format!("{MARKER} {text}");
        self.message_where(|message| message.text == text && !message.pending)
            .await
    }

    async fn contact(&self) -> Contact {
        self.contacts.list().await.pop().unwrap()
    }

    async fn send(&self, text: &str) -> Message {
        let contact = self.contact().await.id;
        let text = format!("{MARKER} {text}");
        self.contacts.send(&contact, &text, None).await.unwrap()
    }

    async fn history(&self) -> Vec<String> {
        let history = self.contacts.history(&self.contact().await.id, None, 100).await;
        let text = |message: Message| message.text.trim_start_matches(MARKER).trim().to_owned();
        history.unwrap().into_iter().map(text).collect()
    }
}

/// Returns Alice's laptop and phone, and Bob's device. Adds to `records` before a restart replaces a node's
/// log.
async fn chat(net: &mut Federation, alice: &User, bob: &User, records: &mut Vec<Record>) -> [Device; 3] {
    let mut laptop = Box::pin(alice.device("laptop")).await;
    let mut bobs = Box::pin(bob.device("only")).await;
    let invitation = laptop.contacts.invite(bob.name).await.unwrap();
    bobs.contacts.accept(&invitation.text, alice.name).await.unwrap();
    bobs.send("hello").await;
    assert!(!laptop.receive("hello").await.own);
    let typo = laptop.send("typo").await;
    let mistake = laptop.send("mistake").await;
    bobs.receive("mistake").await;
    assert_eq!(laptop.contact().await.account, Some(bob.key.address()));

    // While Bob is offline, a second device edits and revokes the messages of the first.
    drop(bobs);
    let mut phone = Box::pin(alice.device("phone")).await;
    assert!(phone.receive("mistake").await.own);
    let contact = &invitation.contact;
    let corrected = format!("{MARKER} corrected");
    phone.contacts.edit(contact, &typo.id, &corrected).await.unwrap();
    phone.contacts.revoke(contact, &mistake.id).await.unwrap();
    phone.send("from the phone").await;
    let mut bobs = Box::pin(bob.device("only")).await;
    for device in [&mut bobs, &mut laptop] {
        device.receive("from the phone").await;
        assert_eq!(
            device.history().await,
            ["hello", "corrected", "", "from the phone"]
        );
    }

    // The sender retries, and both of the reader's devices subscribe again.
    net.kill(ALPHA);
    records.extend(stored(net, &[ALPHA]));
    assert!(bobs.send("during the outage").await.pending);
    net.run(ALPHA).await;
    for device in [&mut bobs, &mut laptop, &mut phone] {
        device.receive("during the outage").await;
    }
    bobs.send("afterwards").await;
    for device in [&mut laptop, &mut phone] {
        device.receive("afterwards").await;
    }
    [laptop, phone, bobs]
}

async fn block([laptop, phone, bobs]: &[Device; 3]) {
    eventually("the phone has logged in again", async || {
        phone.encryption.client().is_connected()
    })
    .await;
    phone.contacts.block(&phone.contact().await.id).await.unwrap();
    eventually("the laptop drops the contact", async || {
        laptop.contacts.list().await.is_empty()
    })
    .await;
    assert!(bobs.send("blocked").await.pending);
    assert_eq!(bobs.contact().await.state, ContactState::Unreachable);
}

fn stored(net: &Federation, sites: &[usize]) -> Vec<Record> {
    let mut records: Vec<Record> = sites
        .iter()
        .flat_map(|site| evidence::records(&net[*site]))
        .collect();
    let tenant = tenant_key(DOMAIN);
    for record in &mut records {
        record.blank(&tenant);
        [ALPHA, BETA]
            .into_iter()
            .for_each(|site| record.blank(&net.id(site).0));
    }
    records
}

#[tim_macros::scenario]
async fn nothing_that_clusters_keep_links_private_contacts() {
    let tracing = Tracing::start();
    let mut net = Federation::prepare(&[1, 1]);
    net[ALPHA].extra = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n".to_owned();
    net[BETA].extra = net[ALPHA].extra.clone();
    net.run_all().await;
    let alice = Box::pin(User::join(&net, ALPHA, "canary-alice")).await;
    // Accounts that were created at the same instant would share their timestamps.
    net[ALPHA].advance(Duration::from_secs(1)).await;
    let bob = Box::pin(User::join(&net, BETA, "canary-bob")).await;
    let mut records = Vec::new();
    let devices = Box::pin(chat(&mut net, &alice, &bob, &mut records)).await;
    let mut mailboxes = Subject::default();
    for device in [&devices[0], &devices[2]] {
        let [id] = &device.contact().await.mailboxes[..] else {
            panic!("each side reads one mailbox");
        };
        mailboxes = mailboxes.with_bytes(&BASE64_STANDARD.decode(id).unwrap());
    }
    records.extend(stored(&net, &[ALPHA, BETA]));
    Box::pin(block(&devices)).await;
    let is_deletion = |record: &Record| record.source == WITHDRAWAL_LOG && record.mentions(&mailboxes);
    let is_logged = async || stored(&net, &[ALPHA, BETA]).iter().any(is_deletion);
    eventually("the withdrawal log has the deleted mailbox", is_logged).await;
    records.extend(stored(&net, &[ALPHA, BETA]));
    records.extend(tracing.finish());

    let users = [&alice, &bob];
    let [one, other] = [alice.subject(), bob.subject()];
    let is_mailbox =
        |record: &Record| MAILBOX_TABLES.contains(&record.source.as_str()) || record.mentions(&mailboxes);
    for (user, contact) in [(&one, &other), (&other, &one)] {
        assert_eq!(link(&records, user, |record| record.mentions(contact)), None);
        assert_eq!(link(&records, user, is_mailbox), None);
    }
    assert!(!records.iter().any(|record| record.contains(MARKER.as_bytes())));

    // The search has seen the accounts, the mailboxes and their requests.
    let has = |source: &str, needle: &[u8]| {
        records
            .iter()
            .any(|record| record.source == source && record.contains(needle))
    };
    for user in users {
        assert!(has("tim_account_keys", &account_key(&user.key.address())));
        assert!(has("tim_account_keys", user.key.address().as_bytes()));
    }
    for table in MAILBOX_TABLES {
        assert!(records.iter().any(|record| record.source == table), "{table}");
    }
    assert!(has("log", b"DEBUG") && has("trace", b"createMailbox"));
    let mut planted = records.clone();
    let id = &devices[2].contact().await.mailboxes[0];
    planted.push(Record::text("log", &format!("{} fetches {id}", bob.owner)));
    assert_eq!(link(&planted, &other, is_mailbox).unwrap(), ["log"]);

    // Control: it finds an ordinary friendship between the same two, on each cluster.
    for (device, friend) in [(&devices[0], &bob), (&devices[2], &alice)] {
        let client = device.encryption.client();
        client.find_address(&friend.invitation).await.unwrap().unwrap();
        client.add_friend(&friend.key.address(), "").await.unwrap();
    }
    for (site, user, friend) in [(ALPHA, &one, &other), (BETA, &other, &one)] {
        let is_found =
            async || link(&stored(&net, &[site]), user, |record| record.mentions(friend)).is_some();
        eventually("the friendship is found", is_found).await;
    }
}
