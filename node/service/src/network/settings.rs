//! An address's profile and preferences, as its devices keep them for a forced move.

use super::{Addresses, OTHER_HOST};
use crate::accounts::shown_profile;
use crate::error::Error;
use crate::fields::invalid;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::try_join;
use serde::{Deserialize, Serialize};
use tim_core::conversation::{MemberState, MemberStateChange, VersionVector};
use tim_core::id::{AccountId, RoomId};
use tim_federation::{Address, RoomName, Scope};
use tim_node_runtime::change_feed::Changes;
use tim_node_runtime::clock;
use tim_store::{Listed, MemberStateId};
use tim_wire::{Encoding, TimUserBean, WireStruct as _};

/// A device saves the settings with its keys, at every message. Of a larger profile it keeps only the names.
const PROFILE_BYTES_MAX: usize = 16 << 10;
const CHATS_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 64 << 10;

/// Devices store it, so later versions must read it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Settings {
    /// A Thrift `TimUserBean` in Base64.
    profile: String,
    /// The contacts and rooms that are pinned or muted, with these two flags.
    chats: Vec<(String, bool, bool)>,
}

impl Settings {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let parsed = Some(text)
            .filter(|text| text.len() <= TEXT_BYTES_MAX)
            .and_then(|text| serde_json::from_str(text).ok());
        let parsed = parsed.filter(|settings: &Self| settings.chats.len() <= CHATS_MAX);
        parsed.ok_or_else(|| invalid("settings", "not those that a host has returned; omit them"))
    }
}

fn portable(mut profile: TimUserBean) -> String {
    profile.create_time = None;
    let names = TimUserBean {
        name: profile.name.clone(),
        nick_name: profile.nick_name.clone(),
        ..TimUserBean::default()
    };
    let encoded = [profile, names].map(|profile| profile.encode_payload(Encoding::Thrift));
    let fitting = encoded.iter().find(|bytes| bytes.len() <= PROFILE_BYTES_MAX);
    fitting.map(|bytes| STANDARD.encode(bytes)).unwrap_or_default()
}

fn scope_of(id: &str) -> Option<Scope> {
    let room = || RoomName::of(&RoomId::new(id).ok()?).map(Scope::Room);
    id.parse().ok().map(Scope::Direct).or_else(room)
}

impl Addresses {
    /// Returns the settings of an address, or `None` for a local account.
    #[crate::boxed]
    pub(crate) async fn settings(&self, account: &AccountId) -> Result<Option<String>, Error> {
        if self.address_of(account).is_none() {
            return Ok(None);
        }
        let databases = &self.runtime.databases;
        let list = databases.inbox_list(Changes::default(), account);
        let (stored, list) = try_join(databases.find_account(account), list).await?;
        let stored = stored.ok_or(Error::NoSuchAccount)?;
        let listed = list.conversations();
        let ids = Vec::from_iter(listed.iter().map(|(_, listed)| MemberStateId {
            conversation: listed.conversation,
            account: account.clone(),
        }));
        let states = databases.member_states(&ids).await?;
        let chats = listed.iter().zip(states).filter_map(|((_, listed), state)| {
            let id = match &listed.what {
                Listed::Direct(peer) => peer.to_string(),
                Listed::Room(room) => room.to_string(),
            };
            let (pinned, muted) = state.map(|state| (state.pinned.is_set, state.muted.is_set))?;
            (pinned || muted).then_some((id, pinned, muted))
        });
        let settings = Settings {
            profile: portable(shown_profile::profile(&stored)),
            chats: chats.take(CHATS_MAX).collect(),
        };
        Ok(serde_json::to_string(&settings).ok())
    }

    /// Applies a device's settings on a new host. Safe to repeat.
    #[crate::boxed]
    pub(super) async fn restore_settings(&self, address: Address, settings: Settings) -> Result<(), Error> {
        let account = address.account();
        let bytes = STANDARD.decode(&settings.profile).unwrap_or_default();
        // Decoding drops the fields that only a server may write.
        if let Ok(profile) = TimUserBean::decode_payload(&bytes.into(), Encoding::Thrift) {
            self.accounts
                .profiles
                .write_profile(&account, &profile.encode_payload(Encoding::Thrift))
                .await?;
        }
        let now_ms = clock::wall_ms();
        let states = settings.chats.into_iter().filter_map(|(id, pinned, muted)| {
            let id = MemberStateId {
                conversation: scope_of(&id)?.conversation(address).id(),
                account: account.clone(),
            };
            let change = MemberStateChange {
                pinned: Some(pinned),
                muted: Some(muted),
                ..MemberStateChange::default()
            };
            let state = MemberState::default().changed_by(change, VersionVector::default(), 0, now_ms);
            Some((id, state))
        });
        // Unlike a change, a merge may precede its conversation.
        let databases = &self.runtime.databases;
        databases
            .merge_member_states(OTHER_HOST, &Vec::from_iter(states))
            .await?;
        Ok(())
    }
}
