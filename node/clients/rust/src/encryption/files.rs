//! Encrypts and decrypts attachments while they are transferred.

use std::io;

use tim_e2ee::{Attachment, FileDecryptor, FileEncryptor};
use tim_wire::TimMessage;
use tim_wire::extension::TimAttachment;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::{Encryption, Error, message};
use crate::messenger::{Chat, TransferError, shorten_name};

pub(super) const BUFFER_BYTES: usize = 64 << 10;
/// The name and type that the server sees instead of the file's own.
const UPLOAD_NAME: &str = "encrypted";
const UPLOAD_TYPE: &str = "application/octet-stream";

/// An encrypted file on the server, and its key. Pass it to [`Encryption::send_attachment`].
#[derive(Debug, Clone)]
pub struct UploadedFile {
    pub(super) id: String,
    pub(super) attachment: Attachment,
}

impl UploadedFile {
    /// Restores an upload from the result of [`Self::into_parts`].
    #[must_use]
    pub const fn from_parts(id: String, attachment: Attachment) -> Self {
        Self { id, attachment }
    }

    /// Returns the upload's ID, and the file's name and key. Save them to resend the message after a restart.
    #[must_use]
    pub fn into_parts(self) -> (String, Attachment) {
        (self.id, self.attachment)
    }
}

impl Encryption {
    /// Like [`Client::upload`](crate::Client::upload), but encrypts the file with a new key.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub async fn upload(
        &self,
        chat: &Chat,
        name: &str,
        media_type: &str,
        size: u64,
        content: impl AsyncRead + Unpin,
    ) -> Result<UploadedFile, Error> {
        let (mut pipe, ciphertext) = tokio::io::duplex(BUFFER_BYTES);
        let encrypt = async move {
            let mut content = content.take(size);
            let mut buffer = vec![0; BUFFER_BYTES];
            let mut encryptor = FileEncryptor::new();
            while let length @ 1.. = content.read(&mut buffer).await? {
                pipe.write_all(&encryptor.push(&buffer[..length])).await?;
            }
            if content.limit() > 0 {
                let text = format!("the content is shorter than the declared {size} bytes");
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
            }
            let (rest, attachment) = encryptor.finish(&shorten_name(name), media_type);
            pipe.write_all(&rest).await?;
            Ok(attachment)
        };
        let size = tim_e2ee::encrypted_size(size);
        let upload = (self.client()).upload(chat, UPLOAD_NAME, UPLOAD_TYPE, size, ciphertext);
        // Both run to their end, so that a failed upload releases its quota. Each fails once the other has
        // dropped the pipe.
        match tokio::join!(Box::pin(encrypt), Box::pin(upload)) {
            (Ok(attachment), Ok(upload)) => Ok(UploadedFile {
                id: upload.id,
                attachment,
            }),
            (Err(error), Ok(_) | Err(TransferError::Io(_))) => Err(TransferError::Io(error).into()),
            (_, Err(error)) => Err(error.into()),
        }
    }

    /// Like [`Client::reserve_upload`](crate::Client::reserve_upload), for the output of a [`FileEncryptor`].
    ///
    /// # Errors
    /// See [`TransferError::Request`].
    pub async fn reserve_upload(&self, chat: &Chat, file: &Attachment) -> Result<TimAttachment, Error> {
        let size = tim_e2ee::encrypted_size(file.size);
        Ok(self
            .client()
            .reserve_upload(chat, UPLOAD_NAME, UPLOAD_TYPE, size)
            .await?)
    }

    /// Decrypts the file of a decrypted message to `output`.
    ///
    /// # Errors
    /// The transfer fails, or the file is damaged. Discard the output then.
    pub async fn download(
        &self,
        chat: &Chat,
        message: &TimMessage,
        mut output: impl AsyncWrite + Unpin,
    ) -> Result<(), Error> {
        let (Some(mid), Some(attachment)) = (message.mid, message::attachment(message)) else {
            return Err(Error::NotDecrypted("attachment"));
        };
        let (pipe, mut ciphertext) = tokio::io::duplex(BUFFER_BYTES);
        let failed = |error| Error::Transfer(TransferError::Io(error));
        let decrypt = async {
            let mut decryptor = FileDecryptor::new(&attachment);
            let mut buffer = vec![0; BUFFER_BYTES];
            while let length @ 1.. = ciphertext.read(&mut buffer).await.map_err(failed)? {
                let plaintext = decryptor.push(&buffer[..length])?;
                output.write_all(&plaintext).await.map_err(failed)?;
            }
            Ok::<_, Error>(decryptor)
        };
        let download = async { Ok(self.client().download(chat, mid, .., pipe).await?) };
        let (decryptor, _) = tokio::try_join!(Box::pin(decrypt), Box::pin(download))?;
        output.write_all(&decryptor.finish()?).await.map_err(failed)?;
        output.flush().await.map_err(failed)
    }
}
