//! `tim chat --private`: a chat with contacts that servers do not store.
//!
//! It sends no friend request or ordinary message, and confirms none, so those wait for an ordinary chat.

mod command;
mod screen;
mod session;

use super::keys::{self, KeyFiles};
use super::opening::{self, Purpose};
use super::traces::Traces;
use super::{Place, network, place};
use crate::arguments::{ChatArguments, Global, LoginArguments};
use crate::failure::{Failure, Outcome};
use crate::servers;
use crate::terminal::{Terminal, sanitize};
use std::fmt::Display;
use tim_catalogue::command_line;
use tim_client::encryption::Encryption;
use tim_client::private::{PrivateOptions, inspect, is_invitation};
use tim_client::{Confirm, Events};

fn failure(cause: impl Display) -> Failure {
    Failure::new(
        &command_line::PRIVATE_CONTACT_FAILED,
        sanitize(&cause.to_string()),
    )
}

pub(super) async fn run(terminal: &Terminal, global: &Global, arguments: &ChatArguments) -> Outcome {
    let login = &arguments.login;
    let peer = arguments.peer.as_deref();
    if arguments.reset_identity {
        return Err(
            Failure::usage("--reset-identity does not apply to a private chat")
                .remedy("reset it with tim chat --encrypt --reset-identity, which ends all private contacts"),
        );
    }
    if login.url.is_empty() && crate::target::means_kubernetes(global, global.is_plugin) {
        let failure =
            Failure::usage("private contacts connect to the URL that you use, so it must be public");
        return Err(failure.remedy("pass the cluster's public URL with --url"));
    }
    if let Some(invitation) = peer.filter(|peer| is_invitation(peer)) {
        inspect(invitation).map_err(failure)?;
    }
    let (place, traces, encryption, events) = if arguments.network {
        let session = network::open_address(terminal, global, login, Confirm::ByApplication, true).await?;
        let traces = session.place.traces(&login.account, &session.key_files);
        (session.place, traces, session.encryption, session.login.events)
    } else {
        log_in(terminal, global, login).await?
    };
    let mut options = PrivateOptions::default();
    if let Some(tls) = servers::trusting_others(login.ca.as_deref())? {
        options = options.trusting(tls);
    }
    let (contacts, changes) = encryption.private_contacts(options).await.map_err(failure)?;
    terminal.message(format!(
        "{} · you are {} · private contacts · /help lists commands",
        place.shown, login.account
    ));
    let session = session::Session::new(terminal, &encryption, contacts);
    let outcome = session.run(peer, events, changes, &traces).await;
    encryption.client().clone().close().await;
    outcome
}

async fn log_in(
    terminal: &Terminal,
    global: &Global,
    login: &LoginArguments,
) -> Outcome<(Place, Traces, Encryption, Events)> {
    let place = place(global, login).await?;
    let files = KeyFiles::of(&place, login);
    let session = opening::open(terminal, &place, &login.account, Purpose::PrivateChat(&files)).await?;
    let (encryption, is_shared) = session
        .encryption
        .ok_or_else(|| keys::failure("this device has no keys"))?;
    // The history is in the device's file, which a second process could not save.
    keys::require_exclusive(is_shared)?;
    files.set_up(terminal, &encryption, is_shared).await?;
    let traces = place.traces(&login.account, &files);
    Ok((place, traces, encryption, session.events))
}
