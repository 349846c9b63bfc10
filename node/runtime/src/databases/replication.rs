//! Replication between data centres: owed rows, event logs and cursors. See [`tim_store::replication`].

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::border::shipping::{LogRange, Page, Settled};
use tim_core::conversation::{CursorPosition, EventRef};
use tim_core::id::{ConversationId, DataCenterNumber, DatabaseName};
use tim_store::ids::CursorId;
use tim_store::owed::{self, Backlog, Owed, OwedPeer, OwedQuery, Resend, Subject};
use tim_store::replication::{self, BaselineCursor, BaselinePage, ForeignCursor, RegisterPage, SignedLog};

forward! {
    pub fn settle_owed(name: &DatabaseName, peer: OwedPeer, settled: &[Settled]) -> ()
        => owed::settle, write_database;
    pub fn clear_owed(name: &DatabaseName, owed: &[Owed]) -> () => owed::clear, write_database;
    pub fn mark_owed(name: &DatabaseName, peer: DataCenterNumber, subjects: &[Subject], resend: Resend) -> ()
        => owed::mark, write_database;
    pub fn drop_owed(name: &DatabaseName, peer: DataCenterNumber) -> () => owed::drop_peer, write_database;
    pub fn has_events(wanted: &[(ConversationId, Vec<EventRef>)]) -> Vec<bool>
        => replication::has_events, each(|(conversation, _)| &conversation.0[..]);
    pub fn signed_logs(conversations: &[ConversationId]) -> Vec<Option<SignedLog>>
        => replication::signed_logs, each(|conversation| &conversation.0[..]);
    pub fn registers(conversation: &ConversationId, after: Option<[u8; 16]>) -> RegisterPage
        => replication::registers, read(&conversation.0);
    pub fn cursor_positions(cursors: &[CursorId]) -> Vec<Option<CursorPosition>>
        => replication::cursor_positions, each(|cursor| &cursor.conversation.0[..]);
}

impl Databases {
    /// Lists a page of a database's owed rows.
    pub async fn owed(
        &self,
        name: &DatabaseName,
        query: OwedQuery<impl Into<OwedPeer>>,
    ) -> Result<Vec<Owed>, Report> {
        let query = query.generalise();
        self.on_database(name, false, |database| async move {
            owed::list(&database, query).await
        })
        .await
    }

    /// Counts a database's rows that are owed to a peer.
    pub async fn backlog(&self, name: &DatabaseName, peer: impl Into<OwedPeer>) -> Result<Backlog, Report> {
        let peer: OwedPeer = peer.into();
        self.on_database(name, false, |database| async move {
            owed::backlog(&database, peer).await
        })
        .await
    }

    /// Deletes the rows that were cleared during a repartition.
    pub async fn purge_owed(&self, name: &DatabaseName, peer: impl Into<OwedPeer>) -> Result<(), Report> {
        let peer: OwedPeer = peer.into();
        self.on_database(name, true, |database| async move {
            owed::purge(&database, peer).await
        })
        .await
    }

    /// Reads events of conversations in one database; one page per range.
    #[crate::boxed]
    pub async fn read_logs(
        &self,
        name: &DatabaseName,
        ranges: &[LogRange],
        max_bytes: usize,
    ) -> Result<Vec<Page>, Report> {
        let with_epoch = |range: &LogRange| (*range, self.place(&range.conversation.0).1);
        let ranges: &[_] = &ranges.iter().map(with_epoch).collect::<Vec<_>>();
        let pages = self
            .on_database(name, false, |database| async move {
                replication::read_logs(&database, ranges, max_bytes).await
            })
            .await?;
        if pages.contains(&Page::Moved) {
            self.need_map.notify_one();
        }
        Ok(pages)
    }

    /// Returns the next parts of a conversation's baseline.
    #[crate::boxed]
    pub async fn baseline(
        &self,
        conversation: &ConversationId,
        after: Option<BaselineCursor>,
    ) -> Result<BaselinePage, Report> {
        let after = after.as_ref();
        self.at(&conversation.0, false, |database, epoch| async move {
            replication::baseline(&database, epoch, conversation, after).await
        })
        .await
    }

    /// Advances cursors to what a peer has confirmed. Returns `false` for one that names a missing event.
    #[crate::boxed]
    pub async fn merge_cursors(
        &self,
        from: DataCenterNumber,
        cursors: &[ForeignCursor],
    ) -> Result<Vec<bool>, Report> {
        self.of_each(
            cursors,
            |cursor| &cursor.id.conversation.0[..],
            |database, cursors| async move { replication::merge_cursors(&database, from, &cursors).await },
        )
        .await
    }
}
