//! Encrypting a message whose ID the application has chosen. The server recognises a retry only by its bytes.

use super::Device;
use crate::crypto;
use crate::encoding::to_json;
use crate::state::Ciphertext;
use crate::{Chat, Content, Encrypted, Error, Host};

// The state keeps the latest ciphertexts within these limits, and always the last one.
const CIPHERTEXTS_MAX: usize = 100;
const CIPHERTEXT_BYTES_MAX: usize = 256 << 10;

impl<H: Host> Device<H> {
    /// Like [`Self::encrypt`], but returns the same bytes for the same `id` and content, also after a
    /// restart.
    ///
    /// Call [`Self::sent`] after the echo, and [`Self::invalidate_with_id`] after `TIM-P118`.
    pub async fn encrypt_with_id(
        &mut self,
        chat: &Chat,
        content: &Content,
        id: i64,
    ) -> Result<Encrypted, Error> {
        let digest = crypto::sha256(&to_json(&(chat, content)));
        let earlier = self
            .state
            .ciphertexts
            .iter()
            .find(|kept| kept.id == id && kept.digest == digest);
        let encrypted = if let Some(earlier) = earlier {
            // The echo of this message must not confirm another one.
            if self.outbound.get(chat).is_some_and(|session| session.awaits_echo) {
                self.outbound.remove(chat);
            }
            earlier.encrypted.clone()
        } else {
            let encrypted = self.encrypt(chat, content).await?;
            if let Some(session) = self.outbound.get_mut(chat) {
                session.awaits_echo = !content.kind.has_target();
            }
            let kept = &mut self.state.ciphertexts;
            while !kept.is_empty()
                && (kept.len() >= CIPHERTEXTS_MAX
                    || to_json(kept).len() + encrypted.data.len() > CIPHERTEXT_BYTES_MAX)
            {
                kept.remove(0);
            }
            kept.push(Ciphertext {
                id,
                digest,
                encrypted: encrypted.clone(),
            });
            encrypted
        };
        self.save().await?;
        Ok(encrypted)
    }

    /// Like [`Self::invalidate`], and discards the refused ciphertext of this `id` and content.
    pub fn invalidate_with_id(&mut self, chat: &Chat, content: &Content, id: i64) {
        self.invalidate(chat);
        let digest = crypto::sha256(&to_json(&(chat, content)));
        self.state
            .ciphertexts
            .retain(|kept| kept.id != id || kept.digest != digest);
    }
}
