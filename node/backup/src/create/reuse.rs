//! Removes the damaged and expired objects from the catalogue that a backup starts with. The backup then
//! copies their data like any other that it lacks.

use super::run::Run;
use crate::chunks::layer_objects;
use crate::damage::{Damage, Part, is_damage};
use crate::survey::Survey;
use futures::future::try_join_all;
use tim_backup_format::{Error, Files, Manifest, Object, Reuse, Shard};
use tim_catalogue::Report;
use tim_store::backup::attachment_table;
use tokio::sync::Mutex;

/// This many consecutive backups read every object that they all use.
const SHARES: u32 = 7;
const CONCURRENT_OBJECTS: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Reuse,
    Read,
    Drop,
}

struct Check<'a> {
    run: &'a Run<'a>,
    survey: Survey,
    /// The share to read, unless an earlier attempt has done that.
    share: Option<u32>,
    /// An object that has just been read.
    probe: Object,
    totals: Mutex<Reuse>,
    damage: Mutex<Damage>,
}

impl Run<'_> {
    /// Checks the objects of `base`, whose catalogue the run has.
    #[crate::boxed]
    pub(super) async fn check_reused(&self, base: &Manifest) -> Result<Option<Reuse>, Report> {
        let Some(index) = base.index else {
            return Ok(None);
        };
        let mut totals = base.reuse.unwrap_or_default();
        // Only a complete backup records its loss.
        let share = base.loss.map(|_| (totals.share % SHARES + 1) % SHARES);
        if let Some(share) = share {
            totals = Reuse {
                share,
                ..Reuse::default()
            };
        }
        let catalogue = self.catalogue.lock().await.clone();
        let check = Check {
            run: self,
            survey: self.pool.place.survey(&catalogue.inventory()).await?,
            share,
            probe: index.catalogue,
            totals: Mutex::new(totals),
            damage: Mutex::default(),
        };
        let mut ids = Vec::new();
        let mut objects = Vec::new();
        for (id, chunk) in &catalogue.chunks {
            for object in layer_objects(chunk) {
                ids.push(id);
                objects.push((object, Part::Rows(id.0)));
            }
        }
        for position in check.unusable(&objects).await? {
            self.catalogue.lock().await.chunks.remove(ids[position]);
        }
        for (slot, shard) in &catalogue.shards {
            check.shard(*slot, shard).await?;
        }
        let damage = check.damage.into_inner();
        let mut totals = check.totals.into_inner();
        totals.damaged_objects += damage.count;
        if index.shared
            && let Err(report) = self.pool.place.mark(&damage.objects).await
        {
            tracing::warn!(
                code = report.cause().code,
                "failed to mark damaged objects: {}",
                report.observed()
            );
        }
        Ok(index.shared.then_some(totals))
    }
}

impl Check<'_> {
    #[crate::boxed]
    async fn shard(&self, slot: u32, shard: &Shard) -> Result<(), Report> {
        if !self.unusable(&[(shard.list, Part::FileList)]).await?.is_empty() {
            self.run.catalogue.lock().await.shards.remove(&slot);
            return Ok(());
        }
        let mut files: Files = self.run.pool.load(shard.list).await?;
        let objects = Vec::from_iter(files.iter().map(|(id, file)| (file.content, Part::File(*id))));
        for position in self.unusable(&objects).await? {
            if let Part::File(id) = objects[position].1 {
                files.remove(&id);
            }
        }
        if files.len() < objects.len() {
            self.run.save_shard(slot, files).await?;
        }
        Ok(())
    }

    /// Returns the positions of the objects that must not be reused.
    #[crate::boxed]
    async fn unusable(&self, objects: &[(Object, Part)]) -> Result<Vec<usize>, Report> {
        let mut unusable = Vec::new();
        let mut unread = Vec::new();
        for (position, &(object, part)) in objects.iter().enumerate() {
            match self.by_listing(object, part).await {
                Verdict::Reuse => {}
                Verdict::Read => unread.push(position),
                Verdict::Drop => unusable.push(position),
            }
        }
        for group in unread.chunks(CONCURRENT_OBJECTS) {
            let reads = Vec::from_iter(
                group
                    .iter()
                    .map(|&position| self.by_reading(objects[position].0, objects[position].1)),
            );
            for (verdict, position) in try_join_all(reads).await?.into_iter().zip(group) {
                if verdict == Verdict::Drop {
                    unusable.push(*position);
                }
            }
        }
        Ok(unusable)
    }

    async fn by_listing(&self, object: Object, part: Part) -> Verdict {
        let Object { run, number, .. } = object;
        if !self.survey.has(object) {
            let report = self
                .run
                .pool
                .invalid(object, Error::Damaged("it is missing or has another size"));
            self.damage.lock().await.add(object, part, report);
            return Verdict::Drop;
        }
        if self.survey.expired.contains(run, number) {
            self.totals.lock().await.expired_objects += 1;
            return Verdict::Drop;
        }
        // Every backup reads these to find its files, and would fail on their damage.
        let is_needed = match part {
            Part::Rows(table) => table == attachment_table(),
            Part::FileList => true,
            Part::File(_) | Part::Other => false,
        };
        let share = (run.0 as u32).wrapping_add(number) % SHARES;
        if is_needed || self.share == Some(share) || self.survey.marked.contains(run, number) {
            Verdict::Read
        } else {
            Verdict::Reuse
        }
    }

    #[crate::boxed]
    async fn by_reading(&self, object: Object, part: Part) -> Result<Verdict, Report> {
        self.totals.lock().await.read_bytes += object.stored_bytes();
        let Err(report) = self.run.pool.check(object).await else {
            return Ok(Verdict::Reuse);
        };
        if !is_damage(&report) {
            // Tells an outage from one unreadable object, such as a bad sector, which must not stop all
            // backups.
            self.run.pool.reader(self.probe).read().await?;
        }
        self.damage.lock().await.add(object, part, report);
        Ok(Verdict::Drop)
    }
}
