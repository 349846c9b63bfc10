//! `tim-app` for Python, Kotlin and Swift, described in `docs/clients/bindings.md`.
//!
//! UniFFI exports only the methods of local types, so each object has a wrapper. `build.rs` declares everything else.

use std::sync::Arc;

type Result<T> = std::result::Result<T, TimError>;

uniffi::setup_scaffolding!();

include!(concat!(env!("OUT_DIR"), "/interface.rs"));

/// One account on this device. Close it before you release it.
#[derive(uniffi::Object)]
pub struct Messenger(Arc<tim_app::Messenger>);

/// An account's conversations: pinned ones first, then by latest activity. Each handle serves one view.
#[derive(uniffi::Object)]
pub struct ConversationList(Arc<tim_app::ConversationList>);

/// The newest messages of a conversation, followed by its streamed and unsent ones. Each handle serves one view.
#[derive(uniffi::Object)]
pub struct Timeline(Arc<tim_app::Timeline>);

/// This device's calls, one at a time. It rings, and reports being busy, only while this handle exists.
#[derive(uniffi::Object)]
pub struct Calls(Arc<tim_app::Calls>);

/// Writes a streamed message. If the connection breaks, the server stores the text so far as incomplete.
#[derive(uniffi::Object)]
pub struct StreamWriter(Arc<tim_app::StreamWriter>);

#[uniffi::export(async_runtime = "tokio")]
impl Messenger {
    /// Opens or creates the store without waiting for the network. If it holds a login, it connects in the background.
    #[uniffi::constructor]
    pub async fn open(config: Config) -> Result<Self> {
        Ok(Self(tim_app::Messenger::open(config).await?))
    }

    /// Returns a new view of the conversation list.
    pub fn conversations(&self) -> ConversationList {
        ConversationList(self.0.conversations())
    }

    /// Makes this device take part in calls, including one that already rings. There is one handle at a time.
    pub fn calls(&self) -> Result<Calls> {
        Ok(Calls(self.0.calls()?))
    }

    /// Returns a new view of a conversation, with its newest 50 messages.
    pub async fn timeline(&self, conversation: ConversationId) -> Result<Timeline> {
        Ok(Timeline(self.0.timeline(conversation).await?))
    }
}

#[uniffi::export(async_runtime = "tokio")]
impl Timeline {
    /// Starts a message that grows on the recipients' devices. It needs a connection and a plain conversation.
    pub async fn start_stream(&self) -> Result<StreamWriter> {
        Ok(StreamWriter(self.0.start_stream().await?))
    }
}
