//! The operations of the people directory. [`crate::account_index`] implements the search.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::account_index::Candidate;
use crate::error::Error;
use crate::fields::{Fields, invalid, required};
use crate::policy::{Background, Carries, Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom, WritePath};
use crate::principal::Principal;
use crate::service::Service;
use tim_config::ProfileField;
use tim_core::border::account::profile;
use tim_core::id::AccountId;
use tim_core::name_search::{Bearer, NameQuery, TEXT_BYTES_MAX, shortened};
use tim_store::{AccountPosition, ProfileUpdate};
use tim_wire::extension::{TimDirectory, TimOpenRoom, TimPerson, TimResponse, op};

const WATCHED_MAX: usize = 100;
const LIMIT_DEFAULT: usize = 20;
const LIMIT_MAX: usize = 50;
/// An item's name and ID, if JSON escapes every byte.
const ITEM_BYTES_MAX: usize = 2_048;

pub(super) enum Request {
    Settings,
    SetUnlisted(bool),
    Search(Search),
    WatchPresence(Vec<AccountId>),
}

pub(super) struct Search {
    bearer: Bearer,
    query: NameQuery,
    after: AccountPosition,
    limit: usize,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::DIRECTORY, Background, NoBots, NoFetch, NoSuchRoom, NoContent)
            .decode(|_| Ok(Self::Settings)),
        declare(
            op::SET_UNLISTED,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Profile),
        )
        .decode(|fields| required(fields.unlisted, "unlisted").map(Self::SetUnlisted)),
        declare(
            op::SEARCH_PEOPLE,
            Background,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| Search::decode(Bearer::Person, fields).map(Self::Search)),
        declare(
            op::SEARCH_ROOMS,
            Background,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| Search::decode(Bearer::Room, fields).map(Self::Search)),
        declare(
            op::WATCH_PRESENCE,
            Background,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| watched(fields).map(Self::WatchPresence)),
    ];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let unlisted = match self {
            Self::Search(search) => return search.run(service, principal, bytes_max).await,
            Self::WatchPresence(accounts) => {
                service.presence.colleagues.watch(principal, accounts).await?;
                return Ok(TimResponse::default());
            }
            Self::SetUnlisted(unlisted) => {
                set_unlisted(service, principal, unlisted).await?;
                unlisted
            }
            Self::Settings => {
                let account = service.runtime.databases.find_account(&principal.account).await?;
                account.is_some_and(|account| profile::is_unlisted(&account.profile))
            }
        };
        let settings = TimDirectory {
            enabled: service.account_index.require_enabled(principal).is_ok(),
            unlisted,
            non_friend_messages: service.access.has_messaging_policy(principal).await?,
            presence: service
                .presence
                .colleagues
                .require_enabled(principal)
                .ok()
                .map(|()| true),
        };
        Ok(TimResponse {
            directory: Some(settings),
            ..TimResponse::default()
        })
    }
}

fn watched(fields: &Fields<'_>) -> Result<Vec<AccountId>, Error> {
    let texts = required(fields.accounts.as_deref(), "accounts")?;
    if texts.len() > WATCHED_MAX {
        let problem = format!(
            "{} items; at most {WATCHED_MAX}, so name only those on the screen",
            texts.len()
        );
        return Err(invalid("accounts", &problem));
    }
    let account =
        |text: &String| AccountId::new(text).map_err(|_| invalid("accounts", "contains an invalid ID"));
    texts.iter().map(account).collect()
}

async fn set_unlisted(service: &Service, principal: &Principal, unlisted: bool) -> Result<(), Error> {
    service
        .accounts
        .refuse_address(&principal.account, "changing a directory listing")?;
    service
        .access
        .require_editable(principal, ProfileField::Unlisted)?;
    let change = profile::listing(unlisted);
    match service
        .runtime
        .databases
        .update_profile(&principal.account, &change)
        .await?
    {
        ProfileUpdate::Changed | ProfileUpdate::Unchanged | ProfileUpdate::NameLocked => Ok(()),
        ProfileUpdate::TooLarge => Err(invalid("unlisted", "the profile is full; shorten it first")),
        ProfileUpdate::NoAccount => Err(Error::NoSuchAccount),
    }
}

impl Search {
    fn decode(bearer: Bearer, fields: &Fields<'_>) -> Result<Self, Error> {
        let query = NameQuery::new(fields.text.as_deref().unwrap_or_default())
            .ok_or_else(|| invalid("text", &format!("longer than {TEXT_BYTES_MAX} bytes; shorten it")))?;
        let after = match fields.token.as_deref() {
            Some(token) => AccountPosition::from_token(token)
                .ok_or_else(|| invalid("token", "not that of a previous page; omit it to start again"))?,
            None => AccountPosition::default(),
        };
        let limit = match fields.request.limit {
            Some(_) => LIMIT_MAX.min(fields.limit()? as usize),
            None => LIMIT_DEFAULT,
        };
        Ok(Self {
            bearer,
            query,
            after,
            limit,
        })
    }

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let limit = self.limit.min(bytes_max / ITEM_BYTES_MAX).max(1);
        let (page, is_complete) = service
            .account_index
            .search_as(principal, self.bearer, &self.query, self.after, limit)
            .await?;
        let mut response = TimResponse {
            more: Some(page.next.is_some()),
            token: page.next.map(AccountPosition::token),
            partial: (!is_complete).then_some(true),
            ..TimResponse::default()
        };
        match self.bearer {
            Bearer::Person => response.people = Some(page.items.iter().filter_map(person).collect()),
            Bearer::Room => response.open_rooms = Some(page.items.iter().filter_map(open_room).collect()),
        }
        Ok(response)
    }
}

fn person(found: &Candidate) -> Option<TimPerson> {
    Some(TimPerson {
        account: found.row.account.as_ref()?.id.as_str().to_owned(),
        name: shortened(found.name.as_deref()?).to_owned(),
    })
}

fn open_room(found: &Candidate) -> Option<TimOpenRoom> {
    let room = found.row.room.as_ref()?;
    Some(TimOpenRoom {
        room: room.id.as_str().to_owned(),
        topic: shortened(found.name.as_deref()?).to_owned(),
        members: room.members.cast_signed(),
    })
}
