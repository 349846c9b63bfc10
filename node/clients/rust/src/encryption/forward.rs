//! Forwards messages from, to and between encrypted conversations.

use tim_e2ee::Content;
use tim_wire::TimMessage;
use tim_wire::extension::message as keys;

use super::files::BUFFER_BYTES;
use super::message::{self, value};
use super::{EncryptedSent, Encryption, Error, Protection, UploadedFile};
use crate::Sent;
use crate::messenger::{Chat, TransferError, forwarded, forwarded_keys};

impl Encryption {
    /// Sends an encrypted copy of a plain or decrypted message, without its reply target and mentions.
    ///
    /// The server copies an encrypted file, and the recipients get its key. A plain file is downloaded and
    /// encrypted.
    ///
    /// # Errors
    /// As [`Self::send`] and [`Self::upload`].
    pub async fn forward(&self, original: &TimMessage, to: &Chat) -> Result<EncryptedSent, Error> {
        let is_unreadable = matches!(Protection::of(original), Protection::Unreadable { .. });
        let is_decrypted = Protection::of(original).is_decrypted();
        if is_unreadable || (!is_decrypted && value(original, keys::KEY_EPOCH).is_some()) {
            return Err(Error::NotDecrypted("content"));
        }
        let client = self.client();
        let (from, mid) = self.client().origin(original)?;
        let file = match (message::attachment(original), plain_file(original)) {
            (Some(attachment), _) => Some(UploadedFile {
                id: client.copy_attachment(&from, mid, to).await?.id,
                attachment,
            }),
            (None, Some((name, media_type, size))) => {
                let (input, output) = tokio::io::duplex(BUFFER_BYTES);
                let download = async { Ok(client.download(&from, mid, .., input).await.map(drop)?) };
                Some(relay(download, self.upload(to, name, media_type, size, output)).await?)
            }
            (None, None) => None,
        };
        let (upload, attachment) = file.map(|file| (file.id, file.attachment)).unzip();
        let content = Content {
            attachment,
            data: original.data_binary.clone().unwrap_or_default().into(),
            extend: forwarded_keys(original),
            ..Content::text(original.data_string.clone().unwrap_or_default())
        };
        let udtype = original.udtype.filter(|_| self.0.keeps_udtype);
        self.send_with_upload(to, content, upload.as_deref(), None, udtype)
            .await
    }

    /// Sends a plain copy of a decrypted message, **which the server can read**. Its file is decrypted and
    /// uploaded again.
    ///
    /// # Errors
    /// [`Error::Encrypted`] if the target is an encrypted conversation. Otherwise as [`Self::download`] and
    /// [`Client::forward`](crate::Client::forward).
    pub async fn forward_as_plaintext(&self, original: &TimMessage, to: &Chat) -> Result<Sent, Error> {
        if !Protection::of(original).is_decrypted() {
            return Err(Error::NotDecrypted("content"));
        }
        if self.is_encrypted(to).await? {
            return Err(Error::Encrypted);
        }
        let client = self.client();
        let (from, _) = self.client().origin(original)?;
        let mut uploaded = None;
        if let Some(file) = message::attachment(original) {
            let (input, output) = tokio::io::duplex(BUFFER_BYTES);
            let upload = async {
                Ok(client
                    .upload(to, &file.name, &file.media_type, file.size, output)
                    .await?)
            };
            uploaded = Some(relay(self.download(&from, original, input), upload).await?);
        }
        Ok(client.send_message(forwarded(original, to, uploaded)).await?)
    }
}

/// Returns the name, media type and size.
fn plain_file(message: &TimMessage) -> Option<(&str, &str, u64)> {
    Some((
        value(message, keys::ATTACHMENT_NAME)?,
        value(message, keys::ATTACHMENT_TYPE).unwrap_or_default(),
        value(message, keys::ATTACHMENT_SIZE)?.parse().ok()?,
    ))
}

/// Runs both ends of a pipe to their end. A failure of one breaks the pipe for the other, so this returns the
/// cause.
fn relay<T>(
    download: impl Future<Output = Result<(), Error>>,
    upload: impl Future<Output = Result<T, Error>>,
) -> impl Future<Output = Result<T, Error>> {
    let download = Box::pin(download);
    let upload = Box::pin(upload);
    async move {
        match tokio::join!(download, upload) {
            (Ok(()), uploaded) => uploaded,
            (Err(Error::Transfer(TransferError::Io(_))), Err(error)) | (Err(error), _) => Err(error),
        }
    }
}
