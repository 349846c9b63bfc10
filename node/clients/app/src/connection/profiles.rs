//! Stores profiles, and the titles that direct conversations take from them.

use std::sync::Arc;

use tim_client::Event;
use tim_client::wire::TimUserBean;
use tim_client::wire::extension::message::BACKEND;
use tim_client::wire::extension::profile::{DEACTIVATED, DECLARED_NAME, HANDLE};

use super::{Link, accounts, retry};
use crate::state::State;
use crate::store::Kind;
use crate::{ConversationId, Profile, Result, convert};

const PROFILES_PER_REQUEST: usize = 100;

impl Link {
    /// The server reports a changed profile only to connected devices.
    pub(super) async fn refresh_titles(self: Arc<Self>) -> Result<()> {
        match retry(|| self.load_titles(true)).await {
            Err(error) if error.is_of_store() => Err(error),
            _ => Ok(()),
        }
    }

    /// Loads the profiles of the conversations that have a title, or of those that lack one.
    pub(super) async fn load_titles(self: &Arc<Self>, has_title: bool) -> Result<()> {
        let find = move |state: &mut State| {
            if !has_title {
                return Ok(state.untitled.current(&state.local));
            }
            let all = state.local.all();
            let titled =
                all.filter(|(_, local)| local.listed.as_ref().is_some_and(|listed| listed.has_title));
            Ok(titled.map(|(id, _)| id.clone()).collect())
        };
        let ids: Vec<ConversationId> = self.shared.with(find).await?;
        self.load_profiles(&accounts(ids)).await
    }

    /// Fetches and stores profiles. An account that does not exist gets an empty one.
    pub(crate) async fn load_profiles(self: &Arc<Self>, accounts: &[String]) -> Result<()> {
        // The backend is no account.
        let mut accounts = accounts.to_vec();
        accounts.retain(|account| account != BACKEND);
        for accounts in accounts.chunks(PROFILES_PER_REQUEST) {
            let requested = accounts.to_vec();
            let accounts = accounts.to_vec();
            let responses = self.exchange(|client| async move {
                let accounts: Vec<&str> = requested.iter().map(String::as_str).collect();
                client.request_profiles(&accounts).await
            });
            let responses = responses.await?;
            let store = move |state: &mut State| {
                for account in accounts {
                    let found = responses.iter().find_map(|event| match event {
                        Event::Nodes(nodes) => nodes.usermap.as_ref()?.get(&account),
                        _ => None,
                    });
                    store_profile(state, profile(account, found.cloned().unwrap_or_default()))?;
                }
                Ok(())
            };
            self.shared.write(store).await?;
        }
        Ok(())
    }
}

fn profile(account: String, bean: TimUserBean) -> Profile {
    let attested = |key: &str| bean.extend.as_ref()?.get(key).cloned();
    Profile {
        account,
        handle: attested(HANDLE).unwrap_or_default(),
        declared_name: attested(DECLARED_NAME).unwrap_or_default(),
        is_deactivated: attested(DEACTIVATED).is_some(),
        is_bot: bean.is_bot(),
        is_deleted: bean.is_deleted(),
        name: bean.nick_name.unwrap_or_default(),
        avatar: bean.cover.unwrap_or_default(),
        area: bean.area.unwrap_or_default(),
        birthday: bean.birthday.unwrap_or_default(),
        gender: bean.gender.unwrap_or(0),
        extend: convert::app_keys(bean.extend.as_ref()),
    }
}

fn store_profile(state: &mut State, profile: Profile) -> Result<()> {
    let scope = state.store.scope(&profile.account);
    if state.store.get(Kind::Profile, scope)?.as_ref() != Some(&profile) {
        state.store.put(Kind::Profile, scope, 0, &profile)?;
    }
    let id = ConversationId::Direct {
        account: profile.account,
    };
    if state.local.get(&id).is_some()
        && let Some(listed) = &mut state.edit(&id)?.listed
    {
        listed.conversation.title = profile.name;
        listed.has_title = true;
    }
    Ok(())
}
