//! Computes the changes between two versions of a list.

use std::collections::HashSet;
use std::hash::Hash;

#[derive(Debug)]
pub(crate) enum Step<T> {
    Insert(u32, T),
    Update(u32, T),
    Remove(u32),
}

/// Returns the steps that turn `old` into `new`. An entry that has moved is removed and inserted.
pub(crate) fn diff<'a, T: Clone + PartialEq, K: Eq + Hash>(
    old: &'a [T],
    new: &'a [T],
    key: impl Fn(&'a T) -> K,
) -> Vec<Step<T>> {
    let wanted: HashSet<K> = new.iter().map(&key).collect();
    let mut steps = Vec::new();
    let mut list = Vec::new();
    for entry in old {
        if wanted.contains(&key(entry)) {
            list.push(entry);
        } else {
            steps.push(Step::Remove(list.len() as u32));
        }
    }
    for (index, entry) in new.iter().enumerate() {
        let wanted = key(entry);
        match list[index..].iter().position(|shown| key(shown) == wanted) {
            Some(0) if list[index] == entry => {}
            Some(0) => steps.push(Step::Update(index as u32, entry.clone())),
            found => {
                if let Some(offset) = found {
                    list.remove(index + offset);
                    steps.push(Step::Remove((index + offset) as u32));
                }
                list.insert(index, entry);
                steps.push(Step::Insert(index as u32, entry.clone()));
            }
        }
    }
    steps.extend((new.len()..list.len()).map(|_| Step::Remove(new.len() as u32)));
    steps
}

#[cfg(test)]
mod tests {
    use rand::{Rng as _, SeedableRng as _};

    use super::*;

    #[test]
    fn steps_turn_any_list_into_any_other() {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let mut list = || -> Vec<(u8, bool)> {
            let length = random.random_range(0..8);
            (0..length)
                .map(|_| (random.random_range(0..8), random.random()))
                .collect()
        };
        for _ in 0..2000 {
            let old = list();
            let new = list();
            let mut shown = old.clone();
            for step in diff(&old, &new, |entry| entry.0) {
                match step {
                    Step::Insert(index, entry) => shown.insert(index as usize, entry),
                    Step::Update(index, entry) => shown[index as usize] = entry,
                    Step::Remove(index) => drop(shown.remove(index as usize)),
                }
            }
            assert_eq!(shown, new, "from {old:?}");
            assert!(diff(&new, &new, |entry| entry.0).is_empty());
        }
    }
}
