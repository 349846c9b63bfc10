//! The permissions and effects of room operations (`docs/protocols/wire.md#rooms`).

mod backend;
mod declared;
mod membership;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{
    Audience, Declaration, MAX_MANAGERS, MAX_PROFILE_BYTES, Mandates, QuietRuns, Rank, Room, RoomBody,
    RoomChange, RoomConfiguration, RoomCreation, RoomMember, RoomMove, RoomMute, RoomOperation, RoomSettings,
    Standing,
};
use crate::conversation::{EntryKind, Refusal, Submission};
use crate::id::{AccountId, Seq};

/// The state against which an operation is decided.
pub(crate) struct Found<'a> {
    /// The room, if it exists.
    pub(crate) room: Option<&'a Arc<Room>>,
    /// The rows of the accounts concerned, including the changes of this batch.
    pub(crate) members: &'a BTreeMap<AccountId, RoomMember>,
    /// The `seq` that a new entry would get.
    pub(crate) seq: Seq,
    /// Wall clock in Unix nanoseconds.
    pub(crate) now_ns: i64,
    /// The maximum number of members.
    pub(crate) members_max: u32,
    /// Whether the room is end-to-end encrypted.
    pub(crate) is_encrypted: bool,
}

/// The effects of an allowed operation.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) kind: EntryKind,
    /// The only recipients of a notice. Empty if the kind determines the recipients.
    pub(crate) audience: Vec<AccountId>,
    /// The room's new row, if it changes.
    pub(crate) room: Option<Room>,
    /// The new row of the one account that the operation changes.
    pub(crate) member: Option<RoomMember>,
    pub(crate) moves: Option<RoomMove>,
}

impl Step {
    pub(crate) fn of(kind: EntryKind) -> Self {
        Self {
            kind,
            audience: Vec::new(),
            room: None,
            member: None,
            moves: None,
        }
    }
}

/// Decides a room operation, except for the checks on its target message.
pub(crate) fn judge(
    found: &Found<'_>,
    operation: RoomOperation,
    submission: &Submission,
) -> Result<Step, Refusal> {
    if operation == RoomOperation::Create {
        return create(found, submission);
    }
    let room = found.room.ok_or(Refusal::NoSuchRoom)?;
    let of = Operation {
        found,
        room,
        sender: &submission.sender,
        target: &submission.peer,
        by_administrator: submission.sender == AccountId::system() || submission.key.is_by_administrator(),
    };
    match operation {
        RoomOperation::Message if of.sender.is_reserved() => of.post_as_backend(),
        RoomOperation::Edit(_) if of.sender.is_reserved() => of.edit_as_backend(),
        RoomOperation::Message => of.speak_or_watch(EntryKind::RoomMessage, submission.vouched),
        RoomOperation::Application => of.speak_or_watch(EntryKind::RoomApplication, submission.vouched),
        RoomOperation::Edit(_) => of.speak(EntryKind::RoomEdit),
        RoomOperation::React(_) => of.speak_or_watch(EntryKind::RoomReaction, submission.vouched),
        RoomOperation::Revoke(_) => of.revoke(submission.vouched),
        RoomOperation::Delete(_) => Ok(Step::of(EntryKind::RoomRevoke)),
        RoomOperation::Mute => of.mute(submission),
        RoomOperation::Configure => of.configure(submission),
        RoomOperation::Encrypt => of.encrypt(),
        RoomOperation::Rekey => Ok(Step::of(EntryKind::Unannounced)),
        RoomOperation::Grants => of.speak(EntryKind::Unannounced),
        RoomOperation::MemberList => of.publish_member_list(),
        RoomOperation::Pin => of.pin(),
        RoomOperation::Unreact(_) => of.by_target().unreact(),
        RoomOperation::Admit => of.admit_as_said(submission.claim),
        RoomOperation::Dismiss => of.dismiss(submission.claim),
        RoomOperation::Restate if *of.sender == AccountId::system() => Ok(Step::of(EntryKind::Unannounced)),
        RoomOperation::Restate => Err(Refusal::NotAllowed),
        RoomOperation::Modify if of.is_by_declarer() => of.modify_declared(submission),
        RoomOperation::Cancel if of.is_by_declarer() => of.cancel_declared(),
        RoomOperation::Ban if of.is_by_declarer() => Ok(of.banned()),
        RoomOperation::Ban if room.is_run_by_backend() => of.ban(),
        RoomOperation::Kick if of.lifts_ban() => of.lift_ban(),
        _ if room.is_mirror() && !room.is_open_declared() => Err(Refusal::NotAllowed),
        RoomOperation::Create => Err(Refusal::NoSuchRoom),
        RoomOperation::Join => of.join(submission.content_hash),
        RoomOperation::Invite => of.invite(),
        RoomOperation::Accept => of.invitee().and_then(|_| of.accept()),
        RoomOperation::Decline => of.invitee().map(|row| of.uninvite(row)),
        RoomOperation::JoinByLink => of.join_by_link(),
        RoomOperation::Refuse => of.refuse(),
        RoomOperation::Pull => of.pull(),
        RoomOperation::Kick => of.kick(),
        RoomOperation::Block => of.block(),
        RoomOperation::Ban => of.ban(),
        RoomOperation::Leave => of.leave(submission.vouched),
        RoomOperation::Cancel => of.cancel(),
        RoomOperation::Modify => of.modify(submission),
    }
}

fn create(found: &Found<'_>, submission: &Submission) -> Result<Step, Refusal> {
    let made = RoomCreation::from_body(&submission.body).ok_or(Refusal::Malformed)?;
    let founder = submission.sender.clone();
    if founder == AccountId::system() {
        return mirror(found, made);
    }
    if found.room.is_some() {
        return Err(Refusal::AlreadyMember);
    }
    let mut member = RoomMember::non_member(founder.clone());
    member.standing = Standing::MEMBER;
    member.windows.open(before(found.seq));
    Ok(Step {
        room: Some(Room {
            members: 1,
            ..empty(found, made, founder.clone())
        }),
        member: Some(member),
        moves: Some(RoomMove::Joined(founder)),
        ..Step::of(EntryKind::Unannounced)
    })
}

/// Returns a room without members.
fn empty(found: &Found<'_>, made: RoomCreation, founder: AccountId) -> Room {
    Room {
        id: made.id,
        private: made.private,
        founder,
        managers: Vec::new(),
        members: 0,
        members_since: found.seq,
        quiet: QuietRuns::default(),
        cancelled: false,
        created_ns: found.now_ns,
        profile: made.profile,
        settings: RoomSettings::default(),
        mandates: Mandates::default(),
    }
}

/// Creates a mirror of an external member list. An existing room becomes a mirror and keeps its members until
/// they are compared with that list.
fn mirror(found: &Found<'_>, made: RoomCreation) -> Result<Step, Refusal> {
    let system = AccountId::system();
    let room = match found.room {
        Some(room) if room.is_mirror() => return Err(Refusal::AlreadyMember),
        // A declaration neither takes over a room nor revives one.
        Some(_) if Declaration::claimed_by(&made.profile).is_some() => return Err(Refusal::AlreadyMember),
        Some(_) if found.is_encrypted => return Err(Refusal::FounderOnly),
        Some(room) => Room {
            founder: system,
            managers: Vec::new(),
            cancelled: false,
            ..room.as_ref().clone()
        },
        None => empty(found, made, system),
    };
    Ok(Step {
        room: Some(room),
        ..Step::of(EntryKind::Unannounced)
    })
}

fn before(seq: Seq) -> Seq {
    Seq(seq.0.saturating_sub(1))
}

/// An operation on an existing room.
struct Operation<'a> {
    found: &'a Found<'a>,
    room: &'a Room,
    sender: &'a AccountId,
    target: &'a AccountId,
    /// An administrator is the sender, or acts for it.
    by_administrator: bool,
}

impl Operation<'_> {
    fn row(&self, account: &AccountId) -> RoomMember {
        let known = self.found.members.get(account).cloned();
        known.unwrap_or_else(|| RoomMember::non_member(account.clone()))
    }

    fn is_member(&self, account: &AccountId) -> bool {
        self.row(account).standing.is_member()
    }

    fn speak(&self, kind: EntryKind) -> Result<Step, Refusal> {
        let row = self.found.members.get(self.sender).ok_or(Refusal::NotAMember)?;
        self.room.may_speak(row, self.found.now_ns / 1_000_000)?;
        Ok(Step::of(kind))
    }

    fn may_publish(&self) -> Result<(), Refusal> {
        if self.by_administrator {
            Ok(())
        } else {
            self.room
                .may_publish(&self.row(self.sender), self.found.now_ns / 1_000_000)
        }
    }

    /// A muted account must not bring in or promote another one that writes for it.
    fn not_muted(&self) -> Result<(), Refusal> {
        let is_muted = self.row(self.sender).muted_until_ms > self.found.now_ns / 1_000_000;
        if is_muted && !self.by_administrator {
            Err(Refusal::Muted)
        } else {
            Ok(())
        }
    }

    fn pin(&self) -> Result<Step, Refusal> {
        self.by_moderator()?;
        self.may_publish()?;
        Ok(Step::of(EntryKind::Unannounced))
    }

    fn publish_member_list(&self) -> Result<Step, Refusal> {
        self.by_founder()?;
        self.may_publish()?;
        Ok(Step::of(EntryKind::Unannounced))
    }

    fn not_closed(&self) -> Result<(), Refusal> {
        if self.room.settings.closed {
            Err(Refusal::RoomClosed)
        } else {
            Ok(())
        }
    }

    fn not_cancelled(&self) -> Result<(), Refusal> {
        if self.room.cancelled {
            Err(Refusal::Cancelled)
        } else {
            Ok(())
        }
    }

    fn by_manager(&self) -> Result<Rank, Refusal> {
        let rank = self.room.rank(self.sender);
        // Concurrent changes in two data centres can leave a founder who is not a member.
        if rank >= Rank::Manager && !self.room.cancelled && self.is_member(self.sender) {
            Ok(rank)
        } else {
            Err(Refusal::NotAllowed)
        }
    }

    /// Checks that the sender is a leader or an administrator.
    fn by_moderator(&self) -> Result<(), Refusal> {
        self.not_cancelled()?;
        if *self.sender != AccountId::system() {
            self.by_manager()?;
        }
        Ok(())
    }

    /// Returns the operation with sender and target swapped, to check the target's permissions.
    fn by_target(&self) -> Self {
        Self {
            sender: self.target,
            target: self.sender,
            ..*self
        }
    }

    fn unreact(&self) -> Result<Step, Refusal> {
        self.by_moderator()?;
        if *self.sender != AccountId::system() && self.sender != self.target {
            self.above_target()?;
        }
        Ok(Step::of(EntryKind::RoomReaction))
    }

    fn by_founder(&self) -> Result<(), Refusal> {
        match self.by_manager() {
            Ok(Rank::Founder) => Ok(()),
            _ if self.is_member(self.sender) => Err(Refusal::FounderOnly),
            _ => Err(Refusal::NotAMember),
        }
    }

    fn encrypt(&self) -> Result<Step, Refusal> {
        self.by_founder()?;
        let has_messages = self.room.quiet.before(before(self.found.seq)) > Seq(0);
        let is_new = self.room.private && self.room.members == 1 && !has_messages;
        if is_new || self.found.is_encrypted {
            Ok(Step::of(EntryKind::Unannounced))
        } else {
            Err(Refusal::NotEncryptable)
        }
    }

    /// Checks that the sender is a leader and the target is another account of lower rank.
    fn above_target(&self) -> Result<(), Refusal> {
        let rank = self.by_manager()?;
        if self.sender == self.target {
            return Err(Refusal::OwnAccount);
        }
        if rank > self.room.rank(self.target) {
            Ok(())
        } else {
            Err(Refusal::NotAllowed)
        }
    }

    fn modify(&self, submission: &Submission) -> Result<Step, Refusal> {
        let change = RoomChange::from_body(&submission.body).ok_or(Refusal::Malformed)?;
        let is_founder = self.by_manager()? == Rank::Founder;
        let mut room = self.room.clone();
        room.profile = room.profile.changed_by(&change.profile);
        if room.profile != self.room.profile {
            self.may_publish()?;
        }
        // A profile that is already too large can still shrink.
        if room.profile.to_body().len() > MAX_PROFILE_BYTES.max(self.room.profile.to_body().len()) {
            return Err(Refusal::Malformed);
        }
        if let Some(mut managers) = change.managers {
            managers.retain(|manager| *manager != room.founder);
            managers.sort();
            managers.dedup();
            if managers != room.managers {
                self.may_lead(is_founder, &managers)?;
                room.managers = managers;
            }
        }
        // The field is ignored unless the founder sends it, because upstream tim's clients send back the
        // values that they received.
        if let Some(founder) = change
            .founder
            .filter(|founder| is_founder && *founder != room.founder)
        {
            if self.found.is_encrypted {
                return Err(Refusal::FounderOnly);
            }
            // No leader could end the new founder's mute.
            if self.row(&founder).muted_until_ms > self.found.now_ns / 1_000_000 {
                return Err(Refusal::Muted);
            }
            room.managers.retain(|manager| *manager != founder);
            room.managers.push(std::mem::replace(&mut room.founder, founder));
            room.managers.sort();
            self.may_lead(is_founder, std::slice::from_ref(&room.founder))?;
            self.may_lead(is_founder, &room.managers)?;
        }
        let is_promoted = |leader: &AccountId| room.rank(leader) > self.room.rank(leader);
        if room.leaders().iter().any(is_promoted) {
            self.not_muted()?;
        }
        Ok(Step {
            room: Some(room),
            ..Step::of(EntryKind::Unannounced)
        })
    }

    fn mute(&self, submission: &Submission) -> Result<Step, Refusal> {
        let mute = RoomMute::from_body(&submission.body).ok_or(Refusal::Malformed)?;
        self.not_cancelled()?;
        let mut row = self.row(self.target);
        let by_administrator = *self.sender == AccountId::system();
        if !by_administrator {
            let is_muted = row.muted_until_ms > self.found.now_ns / 1_000_000;
            // A mute can be concurrent with a hand-over in another data centre, and no leader outranks the
            // new founder.
            let ends_own = self.sender == self.target && is_muted && mute.until_ms <= 0;
            if !(ends_own && self.by_founder().is_ok()) {
                self.above_target()?;
            }
            if row.is_mute_locked && is_muted {
                return Err(Refusal::NotAllowed);
            }
        }
        // The mute of an account that has left can still be changed, and any account may be a watcher.
        if !row.standing.is_member() && row.muted_until_ms == 0 && self.room.audience() == Audience::None {
            return Err(Refusal::NothingPending);
        }
        row.muted_until_ms = mute.until_ms.max(0);
        row.is_mute_locked = by_administrator && mute.until_ms > 0;
        Ok(Step {
            member: Some(row),
            ..Step::of(EntryKind::Unannounced)
        })
    }

    fn configure(&self, submission: &Submission) -> Result<Step, Refusal> {
        let change = RoomConfiguration::from_body(&submission.body).ok_or(Refusal::Malformed)?;
        self.by_moderator()?;
        if (change.makes_private || self.room.is_run_by_backend()) && *self.sender != AccountId::system() {
            return Err(Refusal::NotAllowed);
        }
        let room = Room {
            private: self.room.private || change.makes_private,
            settings: self
                .room
                .settings
                .changed_by(change, *self.sender == AccountId::system())?,
            ..self.room.clone()
        };
        if room.hides_history_from_audience() {
            return Err(Refusal::NotAllowed);
        }
        Ok(Step {
            room: Some(room),
            ..Step::of(EntryKind::Unannounced)
        })
    }

    /// Checks that the sender may make these accounts leaders: it is the founder, they are members, and they
    /// are within the limit.
    fn may_lead(&self, is_founder: bool, accounts: &[AccountId]) -> Result<(), Refusal> {
        if !is_founder {
            return Err(Refusal::NotAllowed);
        }
        let known_leader = |account: &AccountId| self.room.rank(account) > Rank::Plain;
        let fits = |account: &AccountId| known_leader(account) || self.is_member(account);
        if accounts.len() <= MAX_MANAGERS && accounts.iter().all(fits) {
            Ok(())
        } else {
            Err(Refusal::Malformed)
        }
    }
}
