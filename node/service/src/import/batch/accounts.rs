//! Checks the records of accounts.

use super::{Batch, created_ns};
use crate::accounts::bulk::{self, DEACTIVATED_UNTIL_MS, Wanted};
use crate::accounts::{LoginName, records};
use crate::import::messages::past;
use crate::import::resolver::{Known, Stop, refuse_self_registered};
use crate::names::NAME_BYTES_MAX;
use crate::tenants::limits::require_listed;
use tim_core::border::account::Provenance;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_import_format::{Account, Id, Outcome};
use tim_node_runtime::clock;
use tim_store::Block;

const NOT_DELETED: &str = "deleted: an import deletes nothing, so the account is only blocked; use DELETE /api/v1/accounts/{account}";
const BELOW_LEVEL: &str =
    "selfRegistered: it needs feature level 8; finish the upgrade, and remove upgrade.hold_feature_level";
const TAKEN: &str = "selfRegistered: here, no user has registered this account, or it was adopted; leave its records out, or remove the field if both are one person's";

/// An account's name and tenant.
struct Placed {
    name: LoginName,
    tenant: Tenant,
    /// Neither the record nor the cluster has its domain.
    is_guessed: bool,
    /// It exists, and leaves the default tenant.
    moves: bool,
}

fn differ<T: PartialEq>(one: &Option<T>, other: &Option<T>) -> bool {
    one.is_some() && other.is_some() && one != other
}

impl Batch<'_> {
    #[crate::boxed]
    pub(super) async fn account(&mut self, index: usize, record: Account) -> Result<(), Stop> {
        let users = self.importer.accounts.users.refuse_changes();
        users.map_err(|error| format!("{error}; leave the account's record out"))?;
        if record.deleted && self.resolver.find_departed(&record.account).is_some() {
            self.result.outcomes[index] = Outcome::Unchanged;
            return Ok(());
        }
        let level = self.importer.runtime.databases.store().features().level();
        if record.self_registered && level < Provenance::LEVEL {
            return Err(BELOW_LEVEL.to_owned().into());
        }
        let placed = self.place(&record)?;
        self.refuse_duplicate(&placed.name.id, &record)?;
        if !record.deleted || self.resolver.accounts.contains_key(&placed.name.id) {
            return self.live_account(index, record, placed).await;
        }
        let Placed { name, tenant, .. } = placed;
        self.deleted_accounts
            .push(Wanted::default().new_account(&name, 0, Provenance::Import));
        self.result.outcomes[index] = Outcome::Created;
        self.define(index, format!("account:{}", name.id), Some(&tenant));
        self.resolver.departed.insert(name.id, Some(tenant));
        Ok(())
    }

    /// Returns the block that a record needs. It never shortens one that an administrator has set.
    fn wanted_block(&mut self, account: &AccountId, record: &Account) -> Option<Block> {
        let present = self.resolver.blocks.get_mut(account)?;
        let until_ms = if record.deleted || record.deactivated == Some(true) {
            DEACTIVATED_UNTIL_MS
        } else {
            record.blocked_until.map_or(0, |time| time.0 / 1_000_000)
        };
        let lifts =
            record.deactivated == Some(false) && *present == DEACTIVATED_UNTIL_MS && until_ms < *present;
        (lifts || until_ms > clock::wall_ms().max(*present)).then(|| {
            *present = until_ms;
            Block {
                account: account.clone(),
                until_ms,
            }
        })
    }

    /// Queues a record's identities, and the revocation of its tokens.
    fn note_logins(&mut self, account: &AccountId, record: &Account, domain: &str) -> Result<(), Stop> {
        let identities = bulk::identities(record, domain)?;
        if let Some(time) = record.tokens_revoked_at {
            let time_ms = past("tokensRevokedAt", time)? / 1_000_000;
            self.withdrawals.push((account.clone(), time_ms));
        }
        for identity in identities {
            self.identities.push((account.clone(), identity));
        }
        Ok(())
    }

    async fn live_account(&mut self, index: usize, record: Account, placed: Placed) -> Result<(), Stop> {
        let Placed {
            name,
            tenant,
            is_guessed,
            moves,
        } = placed;
        let existing = self
            .resolver
            .accounts
            .get(&name.id)
            .and_then(|known| known.account.clone());
        let created_ns = created_ns(record.created_at)?;
        // The creation time identifies an account in an export of this cluster.
        if let Some(other) = existing
            .as_ref()
            .filter(|account| account.created_ns != created_ns)
        {
            refuse_self_registered("account", other)?;
        }
        let is_taken = |account: &tim_store::Account| account.provenance != Provenance::Registration;
        if record.self_registered && existing.as_ref().is_some_and(is_taken) {
            return Err(TAKEN.to_owned().into());
        }
        let mut wanted = Wanted::new(&record, existing.as_ref()).await?;
        let domain = name
            .domain()
            .or(existing.as_ref().and_then(|account| account.domain.as_deref()));
        if let Some(declared) = &record.declared_name {
            let derived = self.importer.accounts.named(declared, domain.unwrap_or_default());
            if declared.len() > NAME_BYTES_MAX
                || record.bot
                || !derived.is_ok_and(|derived| derived.id == name.id)
            {
                let reason = "declaredName: it is not the name of this user; leave it as exported";
                return Err(reason.to_owned().into());
            }
        }
        self.note_logins(&name.id, &record, domain.unwrap_or_default())?;
        let block = self.wanted_block(&name.id, &record);
        let (account, outcome) = match existing {
            None => {
                // An export says only which of its accounts a user has registered.
                let provenance = match record.id_rule {
                    _ if record.self_registered => Provenance::Registration,
                    Some(_) => Provenance::Unknown,
                    None => records::recorded(&self.importer.runtime, Provenance::Import),
                };
                let account = wanted.new_account(&name, created_ns, provenance);
                self.new_accounts.push(account.clone());
                self.new_blocks.extend(block);
                (account, Outcome::Created)
            }
            Some(mut account) => {
                wanted.locks = self.importer.accounts.jwt_logins.locks_passwords(tenant.as_str());
                let followed = wanted.apply(&mut account);
                if followed.is_changed {
                    self.changed_accounts.push((name.id.clone(), wanted));
                }
                if moves {
                    account.domain = Some(tenant.as_str().to_owned());
                    self.domains.push((name.id.clone(), tenant.as_str().to_owned()));
                }
                let kept = record.deleted.then_some(NOT_DELETED).or(followed.kept);
                let outcome = match kept {
                    _ if followed.is_changed || moves || block.is_some() => Outcome::Updated,
                    Some(_) => Outcome::Kept,
                    None => Outcome::Unchanged,
                };
                self.changed_blocks.extend(block);
                if let Some(reason) = kept {
                    self.note(index, outcome, reason.to_owned());
                }
                (account, outcome)
            }
        };
        self.result.outcomes[index] = outcome;
        self.result.without_domain.extend(is_guessed.then_some(index + 1));
        self.define(index, format!("account:{}", name.id), Some(&tenant));
        let known = Known {
            account: Some(account),
            tenant: Some(tenant),
        };
        self.stated
            .entry(name.id.clone())
            .or_default()
            .push((index, record));
        self.resolver.accounts.insert(name.id, known);
        Ok(())
    }

    fn place(&self, record: &Account) -> Result<Placed, Stop> {
        let config = &self.importer.runtime.config;
        let has_tenants = config.tenants.enabled;
        let (name, known) = self.resolver.name("account", &record.account)?;
        let existing = known.and_then(|known| known.account.as_ref());
        // A login with a derived ID proves the domain, even the default one. Other IDs belong to the tenant
        // that has them.
        let derives_ids = self.importer.runtime.ids.derives_ids();
        let is_open =
            existing.is_none_or(|account| derives_ids && account.domain.is_none() && account.name.is_none());
        let lacks_domain = is_open && record.domain.is_none() && !matches!(record.account, Id::Name { .. });
        let fallback = self.options.fallback_domain.as_ref().filter(|_| lacks_domain);
        let name = match record.domain.as_ref().or(fallback) {
            Some(domain) => bulk::with_domain(name.clone(), domain)?,
            None => name.clone(),
        };
        let name = self.as_exported(name, record, existing)?;
        let stated = Tenant::new(name.domain().filter(|_| has_tenants).unwrap_or_default());
        let present = known.and_then(|known| known.tenant.clone());
        let moves = name.domain().is_some() && present.as_ref().is_some_and(|present| *present != stated);
        if moves && !is_open {
            let reason =
                "account: it exists in another tenant; move it with PUT /api/v1/accounts/{account}/name";
            return Err(reason.to_owned().into());
        }
        let tenant = present.filter(|_| !moves).unwrap_or(stated);
        let is_guessed = has_tenants && lacks_domain && fallback.is_none();
        if !is_guessed && require_listed(config, tenant.as_str()).is_err() {
            let domain = tenant.as_str();
            return Err(format!("domain: \"{domain:.100}\" is not in tenants.list, so the account could not log in; correct it, or add the tenant").into());
        }
        Ok(Placed {
            name,
            tenant,
            is_guessed,
            moves,
        })
    }

    /// An export has no login names, so its accounts work only where their names derive the same IDs.
    fn as_exported(
        &self,
        name: LoginName,
        record: &Account,
        existing: Option<&tim_store::Account>,
    ) -> Result<LoginName, String> {
        if record
            .id_rule
            .as_ref()
            .is_some_and(|rule| *rule != bulk::id_rule(&self.importer.runtime.ids))
        {
            return Err("idRule: this cluster derives other IDs, so the account could not log in; use the exporting cluster's \
                accounts.ids, salt and seed and, with keyed IDs, its first storage key"
                .to_owned());
        }
        let Some(digest) = record.name_digest.as_deref() else {
            return Ok(name);
        };
        let name = name.with_digest(
            digest
                .try_into()
                .map_err(|_| "nameDigest: not 32 bytes; leave it as exported")?,
        );
        if existing.is_none_or(|account| name.matches(account)) {
            Ok(name)
        } else {
            Err("account: another name has the same account ID here; leave its records out".to_owned())
        }
    }

    fn refuse_duplicate(&self, id: &AccountId, record: &Account) -> Result<(), String> {
        let contradicts = |other: &Account| {
            differ(&other.password_hash, &record.password_hash)
                || differ(&other.profile, &record.profile)
                || differ(&other.deactivated, &record.deactivated)
                || other.deleted != record.deleted
        };
        let mut earlier = self.stated.get(id).into_iter().flatten();
        match earlier.find(|(_, other)| contradicts(other)) {
            Some((index, _)) => Err(format!(
                "account: line {} of the batch has the same account with other values; remove one, or rename it",
                index + 1
            )),
            None => Ok(()),
        }
    }
}
