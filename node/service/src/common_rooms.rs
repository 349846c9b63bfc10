//! Finds the rooms that two accounts share, at the cost of the shorter of their lists.
//!
//! All lists have the same order. The search reads a page of one list, looks up its rooms in the other, and
//! continues in the other from where that page has ended. It is complete as soon as either list ends.

use tim_catalogue::Report;
use tim_core::conversation::Standing;
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_node_runtime::databases::Databases;
use tim_store::{Listed, ListedConversation};

/// Each page is twice as long as the one before it, within these bounds.
const FIRST_PAGE_ROWS: usize = 32;
const PAGE_ROWS_MAX: usize = 256;

/// The beginning of a caller's list, which all searches of one request share.
pub(crate) struct FirstPage(Vec<ListedConversation>);

impl FirstPage {
    pub(crate) async fn read(databases: &Databases, caller: &AccountId) -> Result<Self, Report> {
        Ok(Self(databases.list_page(caller, None, FIRST_PAGE_ROWS).await?))
    }
}

pub(crate) struct CommonRooms<'a> {
    caller: &'a AccountId,
    first: &'a FirstPage,
    /// The account whose page is next, and the other one.
    order: [&'a AccountId; 2],
    after: Option<ConversationId>,
    page_rows: usize,
    has_ended: bool,
}

impl<'a> CommonRooms<'a> {
    pub(crate) fn new(caller: &'a AccountId, first: &'a FirstPage, target: &'a AccountId) -> Self {
        Self {
            caller,
            first,
            order: [caller, target],
            after: None,
            page_rows: FIRST_PAGE_ROWS,
            has_ended: false,
        }
    }

    /// Returns some more rooms of the target's list in which the caller has a wanted standing. The result is
    /// empty only at the end.
    #[crate::boxed]
    pub(crate) async fn more(
        &mut self,
        databases: &Databases,
        is_wanted: fn(Standing) -> bool,
    ) -> Result<Vec<RoomId>, Report> {
        let mut found = Vec::new();
        while found.is_empty() && !self.has_ended {
            let [paged, other] = self.order;
            let page = match self.after {
                None => self.first.0.clone(),
                after => databases.list_page(paged, after, self.page_rows).await?,
            };
            self.has_ended = page.len() < self.page_rows;
            self.after = page.last().map(|last| last.conversation);
            self.order = [other, paged];
            self.page_rows = PAGE_ROWS_MAX.min(2 * self.page_rows);

            let mut rooms = Vec::from_iter(page.into_iter().map(|listed| listed.what));
            rooms.retain(|what| matches!(what, Listed::Room(_)));
            let common = databases.listed_among(other, rooms).await?;
            for (room, standing) in databases.rooms_among(self.caller, common).await? {
                if is_wanted(standing) {
                    found.push(room);
                }
            }
        }
        Ok(found)
    }
}
