//! The latency between two private contacts, with their encryption, one message at a time.

use super::direct::Shared;
use super::mailboxes::failed;
use super::measured::{Live, Times};
use super::report::{Checks, Figures};
use super::server_load::ServerLoad;
use super::{Bench, encrypted, payload};
use crate::failure::Outcome;
use std::time::Instant;
use tim_client::private::{PrivateContacts, PrivateEvent, PrivateEvents, PrivateOptions};
use tokio::time::timeout;

/// Registers new accounts in each run, because the keys of earlier ones are gone.
pub(super) async fn run(bench: &Bench<'_>, server: &ServerLoad) -> Outcome<Figures> {
    let first = bench.accounts.n_known();
    let registered = || Live::raise(&bench.live.accounts);
    let servers = |number| bench.server(number);
    bench.accounts.ids(first..first + 2, &servers, registered).await?;
    let (receiver, mut events) = set_up(bench, first).await?;
    let (sender, _) = set_up(bench, first + 1).await?;
    let invitation = receiver.invite("").await.map_err(failed)?;
    let contact = sender.accept(&invitation.text, "").await.map_err(failed)?;
    receiver.poll(&invitation.contact).await.map_err(failed)?;

    let start = Instant::now();
    let before = server.look();
    let shared = Shared::new(&bench.live, start);
    let mut echo = Times::new();
    for sequence in (0..).take_while(|_| start.elapsed() < bench.arguments.duration) {
        let begun = Instant::now();
        let text = payload::write(sequence, begun - start, bench.payload_bytes());
        Live::raise(&bench.live.sent);
        let send = async {
            let sent = sender.send(&contact, &text, None).await;
            echo.record(begun.elapsed());
            sent
        };
        let receive = async {
            while let Some(event) = events.next().await {
                if let PrivateEvent::Message { message, .. } = event {
                    shared.delivered(Some(&message.text), None);
                    if message.text == text {
                        return;
                    }
                }
            }
        };
        let (sent, received) = tokio::join!(send, timeout(bench.arguments.answer_timeout, receive));
        sent.map_err(failed)?;
        Live::raise(&bench.live.answered);
        shared.lane.lock().stored(sequence, None);
        if received.is_err() {
            break;
        }
    }
    let seconds = start.elapsed().as_secs_f64();
    let server = server.since(&before);
    let found = shared.lane.lock().found();
    let delivery = shared.delivery.lock().percentiles();
    // The mailboxes expire if this fails.
    receiver.block(&invitation.contact).await.ok();
    sender.block(&contact).await.ok();
    Ok(Figures {
        seconds,
        operations: found.stored,
        echo: echo.percentiles(),
        delivery,
        checks: Checks::of(found, &bench.live),
        server,
        ..Figures::default()
    })
}

async fn set_up(bench: &Bench<'_>, number: usize) -> Outcome<(PrivateContacts, PrivateEvents)> {
    let (encryption, _) = encrypted::set_up(&bench.log_in(number).await?).await?;
    let started = encryption.private_contacts(PrivateOptions::default());
    started.await.map_err(failed)
}
