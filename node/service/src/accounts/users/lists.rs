//! Reads friends, rooms and room members from the external user database. A list is never truncated, because
//! an omitted account would be treated as removed.

use super::external::{ExternalDatabase, ROOM_MEMBERS, ROOMS, ROSTER, Statement};
use crate::error::Error;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::id::{AccountId, RoomId};
use tim_node_runtime::Runtime;
use tim_node_runtime::health::{Component, Effect};
use tim_store::ForeignValue;
use tokio::time::Instant;

/// An oversized result stays in the node's status for this long, unless the same query succeeds earlier.
const SHOWN: Duration = Duration::from_secs(600);

/// The last query whose result was too large.
#[derive(Debug)]
pub(super) struct TooLarge {
    key: &'static str,
    about: String,
    at: Instant,
}

impl ExternalDatabase {
    pub(super) async fn roster(&self, account: &AccountId) -> Option<Result<Vec<AccountId>, Error>> {
        if self.config.roster.is_empty() {
            return None;
        }
        let asked = self.list((ROSTER, &self.config.roster), account.as_str());
        Some(asked.await.map(|ids| sorted(ids, |id| AccountId::new(id).ok())))
    }

    /// Returns an account's rooms.
    pub(super) async fn rooms(&self, runtime: &Runtime, account: &AccountId) -> Result<Vec<RoomId>, Error> {
        let asked = self.list((ROOMS, &self.config.rooms), account.as_str());
        let ids = asked.await?;
        let valid = |id: &String| runtime.ids.is_valid(id);
        Ok(sorted(ids, |id| {
            Some(id).filter(valid).and_then(|id| RoomId::new(id).ok())
        }))
    }

    /// Returns a room's members. An empty list means that the room does not exist.
    pub(super) async fn room_members(
        &self,
        runtime: &Runtime,
        room: &RoomId,
    ) -> Result<Vec<AccountId>, Error> {
        let asked = self.list((ROOM_MEMBERS, &self.config.room_members), room.as_str());
        let ids = asked.await?;
        let valid = |id: &String| runtime.ids.is_valid(id);
        let members = sorted(ids, |id| {
            Some(id).filter(valid).and_then(|id| AccountId::new(id).ok())
        });
        let most = runtime.config.limits.room_members_max;
        if members.len() > most as usize {
            let observed =
                format!("{ROOM_MEMBERS}: a room has more members than limits.room_members_max ({most})");
            let remedy = "raise limits.room_members_max, or make the room smaller; no members were removed";
            return Err(self.is_too_large((ROOM_MEMBERS, room.as_str()), observed, remedy));
        }
        self.fits((ROOM_MEMBERS, room.as_str()));
        Ok(members)
    }

    async fn list(&self, statement: Statement<'_>, about: &str) -> Result<Vec<String>, Error> {
        let rows = match self.query(statement, &[about], 1).await? {
            Some(rows) => rows,
            // Clients choose room IDs. A room without members does not exist, and its stored members are left
            // alone.
            None if statement.0 == ROOM_MEMBERS => Vec::new(),
            None => {
                let detail = format!("{}: the database rejected a value", statement.0);
                return Err(Error::Unavailable(&causes::USER_DATABASE_FAILS, detail));
            }
        };
        let ids = rows.iter().flatten().filter_map(ForeignValue::text);
        Ok(ids.map(str::to_owned).collect())
    }

    pub(super) fn has_too_many_rows(&self, (key, parameters): (&'static str, &[&str])) -> Error {
        let about = parameters.first().copied().unwrap_or_default();
        let most = self.config.rows_max;
        let observed = format!("{key}: the result has more rows than accounts.database.rows_max ({most})");
        let remedy = "raise accounts.database.rows_max, or make the statement return fewer rows; until then the \
         result is ignored and causes no room members to be removed";
        self.is_too_large((key, about), observed, remedy)
    }

    /// Reports an oversized result, without naming its account or room. Only this request fails, and no
    /// backoff starts.
    fn is_too_large(&self, (key, about): (&'static str, &str), observed: String, remedy: &str) -> Error {
        *self.too_large.lock() = Some(TooLarge {
            key,
            about: about.to_owned(),
            at: Instant::now(),
        });
        let refusal = Error::Unavailable(&causes::USER_DATABASE_FAILS, observed.clone());
        let report = Report::new(&causes::USER_DATABASE_FAILS, observed).with_remedy(remedy);
        self.health.raise(Component::UserAnswer, Effect::Told, report);
        refusal
    }

    /// Clears the report for a query that has succeeded. [`Self::room_members`] does so itself, after
    /// checking the member limit.
    pub(super) fn answered(&self, (key, parameters): (&'static str, &[&str])) {
        if key != ROOM_MEMBERS {
            self.fits((key, parameters.first().copied().unwrap_or_default()));
        }
    }

    fn fits(&self, (key, about): (&'static str, &str)) {
        let mut last = self.too_large.lock();
        let is_over = |last: &TooLarge| (last.key == key && last.about == about) || last.at.elapsed() > SHOWN;
        if last.as_ref().is_some_and(is_over) {
            *last = None;
            self.health.clear(&Component::UserAnswer);
        }
    }
}

/// Returns the valid IDs, sorted and without duplicates.
fn sorted<T: Ord>(ids: Vec<String>, id: impl Fn(String) -> Option<T>) -> Vec<T> {
    let mut ids: Vec<T> = ids.into_iter().filter_map(id).collect();
    ids.sort();
    ids.dedup();
    ids
}
