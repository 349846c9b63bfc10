//! The shell of [`tim_core::stream::audience`]: its reads, and its posts to sessions.

use super::{Input, Streams};
use crate::databases::Databases;
use crate::session::{
    AttendedRoom, AudienceFrame, AudienceInput, Authors, Input as SessionInput, SessionTable,
};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::{Audience, BatchResult, ConversationBatch, Entry};
use tim_core::id::{AccountId, ConversationId, RoomId, SessionId};
use tim_core::journal::CacheVersion;
use tim_core::stream;
use tim_core::stream::audience::{
    Admission, Commit, Effect, Ending, Event, News, RoomRead, Snapshot, Ticket,
};
use tim_store::Priority;
use tim_wire::extension::{TimEvent, audience, event};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// A read that takes longer has failed.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The authors of all rooms whose profiles watchers can read, and for how long after their last message was
/// shown.
const AUTHORS_MAX: u64 = 200_000;
const AUTHORS_TTL: Duration = Duration::from_hours(1);

pub(super) type Reply = oneshot::Sender<Result<Attending, Ending>>;

/// The result of [`Streams::attend`].
#[derive(Debug)]
pub struct Attending {
    pub room: Arc<AttendedRoom>,
    pub is_member: bool,
    pub viewers: u32,
}

impl Streams {
    /// Subscribes a session to a room. The session's mailbox has the admission before this returns.
    #[crate::boxed]
    pub async fn attend(
        &self,
        session: SessionId,
        room: RoomId,
        account: Option<AccountId>,
    ) -> Result<Attending, Ending> {
        let (reply, outcome) = oneshot::channel();
        self.post(Input::Attend {
            session,
            room,
            account,
            reply,
        });
        outcome.await.unwrap_or(Err(Ending::Unavailable))
    }

    pub fn stop_attending(&self, session: SessionId, conversation: ConversationId) {
        self.post_audience(Event::Leave {
            session,
            conversation,
        });
    }

    /// Returns the number of sessions that attend a room, as the nodes have last announced it.
    pub fn viewers(&self, room: &ConversationId) -> u32 {
        self.viewers.read().get(room).copied().unwrap_or(0)
    }

    /// Returns the batches of the rooms that sessions attend, with their indexes.
    pub(crate) fn attended_among(&self, batches: &[ConversationBatch]) -> Vec<(usize, ConversationBatch)> {
        let viewers = self.viewers.read();
        let all = batches.iter().enumerate();
        let attended = all.filter(|(_, batch)| viewers.contains_key(&batch.conversation));
        attended.map(|(index, batch)| (index, batch.clone())).collect()
    }

    /// Sends the commits of [`Self::attended_among`] to the audiences. One that is dropped becomes a gap.
    pub(crate) fn committed(&self, attended: &[(usize, ConversationBatch)], result: &BatchResult) {
        let BatchResult::Committed(outcomes) = result else {
            return;
        };
        for (index, batch) in attended {
            if let Some(commit) = outcomes
                .get(*index)
                .and_then(|outcome| Commit::of(batch, outcome))
            {
                self.post_audience(Event::Committed(Arc::new(commit)));
            }
        }
    }

    fn post_audience(&self, event: Event) {
        self.post(Input::Event(stream::Event::Audience(event)));
    }
}

/// The task's state beside the machine.
pub(super) struct Audiences {
    /// The sessions that wait for the answer to their `attend`.
    pub(super) replies: HashMap<SessionId, Reply>,
    streams: Streams,
    databases: Arc<Databases>,
    sessions: Arc<SessionTable>,
    rooms: HashMap<ConversationId, Arc<AttendedRoom>>,
    /// When the last read of each room began.
    read_at: HashMap<Ticket, CacheVersion>,
    authors: Arc<Authors>,
}

// Failed posts and replies are ignored throughout: the session may have ended.
impl Audiences {
    pub(super) fn new(streams: Streams, databases: Arc<Databases>, sessions: Arc<SessionTable>) -> Self {
        Self {
            replies: HashMap::new(),
            streams,
            databases,
            sessions,
            rooms: HashMap::new(),
            read_at: HashMap::new(),
            authors: Arc::new(Authors::new(AUTHORS_MAX, AUTHORS_TTL)),
        }
    }

    pub(super) fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::ReadRoom { ticket, is_routine } => self.read_room(ticket, is_routine),
            Effect::ReadStandings {
                ticket,
                room,
                accounts,
            } => self.read_standings(ticket, room, accounts),
            Effect::Updated(conversation, details) => {
                if let Some(room) = self.rooms.get(&conversation) {
                    room.set_details(details);
                } else {
                    let room = AttendedRoom::new(details, Arc::clone(&self.authors));
                    self.rooms.insert(conversation, Arc::new(room));
                }
            }
            Effect::Closed(ticket) => {
                self.rooms.remove(&ticket.conversation);
                self.read_at.remove(&ticket);
            }
            Effect::Admitted(admission) => self.admit(admission),
            Effect::Refused(session, ending) => {
                if let Some(reply) = self.replies.remove(&session) {
                    let _ = reply.send(Err(ending));
                }
            }
            Effect::Notify {
                conversation,
                news,
                to,
            } => self.notify(conversation, &news, &to),
            Effect::Counted(conversation, 0) => {
                self.streams.viewers.write().remove(&conversation);
            }
            Effect::Counted(conversation, viewers) => {
                self.streams.viewers.write().insert(conversation, viewers);
            }
        }
    }

    fn read_room(&mut self, ticket: Ticket, is_routine: bool) {
        let conversation = ticket.conversation;
        // Another data centre would neither count these watchers nor erase their messages.
        if self.databases.store().topology().is_some() {
            return self
                .streams
                .post_audience(Event::RoomRead(ticket, RoomRead::NoAudience));
        }
        let since = self.read_at.get(&ticket).copied();
        if is_routine && since.is_some_and(|since| self.databases.seems_unchanged(&conversation, since)) {
            return self
                .streams
                .post_audience(Event::RoomRead(ticket, RoomRead::Unchanged));
        }
        self.read_at.insert(ticket, self.databases.cache_version());
        let databases = Arc::clone(&self.databases);
        let streams = self.streams.clone();
        tokio::spawn(async move {
            let rewind_epoch = databases.rewind_epoch();
            let state = Priority::Interactive.scope(databases.conversation_state(&conversation));
            // Database errors are reported where they occur.
            let read = match timeout(READ_TIMEOUT, state).await {
                Ok(Ok(state)) => match state.room.filter(|room| room.audience() != Audience::None) {
                    Some(room) => RoomRead::Found(Snapshot {
                        room,
                        version: state.version,
                        rewind_epoch,
                    }),
                    None => RoomRead::NoAudience,
                },
                Ok(Err(_)) | Err(_) => RoomRead::Failed,
            };
            streams.post_audience(Event::RoomRead(ticket, read));
        });
    }

    fn read_standings(&self, ticket: Ticket, room: RoomId, accounts: Vec<AccountId>) {
        let databases = Arc::clone(&self.databases);
        let streams = self.streams.clone();
        tokio::spawn(async move {
            let read = Priority::Interactive.scope(databases.standings(&room, &accounts));
            let standings = timeout(READ_TIMEOUT, read).await.ok().and_then(Result::ok);
            let standings = standings.map(|standings| accounts.iter().cloned().zip(standings).collect());
            streams.post_audience(Event::StandingsRead(ticket, standings));
        });
    }

    fn admit(&mut self, admission: Admission) {
        let Some(room) = self.rooms.get(&admission.conversation) else {
            return;
        };
        let input = AudienceInput::Admitted(Arc::clone(room), Box::new(admission));
        let _ = self
            .sessions
            .post(admission.session, SessionInput::Audience(input));
        if admission.is_answer
            && let Some(reply) = self.replies.remove(&admission.session)
        {
            let _ = reply.send(Ok(Attending {
                room: Arc::clone(room),
                is_member: admission.is_member,
                viewers: admission.viewers,
            }));
        }
    }

    fn notify(&self, conversation: ConversationId, news: &News, to: &[SessionId]) {
        let Some(room) = self.rooms.get(&conversation) else {
            return;
        };
        let frames: Arc<[AudienceFrame]> = match news {
            News::Entries(entries) => {
                room.outdate_pages();
                entries.iter().filter_map(|entry| frame_of(room, entry)).collect()
            }
            News::Pins => {
                room.outdate_pages();
                Arc::new([AudienceFrame::of_event(room.event(event::PINS))])
            }
            News::Changed => Arc::new([AudienceFrame::of_event(room.event(event::CHANGED))]),
            News::Viewers(viewers) => Arc::new([AudienceFrame::of_event(TimEvent {
                viewers: Some(viewers.cast_signed()),
                ..room.event(event::VIEWERS)
            })]),
            News::Ended(ending) => {
                let frame = Arc::new(AudienceFrame::of_event(TimEvent {
                    reason: Some(reason(*ending).to_owned()),
                    ..room.event(event::ATTENDANCE_ENDED)
                }));
                return self.post(to, || AudienceInput::Ended(conversation, Arc::clone(&frame)));
            }
        };
        self.post(to, || AudienceInput::Frames(conversation, Arc::clone(&frames)));
    }

    fn post(&self, to: &[SessionId], input: impl Fn() -> AudienceInput) {
        for session in to {
            let _ = self.sessions.post(*session, SessionInput::Audience(input()));
        }
    }
}

fn frame_of(room: &AttendedRoom, entry: &Entry) -> Option<AudienceFrame> {
    let frame = room.frame_of(entry).inspect_err(|error| {
        let conversation = room.conversation;
        tracing::warn!(%conversation, seq = entry.seq.0, %error, "a stored message cannot be delivered");
    });
    frame.ok()
}

fn reason(ending: Ending) -> &'static str {
    match ending {
        Ending::NoAudience => audience::WITHDRAWN,
        Ending::Banned => audience::BANNED,
        Ending::SessionLimit | Ending::NodeLimit | Ending::Unavailable => audience::UNAVAILABLE,
    }
}
