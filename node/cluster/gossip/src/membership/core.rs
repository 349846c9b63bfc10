//! The membership state machine. It has no clock or socket, and its randomness comes from a seed.

use super::codec::CheckedCodec;
use super::identity::{MemberIdentity, MemberState};
use super::members::Members;
use super::settings::Settings;
use foca::{Codec as _, Foca, Member, Message, NoCustomBroadcast, Notification, Runtime, State, Timer};
use rand_foca::SeedableRng;
use rand_foca::rngs::StdRng;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use tim_core::id::Generation;
use tim_core::time::Moment;

/// A node that hears nothing for fewer probe intervals is not isolated.
const SILENT_PROBES_MIN: u32 = 4;

/// An input of [`Core`].
#[derive(Debug, Clone)]
pub enum Event {
    /// An authentic payload arrived.
    Payload(Vec<u8>),
    /// [`Core::deadline`] has passed.
    Timer,
    /// Contact these seed addresses and request their members.
    Announce(Vec<SocketAddr>),
    /// This member's peer port refused the connection of [`Effect::CheckPort`].
    PortClosed(MemberIdentity),
    /// Change this node's advertised state.
    State(MemberState),
    /// This node stalled for so long that the others may have marked it as failed.
    Stopped,
    /// Rejoin with a new generation, after giving up everything that the node owned.
    Rejoin(Generation),
    /// Leave the cluster permanently, and notify the other members.
    Leave,
}

/// Why this node is outside the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outside {
    /// The others have marked this generation as failed.
    DeclaredDead,
    /// It stalled, and may have been marked as failed.
    Stopped,
    /// It has left.
    Left,
}

/// An action that the shell performs for [`Core`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Encrypt and send a datagram. It may be lost.
    Send { to: SocketAddr, payload: Vec<u8> },
    /// Try a TCP connection to this suspected member: a stalled process still accepts it, a crashed one does
    /// not.
    CheckPort(MemberIdentity),
    /// [`Core::members`] has changed.
    MembersChanged,
    /// This generation has ended. All gossip is ignored until [`Event::Rejoin`].
    Out(Outside),
    /// A payload could not be decoded or was invalid.
    Malformed,
}

/// The state of one member.
pub struct Core {
    foca: Foca<MemberIdentity, CheckedCodec, StdRng, NoCustomBroadcast>,
    timers: BTreeMap<(Moment, u64), Timer<MemberIdentity>>,
    n_timers: u64,
    settings: Settings,
    seed: u64,
    crash_suspicion_ms: u64,
    last_heard: Moment,
    /// This node has marked a member as failed while it heard no member at all, so the fault is probably its
    /// own. It sends only announcements until it hears one again.
    is_isolated: bool,
    outside: Option<Outside>,
    members: Members,
    /// Whether `members` is out of date.
    is_stale: bool,
}

impl Core {
    /// Creates a member that knows no other node.
    pub fn new(identity: MemberIdentity, settings: &Settings, seed: u64) -> Self {
        let members = Members::collect([&identity].into_iter());
        Self {
            foca: Foca::new(
                identity,
                settings.foca(),
                StdRng::seed_from_u64(seed),
                CheckedCodec,
            ),
            timers: BTreeMap::new(),
            n_timers: 0,
            crash_suspicion_ms: u64::try_from(settings.crash_suspicion.as_millis()).unwrap_or(u64::MAX),
            settings: *settings,
            seed,
            last_heard: Moment(0),
            is_isolated: false,
            outside: None,
            members,
            is_stale: false,
        }
    }

    /// Returns the live nodes.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// Whether any other live node is known.
    pub fn is_alone(&self) -> bool {
        self.foca.num_members() == 0
    }

    /// Returns the identity that this node advertises.
    pub fn identity(&self) -> &MemberIdentity {
        self.foca.identity()
    }

    /// Returns when [`Event::Timer`] is due.
    pub fn deadline(&self) -> Option<Moment> {
        self.timers.first_key_value().map(|((moment, _), _)| *moment)
    }

    /// Handles an event and appends its effects, which must be carried out in order.
    pub fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Payload(payload) => self.payload(now, &payload, effects),
            Event::Timer => self.timer(now, effects),
            Event::Announce(addresses) => self.announce(now, addresses, effects),
            Event::PortClosed(member) => self.shorten_suspicion(now, &member),
            Event::State(state) => self.change_state(now, state, effects),
            Event::Stopped => self.stop(effects),
            Event::Rejoin(generation) => self.rejoin(now, generation, effects),
            Event::Leave => self.leave(now, effects),
        }
        self.publish(effects);
    }

    fn payload(&mut self, now: Moment, payload: &[u8], effects: &mut Vec<Effect>) {
        // A node that is out must stay silent, because a response would make the others consider it alive.
        if self.outside.is_some() {
            return;
        }
        self.last_heard = now;
        if std::mem::take(&mut self.is_isolated) {
            self.forget_failures(now, effects);
        }
        let result = self.with_foca(now, effects, |foca, runtime| foca.handle_data(payload, runtime));
        if let Err(error) = result {
            tracing::debug!(%error, "gossip payload refused");
            effects.push(Effect::Malformed);
        }
    }

    fn timer(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let later = self.timers.split_off(&(now, u64::MAX));
        let mut due: Vec<_> = std::mem::replace(&mut self.timers, later).into_values().collect();
        // Overdue timers are passed in the order that the protocol expects, not in the order of their
        // deadlines.
        due.sort();
        for timer in due {
            if self.outside.is_some() && !matches!(timer, Timer::RemoveDown(_)) || self.is_refuted(&timer) {
                continue;
            }
            self.is_isolated |= matches!(timer, Timer::ChangeSuspectToDown { .. }) && self.hears_nobody(now);
            let result = self.with_foca(now, effects, |foca, runtime| foca.handle_timer(timer, runtime));
            if let Err(error) = result {
                tracing::debug!(%error, "gossip timer out of order");
            }
        }
    }

    /// The silence of a single peer does not show which side has failed.
    fn hears_nobody(&self, now: Moment) -> bool {
        let limit = self
            .settings
            .crash_suspicion
            .max(self.settings.probe_interval * SILENT_PROBES_MIN);
        self.foca.num_members() > 1 && Duration::from_millis(now.since_ms(self.last_heard)) >= limit
    }

    /// Discards all suspicions and failures, which would force healthy members to rejoin. foca cannot
    /// withdraw them, so it is replaced.
    fn forget_failures(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let members = self.foca.iter_members();
        let alive = Vec::from_iter(
            members.map(|member| Member::new(member.id().clone(), member.incarnation(), State::Alive)),
        );
        let random = StdRng::seed_from_u64(self.seed);
        self.foca = Foca::new(
            self.identity().clone(),
            self.settings.foca(),
            random,
            CheckedCodec,
        );
        self.timers.clear();
        self.attempt(now, effects, |foca, runtime| {
            foca.apply_many(alive.into_iter(), false, runtime)
        });
    }

    /// Shortens a suspicion after a refused connection. The member can still refute it, because the refusal
    /// is not authenticated and may come from a firewall.
    fn shorten_suspicion(&mut self, now: Moment, member: &MemberIdentity) {
        let latest = now.plus_ms(self.crash_suspicion_ms);
        let shortened: Vec<_> = self.timers.extract_if((latest, 0).., |_, timer| {
        matches!(timer, Timer::ChangeSuspectToDown { member_id, .. } if member_id == member)
    }).map(|((_, number), timer)| ((latest, number), timer)).collect();
        self.timers.extend(shortened);
    }

    /// Returns whether a timer belongs to a suspicion that has been refuted. foca 2.0.0 would keep the member
    /// alive but still notify it that it is down (`Timer::ChangeSuspectToDown`), so such a timer is dropped.
    fn is_refuted(&self, timer: &Timer<MemberIdentity>) -> bool {
        let Timer::ChangeSuspectToDown {
            member_id,
            incarnation,
            ..
        } = timer
        else {
            return false;
        };
        !self.foca.iter_membership_state().any(|member| {
            member.id() == member_id
                && member.incarnation() == *incarnation
                && member.state() == State::Suspect
        })
    }

    fn announce(&mut self, now: Moment, addresses: Vec<SocketAddr>, effects: &mut Vec<Effect>) {
        if self.outside.is_some() {
            return;
        }
        let own = self.foca.identity().address;
        for address in addresses.into_iter().filter(|address| *address != own) {
            let to = MemberIdentity::whoever(address);
            self.attempt(now, effects, |foca, runtime| foca.announce(to, runtime));
        }
    }

    fn change_state(&mut self, now: Moment, state: MemberState, effects: &mut Vec<Effect>) {
        let identity = self.foca.identity();
        if identity.state == state {
            return;
        }
        let changed = MemberIdentity {
            state,
            revision: identity.revision + 1,
            ..identity.clone()
        };
        if self.outside.is_some() {
            // The next generation advertises its own state.
            return;
        }
        self.become_identity(now, changed, effects);
    }

    fn stop(&mut self, effects: &mut Vec<Effect>) {
        if self.outside.is_none() {
            self.outside = Some(Outside::Stopped);
            self.is_stale = true;
            effects.push(Effect::Out(Outside::Stopped));
        }
    }

    fn rejoin(&mut self, now: Moment, generation: Generation, effects: &mut Vec<Effect>) {
        let identity = self.foca.identity();
        if self.outside.is_none() || generation.0 <= identity.generation {
            return;
        }
        let renewed = MemberIdentity {
            generation: generation.0,
            revision: 0,
            state: MemberState::Joining,
            ..identity.clone()
        };
        self.outside = None;
        self.become_identity(now, renewed, effects);
    }

    fn become_identity(&mut self, now: Moment, identity: MemberIdentity, effects: &mut Vec<Effect>) {
        self.is_stale = true;
        self.attempt(now, effects, |foca, runtime| {
            foca.change_identity(identity, runtime)
        });
        // foca gossips a new identity to only a few members. Announcing to every known member reaches all of
        // them, and their responses bring missed updates.
        let others: Vec<_> = self
            .foca
            .iter_members()
            .map(|member| member.id().clone())
            .collect();
        for other in others {
            self.attempt(now, effects, |foca, runtime| foca.announce(other, runtime));
        }
    }

    fn leave(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if self.outside == Some(Outside::Left) {
            return;
        }
        self.outside = Some(Outside::Left);
        self.is_stale = true;
        self.attempt(now, effects, |foca, runtime| foca.leave_cluster(runtime));
        effects.push(Effect::Out(Outside::Left));
    }

    fn attempt(
        &mut self,
        now: Moment,
        effects: &mut Vec<Effect>,
        action: impl FnOnce(&mut MemberFoca, &mut Collector<'_>) -> Result<(), foca::Error>,
    ) {
        if let Err(error) = self.with_foca(now, effects, action) {
            // Names and zones are bounded, so an encoder never fails; nothing else can go wrong here.
            tracing::warn!(%error, "gossip action failed");
        }
    }

    fn with_foca(
        &mut self,
        now: Moment,
        effects: &mut Vec<Effect>,
        action: impl FnOnce(&mut MemberFoca, &mut Collector<'_>) -> Result<(), foca::Error>,
    ) -> Result<(), foca::Error> {
        let mut collector = Collector {
            now,
            effects,
            timers: &mut self.timers,
            n_timers: &mut self.n_timers,
            is_isolated: self.is_isolated,
            defunct: false,
            changed: false,
        };
        let result = action(&mut self.foca, &mut collector);
        let defunct = collector.defunct;
        self.is_stale |= collector.changed;
        if defunct && self.outside.is_none() {
            self.outside = Some(Outside::DeclaredDead);
            self.is_stale = true;
            effects.push(Effect::Out(Outside::DeclaredDead));
        }
        result
    }

    fn publish(&mut self, effects: &mut Vec<Effect>) {
        if !std::mem::take(&mut self.is_stale) {
            return;
        }
        let own = self.outside.is_none().then(|| self.foca.identity().clone());
        let others = self.foca.iter_members().map(Member::id);
        let members = Members::collect(others.chain(own.as_ref()));
        if members != self.members {
            self.members = members;
            effects.push(Effect::MembersChanged);
        }
    }
}

type MemberFoca = Foca<MemberIdentity, CheckedCodec, StdRng, NoCustomBroadcast>;

/// Collects foca's outputs as effects and timers.
struct Collector<'a> {
    now: Moment,
    effects: &'a mut Vec<Effect>,
    timers: &'a mut BTreeMap<(Moment, u64), Timer<MemberIdentity>>,
    n_timers: &'a mut u64,
    is_isolated: bool,
    defunct: bool,
    changed: bool,
}

impl Runtime<MemberIdentity> for Collector<'_> {
    fn notify(&mut self, notification: Notification<'_, MemberIdentity>) {
        match notification {
            Notification::Defunct => self.defunct = true,
            Notification::MemberUp(_) | Notification::MemberDown(_) | Notification::Rename(..) => {
                self.changed = true
            }
            _ => {}
        }
    }

    fn send_to(&mut self, to: MemberIdentity, data: &[u8]) {
        let is_announcement = || {
            CheckedCodec
                .decode_header(data)
                .is_ok_and(|header| header.message == Message::Announce)
        };
        if self.is_isolated && !is_announcement() {
            return;
        }
        self.effects.push(Effect::Send {
            to: to.address,
            payload: data.to_vec(),
        });
    }

    fn submit_after(&mut self, event: Timer<MemberIdentity>, after: Duration) {
        if let Timer::ChangeSuspectToDown { member_id, .. } = &event {
            self.effects.push(Effect::CheckPort(member_id.clone()));
        }
        *self.n_timers += 1;
        let delay_ms = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
        self.timers
            .insert((self.now.plus_ms(delay_ms), *self.n_timers), event);
    }
}
