//! Generates histories whose writes are all allowed.

use super::rules::{Chat, Model, User, Write};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{Rng as _, SeedableRng as _};
use std::mem::discriminant;

const EPISODES: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    KillHome,
    FreezeHome,
    /// The home loses the writes, and returns before the device has used the standby.
    RestoreHome,
    /// The same, but the home does not notice the loss, and keeps its rewind epoch.
    LoseLastSeconds,
    /// The writes are stranded on the standby, which fails before the home returns.
    KillStandby,
    /// The device has no record of its messages, and sends them again at the standby.
    LoseEcho,
    /// Each host drains and restarts in turn, while the device writes.
    RestartBoth,
    ChangeStandby,
}

/// Two consecutive seeds include each of them.
const FAULTS: [Fault; 8] = [
    Fault::KillHome,
    Fault::LoseEcho,
    Fault::KillStandby,
    Fault::RestartBoth,
    Fault::FreezeHome,
    Fault::RestoreHome,
    Fault::ChangeStandby,
    Fault::LoseLastSeconds,
];

#[derive(Debug)]
pub(super) struct Episode {
    pub(super) fault: Fault,
    /// Which of Alice's devices makes the stranded writes.
    pub(super) writer: usize,
    /// Whether that device is closed during the fault.
    pub(super) restarts: bool,
    pub(super) stranded: Vec<Write>,
    /// The writes while the host is down.
    pub(super) meanwhile: Vec<(User, Write)>,
}

struct Generator {
    random: StdRng,
    model: Model,
    /// Each kind of write is chosen before any is chosen again.
    unused: Vec<Write>,
}

impl Generator {
    fn write(&mut self, user: User, is_isolated: bool) -> Write {
        let mut allowed = self.model.allowed(user);
        allowed.retain(|write| !(is_isolated && *write == Write::Befriend));
        let is_like = |one: &Write, other: &Write| discriminant(one) == discriminant(other);
        let fresh =
            (allowed.iter()).filter(|write| is_isolated && self.unused.iter().any(|one| is_like(one, write)));
        let write = fresh
            .choose(&mut self.random)
            .or_else(|| allowed.choose(&mut self.random));
        let write = write.copied().unwrap();
        self.unused.retain(|one| !(is_isolated && is_like(one, &write)));
        self.apply(user, write).1
    }

    fn apply(&mut self, user: User, write: Write) -> (User, Write) {
        self.model.apply(user, write);
        (user, write)
    }

    fn episode(&mut self, fault: Fault) -> Episode {
        let mut stranded = Vec::new();
        let mut meanwhile = Vec::new();
        if fault == Fault::LoseEcho {
            // The first gives both hosts the session's keys. Of the two that are resent, one stays unchanged.
            stranded.extend([(); 3].map(|()| self.apply(User::Alice, Write::Send(Chat::Room)).1));
            let twin = self.model.messages.len() - 1;
            meanwhile.push(self.apply(User::Alice, Write::React(twin)));
            meanwhile.push(self.apply(User::Alice, Write::Edit(twin)));
        } else {
            stranded.push(self.apply(User::Alice, Write::Send(Chat::Room)).1);
            stranded.extend([(); 5].map(|()| self.write(User::Alice, true)));
        }
        if self.model.allowed(User::Alice).contains(&Write::Befriend) {
            meanwhile.push(self.apply(User::Alice, Write::Befriend));
        }
        meanwhile.push(self.apply(User::Bob, Write::Send(Chat::Direct)));
        for user in [User::Alice, User::Bob] {
            meanwhile.push((user, self.write(user, false)));
        }
        Episode {
            fault,
            writer: self.random.random_range(0..2),
            restarts: matches!(
                fault,
                Fault::LoseEcho | Fault::RestoreHome | Fault::LoseLastSeconds
            ) || self.random.random(),
            stranded,
            meanwhile,
        }
    }
}

pub(super) fn history(seed: u64) -> Vec<Episode> {
    use Write::{AddBob, Block, Edit, React, Read, RemoveBob, RenameRoom, Revoke, SetName, ToggleMute};
    let mut generator = Generator {
        random: StdRng::seed_from_u64(seed),
        model: Model::new(),
        unused: vec![
            Edit(0),
            React(0),
            Revoke(0),
            Read(0),
            Block,
            RemoveBob,
            AddBob,
            RenameRoom,
            SetName,
            ToggleMute,
        ],
    };
    // Each pair of seeds has another order.
    let faults = FAULTS
        .into_iter()
        .cycle()
        .skip(usize::try_from(seed % 2).unwrap() * EPISODES + usize::try_from(seed / 2 % 8).unwrap());
    Vec::from_iter(faults.take(EPISODES).map(|fault| generator.episode(fault)))
}
