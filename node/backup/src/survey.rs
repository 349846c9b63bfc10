//! What a listing shows of a backup's objects: their sizes, their ages and their *marks*.
//!
//! A mark is an empty file beside a shared object that was found damaged. It only makes others read that
//! object, so it is harmless once the object has been replaced from a copy. Its name has the object's number,
//! so every release deletes the two together.

use crate::objects::if_found;
use crate::place::{Place, SEGMENTS};
use futures::TryStreamExt as _;
use object_store::{ObjectStoreExt as _, PutPayload};
use std::collections::BTreeMap;
use tim_backup_format::{Inventory, Object, RunId};
use tim_catalogue::Report;

const MARK: &str = "damaged";
const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

#[derive(Default)]
pub(crate) struct Survey {
    sizes: BTreeMap<RunId, BTreeMap<u32, u64>>,
    pub(crate) marked: Inventory,
    /// The objects that are too old to be reused.
    pub(crate) expired: Inventory,
}

impl Survey {
    /// Returns whether its segments exist and have the right total size.
    pub(crate) fn has(&self, object: Object) -> bool {
        self.sizes
            .get(&object.run)
            .and_then(|sizes| sizes.get(&object.number))
            == Some(&object.stored_bytes())
    }
}

/// Returns the objects without their sizes, which an inventory lacks.
pub(crate) fn objects_of(inventory: &Inventory) -> Box<dyn Iterator<Item = Object> + Send + '_> {
    Box::new(inventory.runs().into_iter().flat_map(|run| {
        inventory
            .numbers(run)
            .into_iter()
            .map(move |number| Object { run, number, size: 0 })
    }))
}

impl Place {
    /// Lists the `wanted` objects in this pool.
    #[crate::boxed]
    pub(crate) async fn survey(&self, wanted: &Inventory) -> Result<Survey, Report> {
        let now_ms = tim_environment::clock::unix_time().as_millis() as i64;
        let mut survey = Survey::default();
        for run in wanted.runs() {
            let mut files = self
                .objects
                .store
                .list(Some(&self.objects.path(&format!("{SEGMENTS}{run}"))));
            while let Some(file) = files
                .try_next()
                .await
                .map_err(|error| self.objects.failed(error))?
            {
                let number = file.location.filename().and_then(Object::number_in);
                let Some(number) = number.filter(|number| wanted.contains(run, *number)) else {
                    continue;
                };
                let object = Object { run, number, size: 0 };
                *survey.sizes.entry(run).or_default().entry(number).or_default() += file.size;
                // Object Lock counts from the same time.
                let days = (now_ms - file.last_modified.timestamp_millis()) / DAY_MS;
                if file.location.extension() == Some(MARK) {
                    survey.marked.add(object);
                } else if self.reuse_days_max > 0 && days >= i64::from(self.reuse_days_max) {
                    survey.expired.add(object);
                }
            }
        }
        Ok(survey)
    }

    /// Marks objects in this pool. A missing one needs no mark.
    #[crate::boxed]
    pub(crate) async fn mark(&self, damaged: &Inventory) -> Result<(), Report> {
        for object in objects_of(damaged) {
            let found = if_found(self.objects.store.head(&self.objects.path(&object.name(0))).await);
            if found.map_err(|error| self.objects.failed(error))?.is_some() {
                let name = format!("{SEGMENTS}{}/{:08}.{MARK}", object.run, object.number);
                self.put(&name, PutPayload::from_static(b"")).await?;
            }
        }
        Ok(())
    }
}
