//! The holders of signed conversations, and what is owed to them. See [`tim_store::owed::OwedPeer`].

use super::Databases;
use super::forward::forward;
use std::collections::HashMap;
use tim_catalogue::Report;
use tim_core::conversation::RoomMember;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Seq};
use tim_federation::{Address, ClusterId, Conversation, Holders, Participant};
use tim_store::ids::CursorId;
use tim_store::job::{KeyCursor, Scanned};
use tim_store::owed::{self, Backlog, OwedPeer, Resend, Routed, Subject};
use tim_store::{Listed, MemberStateId, PositionQuery, load, room};

const MARKS_PER_TRANSACTION: usize = 256;

forward! {
    pub fn route_owed(name: &DatabaseName, routed: &[Routed]) -> () => owed::route, write_database;
    pub fn owed_clusters(name: &DatabaseName) -> Vec<ClusterId> => owed::clusters, read_database;
    pub fn total_backlog(name: &DatabaseName) -> Backlog => owed::total_backlog, read_database;
    pub fn replicated_conversations(name: &DatabaseName, after: Option<KeyCursor>, limit: u32)
        -> Vec<Scanned<ConversationId>> => owed::replicated_conversations, read_database;
}

impl Databases {
    /// Returns each conversation's participants with their newest stored records. The conversation need not
    /// be stored.
    #[crate::boxed]
    pub async fn holders(&self, conversations: &[Conversation]) -> Result<Vec<Holders>, Report> {
        let mut all = Vec::with_capacity(conversations.len());
        for conversation in conversations.iter().copied() {
            let participants = self.participants(conversation).await?;
            all.push(Holders {
                conversation,
                participants,
            });
        }
        let participants = all.iter().flat_map(|holders| &holders.participants);
        let addresses: Vec<Address> = participants.map(|one| one.address).collect();
        let hosts = self.hosts(&addresses).await?;
        let participants = all.iter_mut().flat_map(|holders| &mut holders.participants);
        for (participant, host) in participants.zip(hosts) {
            participant.record = host.map(|host| host.record);
        }
        Ok(all)
    }

    /// Makes the heads of conversations owed to one cluster, or to those that new events go to. The shipper
    /// goes back in the log if the cluster lacks more. A conversation is skipped while its range is being cut
    /// over.
    #[crate::boxed]
    pub async fn offer(&self, conversations: &[ConversationId], to: Option<ClusterId>) -> Result<(), Report> {
        let subjects = conversations.iter().map(|id| (*id, Subject::Offer(*id, to)));
        self.owe_to_router(subjects.collect(), Resend::Heads).await
    }

    /// [`Self::offer`] for a cluster that needs the whole log.
    #[crate::boxed]
    pub async fn offer_log(&self, conversations: &[ConversationId], to: ClusterId) -> Result<(), Report> {
        let subjects = conversations
            .iter()
            .map(|id| (*id, Subject::Offer(*id, Some(to))));
        self.owe_to_router(subjects.collect(), Resend::Everything).await
    }

    /// Offers an address's conversations, cursors and member states to their holders, after its hosts have
    /// changed.
    #[crate::boxed]
    pub async fn reroute(&self, address: &AccountId) -> Result<(), Report> {
        let list = self.list_of(address).await?;
        let mut subjects = Vec::new();
        for listed in list.conversations {
            let conversation = listed.conversation;
            let mut add = |subject| subjects.push((conversation, subject));
            add(Subject::Offer(conversation, None));
            let peer = match listed.what {
                Listed::Direct(peer) => Some(peer),
                Listed::Room(_) => None,
            };
            for account in peer.into_iter().chain([address.clone()]) {
                add(Subject::MemberState(MemberStateId {
                    conversation,
                    account,
                }));
            }
            for class in list.classes.iter().copied() {
                add(Subject::Cursor(CursorId {
                    conversation,
                    account: address.clone(),
                    class,
                }));
            }
        }
        self.owe_to_router(subjects, Resend::Heads).await
    }

    /// Returns the cursors that an account has in a conversation.
    #[crate::boxed]
    pub async fn cursor_ids(
        &self,
        account: &AccountId,
        conversation: ConversationId,
    ) -> Result<Vec<CursorId>, Report> {
        let query = |(conversation, epoch)| PositionQuery {
            conversation,
            epoch,
            account: account.clone(),
        };
        let positions = self
            .of_each(
                &[conversation],
                |conversation| &conversation.0[..],
                |database, asked| {
                    let queries: Vec<PositionQuery> = asked.into_iter().map(query).collect();
                    async move { load::positions(&database, &queries).await }
                },
            )
            .await?;
        let cursors = positions.into_iter().flat_map(|position| position.cursors);
        let ids = cursors.map(|cursor| CursorId {
            conversation,
            account: cursor.account,
            class: cursor.class,
        });
        Ok(ids.collect())
    }

    /// Returns the recipients that a conversation's events are owed to.
    #[crate::boxed]
    pub async fn owed_peers(&self, conversation: &ConversationId) -> Result<Vec<OwedPeer>, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            owed::peers(&database, conversation, epoch).await
        })
        .await
    }

    /// Returns the recipients that a subject in a conversation is owed to, each with its first owed entry.
    #[crate::boxed]
    pub async fn owed_recipients(
        &self,
        conversation: &ConversationId,
        subject: &Subject,
    ) -> Result<Vec<(OwedPeer, Seq)>, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            owed::recipients(&database, subject, epoch).await
        })
        .await
    }

    async fn owe_to_router(
        &self,
        subjects: Vec<(ConversationId, Subject)>,
        resend: Resend,
    ) -> Result<(), Report> {
        let mut by_database: HashMap<DatabaseName, Vec<Subject>> = HashMap::new();
        for (conversation, subject) in subjects {
            let (name, _) = self.place(&conversation.0);
            by_database.entry(name).or_default().push(subject);
        }
        for (name, subjects) in by_database {
            for subjects in subjects.chunks(MARKS_PER_TRANSACTION) {
                self.on_database(&name, true, |database| async move {
                    owed::mark(&database, OwedPeer::Router, subjects, resend).await
                })
                .await?;
                self.owed_to_router.send_replace(());
            }
        }
        Ok(())
    }

    /// Returns the participants without their records.
    #[crate::boxed]
    async fn participants(&self, conversation: Conversation) -> Result<Vec<Participant>, Report> {
        let founder = match conversation {
            Conversation::Direct(one, other) => return Ok(vec![permanent(one), permanent(other)]),
            Conversation::Room(name) => name.founder,
        };
        let id = &conversation.id();
        let rows = self
            .at(&id.0, false, |database, epoch| async move {
                room::members(&database, id, epoch).await
            })
            .await?;
        let members = rows
            .iter()
            .filter_map(member)
            .filter(|one| one.address != founder);
        Ok([permanent(founder)].into_iter().chain(members).collect())
    }
}

fn permanent(address: Address) -> Participant {
    Participant {
        address,
        record: None,
        joined: Seq(0),
        left: None,
    }
}

/// Returns `None` for an account that has never been a member.
fn member(row: &RoomMember) -> Option<Participant> {
    let window = row.windows.as_slice().last()?;
    Some(Participant {
        address: Address::of(&row.account)?,
        record: None,
        joined: window.after.next(),
        left: window.until,
    })
}
