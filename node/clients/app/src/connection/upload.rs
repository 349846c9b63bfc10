//! Uploads a queued file. Its reservation is stored before the first byte, so the next connection or run
//! continues it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use tim_client::wire::extension::TimAttachment;
use tokio::sync::watch;

use super::Link;
use crate::state::State;
use crate::store::files::{BUFFER_BYTES, LocalFile, NewFile};
use crate::timeline_state::{Attempt, Reservation, Unsent};
use crate::{ConversationId, Error, Result};

impl Reservation {
    fn upload(&self) -> TimAttachment {
        TimAttachment {
            id: self.id.clone(),
            path: self.path.clone(),
            size: self.size,
            resumable: self.resumable,
            ..TimAttachment::default()
        }
    }
}

impl Link {
    /// Adds the entry's file to the attempt. Returns false if the entry has changed instead, and must be read
    /// again.
    #[tim_macros::boxed]
    pub(super) async fn upload(
        &self,
        id: &ConversationId,
        unsent: &Unsent,
        attempt: &mut Attempt,
    ) -> Result<bool> {
        if let Some(path) = &unsent.path {
            return self.copy_original(id, unsent, path).await.map(|()| false);
        }
        let (Some(file), message_id) = (&unsent.file, unsent.item.id) else {
            return Ok(true);
        };
        let reservation = match &unsent.reservation {
            Some(earlier) => earlier.clone(),
            None => self.reserve(id, message_id, file, attempt.is_encrypted).await?,
        };
        let sent = if reservation.is_encrypted == attempt.is_encrypted {
            self.transfer(id, message_id, file, &reservation).await
        } else {
            Ok(false)
        };
        match sent {
            Ok(true) => {
                attempt.upload = Some(reservation.id);
                attempt.file_key = attempt.is_encrypted.then(|| file.key.clone());
            }
            Err(Error::Unavailable { .. }) => {}
            _ => {
                self.change(id, message_id, |unsent| unsent.reservation = None)
                    .await?;
                // If this fails, the reservation expires.
                let _ = self.client().cancel_upload(&reservation.upload()).await;
            }
        }
        match sent {
            // It has expired, was revoked, or belongs to another data centre.
            Err(Error::Rejected { .. }) if unsent.reservation.is_some() => Ok(false),
            sent => sent,
        }
    }

    async fn reserve(
        &self,
        id: &ConversationId,
        message_id: i64,
        LocalFile { key, .. }: &LocalFile,
        is_encrypted: bool,
    ) -> Result<Reservation> {
        let chat = id.chat()?;
        let upload = if is_encrypted {
            self.encryption.reserve_upload(&chat, key).await?
        } else {
            self.client()
                .reserve_upload(&chat, &key.name, &key.media_type, key.size)
                .await?
        };
        let reservation = Reservation {
            is_encrypted,
            id: upload.id,
            path: upload.path,
            size: upload.size,
            resumable: upload.resumable,
        };
        let saved = Some(reservation.clone());
        self.change(id, message_id, |unsent| unsent.reservation = saved)
            .await?;
        Ok(reservation)
    }

    /// Returns false as soon as the user cancels the message.
    async fn transfer(
        &self,
        id: &ConversationId,
        message_id: i64,
        file: &LocalFile,
        reservation: &Reservation,
    ) -> Result<bool> {
        let name = id.clone();
        let start = move |state: &mut State| {
            let live = state.live.entry(name).or_default();
            let percent = Arc::<AtomicU8>::default();
            live.upload = Some((message_id, Arc::clone(&percent)));
            Ok((state.store.files_directory(), live.changed.clone(), percent))
        };
        let (directory, changed, percent) = self.shared.with(start).await?;
        let upload = reservation.upload();
        let progress = |sent: u64| {
            let new = (sent.saturating_mul(100) / upload.size.unsigned_abs().max(1)).min(100) as u8;
            changed.send_if_modified(|()| percent.swap(new, Ordering::Relaxed) != new);
        };
        let send = async {
            if reservation.is_encrypted {
                let content = file.ciphertext(&directory).await?;
                return Ok(self.client().continue_upload(&upload, content, progress).await?);
            }
            let (input, content) = tokio::io::duplex(BUFFER_BYTES);
            // The first error is the cause, and the second the broken pipe.
            let send = async { Ok(self.client().continue_upload(&upload, content, progress).await?) };
            tokio::try_join!(send, file.decrypt(&directory, input)).map(drop)
        };
        tokio::select! {
            sent = send => sent.map(|()| true),
            cancelled = self.cancelled(id, message_id, changed.subscribe()) => cancelled.map(|()| false),
        }
    }

    async fn cancelled(
        &self,
        id: &ConversationId,
        message_id: i64,
        mut changed: watch::Receiver<()>,
    ) -> Result<()> {
        loop {
            let id = id.clone();
            let is_queued = move |state: &mut State| {
                let mut queue = state
                    .local
                    .get(&id)
                    .into_iter()
                    .flat_map(|local| &local.timeline.unsent);
                Ok(queue.any(|unsent| unsent.item.id == message_id))
            };
            if !self.shared.with(is_queued).await? || changed.changed().await.is_err() {
                return Ok(());
            }
        }
    }

    /// Takes a copy of a file that version 0.4.0 has queued.
    async fn copy_original(&self, id: &ConversationId, unsent: &Unsent, path: &str) -> Result<()> {
        let id = id.clone();
        let message_id = unsent.item.id;
        let queued = unsent.item.attachment.clone();
        let (media_type, size) = queued
            .map(|file| (file.media_type, file.size))
            .unwrap_or_default();
        let directory = self
            .shared
            .with(|state| Ok(state.store.files_directory()))
            .await?;
        let copy = NewFile::copy(path.into(), media_type, directory).await?;
        if copy.file.key.size != size {
            return Err(Error::invalid(
                "the file has changed since it was queued; send it again",
            ));
        }
        let store = move |state: &mut State| {
            let file = state.store.keep(copy)?;
            let mut queue = state.edit(&id)?.timeline.unsent.iter_mut();
            if let Some(unsent) = queue.find(|unsent| unsent.item.id == message_id) {
                unsent.file = Some(file);
                unsent.path = None;
            }
            Ok(())
        };
        self.shared.write(store).await
    }
}
