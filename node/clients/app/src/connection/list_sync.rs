//! Keeps the stored conversation list and read positions equal to the server's.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tim_client::RequestError;
use tim_client::messenger::{Chat, Markers, Revision};
use tim_client::wire::ErrorCode;
use tim_client::wire::extension::{TimConversation, TimRequest, TimResponse, op};
use tokio::time::{sleep, timeout};

use super::Link;
use crate::state::{Listed, Shared, State};
use crate::store::Kind;
use crate::timeline_state::{END, Input, Messages as _};
use crate::{ConversationId, Error, Result, convert};

const PAGE_SIZE: i32 = 100;
/// Events can be lost, and retention sends none.
const INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a sync, in which further reasons for one accumulate.
const PAUSE: Duration = Duration::from_millis(200);
/// The longest wait after a first failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);

/// A short name that the connection's node has given to a sync token.
struct Handle {
    name: String,
    token: String,
}

impl Link {
    pub(super) async fn keep_list_synced(self: Arc<Self>) -> Result<()> {
        let mut failures = 0_u32;
        let mut handle = None;
        loop {
            // This sync covers the earlier reasons.
            let _ = futures::poll!(std::pin::pin!(self.shared.list_stale.notified()));
            let synced = self.sync_list(&mut handle).await;
            self.is_listed.send_replace(true);
            let synced = match synced {
                Ok(()) => self.load_titles(false).await,
                failed => failed,
            };
            match synced {
                Err(error) if error.is_of_store() => return Err(error),
                Err(error) => {
                    tracing::debug!(%error, "cannot sync the conversation list");
                    sleep(tim_client::backoff::spread(BACKOFF_MIN, failures, rand::random())).await;
                    failures = failures.saturating_add(1);
                }
                Ok(()) => {
                    failures = 0;
                    sleep(PAUSE).await;
                    let _ = timeout(INTERVAL, self.shared.list_stale.notified()).await;
                }
            }
        }
    }

    async fn sync_list(&self, handle: &mut Option<Handle>) -> Result<()> {
        loop {
            let token = next_token(&self.shared).await?;
            let is_first = token.is_none();
            let page = match self.list_page(token, handle).await {
                Err(error) if !is_first && error.is_rejection(&[ErrorCode::Parameters]) => {
                    self.shared.write(discard_list).await?;
                    continue;
                }
                page => page?,
            };
            let more = page.more == Some(true);
            let is_partial = page.partial == Some(true);
            self.shared.write(|state| apply_page(state, page)).await?;
            match (more, is_partial) {
                (true, _) => {}
                (false, true) => {
                    return Err(Error::unavailable("a database is down, so the list is partial"));
                }
                (false, false) => return Ok(()),
            }
        }
    }

    /// Requests the page after `token`, by its handle if possible. The result has the whole new token.
    async fn list_page(&self, token: Option<String>, handle: &mut Option<Handle>) -> Result<TimResponse> {
        let known = handle
            .take()
            .filter(|handle| Some(&handle.token) == token.as_ref());
        let mut name = known.map(|handle| handle.name);
        let mut page = loop {
            let request = TimRequest {
                op: op::CONVERSATIONS.to_owned(),
                token: name.clone().or_else(|| token.clone()),
                limit: Some(PAGE_SIZE),
                allow_partial: Some(true),
                short_token: Some(true),
                ..TimRequest::default()
            };
            match self.client().call(request).await.map_err(Error::from) {
                Err(error) if name.is_some() && error.is_rejection(&[ErrorCode::Parameters]) => name = None,
                page => break page?,
            }
        };
        if let Some(suffix) = page.token_suffix.take() {
            page.token = token.map(|token| token + suffix.as_str());
        }
        let named = page.token_handle.take().zip(page.token.clone());
        *handle = named.map(|(name, token)| Handle { name, token });
        Ok(page)
    }

    pub(crate) async fn mark_read(&self, id: &ConversationId) -> Result<()> {
        let name = id.clone();
        let pending = move |state: &mut State| {
            let listed = state.local.get(&name).and_then(|local| local.listed.as_ref());
            let Some(listed) = listed else {
                return Ok(None);
            };
            let checkpoint = listed.mark_checkpoint.clone();
            let with_mark = |mid| (mid, listed.removes_mark, checkpoint);
            Ok(listed.unsent_read_mid.map(with_mark))
        };
        let Some((mid, removes_mark, checkpoint)) = self.shared.with(pending).await? else {
            return Ok(());
        };
        let chat = id.chat()?;
        let is_rejected = |result: Result<(), RequestError>| match result.map_err(Error::from) {
            Err(Error::Rejected { .. }) => Ok(true),
            result => result.map(|()| false),
        };
        let mut is_mispredicted = false;
        if removes_mark {
            is_mispredicted |= is_rejected(self.client().remove_unread_mark(&chat, checkpoint).await)?;
        }
        if mid > 0 {
            is_mispredicted |= is_rejected(self.client().send_queued_read(&chat, mid).await)?;
        }
        let id = id.clone();
        let done = move |state: &mut State| state.finish_read(&id, mid, removes_mark, is_mispredicted);
        self.shared.write(done).await
    }
}

/// Returns the token for the next request. No page is in flight, so none can restore a token that this
/// discards.
pub(super) async fn next_token(shared: &Arc<Shared>) -> Result<Option<String>> {
    if shared.with(|state| Ok(state.must_reload_list)).await? {
        shared.write(reload_list).await?;
    }
    let load = |state: &mut State| {
        state.predicted_since_sync.clear();
        let mut expected = state.unconfirmed.current(&state.local);
        expected.retain(|id| has_predicted_preview(state, id));
        state.expected_in_sync = expected;
        Ok(state.sync_token())
    };
    shared.with(load).await
}

/// A sync with a token omits unchanged entries, so it cannot correct a wrong prediction.
/// The entries stay visible, and the last page removes those that have not received a key again.
fn reload_list(state: &mut State) -> Result<()> {
    state.set_sync_token("")?;
    for id in state.server_conversations() {
        if let Some(listed) = &mut state.edit(&id)?.listed {
            listed.key.clear();
        }
    }
    state.account.is_rewind_recent = false;
    state.must_reload_list = false;
    Ok(())
}

/// Starts over after the server has refused the token.
fn discard_list(state: &mut State) -> Result<()> {
    state.set_sync_token("")?;
    state
        .server_conversations()
        .iter()
        .try_for_each(|id| unlist(state, id))
}

fn unlist(state: &mut State, id: &ConversationId) -> Result<()> {
    state.edit(id)?.unlist();
    for kind in [Kind::Room, Kind::Members] {
        state.store.remove(kind, state.store.scope(id), 0..=0)?;
    }
    state.apply(id, Input::Reset)
}

fn key<'a>(state: &'a State, id: &ConversationId) -> Option<&'a str> {
    Some(&state.local.get(id)?.listed.as_ref()?.key)
}

fn has_predicted_preview(state: &State, id: &ConversationId) -> bool {
    let listed = state.local.get(id).and_then(|local| local.listed.as_ref());
    listed.is_some_and(|listed| listed.is_preview_predicted && !listed.key.is_empty())
}

pub(super) fn apply_page(state: &mut State, page: TimResponse) -> Result<()> {
    let is_complete = page.more != Some(true) && page.partial != Some(true);
    let removed: HashSet<String> = page.removed.into_iter().flatten().collect();
    if !removed.is_empty() {
        for id in state.server_conversations() {
            if key(state, &id).is_some_and(|key| removed.contains(key)) {
                unlist(state, &id)?;
            }
        }
    }
    for entry in page.conversations.iter().flatten() {
        if let Some(chat) = Chat::of_item(entry) {
            apply_entry(state, &chat.into(), entry)?;
        }
    }
    // The server reports no removal of a conversation that it has never listed to this device.
    if is_complete {
        for id in state.unconfirmed.current(&state.local) {
            if key(state, &id) == Some("") && !state.predicted_since_sync.contains(&id) {
                unlist(state, &id)?;
            }
        }
    }
    // An omitted entry is unchanged on the server, so its prediction is wrong. A rewind has its own reload.
    let is_mispredicted = state
        .expected_in_sync
        .iter()
        .any(|id| has_predicted_preview(state, id));
    if is_complete && is_mispredicted && !state.account.is_rewind_recent {
        state.must_reload_list = true;
        state.is_list_stale = true;
    }
    page.token.map_or(Ok(()), |token| state.set_sync_token(&token))
}

fn apply_entry(state: &mut State, id: &ConversationId, entry: &TimConversation) -> Result<()> {
    // The page may predate a delivery or a read, whose prediction it then replaces.
    state.is_list_stale |= state.predicted_since_sync.contains(id);
    let markers = Markers::of(entry);
    let mut old = state.edit(id)?.listed.take().unwrap_or_default();
    let is_outdated = match markers.revision {
        Revision::Known(revision) => old.revision.replace(revision.clone()) != Some(revision),
        Revision::Empty => {
            old.revision = None;
            true
        }
        Revision::Unknown => false,
    };
    if is_outdated {
        old.must_reload = !state.messages(id).range(1..=END, 1)?.is_empty();
        state.apply(id, Input::Stale(0))?;
    }
    let mut conversation = convert::conversation(id.clone(), entry);
    if let ConversationId::Direct { .. } = id {
        conversation.title = old.conversation.title;
    }
    let newest = conversation.preview.as_ref().and_then(|preview| preview.mid);
    if old.unsent_read_mid.is_some() && old.unsent_read_mid >= newest {
        conversation.unread = 0;
        conversation.read_mid = old.conversation.read_mid;
    }
    let unseen = &mut conversation.unseen_mentions;
    unseen.retain(|mention| Some(mention.read_mid) > old.unsent_read_mid);
    conversation.mentions = unseen.len() as u32;
    // The user has not seen a mark that was set after the one that this device removes.
    old.removes_mark &= old.mark_checkpoint.is_none() || old.mark_checkpoint == entry.checkpoint;
    conversation.is_marked_unread &= !old.removes_mark;
    state.edit(id)?.listed = Some(Listed {
        key: entry.key.clone(),
        conversation,
        peer_read_mid: entry.peer_read_mid,
        mark_checkpoint: entry.checkpoint.clone(),
        is_withheld: false,
        ..old
    });
    state.apply(id, Input::Floor(markers.floor_mid))?;
    // This comes last, or a preview that the device has erased would cause one reload after another.
    if let Some(listed) = &mut state.edit(id)?.listed {
        listed.is_preview_predicted = false;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tim_client::wire::TimMessage;

    use super::*;
    use crate::timeline_state::{Message, Page};
    use crate::{Item, ItemState};

    #[test]
    fn only_a_complete_list_removes_a_conversation_that_it_never_had() {
        let directory = tempfile::TempDir::new().unwrap();
        let mut state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        let id = ConversationId::Room {
            room: "room".to_owned(),
        };
        state.edit(&id).unwrap().listed = Some(Listed::default());
        for partial in [Some(true), None] {
            apply_page(
                &mut state,
                TimResponse {
                    partial,
                    ..TimResponse::default()
                },
            )
            .unwrap();
            assert_eq!(key(&state, &id).is_some(), partial.is_some());
        }
    }

    #[test]
    fn queued_read_removes_only_the_mark_that_the_device_has_shown() {
        let directory = tempfile::TempDir::new().unwrap();
        let mut state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        let id = ConversationId::Room {
            room: "room".to_owned(),
        };
        let marked = |checkpoint: &str| TimConversation {
            key: "key".to_owned(),
            marked_unread: Some(true),
            checkpoint: Some(checkpoint.to_owned()),
            ..TimConversation::default()
        };
        apply_entry(&mut state, &id, &marked("shown")).unwrap();
        state.mark_read(&id, END).unwrap();
        for (checkpoint, is_removed) in [("shown", true), ("later", false)] {
            apply_entry(&mut state, &id, &marked(checkpoint)).unwrap();
            let listed = state.local.get(&id).unwrap().listed.as_ref().unwrap();
            assert_eq!(listed.removes_mark, is_removed);
            assert_eq!(listed.conversation.is_marked_unread, !is_removed);
        }
    }

    /// The server's response: it has one conversation, which never changes.
    fn unchanged_list(token: Option<&str>) -> TimResponse {
        let entry = TimConversation {
            key: "key".to_owned(),
            room: Some("kept".to_owned()),
            ..TimConversation::default()
        };
        TimResponse {
            conversations: token.is_none().then(|| vec![entry]),
            token: Some("token".to_owned()),
            ..TimResponse::default()
        }
    }

    #[tokio::test]
    async fn lost_message_delivered_after_a_rewind_leaves_the_list_also_after_a_restart() {
        let directory = tempfile::TempDir::new().unwrap();
        let path = directory.path().join("store");
        let open = || Arc::new(Shared::new(State::open(&path, &[0; 32]).unwrap()));
        let before_restart = |state: &mut State| {
            let [kept, left] = ["kept", "left"].map(|room| ConversationId::Room {
                room: room.to_owned(),
            });
            state.rewind()?;
            apply_page(state, unchanged_list(None))?;
            state.edit(&left)?.listed.get_or_insert_default().key = "other".to_owned();
            state.edit(&left)?.listed.get_or_insert_default().conversation.id = left.clone();
            let item = Item {
                sender: "bob".to_owned(),
                mid: Some(49),
                ..Item::default()
            };
            state.deliver(
                &kept,
                Message {
                    mid: 49,
                    item,
                    is_hidden: false,
                },
            )
        };
        let shared = open();
        shared.write(before_restart).await.unwrap();
        shared.close().await;

        let shared = open();
        tokio::time::pause();
        crate::connection::verify_after_rewind(Arc::clone(&shared))
            .await
            .unwrap();
        let token = next_token(&shared).await.unwrap();
        let sync = move |state: &mut State| {
            apply_page(state, unchanged_list(token.as_deref()))?;
            let listed = state.local.all().filter_map(|(_, local)| local.listed.as_ref());
            Ok(Vec::from_iter(listed.map(|it| {
                (it.conversation.unread, it.conversation.preview.is_some())
            })))
        };
        assert_eq!(shared.write(sync).await.unwrap(), [(0, false)]);
        assert!(next_token(&shared).await.unwrap().is_some());
    }

    fn kept() -> ConversationId {
        ConversationId::Room {
            room: "kept".to_owned(),
        }
    }

    fn late_message() -> Message {
        let item = Item {
            sender: "bob".to_owned(),
            mid: Some(53),
            timestamp: 9,
            state: ItemState::Sent,
            ..Item::default()
        };
        Message {
            mid: 53,
            item,
            is_hidden: false,
        }
    }

    /// Returns the preview's `mid` and the timestamp.
    fn shown(state: &State) -> (Option<i64>, i64) {
        let entry = &state
            .local
            .get(&kept())
            .unwrap()
            .listed
            .as_ref()
            .unwrap()
            .conversation;
        (entry.preview.as_ref().and_then(|it| it.mid), entry.timestamp)
    }

    #[tokio::test]
    async fn only_a_prediction_that_a_later_sync_omits_reloads_the_list() {
        let directory = tempfile::TempDir::new().unwrap();
        let state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        let shared = Arc::new(Shared::new(state));
        let mut syncs = Vec::new();
        for round in 0..5 {
            let token = next_token(&shared).await.unwrap();
            let sync = move |state: &mut State| {
                if round == 1 {
                    state.deliver(&kept(), late_message())?;
                }
                apply_page(state, unchanged_list(token.as_deref()))?;
                Ok((shown(state), state.must_reload_list))
            };
            syncs.push(shared.write(sync).await.unwrap());
        }
        let right = (None, 0);
        let wrong = (Some(53), 9);
        let expected = [
            (right, false),
            (wrong, false),
            (wrong, true),
            (right, false),
            (right, false),
        ];
        assert_eq!(syncs, expected);
    }

    #[test]
    fn preview_follows_an_erasure_and_the_history_but_not_a_redelivery() {
        let directory = tempfile::TempDir::new().unwrap();
        let mut state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        let load = |state: &mut State, messages: Vec<Message>| {
            let page = Page {
                messages,
                ..Page::default()
            };
            state.apply(&kept(), Input::Request).unwrap();
            state.apply(&kept(), Input::Page(page)).unwrap();
            shown(state).0
        };
        state.deliver(&kept(), late_message()).unwrap();
        state.apply(&kept(), Input::Erase(53)).unwrap();
        state.deliver(&kept(), late_message()).unwrap();
        assert_eq!(shown(&state).0, None);
        assert_eq!(load(&mut state, vec![late_message()]), Some(53));
        state.is_list_stale = false;
        assert_eq!(load(&mut state, Vec::new()), None);
        assert!(state.is_list_stale);
    }

    #[test]
    fn delivery_lists_an_omitted_room_only_once_the_server_does() {
        let directory = tempfile::TempDir::new().unwrap();
        let mut state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        let is_shown = |state: &State| state.local.get(&kept()).unwrap().shown_entry().is_some();
        apply_page(&mut state, unchanged_list(Some("token"))).unwrap();
        state.deliver(&kept(), late_message()).unwrap();
        assert!(!is_shown(&state));
        assert!(state.is_list_stale);
        apply_page(&mut state, unchanged_list(None)).unwrap();
        assert!(is_shown(&state));
    }

    #[test]
    fn backend_message_in_the_own_name_is_unread_and_announced_unless_silent() {
        let directory = tempfile::TempDir::new().unwrap();
        let mut state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        state.account.id = "alice".to_owned();
        for (mid, is_silent, count) in [(1, false, 1), (2, true, 1), (3, false, 2)] {
            let item = Item {
                sender: "|system".to_owned(),
                id: mid,
                mid: Some(mid),
                is_backend: true,
                displayed_author: Some("alice".to_owned()),
                is_silent,
                ..Item::default()
            };
            state
                .deliver(
                    &kept(),
                    Message {
                        mid,
                        item,
                        is_hidden: false,
                    },
                )
                .unwrap();
            let listed = state.local.get(&kept()).unwrap().shown_entry().unwrap();
            assert_eq!(
                (listed.conversation.unread as usize, state.events.len()),
                (count, count)
            );
        }
        assert_eq!(state.unread_after(&kept(), 1).unwrap(), Some(1));
    }

    #[test]
    fn markers_delete_expired_messages_and_start_a_reload() {
        let directory = tempfile::TempDir::new().unwrap();
        let mut state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        let id = ConversationId::Room {
            room: "room".to_owned(),
        };
        let list = |state: &mut State, revision: Option<&str>, expired_mid| {
            let entry = TimConversation {
                preview: Some(TimMessage::default()),
                revision: revision.map(str::to_owned),
                expired_mid,
                ..TimConversation::default()
            };
            apply_entry(state, &id, &entry).unwrap();
            let must_reload =
                std::mem::take(&mut state.edit(&id).unwrap().listed.as_mut().unwrap().must_reload);
            (
                state
                    .window(&id, crate::state::Span::newest(9))
                    .unwrap()
                    .items
                    .len(),
                must_reload,
            )
        };
        assert_eq!(list(&mut state, Some("a"), None), (0, false));
        for mid in 1..=3 {
            let item = Item {
                id: mid,
                mid: Some(mid),
                ..Item::default()
            };
            state
                .deliver(
                    &id,
                    Message {
                        mid,
                        item,
                        is_hidden: false,
                    },
                )
                .unwrap();
        }
        assert_eq!(list(&mut state, None, None), (3, false));
        assert_eq!(list(&mut state, Some("a"), Some(2)), (1, false));
        assert_eq!(list(&mut state, Some("b"), None), (1, true));
    }
}
