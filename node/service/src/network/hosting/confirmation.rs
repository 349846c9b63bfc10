//! How a guest's home confirms its access at the standby, and how either host recovers the revocations that a
//! restore has lost.
//!
//! Every sync carries the home's credential key, in whichever direction it runs. The key's *version* is the
//! address's security stamp, which each revocation raises. The standby never goes back to a lower version.

use crate::accounts::standby_credentials;
use crate::network::Addresses;
use tim_catalogue::Report;
use tim_federation::{Address, ClusterId};
use tim_node_runtime::{clock, random};
use tim_proto::federation::v1::StandbyRequest;
use tim_store::hosting_task::{Kind, Work};
use tim_store::{Account, Confirmation, Host, Owner};

/// A credential key as its home has sent it.
#[derive(Clone, Copy)]
pub struct CredentialKey {
    pub(super) bytes: [u8; 32],
    pub(super) version: i64,
    /// It travels with the version, so that a delayed sync cannot undo a ban.
    pub(super) allows_key_login: bool,
}

impl CredentialKey {
    /// Returns `None` unless the key has 32 bytes.
    pub fn of(request: &StandbyRequest) -> Option<Self> {
        Some(Self {
            bytes: request.credential_key[..].try_into().ok()?,
            version: request.key_version,
            allows_key_login: request.allows_key_login,
        })
    }
}

/// What a home demands of its standby.
#[derive(Clone, Copy)]
pub struct Terms {
    deadline_ms: Option<i64>,
    forbids_erasure: bool,
    sessions_max: u8,
}

impl Terms {
    /// Returns the terms of a request that arrives now.
    pub fn of(request: &StandbyRequest) -> Self {
        let outage_ms = 1_000 * i64::from(request.outage_seconds);
        Self {
            deadline_ms: (outage_ms > 0).then(|| clock::wall_ms() + outage_ms),
            forbids_erasure: request.forbids_erasure,
            // Each session of a guest needs a named device, and an address has far fewer.
            sessions_max: request.sessions_max.try_into().unwrap_or(u8::MAX),
        }
    }

    pub(super) fn apply_to(self, confirmation: &mut Confirmation) {
        confirmation.deadline_ms = self.deadline_ms;
        confirmation.forbids_erasure = self.forbids_erasure;
        confirmation.sessions_max = self.sessions_max;
    }
}

impl Addresses {
    /// Returns the confirmation for an address's standby, if it has one.
    #[crate::boxed]
    pub async fn confirmation(&self, host: &Host) -> Result<Option<StandbyRequest>, Report> {
        let Some(standby) = host.standby() else {
            return Ok(None);
        };
        let account = [host.record.address.account()];
        let mut stamps = self.runtime.databases.security_stamps(&account).await?;
        // After the stamp, which a ban raises last.
        let allows_key_login = self.accounts.allows_key_login(host).await?;
        Ok(stamps.pop().flatten().map(|stamp| StandbyRequest {
            allows_key_login,
            credential_key: standby_credentials::key(standby, stamp).to_vec().into(),
            is_deleted: false,
            key_version: stamp.as_millis(),
            outage_seconds: self.runtime.config.federation.standby_outage_seconds,
            forbids_erasure: !self.runtime.config.accounts.erase_others_messages,
            sessions_max: self.runtime.config.sessions.per_account_max,
        }))
    }

    /// Returns the notice for a standby that still has an address whose hosting has ended here. Erasing an
    /// address revokes its access, which tells it from one that this cluster has lost in a restore.
    #[crate::boxed]
    pub async fn deletion_notice(&self, address: &Address) -> Result<Option<StandbyRequest>, Report> {
        let account = self.runtime.databases.find_account(&address.account()).await?;
        let revoked = account.filter(|account| account.revoked_ms > 0);
        Ok(revoked.map(|account| StandbyRequest {
            credential_key: random::bytes::<32>().to_vec().into(),
            is_deleted: true,
            key_version: account.revoked_ms,
            ..StandbyRequest::default()
        }))
    }

    /// Applies what a guest's home has responded. It does not extend the guest's deadline, because only the
    /// home's own calls show that it checks its users.
    #[crate::boxed]
    pub async fn follow_home(
        &self,
        host: &Host,
        home: ClusterId,
        response: &StandbyRequest,
    ) -> Result<(), Report> {
        let guest = host.guest().filter(|guest| guest.issuer == home);
        let (Some(guest), Some(key)) = (guest, CredentialKey::of(response)) else {
            return Ok(());
        };
        let known_version = guest.confirmation.key_version;
        if key.version <= known_version {
            return Ok(());
        }
        let address = host.record.address;
        self.adopt_key(host, home, key).await?;
        // Without a version to compare, the revocation could be older than the guest, whose copy may be the
        // last one.
        if response.is_deleted && known_version > 0 {
            self.erase_guest(address, home, key).await?;
        }
        Ok(())
    }

    /// Stores a guest's credential key, unless the guest has a newer one from the same home.
    ///
    /// The first logout makes a retry repeat a failed one. The second ends the sessions that began in
    /// between.
    #[crate::boxed]
    pub(super) async fn adopt_key(
        &self,
        host: &Host,
        issuer: ClusterId,
        key: CredentialKey,
    ) -> Result<(), Report> {
        let is_outdated =
            |guest: &tim_store::Guest| guest.issuer == issuer && key.version < guest.confirmation.key_version;
        let Some(guest) = host.guest().filter(|guest| !is_outdated(guest)) else {
            return Ok(());
        };
        let address = host.record.address;
        let is_new = (guest.issuer, guest.credential_key) != (issuer, key.bytes);
        let known = (
            guest.confirmation.key_version,
            guest.confirmation.allows_key_login,
        );
        if is_new {
            self.log_out_address(&address).await?;
        } else if known == (key.version, key.allows_key_login) {
            return Ok(());
        }
        self.change_guest(address, &|guest, _| {
            if !is_outdated(guest) {
                guest.issuer = issuer;
                guest.credential_key = key.bytes;
                guest.confirmation.key_version = key.version;
                guest.confirmation.allows_key_login = key.allows_key_login;
            }
            Vec::new()
        })
        .await?;
        if is_new {
            self.log_out_address(&address).await?;
        }
        Ok(())
    }

    /// Records that a guest has been compared with its home under a rewind epoch, or that the home is down.
    /// After a rewind, either of the two then recovers the address's conversations.
    #[crate::boxed]
    pub async fn note_comparison(&self, host: &Host, epoch: u64) -> Result<(), Report> {
        let of_guest = host.guest().map(|guest| guest.confirmation.epoch);
        let noted = of_guest.or_else(|| Some(host.standby()?.epochs.home));
        if noted.is_none_or(|noted| noted == epoch) {
            return Ok(());
        }
        let note = |host: &mut Option<Host>| {
            let hosting = host.as_mut().and_then(|host| host.hosting.as_mut());
            match hosting.map(|hosting| (&mut hosting.owner, &mut hosting.standby)) {
                Some((Owner::Partner(guest), _)) => guest.confirmation.epoch = epoch,
                Some((_, Some(standby))) => standby.epochs.home = epoch,
                _ => return Vec::new(),
            }
            vec![Work::Recover]
        };
        let databases = &self.runtime.databases;
        databases.change_host_queuing(&host.record.address, &note).await?;
        Ok(())
    }

    /// Returns whether a guest may lack what a rewind has lost here.
    #[crate::boxed]
    pub async fn is_recovering(&self, host: &Host) -> Result<bool, Report> {
        let Some(guest) = host.guest() else {
            return Ok(false);
        };
        let epoch = self.runtime.databases.rewind_epoch();
        // The task is queued together with the first epoch that it covers.
        Ok(guest.confirmation.epoch != epoch
            || (epoch > 0 && self.has_task(host.record.address, &[Kind::Recover]).await?))
    }

    #[crate::boxed]
    pub(super) async fn change_confirmation(
        &self,
        host: &Host,
        change: &(dyn Fn(&mut Confirmation) + Send + Sync),
    ) -> Result<(), Report> {
        let Some(guest) = host.guest() else {
            return Ok(());
        };
        let mut changed = guest.confirmation;
        change(&mut changed);
        if changed == guest.confirmation {
            return Ok(());
        }
        self.change_guest(host.record.address, &|guest, _| {
            change(&mut guest.confirmation);
            Vec::new()
        })
        .await
    }

    /// Gives an address the stamp of its standby's key, if a rewind has lost that revocation here. The
    /// credentials that were issued since then stay valid.
    ///
    /// A partner must not move the stamp ahead, so a version from a fast clock has no effect until its time
    /// has come. Any write would queue the next sync at once.
    #[crate::boxed]
    pub async fn restore_revocation(&self, address: &Address, revoked_ms: i64) -> Result<(), Report> {
        if revoked_ms > clock::wall_ms() {
            return Ok(());
        }
        let raise = |account: &mut Account| {
            let is_lost = account.security_stamp().as_millis() < revoked_ms;
            if is_lost {
                account.revoked_ms = revoked_ms;
            }
            is_lost
        };
        let databases = &self.runtime.databases;
        databases.change_account(&address.account(), &raise).await?;
        Ok(())
    }
}
