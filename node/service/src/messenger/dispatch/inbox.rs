//! The requests about an account's own view of its conversations: history, search, hiding and clearing.

use super::{chat, invalid, limit, mid, required};
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use tim_core::id::Mid;
use tim_wire::extension::{TimRequest, TimResponse, op};

impl Service {
    pub(super) async fn inbox_request(
        &self,
        principal: &Principal,
        request: &TimRequest,
        bytes_max: usize,
    ) -> Result<TimResponse, Error> {
        let chat = || chat(&self.runtime.ids, request);
        let optional_mid = || request.mid.map(|_| mid(request)).transpose();
        match request.op.as_str() {
            op::HIDE => self.hide(principal, &chat()?, optional_mid()?).await?,
            op::CLEAR_HISTORY => self.clear_history(principal, &chat()?, mid(request)?).await?,
            op::SEARCH => {
                let is_named = request.peer.is_some() || request.room.is_some();
                let chat = is_named.then(chat).transpose()?;
                let text = required(request.text.as_deref(), "text")?;
                let (token, limit) = (request.token.as_deref(), limit(request)?);
                return self.search(principal, chat, text, token, limit, bytes_max).await;
            }
            _ => {
                let (chat, limit) = (chat()?, limit(request)?);
                return match (request.after, optional_mid()?) {
                    (None, before) => {
                        self.message_history(principal, &chat, before, limit, bytes_max)
                            .await
                    }
                    (Some(after @ 0..), None) => {
                        let after = Mid(after.cast_unsigned());
                        self.messages_after(principal, &chat, after, limit, bytes_max)
                            .await
                    }
                    (Some(_), Some(_)) => Err(invalid("after", "cannot be combined with mid; omit one")),
                    (Some(after), None) => Err(invalid("after", &format!("{after}; must not be negative"))),
                };
            }
        }
        Ok(TimResponse::default())
    }
}
