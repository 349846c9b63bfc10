//! Routes operations to the database that holds their key, and records each outcome in that database's
//! health.

use super::{Databases, SESSIONS_PER_QUERY_MAX};
use std::collections::HashMap;
use tim_catalogue::Report;
use tim_core::conversation::FenceRefusal;
use tim_core::id::{DatabaseName, Epoch, Slot};
use tim_core::placement;
use tim_store::{Admitted, Database, StoreError};
use tim_telemetry::waits::{self, Cause};
use tokio::time::Instant;

/// Attempts of an operation that a fence refuses.
pub(super) const MAP_ATTEMPTS: u32 = 20;
/// Wait between attempts, during which a newer map can arrive.
const MAP_WAIT_MS: u64 = 50;

/// Declares methods of [`Databases`] that pass their arguments to a function of the store.
///
/// An entry is `pub fn name(arguments) -> T => module::function,
/// route;`, and becomes a boxed async method that returns `Result<T, Report>`.
///
/// | Route | Runs through | Passes after the [`Database`] |
/// |---|---|---|
/// | `read(id)`, `write(id)` | [`Databases::at`] | the epoch, then the arguments |
/// | `read_slot(slot)`, `write_slot(slot)` | [`Databases::at_slot`] | the epoch, then the arguments |
/// | `each(id_of_key)` | [`Databases::of_each`] | the keys in the first argument with their epochs, then the others |
/// | `read_database`, `write_database` | [`Databases::on_database`] | all but the first argument, which names the database |
macro_rules! forward {
    (@read $($call:tt)*) => { forward!(@fenced at, false, $($call)*) };
    (@write $($call:tt)*) => { forward!(@fenced at, true, $($call)*) };
    (@read_slot $($call:tt)*) => { forward!(@fenced at_slot, false, $($call)*) };
    (@write_slot $($call:tt)*) => { forward!(@fenced at_slot, true, $($call)*) };
    (@read_database $($call:tt)*) => { forward!(@named false, $($call)*) };
    (@write_database $($call:tt)*) => { forward!(@named true, $($call)*) };
    (@fenced $at:ident, $writes:literal, $this:ident, $function:path, ($($argument:ident),*), $key:expr) => {
        $this.$at($key, $writes, |database, epoch| async move {
            $function(&database, epoch $(, $argument)*).await
        })
    };
    (@each $this:ident, $function:path, ($keys:ident $(, $argument:ident)*), $id_of_key:expr) => {
        $this.of_each($keys, $id_of_key, |database, keys| async move {
            $function(&database, &keys $(, $argument)*).await
        })
    };
    (@named $writes:literal, $this:ident, $function:path, ($name:ident $(, $argument:ident)*)) => {
        $this.on_database($name, $writes, |database| async move {
            $function(&database $(, $argument)*).await
        })
    };
    ($(
        $visibility:vis fn $method:ident($($argument:ident: $type:ty),* $(,)?) -> $output:ty
            => $function:path, $route:ident $(($key:expr))?;
    )+) => {
        impl $crate::databases::Databases {$(
            #[doc = concat!("See [`", stringify!($function), "()`].")]
            #[$crate::boxed]
            $visibility async fn $method(
                &self,
                $($argument: $type),*
            ) -> Result<$output, tim_catalogue::Report> {
                forward!(@$route self, $function, ($($argument),*) $(, $key)?).await
            }
        )+}
    };
}
pub(super) use forward;

impl Databases {
    /// Runs an operation on the database that holds `id`. Retries with a newer map if the fence refuses it.
    pub(super) fn at<T, F>(
        &self,
        id: &[u8],
        wrote: bool,
        operation: impl Fn(Database, Epoch) -> F,
    ) -> impl Future<Output = Result<T, Report>>
    where
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        self.at_slot(placement::slot(id), wrote, operation)
    }

    /// [`Self::at`] for a slot.
    pub(super) async fn at_slot<T, F>(
        &self,
        slot: Slot,
        wrote: bool,
        operation: impl Fn(Database, Epoch) -> F,
    ) -> Result<T, Report>
    where
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let (name, epoch) = self.place_slot(slot);
            let call = self.begin_call(&name);
            let result = operation(self.database(&name)?, epoch).await;
            call.end(result.is_ok());
            self.note(&name, &result, wrote);
            match result {
                Err(StoreError::FenceRefused { .. }) if attempt < MAP_ATTEMPTS => wait_for_map().await,
                result => return result.map_err(|error| error.report()),
            }
        }
    }

    /// Runs an operation on one database and records its outcome.
    pub(super) async fn on_database<T, F>(
        &self,
        name: &DatabaseName,
        writes: bool,
        operation: impl FnOnce(Database) -> F,
    ) -> Result<T, Report>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let call = self.begin_call(name);
        let result = Box::pin(operation(self.database(name)?)).await;
        call.end(result.is_ok());
        // These writes may have nothing to do, so their success does not show that the database accepts
        // writes.
        self.note(name, &result, writes && result.is_err());
        result.map_err(|error| error.report())
    }

    /// Runs `query` on the database of each key, and returns one result per key, in order. Retries the keys
    /// that a fence refuses with a newer map.
    pub(super) async fn of_each<K, T, F>(
        &self,
        keys: &[K],
        bytes: impl Fn(&K) -> &[u8],
        query: impl Fn(Database, Vec<(K, Epoch)>) -> F,
    ) -> Result<Vec<T>, Report>
    where
        K: Clone,
        F: Future<Output = Result<Vec<Admitted<T>>, StoreError>>,
    {
        self.in_chunks(keys, SESSIONS_PER_QUERY_MAX, bytes, query).await
    }

    /// [`Self::of_each`] with at most `keys_per_query` keys in each query.
    pub(super) async fn in_chunks<K, T, F>(
        &self,
        keys: &[K],
        keys_per_query: usize,
        bytes: impl Fn(&K) -> &[u8],
        query: impl Fn(Database, Vec<(K, Epoch)>) -> F,
    ) -> Result<Vec<T>, Report>
    where
        K: Clone,
        F: Future<Output = Result<Vec<Admitted<T>>, StoreError>>,
    {
        let slots: Vec<Slot> = keys.iter().map(|key| placement::slot(bytes(key))).collect();
        let mut answers: Vec<Option<T>> = keys.iter().map(|_| None).collect();
        let mut pending = Pending::new(slots);
        while !pending.missing.is_empty() {
            for (name, places) in pending.next_attempt(self) {
                for places in places.chunks(keys_per_query) {
                    let asked = places.iter().map(|(place, epoch)| (keys[*place].clone(), *epoch));
                    let call = self.begin_call(&name);
                    let result = query(self.database(&name)?, asked.collect()).await;
                    call.end(result.is_ok());
                    self.note(&name, &result, false);
                    let found = result.map_err(|error| error.report())?;
                    for ((place, _), answer) in places.iter().zip(found) {
                        match answer {
                            Ok(answer) => answers[*place] = Some(answer),
                            Err(refused) => pending.refuse(*place, &name, refused),
                        }
                    }
                }
            }
            if let Some(refusal) = pending.refusal.take() {
                self.need_map.notify_one();
                if pending.attempts >= MAP_ATTEMPTS {
                    return Err(refusal.report());
                }
                wait_for_map().await;
            }
        }
        Ok(answers.into_iter().flatten().collect())
    }
}

/// The retry state of [`Databases::in_chunks`]. It is not generic, so it is compiled once.
struct Pending {
    slots: Vec<Slot>,
    /// The indexes of the keys that have no result yet.
    missing: Vec<usize>,
    attempts: u32,
    /// The last refusal of the current attempt.
    refusal: Option<StoreError>,
}

impl Pending {
    fn new(slots: Vec<Slot>) -> Self {
        Self {
            missing: (0..slots.len()).collect(),
            slots,
            attempts: 0,
            refusal: None,
        }
    }

    /// Takes the missing keys, and groups their indexes and epochs by database.
    fn next_attempt(&mut self, databases: &Databases) -> HashMap<DatabaseName, Vec<(usize, Epoch)>> {
        self.attempts += 1;
        let mut by_database: HashMap<_, Vec<_>> = HashMap::new();
        for index in self.missing.drain(..) {
            let (name, epoch) = databases.place_slot(self.slots[index]);
            by_database.entry(name).or_default().push((index, epoch));
        }
        by_database
    }

    fn refuse(&mut self, index: usize, database: &DatabaseName, refused: FenceRefusal) {
        self.missing.push(index);
        self.refusal = Some(StoreError::FenceRefused {
            database: database.clone(),
            slot: self.slots[index],
            refused,
        });
    }
}

#[crate::boxed]
pub(super) async fn wait_for_map() {
    let wait = crate::random::jittered_ms(MAP_WAIT_MS);
    let since = Instant::now();
    tokio::time::sleep(std::time::Duration::from_millis(wait)).await;
    waits::note(Cause::Cutover, "", since, Instant::now());
}
