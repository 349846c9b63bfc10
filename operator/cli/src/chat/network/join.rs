//! `tim network join`: a first host, a standby, or the only host after a forced move.

use super::document::standby_note;
use super::membership::Membership;
use super::recovery::save_with_hosts;
use super::{NetworkDocument, Owner, await_transfer, failed, failure, set_up_device};
use crate::arguments::{Global, JoinArguments};
use crate::chat::export::exported_identity;
use crate::chat::keys::{self, KeyFiles};
use crate::chat::opening::Purpose;
use crate::failure::Outcome;
use crate::terminal::Terminal;
use tim_client::encryption::{DeviceStore, RecoveryKey};
use tim_client::messenger::ConversationList;
use tim_client::network::{
    HostChoice, Hosting, Join, JoinMode, Network, Replace, StandbyChoice, display_address,
};
use tim_client::wire::extension::{TimRequest, op};
use tim_client::{Client, Confirm};

pub(super) async fn run(terminal: &Terminal, global: &Global, arguments: &JoinArguments) -> Outcome {
    let login = &arguments.login;
    let exported = arguments
        .from_export
        .as_deref()
        .map(exported_identity)
        .transpose()?;
    let mut owner = Owner::log_in(terminal, global, login, Purpose::Join).await?;
    let (key, mode) = choose_key(terminal, &owner, arguments).await?;
    let address = key.address();
    let files = owner.key_files(global, login, &address);
    let mut store = DeviceStore::open(&files.device).map_err(keys::failure)?;
    let is_shared = store.is_shared();
    if let Some(exported) = &exported {
        store.restore(&key, exported).map_err(failure)?;
    }
    let mut others = Membership::of(global, &address);
    others.retain(|other| other.cluster_id != owner.network.cluster.id);
    let known = others.iter().find_map(|other| other.invitation.as_deref());
    let known = arguments.invitation.as_deref().or(known);
    if mode != JoinMode::New && owner.network.state != Some(Hosting::Active) {
        check_intent(&owner, arguments, &store, &address, known.is_some()).await?;
    }

    let is_first_join = owner.network.address.is_none();
    let had_partner = owner.network.standby.as_ref().map(|standby| standby.id.clone());
    let source = (mode == JoinMode::Only).then(|| store.state());
    let joined = owner
        .client
        .join_network_with(&key, Join { mode, known, source }, choice(arguments))
        .await;
    owner.network = joined.map_err(|error| match mode {
        JoinMode::Add if error.is_transient() => {
            failed(error).remedy("retry later; if the address has no other host, add --only")
        }
        _ => failure(error),
    })?;
    owner.remember()?;
    // A partner has nothing to copy from, unless it was a host before.
    let partner = owner.network.standby.as_ref().map(|standby| standby.id.clone());
    let has_standby = owner.network.hosts.len() > 1 && (partner.is_none() || arguments.replace.is_some());
    if partner.is_some() && partner != had_partner && arguments.replace.is_none() {
        terminal.message(
            "A partner of this cluster becomes your standby host. It cannot read your messages, but sees whom you talk \
             to. To decline, run this command with --no-standby.",
        );
    }
    if is_first_join && mode == JoinMode::Add && !has_standby {
        terminal.message(
            "No other host of this address was found. If it has one that is down, that host takes the address back \
             when it returns; to replace it instead, run this command with --only.",
        );
    }
    let active = Some(Hosting::Active);
    if has_standby {
        await_transfer(terminal, global, &mut owner, active).await?;
    }
    let (encryption, _) = owner.log_in_as_address(store, Confirm::ByApplication).await?;
    set_up_device(terminal, &files, (&encryption, is_shared), Some(key.clone())).await?;
    await_transfer(terminal, global, &mut owner, active).await?;
    owner.refresh().await?;
    if owner.network.standby.is_some() {
        encryption.prepare_failover().await.map_err(failed)?;
    }
    if let Some(note) = standby_note(&owner.network) {
        terminal.message(note);
    }
    Membership::forget_other_hosts(global, &owner.network)?;
    save_with_hosts(terminal, &files, &key, &owner.network);

    let document = NetworkDocument::of(global, &owner.network);
    let text = if has_standby || mode == JoinMode::Only {
        describe_copy(encryption.client(), &owner.network, &document).await?
    } else {
        document.summary()
    };
    encryption.client().clone().close().await;
    owner.close().await;
    document.print(terminal, global.output, &text)
}

fn choice(arguments: &JoinArguments) -> HostChoice<'_> {
    let standby = match &arguments.standby {
        Some(id) => StandbyChoice::Partner(id),
        None if arguments.no_standby => StandbyChoice::None,
        None => StandbyChoice::Default,
    };
    let replace = match arguments.replace.as_deref() {
        None => Replace::None,
        Some("") => Replace::Unreachable,
        Some(id) => Replace::Host(id),
    };
    HostChoice::default().standby(standby).replace(replace)
}

/// An active host has copied all conversations that it lists, except those that are waiting.
async fn describe_copy(client: &Client, network: &Network, document: &NetworkDocument) -> Outcome<String> {
    let mut list = ConversationList::including_hidden();
    client.sync_conversations(&mut list).await.map_err(failed)?;
    let hosts = document.host_names();
    let (copied, total) = match (network.copied, network.conversations) {
        (Some(copied), Some(total)) if !network.waiting.is_empty() => (copied as usize, total as usize),
        _ => (list.items().len(), list.items().len()),
    };
    let waiting = document.waiting_note();
    Ok(format!(
        "Hosts: {hosts}. Copied {copied} of {total} conversations.{waiting}"
    ))
}

/// Returns the address's recovery key. Generates one only if no option or earlier setup implies that one
/// exists.
async fn choose_key(
    terminal: &Terminal,
    owner: &Owner,
    arguments: &JoinArguments,
) -> Outcome<(RecoveryKey, JoinMode)> {
    let files = KeyFiles::of(&owner.place, &arguments.login);
    let stored = files.recovery_key()?;
    let path = files.recovery.display();
    let mode = if arguments.only {
        JoinMode::Only
    } else {
        JoinMode::Add
    };
    let cause = match (stored, &owner.network.address) {
        (Some(_), _) if arguments.new => {
            return Err(failed(format!("--new would overwrite {path}"))
                .remedy("omit --new to use that key, or name a new file with --recovery-file"));
        }
        (Some(key), _) => return Ok((key, mode)),
        (None, Some(address)) if arguments.new => {
            let address = display_address(address);
            return Err(failed(format!("this account already has the address {address}"))
                .remedy("use another account for a new address"));
        }
        (None, None) if arguments.new => None,
        (None, _) if arguments.login.recovery_file.is_some() => {
            return Err(failed(format!("{path} does not exist"))
                .remedy("check the name, or add --new to create an address"));
        }
        (None, Some(_)) => Some("this account already has an address"),
        (None, None) if arguments.only || arguments.replace.is_some() || arguments.invitation.is_some() => {
            Some("your address changes hosts")
        }
        (None, None) => has_identity(owner)
            .await?
            .then_some("this account already uses encryption"),
    };
    match cause {
        Some(cause) => Ok((keys::require_key(terminal, None, cause).await?, mode)),
        None => Ok((files.generate(terminal)?, JoinMode::New)),
    }
}

/// Whether the local account has set up encryption, and therefore has a recovery key.
async fn has_identity(owner: &Owner) -> Outcome<bool> {
    let request = TimRequest {
        op: op::KEYS.to_owned(),
        ..TimRequest::default()
    };
    let response = owner.client.call(request).await.map_err(failed)?;
    Ok(response.records.is_some_and(|records| !records.is_empty()))
}

/// Refuses to change the hosts of an address by accident, or to drop the only copy of its keys.
async fn check_intent(
    owner: &Owner,
    arguments: &JoinArguments,
    store: &DeviceStore,
    address: &str,
    is_known: bool,
) -> Outcome<()> {
    let path = KeyFiles::of(&owner.place, &arguments.login).recovery;
    let is_default_key = arguments.login.recovery_file.is_none() && path.exists();
    let may_be_accident =
        is_default_key && !arguments.only && arguments.replace.is_none() && owner.network.address.is_none();
    let loses_keys = arguments.only && !arguments.without_history && !store.state().has_readers();
    if arguments.only {
        keys::require_exclusive(store.is_shared())?;
    }
    if !may_be_accident && !loses_keys {
        return Ok(());
    }
    // If the lookup fails, so does a join that keeps the other hosts. A forced one drops hosts that it cannot
    // find.
    if !is_known && !matches!(owner.client.find_address(address).await, Ok(Some(_))) {
        return Ok(());
    }
    let path = path.display();
    Err(if loses_keys {
        failed("this machine has no keys for the address, so its earlier messages would become unreadable")
            .remedy("run this on one of its devices, or add --from-export FILE or --without-history")
    } else {
        let address = display_address(address);
        failed(format!("{path} is the key of {address}, which another cluster hosts")).remedy(format!(
            "to add this cluster as a standby, pass --recovery-file {path}; for a separate address, pass --new \
             --recovery-file OTHER_FILE"
        ))
    })
}
