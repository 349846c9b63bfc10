//! The accounts of a bulk import, and how they follow their source when it is repeated.
//!
//! A stored profile has no use for its `createtime`. An imported one holds its own hash there, which shows a
//! later change.

use super::input::CREDENTIAL_BYTES_MAX;
use super::{LoginName, imported, passwords};
use bytes::Bytes;
use tim_core::border::account::Provenance;
use tim_core::border::account::profile::{
    MAX_BYTES, declared_name, is_unlisted, unlisted, with_declared_name,
};
use tim_core::device::sign_on::{BINDINGS_MAX, Identity, LINKS_MAX};
use tim_core::placement;
use tim_import_format::{self as format, Profile};
use tim_store::{Account, BOT_CREDENTIAL};
use tim_wire::{Encoding, IdScheme, StoredPassword, TimUserBean, WireStruct as _};

/// The end of a deactivated account's block: the year 2200.
pub(crate) const DEACTIVATED_UNTIL_MS: i64 = 7_258_118_400_000;

/// What a record states about an account, in stored form. `None` leaves a value as it is.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wanted {
    password_hash: Option<String>,
    profile: Option<TimUserBean>,
    is_unlisted: bool,
    declared_name: Option<String>,
    /// An account without a password may belong to an issuer, whose login would have locked one.
    pub(crate) locks: bool,
}

/// The effect of a record on an existing account.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Followed {
    pub(crate) is_changed: bool,
    /// Why a difference stays.
    pub(crate) kept: Option<&'static str>,
}

/// Returns the login name, or why it is invalid.
pub(crate) fn login_name(ids: &IdScheme, name: &str, domain: &str) -> Result<LoginName, String> {
    if name.is_empty() || name.len().max(domain.len()) > CREDENTIAL_BYTES_MAX {
        return Err(format!(
            "a name must have 1 to {CREDENTIAL_BYTES_MAX} bytes, and a domain at most as many"
        ));
    }
    let name = LoginName::new(ids, name, Some(domain)).filter(|name| ids.is_valid(name.id.as_str()));
    name.ok_or_else(|| {
        "the name is used as the account ID, so it must be 1 to 64 bytes without '|' or byte 131".to_owned()
    })
}

/// Returns the name of an account whose record states a domain beside its ID or name.
pub(crate) fn with_domain(name: LoginName, domain: &str) -> Result<LoginName, String> {
    if domain.len() > CREDENTIAL_BYTES_MAX {
        return Err(format!("domain: longer than {CREDENTIAL_BYTES_MAX} bytes"));
    }
    let name = name.in_domain(Some(domain));
    if name.domain().unwrap_or_default() == domain {
        Ok(name)
    } else {
        Err("domain: a login name has its own; write it inside `account`".to_owned())
    }
}

/// Returns a text that two clusters share only if they derive the same IDs. It reveals no more than any
/// account's ID.
pub(crate) fn id_rule(ids: &IdScheme) -> String {
    ids.account_id("rule", "export")
}

/// Returns the sign-on identities of a record, or why they are invalid.
pub(crate) fn identities(record: &format::Account, domain: &str) -> Result<Vec<Identity>, String> {
    let mut texts = record
        .identities
        .iter()
        .flat_map(|one| [&one.issuer, &one.claim, &one.subject]);
    let identities = Vec::from_iter(record.identities.iter().map(|one| Identity {
        issuer: one.issuer.clone(),
        claim: one.claim.clone(),
        subject: one.subject.clone(),
        domain: domain.to_owned(),
    }));
    let (count_max, bindings_max) = if record.bot {
        (0, 0)
    } else {
        (LINKS_MAX, BINDINGS_MAX)
    };
    let bindings = identities.iter().filter(|one| one.is_binding()).count();
    if identities.len() - bindings > count_max
        || bindings > bindings_max
        || texts.any(|text| !(1..=CREDENTIAL_BYTES_MAX).contains(&text.len()))
    {
        return Err(format!(
            "identities: this account can have {count_max} and {bindings_max} bindings, whose fields must have 1 to {CREDENTIAL_BYTES_MAX} bytes"
        ));
    }
    Ok(identities)
}

fn marked(mut profile: TimUserBean) -> TimUserBean {
    profile.create_time = None;
    let hash = placement::hash(&profile.encode_payload(Encoding::Thrift));
    profile.create_time = Some(hash.cast_signed());
    profile
}

fn bean(profile: Profile) -> Result<TimUserBean, String> {
    let extra = profile.extra.map(|extra| {
        let entries = extra.into_iter();
        entries.map(|(key, value)| (key, Bytes::from(value))).collect()
    });
    let bean = marked(TimUserBean {
        name: profile.name,
        nick_name: profile.nickname,
        birthday: profile.birthday,
        gender: profile.gender,
        cover: profile.cover,
        area: profile.area,
        create_time: None,
        photo_tid_album: profile.photos,
        extend: profile.extend,
        extra,
    });
    if bean.encode_payload(Encoding::Thrift).len() <= MAX_BYTES {
        Ok(bean)
    } else {
        Err(format!("profile: larger than {MAX_BYTES} bytes; shorten it"))
    }
}

/// A 2.0 checksum is stored with a random salt, so an account that has it keeps its hash.
async fn stored_hash(text: String, existing: Option<&Account>) -> Result<String, String> {
    let present = existing.map(|account| account.password_hash.clone());
    let present = present.filter(|hash| passwords::is_of_2_0(hash));
    if let (Some(hash), Ok(StoredPassword::Checksum(checksum))) = (present, StoredPassword::of(&text)) {
        let same = tokio::task::spawn_blocking(move || passwords::wraps_2_0(&hash, checksum).then_some(hash));
        if let Ok(Some(hash)) = same.await {
            return Ok(hash);
        }
    }
    let stored = imported::stored(text).await;
    stored.map_err(|error| format!("passwordHash: {error}"))
}

impl Wanted {
    /// Returns why the values are invalid, if they are.
    pub(crate) async fn new(record: &format::Account, existing: Option<&Account>) -> Result<Self, String> {
        if record.bot && existing.is_some_and(|account| account.password_hash != BOT_CREDENTIAL) {
            return Err("bot: the account exists and is not a bot; rename the bot".to_owned());
        }
        let profile = record.profile.clone().map(bean).transpose()?;
        let password_hash = match record.password_hash.clone() {
            Some(_) if record.bot => {
                return Err("passwordHash: a bot has no password; leave it out".to_owned());
            }
            Some(text) if record.id_rule.is_some() && passwords::is_stored_form(&text) => Some(text),
            Some(text) => Some(stored_hash(text, existing).await?),
            None => record.bot.then(|| BOT_CREDENTIAL.to_owned()),
        };
        Ok(Self {
            password_hash,
            profile,
            is_unlisted: record.unlisted,
            declared_name: record.declared_name.clone(),
            locks: false,
        })
    }

    pub(crate) fn new_account(&self, name: &LoginName, created_ns: i64, provenance: Provenance) -> Account {
        let mut account = Account {
            id: name.id.clone(),
            password_hash: String::new(),
            created_ns,
            profile: Vec::new(),
            revoked_ms: 0,
            name: name.binding(),
            domain: name.domain().map(str::to_owned),
            provenance,
        };
        self.apply(&mut account);
        if self.is_unlisted {
            account.profile = unlisted(&account.profile);
        }
        account
    }

    /// Changes the values that are absent or still as imported.
    pub(crate) fn apply(&self, account: &mut Account) -> Followed {
        let mut followed = Followed::default();
        if let Some(wanted) = &self.profile {
            let stored = Bytes::copy_from_slice(&account.profile);
            let present = TimUserBean::decode_payload(&stored, Encoding::Thrift).unwrap_or_default();
            let remarked = marked(present.clone());
            if remarked != *wanted && (remarked == present || present == TimUserBean::default()) {
                account.profile = wanted.encode_payload(Encoding::Thrift).to_vec();
                if let Some(named) =
                    declared_name(&stored).and_then(|name| with_declared_name(&account.profile, &name))
                {
                    account.profile = named;
                }
                if is_unlisted(&stored) {
                    account.profile = unlisted(&account.profile);
                }
                followed.is_changed = true;
            } else if remarked != *wanted {
                followed.kept = Some("profile: it was set or changed in this cluster, and stays");
            }
        }
        if let Some(name) = &self.declared_name
            && declared_name(&account.profile).is_none()
            && let Some(named) = with_declared_name(&account.profile, name)
        {
            account.profile = named;
            followed.is_changed = true;
        }
        if let Some(wanted) = self
            .password_hash
            .as_ref()
            .filter(|hash| **hash != account.password_hash)
        {
            let present = &account.password_hash;
            if present.is_empty() && self.locks {
                account.password_hash =
                    passwords::flags::after_jwt_login(wanted, false).unwrap_or_else(|| wanted.clone());
                followed.is_changed = true;
                followed.kept = Some(
                    "passwordHash: it is locked, because the account may belong to the JWT issuer (accounts.jwt.keep_passwords)",
                );
            } else if present.is_empty() || (present.starts_with('$') && passwords::is_outdated(present)) {
                // Locked hashes and those of bots begin with another character.
                account.password_hash.clone_from(wanted);
                followed.is_changed = true;
            } else {
                followed.kept = Some("passwordHash: the password was set or used in this cluster, and stays");
            }
        }
        followed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn wanted(hash: &str, nickname: &str, existing: Option<&Account>) -> Wanted {
        let profile = Profile {
            nickname: Some(nickname.to_owned()),
            ..Profile::default()
        };
        let record = format::Account {
            password_hash: Some(hash.to_owned()),
            profile: Some(profile),
            ..format::Account::new(format::Id::Number(1))
        };
        Wanted::new(&record, existing).await.unwrap()
    }

    #[tokio::test]
    async fn account_follows_its_source_until_it_changes_here() {
        let name = login_name(&IdScheme::default(), "bob", "").unwrap();
        let mut account =
            wanted("-8617911111022407800", "a", None)
                .await
                .new_account(&name, 1, Provenance::Import);
        let same = wanted("-8617911111022407800", "a", Some(&account)).await;
        let followed = same.apply(&mut account);
        assert_eq!((followed.is_changed, followed.kept), (false, None));

        let bcrypt = bcrypt::hash("secret", 4).unwrap();
        let followed = wanted(&bcrypt, "b", None).await.apply(&mut account);
        assert_eq!((followed.is_changed, followed.kept), (true, None));
        assert_eq!(account.password_hash, bcrypt);

        let mut edited =
            TimUserBean::decode_payload(&account.profile.clone().into(), Encoding::Thrift).unwrap();
        assert_eq!(edited.nick_name.as_deref(), Some("b"));
        edited.area = Some("here".to_owned());
        account.profile = edited.encode_payload(Encoding::Thrift).to_vec();
        account.password_hash = "$argon2id$v=19$set here".to_owned();
        let before = account.clone();
        assert!(
            wanted(&bcrypt, "c", None)
                .await
                .apply(&mut account)
                .kept
                .is_some()
        );
        assert_eq!(account, before);
    }
}
