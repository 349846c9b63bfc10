//! The load that private contacts put on a server, without their encryption.
//!
//! As in a real client, a message is a fetch of the sender's mailbox, a put to the contact's and a put to the
//! sender's. Both mailboxes are subscribed, and their readers fetch and trim at intervals. Unlike a real
//! client, it pipelines those requests.

use super::Bench;
use super::direct::{self, Shared};
use super::measured::Live;
use super::report::Figures;
use super::sending::{Outlet, Period, Sender};
use super::server_load::ServerLoad;
use crate::failure::{Failure, Outcome};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use std::fmt::Display;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use tim_catalogue::command_line;
use tim_client::private::MailboxConnection;
use tim_client::wire::TimMessage;
use tim_client::wire::extension::mailbox::{ID_LABEL, TimMailbox, TimMailboxRequest, proof_message};
use tim_client::wire::extension::{TimRequest, op};
use tim_client::{Client, RequestError, SendError, Sent, Server};
use tokio::sync::mpsc;
use voprf::{EvaluationElement, Group as _, Proof, Ristretto255, VoprfClient};

/// The size of the smallest entry that a client writes.
const ENTRY_BYTES_MIN: usize = 1024;
/// Each pair takes two of an account's daily tokens, which are 16 by default.
const PAIRS_PER_ACCOUNT: usize = 8;
const SETUPS_AT_ONCE: usize = 16;
/// A reader fetches the pushed entries again, and so advances its position, after this many.
const FETCH_ENTRIES: usize = 64;
/// A reader trims its mailbox after this many bytes, which keeps it below the default limits.
const TRIM_BYTES: usize = 1 << 20;

pub(super) fn failed(error: impl Display) -> Failure {
    Failure::new(&command_line::PRIVATE_CONTACT_FAILED, error.to_string())
}

/// Registers new accounts in each run, because the tokens of earlier ones may be used up.
pub(super) async fn run(bench: &Bench<'_>, server: &ServerLoad) -> Outcome<Figures> {
    let n_pairs = bench.arguments.pairs as usize;
    let first = bench.accounts.n_known();
    let numbers = first..first + n_pairs.div_ceil(PAIRS_PER_ACCOUNT);
    let registered = || Live::raise(&bench.live.accounts);
    let servers = |number| bench.server(number);
    bench.accounts.ids(numbers.clone(), &servers, registered).await?;
    let mut accounts = Vec::new();
    for number in numbers {
        accounts.push(bench.log_in(number).await?.client);
    }
    let setups = stream::iter(0..2 * n_pairs).map(|number| {
        let account = &accounts[number / 2 / PAIRS_PER_ACCOUNT];
        User::set_up(account, bench.server(number))
    });
    let users: Vec<User> = setups.buffered(SETUPS_AT_ONCE).try_collect().await?;

    let period = Period::of(bench);
    let before = server.look();
    let mut sending = Vec::new();
    let mut lanes = Vec::new();
    for (number, [writer, reader]) in users.as_chunks().0.iter().enumerate() {
        let lane = Arc::new(Shared::new(&bench.live, period.start));
        reader.progress.lane.get_or_init(|| Arc::clone(&lane));
        let stored = Arc::clone(&lane);
        let sender = Sender {
            client: Writer {
                connection: writer.connection.clone(),
                reader: writer.reader.clone(),
                progress: Arc::clone(&writer.progress),
                proofs: [reader, writer].map(|user| prove(&user.write_key, &user.id, &writer.connection)),
            },
            message: TimMessage::default(),
            pace: bench.pace(number, n_pairs, period.start),
            period,
            live: Arc::clone(&bench.live),
            payload_bytes: bench.payload_bytes().max(ENTRY_BYTES_MIN),
            answer_max: bench.arguments.answer_timeout,
            stored: move |sequence, mid, _: Instant| stored.lane.lock().stored(sequence, mid),
        };
        sending.push(tokio::spawn(sender.run()));
        lanes.push(lane);
    }
    let (figures, echoes) = direct::collect(bench, (server, &before), period, (sending, lanes)).await?;
    for user in users {
        // It expires if this fails.
        user.connection
            .call(request(op::DELETE_MAILBOX, user.reader))
            .await
            .ok();
    }
    Ok(Figures {
        echo: echoes.before.percentiles(),
        ..figures
    })
}

/// A connection, and the mailbox that it reads.
struct User {
    connection: MailboxConnection,
    id: Vec<u8>,
    /// The proof of the read key.
    reader: TimMailboxRequest,
    write_key: Ed25519KeyPair,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    /// Counts the deliveries, if the reader is the receiver of a pair.
    lane: OnceLock<Arc<Shared>>,
    /// The position before the last pushed entry.
    position: Mutex<Option<Vec<u8>>>,
}

impl User {
    async fn set_up(account: &Client, server: Server) -> Outcome<Self> {
        let read_key = Ed25519KeyPair::generate().map_err(failed)?;
        let write_key = Ed25519KeyPair::generate().map_err(failed)?;
        let id = digest(&SHA256, &[ID_LABEL, read_key.public_key().as_ref()].concat());
        let id = id.as_ref().to_vec();
        let (token, period) = token(account, &id).await?;

        let progress = Arc::<Progress>::default();
        let (checkpoint, checkpoints) = mpsc::channel(1);
        let pushed = Arc::clone(&progress);
        let mut entries = 0;
        let mut bytes = 0;
        let mut last = None;
        let on_page = move |page: TimMailbox| {
            for entry in page.entries {
                if let Some(lane) = pushed.lane.get() {
                    lane.delivered(std::str::from_utf8(&entry.data).ok(), None);
                }
                entries += 1;
                bytes += entry.data.len();
                let position = entry.position.to_vec();
                if entries >= FETCH_ENTRIES && checkpoint.try_send((position.clone(), bytes)).is_ok() {
                    entries = 0;
                    bytes = 0;
                }
                *pushed.position.lock() = last.replace(position);
            }
        };
        let address = server.addresses.first().ok_or_else(|| failed("no server URL"))?;
        let connection = MailboxConnection::open(&server, address, on_page)
            .await
            .map_err(failed)?;
        let reader = prove(&read_key, &id, &connection);
        let create = TimMailboxRequest {
            token: Some(token.into()),
            period: Some(period),
            write_key: Some(write_key.public_key().as_ref().to_vec().into()),
            ..reader.clone()
        };
        let subscribe = TimMailboxRequest {
            subscribe: Some(true),
            ..reader.clone()
        };
        for (op, fields) in [(op::CREATE_MAILBOX, create), (op::FETCH, subscribe)] {
            connection.call(request(op, fields)).await.map_err(failed)?;
        }
        let upkeep = keep_up(
            connection.clone(),
            reader.clone(),
            Arc::clone(&progress),
            checkpoints,
        );
        tokio::spawn(upkeep);
        Ok(Self {
            connection,
            id,
            reader,
            write_key,
            progress,
        })
    }
}

/// Fetches and trims at each checkpoint, which is a position and the bytes since the last one. A failed trim
/// shows as refused messages once the mailbox is full.
async fn keep_up(
    connection: MailboxConnection,
    mut reader: TimMailboxRequest,
    progress: Arc<Progress>,
    mut checkpoints: mpsc::Receiver<(Vec<u8>, usize)>,
) {
    let mut untrimmed = 0;
    while let Some((position, bytes)) = checkpoints.recv().await {
        // A sender fetches with each message instead.
        if progress.lane.get().is_some() {
            connection.call(request(op::FETCH, reader.clone())).await.ok();
        }
        reader.position = Some(position.into());
        untrimmed += bytes;
        if untrimmed >= TRIM_BYTES && connection.call(request(op::TRIM, reader.clone())).await.is_ok() {
            untrimmed = 0;
        }
    }
}

/// Returns the token for a mailbox, and its period.
async fn token(account: &Client, id: &[u8]) -> Outcome<(Vec<u8>, i32)> {
    let invalid = |error: voprf::Error| failed(format!("invalid mailbox token: {error:?}"));
    let blinded = VoprfClient::<Ristretto255>::blind(id, &mut rand_voprf::OsRng).map_err(invalid)?;
    let fields = TimMailboxRequest {
        blinded: Some(vec![blinded.message.serialize().to_vec().into()]),
        ..TimMailboxRequest::default()
    };
    let response = account.call(request(op::MAILBOX_TOKENS, fields)).await;
    let tokens = response.map_err(failed)?.mailbox_tokens.unwrap_or_default();
    let element = tokens.evaluated.first().cloned().unwrap_or_default();
    let element = EvaluationElement::deserialize(&element).map_err(invalid)?;
    let proof = Proof::deserialize(&tokens.proof).map_err(invalid)?;
    let key = Ristretto255::deserialize_elem(&tokens.key).map_err(invalid)?;
    let token = blinded
        .state
        .finalize(id, &element, &proof, key)
        .map_err(invalid)?;
    Ok((token.to_vec(), tokens.period))
}

fn prove(key: &Ed25519KeyPair, id: &[u8], connection: &MailboxConnection) -> TimMailboxRequest {
    let signature = key.sign(&proof_message(&connection.info().nonce, id));
    TimMailboxRequest {
        id: Some(id.to_vec().into()),
        key: Some(key.public_key().as_ref().to_vec().into()),
        signature: Some(signature.as_ref().to_vec().into()),
        ..TimMailboxRequest::default()
    }
}

fn request(op: &str, fields: TimMailboxRequest) -> TimRequest {
    TimRequest {
        op: op.to_owned(),
        mailbox: Some(fields),
        ..TimRequest::default()
    }
}

struct Writer {
    connection: MailboxConnection,
    /// For the contact's mailbox and the own one.
    proofs: [TimMailboxRequest; 2],
    reader: TimMailboxRequest,
    progress: Arc<Progress>,
}

impl Outlet for Writer {
    type Receipt = BoxFuture<'static, Result<Sent, SendError>>;

    async fn submit(&self, message: TimMessage) -> Result<Self::Receipt, SendError> {
        let data = message.data_string.map(Into::into);
        let [to_contact, copy] = self.proofs.clone().map(|proof| {
            let data = Option::clone(&data);
            request(op::PUT, TimMailboxRequest { data, ..proof })
        });
        let fetch = TimMailboxRequest {
            position: self.progress.position.lock().clone().map(Into::into),
            ..self.reader.clone()
        };
        let fetch = self
            .connection
            .submit(request(op::FETCH, fetch))
            .await
            .map_err(send_error)?;
        let to_contact = self.connection.submit(to_contact).await.map_err(send_error)?;
        let copy = self.connection.submit(copy).await.map_err(send_error)?;
        let stored = async move {
            fetch.await.map_err(send_error)?;
            to_contact.await.map_err(send_error)?;
            copy.await.map_err(send_error)?;
            Ok(Sent {
                id: 0,
                mid: None,
                timestamp: None,
            })
        };
        Ok(stored.boxed())
    }
}

/// The connection is not replaced, so a message on a broken one stays unanswered.
fn send_error(error: RequestError) -> SendError {
    match error {
        RequestError::Rejected(rejection) => SendError::Rejected(rejection),
        RequestError::Disconnected | RequestError::Timeout | RequestError::Closed => SendError::Timeout,
    }
}
