//! `tim network`: a user's address, and the clusters that host it.

mod access;
mod document;
mod join;
mod membership;
mod owner;
mod recovery;

pub(super) use access::{AddressSession, open_address};
pub use document::NetworkDocument;
pub(super) use owner::Owner;
use owner::set_up_device;
pub(super) use recovery::recover;

use super::keys::{self, KeyFiles};
use super::opening::Purpose;
use crate::arguments::{FindArguments, Global, LoginArguments, NetworkAction, NetworkArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::terminal::{Terminal, sanitize};
use membership::Membership;
use std::fmt::Display;
use std::time::{Duration, Instant};
use tim_catalogue::command_line;
use tim_client::Client;
use tim_client::encryption::e2ee::Error;
use tim_client::network::{Hosting, Network, display_address, read_address};

/// How long a transfer is awaited without `--timeout`.
const TRANSFER_MAX: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// How long an unknown address is looked up again, because its host may still be publishing it.
const PUBLICATION_MAX: Duration = Duration::from_secs(3);

/// Runs a subcommand of `tim network`.
///
/// # Errors
/// The login or a request fails, or a transfer does not finish in time.
pub async fn network(terminal: &Terminal, global: &Global, arguments: &NetworkArguments) -> Outcome {
    match &arguments.action {
        NetworkAction::Join(join) => join::run(terminal, global, join).await,
        NetworkAction::Leave(login) => leave(terminal, global, login).await,
        NetworkAction::Find(arguments) => find(terminal, global, arguments).await,
    }
}

pub(super) fn failed(cause: impl Display) -> Failure {
    Failure::new(&command_line::NETWORK_FAILED, sanitize(&cause.to_string()))
}

/// Adds the command that resolves an error.
pub(super) fn failure(error: Error) -> Failure {
    let remedy = match error {
        Error::MalformedAddress | Error::MistypedAddress => return Failure::usage(error.to_string()),
        Error::NotJoined | Error::LastHost => "run tim network join for the cluster that should host it",
        Error::TooManyHosts => "add --replace if one of them is lost, or run tim network leave on it",
        Error::NoLostHost => {
            "list the hosts with tim network find ADDRESS --output json, and pass --replace CLUSTER_ID"
        }
        Error::UnknownPartner => "list the partners with tim network find --output json",
        Error::HostsNotFound => "add --invitation INVITATION, or --only if its hosts are gone",
        Error::OtherAddress(_) | Error::WrongRecoveryKey => "name the address's key with --recovery-file",
        Error::LocalExport => "create it with tim export --network",
        _ => return failed(error),
    };
    failed(error).remedy(remedy)
}

/// Returns the hosts of an address or invitation.
pub(super) async fn look_up(client: &Client, text: &str) -> Outcome<Network> {
    let started = Instant::now();
    loop {
        if let Some(found) = client.find_address(text).await.map_err(failure)? {
            return Ok(found);
        }
        if started.elapsed() >= PUBLICATION_MAX {
            let address = display_address(&read_address(text).map_err(failure)?);
            return Err(failed(format!("the network has no address {address}"))
                .remedy("check the address, or ask its owner for an invitation"));
        }
        tokio::time::sleep(POLL_INTERVAL * 2).await;
    }
}

async fn find(terminal: &Terminal, global: &Global, arguments: &FindArguments) -> Outcome {
    if let Some(text) = &arguments.address {
        read_address(text).map_err(failure)?;
    }
    let mut login = arguments.login();
    if arguments.account.is_none() {
        let mut known = Membership::all(global);
        known.retain(|membership| membership.is_at(&login));
        let is_ambiguous =
            arguments.address.is_none() && known.iter().any(|other| other.address != known[0].address);
        let Some(membership) = known.first().filter(|_| !is_ambiguous) else {
            return Err(Failure::usage("name the account to log in with: --as NAME"));
        };
        let stored = membership.login();
        login = LoginArguments {
            password_file: login.password_file,
            ca: login.ca.or(stored.ca),
            ..stored
        };
    }
    let owner = Owner::log_in(terminal, global, &login, Purpose::Owner).await?;
    let network = match &arguments.address {
        Some(text) => look_up(&owner.client, text).await?,
        None => owner.address().map(|_| owner.network.clone())?,
    };
    owner.client.close().await;
    if let Some(note) = document::standby_note(&network).filter(|_| arguments.address.is_none()) {
        terminal.message(note);
    }
    let document = NetworkDocument::of(global, &network);
    document.print(terminal, global.output, &document.summary())
}

async fn leave(terminal: &Terminal, global: &Global, login: &LoginArguments) -> Outcome {
    let mut owner = Owner::log_in(terminal, global, login, Purpose::Owner).await?;
    owner.address()?;
    let files = KeyFiles::of(&owner.place, login);
    let key = keys::require_key(terminal, files.recovery_key()?, "your address changes hosts").await?;
    let mut remaining = owner.network.clone();
    remaining.hosts.retain(|host| host.id != remaining.cluster.id);
    remaining.state = None;
    remaining.invitation = None;
    remaining.waiting.clear();
    owner.network = owner.client.leave_network(&key).await.map_err(failure)?;
    await_transfer(terminal, global, &mut owner, None).await?;
    owner.client.close().await;
    Membership::forget_other_hosts(global, &remaining)?;
    let document = NetworkDocument::of(global, &remaining);
    let text = format!(
        "Hosts: {}. Your address and contacts are unchanged.",
        document.host_names()
    );
    document.print(terminal, global.output, &text)
}

/// Returns the progress of a copy or a move, or `None` if there is neither.
fn describe_transfer(network: &Network) -> Option<String> {
    let state = network
        .state
        .filter(|state| matches!(state, Hosting::Copying | Hosting::Leaving))?;
    let mut text = match (network.copied, network.conversations) {
        (Some(copied), Some(total @ 1..)) => format!("{copied} of {total} conversations transferred"),
        _ => "waiting for other clusters".to_owned(),
    };
    if let (Hosting::Leaving, Some(copied), Some(total @ 1..)) = (state, network.files_copied, network.files)
    {
        text = format!("{text}, {copied} of {total} attachments copied");
        if let Some(obstacle) = &network.files_obstacle {
            text = format!("{text} ({})", obstacle.replace(char::is_control, " "));
        }
    }
    Some(text)
}

/// Polls until the cluster reports the state `wanted`, and shows the progress.
async fn await_transfer(
    terminal: &Terminal,
    global: &Global,
    owner: &mut Owner,
    wanted: Option<Hosting>,
) -> Outcome<()> {
    let started = Instant::now();
    let limit = global.timeout.unwrap_or(TRANSFER_MAX);
    let mut shown_at = started;
    let mut shown = String::new();
    while owner.network.state != wanted {
        let Some(progress) = describe_transfer(&owner.network) else {
            return Err(failed("another device has changed the address's hosts meanwhile"));
        };
        if started.elapsed() >= limit {
            let observed = format!("{progress} after {} s; the cluster continues", limit.as_secs());
            return Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
                .remedy("run this command again to keep waiting; if the other host is gone, use tim network join --only")
                .exit(Exit::TimedOut));
        }
        if shown_at.elapsed() >= PROGRESS_INTERVAL && shown != progress {
            terminal.message(format!("· {progress}"));
            shown_at = Instant::now();
            shown = progress;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        owner.refresh().await?;
    }
    Ok(())
}
