//! Collects the changes of a batch's records, and writes them.

mod accounts;
mod outcomes;

use super::Importer;
use super::messages::{self, binaries, past};
use super::resolver::{References, Resolver, Stop};
use crate::accounts::blocks::{self, BlockError};
use crate::accounts::bulk::Wanted;
use crate::accounts::stamps;
use crate::error::Error;
use crate::names::NAME_BYTES_MAX;
use crate::tenants::limits::require_listed;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_catalogue::{Report, storage};
use tim_core::conversation::import::{
    Change, Late, Limits, Restrictions, Role, Rules, Settings, WantedRelation,
};
use tim_core::conversation::{
    Audience, Declaration, DeclaredState, MAX_PROFILE_BYTES, MAX_SLOW_MODE_SECONDS, MAX_WINDOWS,
    ReactionCounts, Redeclaration, RoomBody as _, RoomCreation, RoomProfile,
};
use tim_core::device::sign_on::Identity;
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_import_format::{
    self as format, Assumption, BatchResult, Definition, FriendshipState, Id, MemberRole, Mode, Note,
    Options, Outcome, Record,
};
use tim_node_runtime::clock;
use tim_node_runtime::databases::Databases;
use tim_store::import::{self, ConversationImport};
use tim_store::{Account, Block, Keep, Listed, ListedConversation, Listing};

/// The changes to one conversation.
#[derive(Default)]
struct Group {
    changes: Vec<Change>,
    /// The index of each change's line. `None` is a hold, or the stand-in for a room that is assumed to
    /// exist.
    lines: Vec<Option<usize>>,
    /// The accounts whose lists need the conversation. A deletion finds an account's messages through its
    /// list.
    listed: BTreeMap<AccountId, Listed>,
    has_stand_in: bool,
}

impl Group {
    fn push(&mut self, line: Option<usize>, change: Change) {
        self.lines.push(line);
        self.changes.push(change);
    }

    fn list_direct(&mut self, one: &AccountId, other: &AccountId) {
        if self.listed.is_empty() {
            self.listed.insert(one.clone(), Listed::Direct(other.clone()));
            self.listed.insert(other.clone(), Listed::Direct(one.clone()));
        }
    }

    fn list_room(&mut self, account: &AccountId, room: &RoomId) {
        self.listed.insert(account.clone(), Listed::Room(room.clone()));
    }
}

pub(super) struct Batch<'a> {
    importer: &'a Importer,
    resolver: Resolver,
    mode: Mode,
    options: Options,
    /// The accepted records of each account, with their lines.
    stated: BTreeMap<AccountId, Vec<(usize, format::Account)>>,
    /// The existing accounts that get their first domain.
    domains: Vec<(AccountId, String)>,
    /// The senders as their records name them.
    senders: BTreeMap<AccountId, Id>,
    new_accounts: Vec<Account>,
    deleted_accounts: Vec<Account>,
    /// The blocks of new accounts, and those of existing ones, which may have sessions.
    new_blocks: Vec<Block>,
    changed_blocks: Vec<Block>,
    identities: Vec<(AccountId, Identity)>,
    /// The times up to which accounts' JWTs are revoked, in Unix milliseconds.
    withdrawals: Vec<(AccountId, i64)>,
    changed_accounts: Vec<(AccountId, Wanted)>,
    groups: BTreeMap<ConversationId, Group>,
    result: BatchResult,
}

fn domain_of(tenant: Option<&Tenant>) -> Option<String> {
    tenant.map(|tenant| tenant.as_str().to_owned())
}

fn created_ns(time: Option<format::Time>) -> Result<i64, String> {
    time.map_or_else(|| Ok(clock::wall_ns()), |time| past("createdAt", time))
}

impl<'a> Batch<'a> {
    pub(super) fn new(
        importer: &'a Importer,
        resolver: Resolver,
        (mode, options): (Mode, Options),
        lines: usize,
    ) -> Self {
        let attachments = &importer.runtime.config.attachments;
        Self {
            importer,
            resolver,
            mode,
            options,
            stated: BTreeMap::new(),
            domains: Vec::new(),
            senders: BTreeMap::new(),
            new_accounts: Vec::new(),
            deleted_accounts: Vec::new(),
            new_blocks: Vec::new(),
            changed_blocks: Vec::new(),
            identities: Vec::new(),
            withdrawals: Vec::new(),
            changed_accounts: Vec::new(),
            groups: BTreeMap::new(),
            result: BatchResult {
                outcomes: vec![Outcome::Ignored; lines],
                file_bytes_max: if attachments.is_enabled() {
                    attachments.file_bytes_max
                } else {
                    0
                },
                rewind_epoch: Some(importer.runtime.databases.store().rewind_epoch()),
                rewind_unconfirmed: !importer.runtime.databases.trusts_absence(),
                ..BatchResult::default()
            },
        }
    }

    pub(super) fn note(&mut self, index: usize, outcome: Outcome, reason: String) {
        self.result.outcomes[index] = outcome;
        self.result.notes.push(Note {
            line: index + 1,
            reason,
        });
    }

    pub(super) fn settle(&mut self, index: usize, outcome: Result<Outcome, Stop>) -> Result<(), Error> {
        match outcome {
            Ok(outcome) => self.result.outcomes[index] = outcome,
            Err(Stop::Refused(reason)) => self.note(index, Outcome::Refused, reason),
            Err(Stop::Skipped(reason)) => self.note(index, Outcome::Skipped, reason),
            Err(Stop::Failed(error)) => return Err(error),
        }
        Ok(())
    }

    /// Checks the record of a line. An account gets its outcome at once, and the others in [`Self::finish`].
    pub(super) async fn add(&mut self, index: usize, record: Record) -> Result<(), Error> {
        let mut references = References::default();
        let line = (index, &mut references);
        let added = match record {
            Record::Account(account) => self.account(index, *account).await,
            Record::Friendship(friendship) => {
                let wanted = match friendship.state {
                    FriendshipState::Friends => WantedRelation::Friends,
                    FriendshipState::Requested => WantedRelation::Requested,
                    FriendshipState::None => WantedRelation::None,
                };
                self.relation(line, (&friendship.account, &friendship.peer), wanted)
            }
            Record::Block(block) => {
                self.relation(line, (&block.account, &block.peer), WantedRelation::Blocked)
            }
            Record::Room(room) => self.room(line, *room),
            Record::Member(member) => self.member(line, &member),
            Record::Message(message) => self.message_or_hold(line, message).await,
            Record::Read(read) => self.read(line, &read),
        };
        if let Err(stop) = added {
            return self.settle(index, Err(stop));
        }
        if !references.assumed.is_empty() {
            self.result.assumptions.push(Assumption {
                line: index + 1,
                tenant: domain_of(references.tenant.as_ref()),
                references: references.assumed,
            });
        }
        Ok(())
    }

    fn define(&mut self, index: usize, subject: String, tenant: Option<&Tenant>) {
        if self.mode == Mode::Validate {
            let line = index + 1;
            let tenant = domain_of(tenant);
            self.result.definitions.push(Definition {
                line,
                subject,
                tenant,
            });
        }
    }

    fn relation(
        &mut self,
        (index, references): (usize, &mut References),
        (account, peer): (&Id, &Id),
        wanted: WantedRelation,
    ) -> Result<(), Stop> {
        let account = self.resolver.account(references, "account", account)?;
        let peer = self.resolver.account(references, "peer", peer)?;
        if account == peer {
            return Err("peer: it is the account itself; leave the record out"
                .to_owned()
                .into());
        }
        let conversation = placement::direct_conversation(&account, &peer);
        let group = self.groups.entry(conversation).or_default();
        if wanted != WantedRelation::None {
            group.list_direct(&account, &peer);
        }
        let change = Change::Relation {
            account,
            peer,
            wanted,
            since_ns: references.created_ns,
        };
        group.push(Some(index), change);
        Ok(())
    }

    fn room(
        &mut self,
        (index, references): (usize, &mut References),
        record: format::Room,
    ) -> Result<(), Stop> {
        let id = self.resolver.any_room(references, &record.room)?;
        let state = self.declared_state(&record)?;
        let (founder, extra) = match &record.founder {
            Some(founder) => (
                self.resolver.founder(references, &id, founder)?,
                binaries(record.extra),
            ),
            None => {
                let mut extra = self.declaration(references, &record)?.to_extra();
                state.write_to(&mut extra);
                (AccountId::system(), Some(extra))
            }
        };
        let created_ns = created_ns(record.created_at)?;
        let profile = RoomProfile {
            topic: record.topic,
            cover: record.cover,
            label: record.label,
            kind: record.kind,
            extend: record.extend,
            extra,
        };
        if profile.to_body().len() > MAX_PROFILE_BYTES {
            return Err(format!("the room's details exceed {MAX_PROFILE_BYTES} bytes; shorten them").into());
        }
        self.define(index, format!("room:{id}"), references.tenant.as_ref());
        self.resolver.rooms.insert(id.clone(), references.tenant.clone());
        let group = self.groups.entry(placement::room_conversation(&id)).or_default();
        if !record.declared {
            group.list_room(&founder, &id);
        }
        let private = record.private || record.declared;
        let change = Change::Room {
            room: Box::new(RoomCreation { id, private, profile }),
            founder,
            created_ns,
            settings: Settings {
                closed: record.archived,
                history_hidden: record.history_hidden,
                announcement: record.announcement,
            },
        };
        group.push(Some(index), change);
        Ok(())
    }

    fn declared_state(&self, record: &format::Room) -> Result<DeclaredState, Stop> {
        let state = DeclaredState {
            revision: record.revision,
            slow_mode_seconds: record.slow_mode_seconds.unwrap_or(0),
            archived: record.declared_archived.unwrap_or(false),
            audience: match record.audience {
                None => Audience::None,
                Some(format::Audience::Readers) => Audience::Readers,
                Some(format::Audience::Writers) => Audience::Writers,
            },
            ..DeclaredState::default()
        };
        let level = self.importer.runtime.databases.store().features().level();
        if state != DeclaredState::default() && (!record.declared || level < Redeclaration::LEVEL) {
            let reason = "revision, slowModeSeconds, audience and declaredArchived need a declared room and feature level 8";
            return Err(reason.to_owned().into());
        }
        let has_data_centers = self.importer.runtime.databases.store().topology().is_some();
        if state.audience != Audience::None && (record.history_hidden || has_data_centers) {
            let reason = "audience: not with historyHidden or several data centres; omit it";
            return Err(reason.to_owned().into());
        }
        if state.slow_mode_seconds > MAX_SLOW_MODE_SECONDS {
            return Err(format!("slowModeSeconds: too long; valid: 0 to {MAX_SLOW_MODE_SECONDS}").into());
        }
        Ok(state)
    }

    /// Returns the name and tenant of a room without a founder.
    fn declaration(&self, references: &mut References, record: &format::Room) -> Result<Declaration, Stop> {
        let config = &self.importer.runtime.config;
        let (name, domain) = match &record.room {
            Id::Name { name, domain } if name.len() <= NAME_BYTES_MAX && record.extra.is_none() => {
                (name, domain)
            }
            _ => {
                let reason = format!(
                    "declared: such a room has a name of at most {NAME_BYTES_MAX} bytes, and no `extra`"
                );
                return Err(reason.into());
            }
        };
        let allowed = self.importer.accounts.users.refuse_room_changes();
        let allowed = allowed.and_then(|()| require_listed(config, domain));
        allowed.map_err(|error| format!("room: {error}"))?;
        let tenant = Tenant::new(domain);
        let within = config.tenants.enabled.then(|| tenant.clone());
        references.within("room", Some(&within.unwrap_or_default()))?;
        Ok(Declaration {
            name: name.clone(),
            tenant,
        })
    }

    /// Returns a room's group. For a room that is only assumed to exist, it has a stand-in.
    fn room_group(&mut self, room: &RoomId) -> &mut Group {
        let group = self.groups.entry(placement::room_conversation(room)).or_default();
        if !group.has_stand_in && !self.resolver.rooms.contains_key(room) {
            group.has_stand_in = true;
            let room = Box::new(RoomCreation {
                id: room.clone(),
                private: false,
                profile: RoomProfile::default(),
            });
            let stand_in = Change::Room {
                room,
                founder: AccountId::vacant(),
                created_ns: 0,
                settings: Settings::default(),
            };
            group.push(None, stand_in);
        }
        group
    }

    fn member(
        &mut self,
        (index, references): (usize, &mut References),
        record: &format::Member,
    ) -> Result<(), Stop> {
        // A deleted account's record is skipped even if its room is too.
        self.resolver.name("account", &record.account)?;
        let room = self.resolver.room(references, &record.room)?;
        let account = self.resolver.account(references, "account", &record.account)?;
        let role = match record.role {
            MemberRole::Member => Role::Member,
            MemberRole::Manager => Role::Manager,
            MemberRole::Applicant => Role::Applicant,
            MemberRole::Banned => Role::Banned,
            MemberRole::Blocked => Role::Blocked,
            MemberRole::None => Role::None,
        };
        if record.hidden.len() > MAX_WINDOWS {
            return Err(
                format!("hidden: a member has at most {MAX_WINDOWS} ranges; merge the oldest").into(),
            );
        }
        if record.mute_locked && record.muted_until.is_none() {
            return Err("muteLocked: it needs `mutedUntil`; add the end of the mute"
                .to_owned()
                .into());
        }
        let store = self.importer.runtime.databases.store();
        let key = |id: &str| import::key(store, &placement::room_conversation(&room), id);
        let hidden = record.hidden.iter();
        let restrictions = Restrictions {
            muted_until_ms: record.muted_until.map_or(0, |time| time.0 / 1_000_000),
            is_mute_locked: record.mute_locked,
            hidden: hidden
                .map(|range| (range.first.as_deref().map(key), key(&range.last)))
                .collect(),
        };
        let group = self.room_group(&room);
        if role != Role::None || record.muted_until.is_some() {
            group.list_room(&account, &room);
        }
        group.push(
            Some(index),
            Change::Member {
                account,
                role,
                restrictions,
            },
        );
        Ok(())
    }

    async fn message_or_hold(
        &mut self,
        line: (usize, &mut References),
        record: Box<format::Message>,
    ) -> Result<(), Stop> {
        let index = line.0;
        let sent_ns = record.sent_at.0;
        let conversation = self.resolver.conversation(&record);
        let added = self.message(line, record).await;
        let is_refused = matches!(added, Err(Stop::Refused(_)));
        self.result.holding.extend(is_refused.then_some(index + 1));
        let is_held = index == 0 && self.options.is_held;
        if let Some(conversation) = conversation.filter(|_| is_held || is_refused) {
            let sent_ns = if is_held { i64::MIN } else { sent_ns };
            self.groups
                .entry(conversation)
                .or_default()
                .push(None, Change::Hold { sent_ns });
        }
        added
    }

    async fn message(
        &mut self,
        (index, references): (usize, &mut References),
        record: Box<format::Message>,
    ) -> Result<(), Stop> {
        let importer = self.importer;
        let addressed = messages::address(importer, &self.resolver, references, &record)?;
        let sent_ns = past("sentAt", record.sent_at)?;
        let mut upload = None;
        let mut lacks_file = false;
        if let (Some(file), Mode::Apply) = (&addressed.file, self.mode) {
            upload = importer
                .attachments
                .find_imported(file)
                .await
                .map_err(Stop::Failed)?;
            lacks_file = upload.is_none();
        }
        let store = importer.runtime.databases.store();
        let quoted = record.reply_to.as_deref();
        let reply_to = quoted.map(|id| import::key(store, &addressed.conversation, id));
        if self.mode != Mode::Apply
            && !record.backend
            && let Some(from) = &record.from
        {
            self.senders
                .entry(addressed.sender.clone())
                .or_insert_with(|| from.clone());
        }
        let most = self.rules().reactions_max();
        let reactions = addressed.reactions(&self.resolver, references, &record.reactions, most)?;
        let authors = Vec::from_iter(reactions.keys().cloned());
        let body = addressed.body(*record, upload.as_ref())?;
        let change = Change::Message {
            entry: addressed.entry(sent_ns, body),
            reply_to,
            lacks_file,
            reactions,
        };
        match (&addressed.to, &addressed.room) {
            (None, Some(room)) => {
                let group = self.room_group(room);
                for account in authors.iter().chain(addressed.owner()) {
                    group.list_room(account, room);
                }
                group.push(Some(index), change);
            }
            (to, _) => {
                let group = self.groups.entry(addressed.conversation).or_default();
                group.list_direct(&addressed.sender, to.as_ref().unwrap_or(&addressed.sender));
                group.push(Some(index), change);
            }
        }
        Ok(())
    }

    fn read(
        &mut self,
        (index, references): (usize, &mut References),
        record: &format::ReadPosition,
    ) -> Result<(), Stop> {
        let account = self.resolver.account(references, "account", &record.account)?;
        let conversation = match (&record.room, &record.peer) {
            (Some(room), _) => placement::room_conversation(&self.resolver.room(references, room)?),
            (None, peer) => {
                let peer = peer.as_ref().unwrap_or(&record.account);
                placement::direct_conversation(&account, &self.resolver.author(references, "peer", peer)?)
            }
        };
        let store = self.importer.runtime.databases.store();
        let [first_unread, last_cleared] = [&record.first_unread, &record.last_cleared]
            .map(|id| id.as_deref().map(|id| import::key(store, &conversation, id)));
        let group = self.groups.entry(conversation).or_default();
        group.push(
            Some(index),
            Change::Read {
                account,
                first_unread,
                last_cleared,
            },
        );
        Ok(())
    }

    pub(super) async fn finish(mut self) -> Result<BatchResult, Error> {
        let runtime = &self.importer.runtime;
        let writes = self.mode == Mode::Apply;
        if writes {
            create_accounts(&runtime.databases, &self.new_accounts, &self.new_blocks).await?;
            runtime.databases.create_deleted(&self.deleted_accounts).await?;
            for block in &self.changed_blocks {
                match blocks::block(&self.importer.accounts, &block.account, block.until_ms).await {
                    Err(BlockError::Database(report)) => return Err(report.into()),
                    Err(BlockError::Users(error)) => return Err(error),
                    // In both cases the account cannot log in.
                    Ok(_) | Err(BlockError::NoSuchAccount | BlockError::CreatedTwice) => {}
                }
            }
            for (id, wanted) in &self.changed_accounts {
                let change = |account: &mut Account| wanted.apply(account).is_changed;
                runtime.databases.change_account(id, &change).await?;
            }
            for (id, domain) in &self.domains {
                self.importer
                    .accounts
                    .records
                    .record_missing_domain(id, domain)
                    .await?;
            }
            for (id, time_ms) in &self.withdrawals {
                stamps::store_withdrawal(runtime, id, *time_ms).await?;
            }
            for (id, identity) in &self.identities {
                self.importer.accounts.links.import_identity(id, identity).await?;
            }
            let mut entries = list_entries(&self.groups);
            // That leaves out deleted recipients, and founders that the batch does not name.
            entries.retain(|(_, (account, _))| self.resolver.accounts.contains_key(account));
            list(self.importer, entries).await?;
        }
        let mut imports = Vec::new();
        let mut lines = Vec::new();
        for (conversation, group) in std::mem::take(&mut self.groups) {
            let changes = group.changes;
            imports.push(Arc::new(ConversationImport {
                conversation,
                changes,
            }));
            lines.extend(group.lines);
        }
        let options = messages::options(self.rules(), writes);
        let mut verdicts = runtime.databases.import(&imports, options).await?;
        self.accept_edits(&imports, &mut verdicts).await?;
        self.count_storage(&imports, &verdicts);
        for (line, verdict) in lines.into_iter().zip(verdicts.into_iter().flatten()) {
            if let Some(index) = line {
                self.record(index, verdict);
            }
        }
        self.result.notes.sort_by_key(|note| note.line);
        Ok(self.result)
    }

    fn rules(&self) -> Rules {
        let config = &self.importer.runtime.config;
        let retention = crate::retention::retention(&config.storage.retention);
        let limits = |keep: Keep| Limits {
            expired_before_ns: keep.age_ns.map(|age_ns| clock::wall_ns().saturating_sub(age_ns)),
            entries_max: keep.entries_max,
        };
        let level = self.importer.runtime.databases.store().features().level();
        Rules {
            members_max: config.limits.room_members_max,
            late: match self.options.late {
                format::Late::Refuse => Late::Refuse,
                format::Late::Skip => Late::Skip,
                format::Late::Append => Late::Append,
            },
            direct: limits(retention.direct),
            room: limits(retention.room),
            counts_reactions: level >= ReactionCounts::LEVEL,
            moderates_declared_rooms: level >= Redeclaration::LEVEL,
        }
    }
}

/// An entry of an account's list, with its hash.
type ListEntry = (u64, (AccountId, ListedConversation));

fn list_entries(groups: &BTreeMap<ConversationId, Group>) -> Vec<ListEntry> {
    let mut entries = Vec::new();
    for (conversation, group) in groups {
        let seed = placement::hash(&conversation.0).rotate_left(32);
        for (account, what) in &group.listed {
            let listed = ListedConversation {
                conversation: *conversation,
                what: what.clone(),
            };
            entries.push((
                seed ^ placement::hash(account.as_bytes()),
                (account.clone(), listed),
            ));
        }
    }
    entries
}

/// Refuses accounts that would need a creation record, because an imported creation time cannot tell two
/// owners apart.
async fn create_accounts(databases: &Databases, new: &[Account], blocks: &[Block]) -> Result<(), Report> {
    if new.iter().any(|account| databases.needs_creation_record(account)) {
        return Err(Report::new(
            &storage::REWIND_UNCONFIRMED,
            "accounts cannot be imported into a database whose rewind is unconfirmed",
        ));
    }
    databases.block_new_accounts(blocks, clock::wall_ms()).await?;
    databases.create_accounts(new).await.map(drop)
}

/// Makes the list entries durable before their conversations change.
async fn list(importer: &Importer, mut entries: Vec<ListEntry>) -> Result<(), Error> {
    let databases = &importer.runtime.databases;
    let rewind_epoch = databases.store().rewind_epoch();
    // The ID of a deleted external user can return, with an empty list.
    if !importer.accounts.users.are_external() {
        importer.state.retain_unlisted(rewind_epoch, &mut entries);
    }
    let (hashes, entries): (Vec<u64>, Vec<(AccountId, ListedConversation)>) = entries.into_iter().unzip();
    if databases.list_all(&entries).await?.contains(&Listing::Deleted) {
        return Err(Error::overloaded(
            "an account of the batch has just been deleted; send the batch again",
        ));
    }
    if !importer.accounts.users.are_external() {
        importer.state.note_listed(rewind_epoch, hashes);
    }
    Ok(())
}
