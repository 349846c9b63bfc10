//! Finds the relations between tenants, by reading each account's list. It works with tenants off too.

use super::Tenants;
use crate::chat::Chat;
use crate::error::Error;
use tim_core::conversation::{Relation, Relations, Side, Standing};
use tim_core::id::AccountId;
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_store::{AccountPosition, Listed};

/// A page ends after this many accounts, or with the account whose list exceeds this total of conversations.
pub(super) const PAGE_ACCOUNTS_MAX: usize = 128;
const PAGE_CONVERSATIONS_MAX: usize = 2_000;

/// How an account is related to a peer or room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrossingKind {
    Friendship,
    /// The account has sent a friend request.
    Request,
    /// The account blocks the peer or room.
    Block,
    Member,
    /// The account has asked to join.
    Application,
    Invitation,
    Ban,
}

impl CrossingKind {
    /// Returns its name in the admin API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Friendship => "friendship",
            Self::Request => "request",
            Self::Block => "block",
            Self::Member => "member",
            Self::Application => "application",
            Self::Invitation => "invitation",
            Self::Ban => "ban",
        }
    }

    fn of_contact(relations: Relations, own: Side) -> Option<Self> {
        match relations.get(own) {
            Relation::Blocked => Some(Self::Block),
            Relation::Added if relations.are_friends() => Some(Self::Friendship),
            Relation::Added => Some(Self::Request),
            Relation::None => None,
        }
    }

    fn of_standing(standing: Standing) -> Option<Self> {
        match (standing.room, standing.account) {
            (_, Relation::Blocked) => Some(Self::Block),
            (Relation::Blocked, _) => Some(Self::Ban),
            (Relation::Added, Relation::Added) => Some(Self::Member),
            (Relation::Added, Relation::None) => Some(Self::Invitation),
            (Relation::None, Relation::Added) => Some(Self::Application),
            (Relation::None, Relation::None) => None,
        }
    }
}

/// A relation of an account to a peer or room of another tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Crossing {
    pub kind: CrossingKind,
    pub account: AccountId,
    pub tenant: Tenant,
    pub other: Chat,
    pub other_tenant: Tenant,
}

impl Crossing {
    /// Both friends have the friendship, and the one with the smaller ID reports it.
    fn is_repeated(&self) -> bool {
        let is_larger = matches!(&self.other, Chat::Peer(peer) if *peer < self.account);
        self.kind == CrossingKind::Friendship && is_larger
    }
}

impl Tenants {
    /// Returns the crossings of the next accounts, and the position to continue from unless they were the
    /// last.
    #[crate::boxed]
    pub async fn crossings(
        &self,
        after: AccountPosition,
    ) -> Result<(Vec<Crossing>, Option<AccountPosition>), Error> {
        let page = self
            .runtime
            .databases
            .scan_accounts(after, PAGE_ACCOUNTS_MAX)
            .await?;
        let is_full = page.len() == PAGE_ACCOUNTS_MAX;
        let mut next = None;
        let mut crossings = Vec::new();
        let mut conversations = 0;
        for scanned in page {
            if conversations >= PAGE_CONVERSATIONS_MAX {
                return Ok((crossings, next));
            }
            next = Some(scanned.position);
            if let Some(account) = scanned.id {
                let (found, count) = self.crossings_in_list(&account).await?;
                crossings.extend(found.into_iter().filter(|crossing| !crossing.is_repeated()));
                conversations += count;
            }
        }
        Ok((crossings, next.filter(|_| is_full)))
    }

    /// Returns the relations that an account's lists omit. With tenants off, there are none.
    #[crate::boxed]
    pub async fn suspended_relations(&self, account: &AccountId) -> Result<Vec<Crossing>, Error> {
        if self.runtime.config.tenants.enabled {
            Ok(self.crossings_in_list(account).await?.0)
        } else {
            Ok(Vec::new())
        }
    }

    /// Returns an account's share of the number of all crossings.
    pub(super) async fn count_crossings(&self, account: &AccountId) -> Result<u64, Error> {
        let (found, _) = self.crossings_in_list(account).await?;
        Ok(found.iter().filter(|crossing| !crossing.is_repeated()).count() as u64)
    }

    /// Also returns the length of the list.
    #[crate::boxed]
    async fn crossings_in_list(&self, account: &AccountId) -> Result<(Vec<Crossing>, usize), Error> {
        let databases = &self.runtime.databases;
        let listed = databases.listed(account).await?;
        let entries: Vec<_> = listed.iter().map(|one| (account, one)).collect();
        let tenants = databases.tenants_of_entries(&entries).await;
        let mut peers = Vec::new();
        let mut rooms = Vec::new();
        for (one, tenants) in listed.iter().zip(tenants) {
            let (own, other) = tenants?;
            match (own.zip(other).filter(|(own, other)| own != other), &one.what) {
                (None, _) => {}
                (Some(tenants), Listed::Direct(peer)) => peers.push((peer.clone(), tenants)),
                (Some(tenants), Listed::Room(room)) => rooms.push((room.clone(), tenants)),
            }
        }
        let ids: Vec<AccountId> = peers.iter().map(|(peer, _)| peer.clone()).collect();
        let relations = databases.relations_with(account, &ids).await?;
        let mut members = Vec::with_capacity(rooms.len());
        for (room, _) in &rooms {
            members.push((placement::room_conversation(room), account.clone()));
        }
        let standings = databases.standings_of(members).await?;
        let mut found = Vec::new();
        for ((peer, tenants), relations) in peers.into_iter().zip(relations) {
            let kind = CrossingKind::of_contact(relations, Side::of(account, &peer));
            found.push((kind, Chat::Peer(peer), tenants));
        }
        for ((room, tenants), standing) in rooms.into_iter().zip(standings) {
            found.push((CrossingKind::of_standing(standing), Chat::Room(room), tenants));
        }
        let crossings = found
            .into_iter()
            .filter_map(|(kind, other, (tenant, other_tenant))| {
                Some(Crossing {
                    kind: kind?,
                    account: account.clone(),
                    tenant,
                    other,
                    other_tenant,
                })
            });
        Ok((crossings.collect(), listed.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_and_block_are_reported_by_their_author() {
        let kinds =
            |relations| [Side::Smaller, Side::Larger].map(|side| CrossingKind::of_contact(relations, side));
        let by_larger = |relation| Relations::default().with(Side::Larger, relation);
        assert_eq!(kinds(Relations::default()), [None, None]);
        assert_eq!(
            kinds(by_larger(Relation::Added)),
            [None, Some(CrossingKind::Request)]
        );
        assert_eq!(
            kinds(by_larger(Relation::Blocked)),
            [None, Some(CrossingKind::Block)]
        );
        assert_eq!(kinds(Relations::FRIENDS), [Some(CrossingKind::Friendship); 2]);
    }

    #[test]
    fn each_standing_has_its_kind() {
        let standings = [
            Standing::MEMBER,
            Standing::APPLIED,
            Standing::INVITED,
            Standing::default(),
        ];
        let names = standings.map(|standing| CrossingKind::of_standing(standing).map(CrossingKind::name));
        assert_eq!(
            names,
            [Some("member"), Some("application"), Some("invitation"), None]
        );
    }
}
