//! `tim rotate federation-key`: certifies a new signing key with the root key, which never leaves this
//! machine.

use crate::arguments::RotateArguments;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::target::{Target, find_cluster};
use crate::terminal::Terminal;
use std::fmt::Display;
use std::path::Path;
use tim_catalogue::{command_line, configuration};
use tim_federation::{ClusterId, Ed25519, Ed25519Key, KeyFile, KeyFileError, Network, Signer as _};
use tim_local::file::{Readers, read_optional, write_atomically};
use tim_plan::trust::new_federation_key;

/// Rotates the key in a cluster's Secret or directory.
pub(super) async fn in_cluster(
    terminal: &Terminal,
    target: &dyn Target,
    root_file: &Path,
    arguments: &RotateArguments,
) -> Outcome {
    let cluster = find_cluster(target, arguments.cluster.as_deref()).await?;
    terminal.message(target.describe(&cluster));
    let spec = target.keys(&cluster).await?.cluster.spec.federation;
    let Some((spec, old)) = spec.zip(target.cluster_key(&cluster).await?) else {
        return Err(refused(format!("{cluster} has no federation key"))
            .remedy("set spec.federation, and start the cluster once"));
    };
    let rotation = Rotation::prepare(
        terminal,
        (&old, &spec.network),
        root_file,
        (&cluster, arguments.yes),
    )?;
    if !target.replace_cluster_key(&cluster, &old, &rotation.file).await? {
        return Err(refused("the key has changed meanwhile").remedy("run this command again"));
    }
    Ok(rotation.report(terminal, &cluster))
}

/// Rotates the key in a file, which the administrator distributes.
pub(super) fn in_file(
    terminal: &Terminal,
    (path, network): (&Path, &str),
    root_file: &Path,
    yes: bool,
) -> Outcome {
    let name = path.display().to_string();
    let old = std::fs::read(path).map_err(|error| unreadable(&name, error))?;
    let rotation = Rotation::prepare(terminal, (&old, network), root_file, (&name, yes))?;
    write_atomically(path, &rotation.file, Readers::Owner).map_err(|error| Failure::unexpected(&error))?;
    terminal.message("Give this file to every node.");
    Ok(rotation.report(terminal, &name))
}

struct Rotation {
    /// The new content of `cluster.key`.
    file: Vec<u8>,
    cluster: ClusterId,
    signing_key: ClusterId,
    root_key: ClusterId,
}

impl Rotation {
    /// Asks for confirmation, and then writes a root key that does not exist yet, so that no certificate is
    /// without it.
    fn prepare(
        terminal: &Terminal,
        (old, network): (&[u8], &str),
        root_file: &Path,
        (name, yes): (&str, bool),
    ) -> Outcome<Self> {
        let old = tim_config::text::decode(old).map_err(|error| unreadable(name, error))?;
        let old = KeyFile::parse(&old).map_err(|error| key_failure(name, error))?;
        let root_name = root_file.display().to_string();
        let stored = read_optional(root_file).map_err(|error| unreadable(&root_name, error.source))?;
        let is_new = stored.is_none();
        let root_text = match stored {
            Some(bytes) => tim_config::text::decode(&bytes).map_err(|error| unreadable(&root_name, error))?,
            None if old.is_rotated() => {
                return Err(refused(format!("{root_name} does not exist")).remedy(SAME_ROOT_KEY));
            }
            None => new_key()?,
        };
        let root = KeyFile::parse_seed(&root_text).map_err(|error| unreadable(&root_name, error))?;
        if *root == *old.identity_seed() {
            return Err(refused(format!("{root_name} holds the cluster's own key"))
                .remedy("name a file that does not exist, and tim creates a root key in it"));
        }
        let seed = KeyFile::parse_seed(&new_key()?).map_err(|error| Failure::unexpected(&error))?;
        let network = Network {
            name: network,
            verifier: &Ed25519,
        };
        let root = Ed25519Key::from_seed(&root);
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let file = old.rotate(network, &root, &seed, now_ms.unsigned_abs());
        let file = file.map_err(|error| key_failure(name, error))?;

        terminal.message(
            "Other clusters will refuse the present key and every backup of it. The cluster's ID stays.",
        );
        confirm(terminal, name, yes)?;
        if is_new {
            let written = write_atomically(root_file, root_text.as_bytes(), Readers::Owner);
            written.map_err(|error| Failure::unexpected(&error))?;
            terminal.message(format!(
                "Root key written to {root_name}. Keep it offline and apart from the cluster: every later rotation needs it."
            ));
        }
        Ok(Self {
            file: file.as_bytes().to_vec(),
            cluster: old.cluster(),
            signing_key: ClusterId(Ed25519Key::from_seed(&seed).public_key()),
            root_key: ClusterId(root.public_key()),
        })
    }

    fn report(&self, terminal: &Terminal, name: &str) -> Exit {
        terminal.message(format!(
            "Back up the new cluster.key now. Other clusters can pin the root key in federation.root_keys: {}={}",
            self.cluster, self.root_key
        ));
        terminal.result(format!("{name}: rotated to signing key {}", self.signing_key));
        Exit::Done
    }
}

const SAME_ROOT_KEY: &str = "name the root key of the first rotation with --root-key-file";

fn new_key() -> Outcome<String> {
    let key = new_federation_key().map_err(|error| Failure::unexpected(&error))?;
    Ok(key.as_str().to_owned())
}

fn key_failure(name: &str, error: KeyFileError) -> Failure {
    let remedy = match error {
        KeyFileError::OtherRoot(_) => SAME_ROOT_KEY,
        _ => "check the network's name, or restore cluster.key from a backup",
    };
    refused(format!("the key of {name}: {error}")).remedy(remedy)
}

fn refused(observed: impl Into<String>) -> Failure {
    Failure::new(&command_line::CLUSTER_KEY_NOT_ROTATED, observed).exit(Exit::Refused)
}

fn unreadable(name: &str, error: impl Display) -> Failure {
    Failure::new(&configuration::UNREADABLE_FILE, format!("{name}: {error}"))
}
