use tim_core::conversation::EntryKind;
use tim_core::id::{ContentHash, DeviceClass, MessageKey, Mid};
use tim_federation::{ClusterId, Conversation, Ed25519, Ed25519Key, Network, Record as _, Signer as _};

use super::*;

const BOB: Address = Address([2; 32]);

fn alice() -> Signed<HostRecord> {
    let master = Ed25519Key::from_seed(&[1; 32]);
    let verifier = &Ed25519;
    let network = Network {
        name: "example",
        verifier,
    };
    let record = HostRecord {
        address: Address(master.public_key()),
        version: 1,
        hosts: vec![ClusterId([3; 32])],
    };
    Signed::verify(network, &record.sign(network, &master)).unwrap()
}

fn encrypted() -> TimMessage {
    TimMessage {
        data_string: Some(ENCRYPTED_PLACEHOLDER.to_owned()),
        data_binary: Some("ciphertext".into()),
        extend: Some([(KEY_EPOCH.to_owned(), "1".to_owned())].into()),
        ..TimMessage::direct(BOB.to_string(), NORMAL)
    }
}

/// Returns the body that alice's session submits, after [`originate`].
fn originated(operation: Operation, message: TimMessage) -> Result<Bytes, Refusal> {
    let alice = alice();
    let from = Tid {
        resource: Some("local name".to_owned()),
        ..Tid::of(alice.address.to_string())
    };
    let mut submission = Submission {
        key: MessageKey([1; 16]),
        conversation: Conversation::Direct(alice.address, BOB).id(),
        sender: alice.address.account(),
        peer: BOB.account(),
        sender_class: DeviceClass(1),
        operation,
        client_id: None,
        content_hash: ContentHash::default(),
        attempt: 1,
        vouched: false,
        key_epoch: Some(1),
        body: Envelope::seal(message, &from, Some(Tid::of(BOB.to_string())), None).0,
        replicated: None,
        federated: None,
        claim: None,
    };
    originate(&mut submission, &alice, None).map(|()| submission.body)
}

#[test]
fn envelope_names_only_the_signed_sender_and_conversation() {
    let body = originated(Operation::Message, encrypted()).unwrap();
    let header = Header {
        origin: ClusterId([3; 32]),
        sender: alice().address,
        scope: Scope::Direct(BOB),
        mid: Mid::MAX,
        deps: Vec::new(),
        operation: Operation::Message,
        kind: EntryKind::Message,
        target: None,
        writes: Vec::new(),
        sender_class: DeviceClass(1),
        client_id: None,
        body_hash: Header::hash_body(&body),
        record: None,
    };
    assert!(is_ciphertext(&header, &body));
    let message = Envelope::open(&body).unwrap().message().unwrap();
    assert_eq!(message.from_tid, Some(Tid::of(header.sender.to_string())));
    let changes: [fn(&mut Header); 3] = [
        |header| header.sender = BOB,
        |header| header.scope = Scope::Direct(Address([4; 32])),
        |header| header.operation = Operation::Edit(Mid::MAX),
    ];
    for change in changes {
        let mut other = header.clone();
        change(&mut other);
        assert!(!is_ciphertext(&other, &body), "{other:?}");
    }
}

#[test]
fn only_a_message_carries_a_file_name() {
    for (operation, od_type) in [
        (Operation::Message, NORMAL),
        (Operation::Application, APPLICATION_FIRST),
        (Operation::Edit(Mid::MAX), EDIT),
        (Operation::React(Mid::MAX), REACTION),
    ] {
        let mut message = TimMessage {
            od_type,
            ..encrypted()
        };
        assert!(originated(operation, message.clone()).is_ok(), "{operation:?}");
        let extend = message.extend.get_or_insert_default();
        extend.insert(ATTACHMENT_NAME.to_owned(), "text".to_owned());
        assert_eq!(originated(operation, message).is_ok(), od_type == NORMAL);
    }
}

#[test]
fn readable_content_is_refused_and_a_notice_loses_its_text() {
    let changes: [fn(&mut TimMessage); 6] = [
        |message| message.data_string = Some("text".to_owned()),
        |message| message.data_binary = None,
        |message| message.extend = None,
        |message| {
            message
                .extend
                .get_or_insert_default()
                .extend([("note".into(), "text".into())])
        },
        |message| message.extra = Some([("note".to_owned(), "text".into())].into()),
        |message| message.bn_type = Some(5),
    ];
    for change in changes {
        let mut message = encrypted();
        change(&mut message);
        assert_eq!(
            originated(Operation::Message, message),
            Err(Refusal::EncryptionRequired)
        );
    }
    let request = TimMessage {
        data_string: Some("text".to_owned()),
        ..TimMessage::direct(BOB.to_string(), BUSINESS)
    };
    let body = originated(Operation::AddFriend, request).unwrap();
    let notice = Envelope::open(&body).unwrap().message().unwrap();
    assert_eq!((notice.od_type, notice.data_string), (BUSINESS, None));
}
