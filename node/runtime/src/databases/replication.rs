//! Replication between data centres: owed rows, event logs and cursors. See [`tim_store::replication`].

use super::Databases;
use tim_catalogue::Report;
use tim_core::border::shipping::{LogRange, Page, Settled};
use tim_core::conversation::{CursorPosition, EventRef};
use tim_core::id::{ConversationId, DataCenterNumber, DatabaseName};
use tim_store::replication::{
    Backlog, BaselineCursor, BaselinePage, CursorId, ForeignCursor, Owed, OwedPeer, OwedQuery, RegisterPage,
    Resend, SignedLog, Subject,
};
use tim_store::{Database, StoreError};

impl Databases {
    /// Runs an operation on one database and records its outcome.
    pub(super) async fn on_database<T, F>(
        &self,
        name: &DatabaseName,
        writes: bool,
        operation: impl FnOnce(Database) -> F,
    ) -> Result<T, Report>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let result = Box::pin(operation(self.database(name)?)).await;
        // These writes may have nothing to do, so their success does not show that the database accepts writes.
        self.note(name, &result, writes && result.is_err());
        result.map_err(|error| error.report())
    }

    /// Lists a page of a database's owed rows.
    pub async fn owed(
        &self,
        name: &DatabaseName,
        query: OwedQuery<impl Into<OwedPeer>>,
    ) -> Result<Vec<Owed>, Report> {
        let query = query.generalise();
        self.on_database(name, false, |database| async move { database.owed(query).await })
            .await
    }

    /// Counts a database's rows that are owed to a peer.
    pub async fn backlog(&self, name: &DatabaseName, peer: impl Into<OwedPeer>) -> Result<Backlog, Report> {
        let peer: OwedPeer = peer.into();
        self.on_database(
            name,
            false,
            |database| async move { database.backlog(peer).await },
        )
        .await
    }

    /// Records what a peer has acknowledged of conversations.
    #[crate::boxed]
    pub async fn settle_owed(
        &self,
        name: &DatabaseName,
        peer: OwedPeer,
        settled: &[Settled],
    ) -> Result<(), Report> {
        self.on_database(name, true, |database| async move {
            database.settle_owed(peer, settled).await
        })
        .await
    }

    /// Clears rows of cursors or accounts that have not been marked since they were listed.
    #[crate::boxed]
    pub async fn clear_owed(&self, name: &DatabaseName, owed: &[Owed]) -> Result<(), Report> {
        self.on_database(
            name,
            true,
            |database| async move { database.clear_owed(owed).await },
        )
        .await
    }

    /// Makes subjects of one database owed to a peer.
    #[crate::boxed]
    pub async fn mark_owed(
        &self,
        name: &DatabaseName,
        peer: DataCenterNumber,
        subjects: &[Subject],
        resend: Resend,
    ) -> Result<(), Report> {
        self.on_database(name, true, |database| async move {
            database.mark_owed(peer, subjects, resend).await
        })
        .await
    }

    /// Clears everything that a database owes to a retired peer.
    #[crate::boxed]
    pub async fn drop_owed(&self, name: &DatabaseName, peer: DataCenterNumber) -> Result<(), Report> {
        self.on_database(
            name,
            true,
            |database| async move { database.drop_owed(peer).await },
        )
        .await
    }

    /// Deletes the rows that were cleared during a repartition.
    pub async fn purge_owed(&self, name: &DatabaseName, peer: impl Into<OwedPeer>) -> Result<(), Report> {
        let peer: OwedPeer = peer.into();
        self.on_database(
            name,
            true,
            |database| async move { database.purge_owed(peer).await },
        )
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
                database.read_logs(ranges, max_bytes).await
            })
            .await?;
        if pages.contains(&Page::Moved) {
            self.need_map.notify_one();
        }
        Ok(pages)
    }

    /// Returns for each conversation whether all of the events are stored or were deleted by retention.
    #[crate::boxed]
    pub async fn has_events(&self, wanted: &[(ConversationId, Vec<EventRef>)]) -> Result<Vec<bool>, Report> {
        self.of_each(
            wanted,
            |(conversation, _)| &conversation.0[..],
            |database, wanted| async move { database.has_events(&wanted).await },
        )
        .await
    }

    /// Returns the name and extent of each conversation's log, or `None` if it has no signed event.
    #[crate::boxed]
    pub async fn signed_logs(
        &self,
        conversations: &[ConversationId],
    ) -> Result<Vec<Option<SignedLog>>, Report> {
        self.of_each(
            conversations,
            |conversation| &conversation.0[..],
            |database, conversations| async move { Box::pin(database.signed_logs(&conversations)).await },
        )
        .await
    }

    /// See [`tim_store::Database::registers`].
    #[crate::boxed]
    pub async fn registers(
        &self,
        conversation: &ConversationId,
        after: Option<[u8; 16]>,
    ) -> Result<RegisterPage, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            database.registers(epoch, conversation, after).await
        })
        .await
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
            database.baseline(epoch, conversation, after).await
        })
        .await
    }

    /// Returns cursors in their wire form; `None` for one that does not exist.
    #[crate::boxed]
    pub async fn cursor_positions(
        &self,
        cursors: &[CursorId],
    ) -> Result<Vec<Option<CursorPosition>>, Report> {
        self.of_each(
            cursors,
            |cursor| &cursor.conversation.0[..],
            |database, cursors| async move { database.cursor_positions(&cursors).await },
        )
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
            |database, cursors| async move { Box::pin(database.merge_cursors(from, &cursors)).await },
        )
        .await
    }
}
