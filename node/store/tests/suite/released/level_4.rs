//! The account index in the main scenario, after its split and key rotation.

use tim_core::tenant::Tenant;
use tim_store::AccountPosition;
use tim_store::account_index::{self, Filter, Indexed, Kind};

use super::Released;

impl Released {
    pub(super) async fn indexed(&self, filter: Filter<'_>) -> Vec<Indexed> {
        let mut found = Vec::new();
        for (database, epoch, slot) in self.ranges() {
            let start = AccountPosition { slot, key: [0; 16] };
            found.extend(
                account_index::list_in_range(database, epoch, filter, start, 100)
                    .await
                    .unwrap()
                    .0,
            );
        }
        found
    }

    pub(super) async fn read_level_4(&mut self) {
        let people = self.indexed(Filter::All(Kind::People)).await;
        let rooms = self.indexed(Filter::All(Kind::Rooms)).await;
        let deletions = self.indexed(Filter::All(Kind::Deletions)).await;
        assert_eq!(
            [people.len(), rooms.len(), deletions.len()],
            [self.read["tim_account"] - 1, self.read["tim_room"], 1]
        );
        let tenant = Tenant::new("example.org");
        let within = self.indexed(Filter::Within(Kind::People, &tenant)).await;
        let mut names = Vec::from_iter(within.iter().map(|row| self.name_of(row.account().unwrap())));
        names.sort_unstable();
        assert_eq!(names, ["alice", "bob", "carol", "dave", "mallory"]);

        // The release had not yet looked up the rooms' tenants.
        let pending = self.indexed(Filter::Pending).await;
        assert_eq!(pending.iter().filter_map(Indexed::room).count(), rooms.len());
        self.count("tim_directory", people.len() + rooms.len() + deletions.len());
    }
}
