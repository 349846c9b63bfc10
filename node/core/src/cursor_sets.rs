//! Groups of device classes that share a delivery cursor.
//!
//! By default each class has its own, so a message that a phone has acknowledged is still delivered to the
//! laptop. Within a group, a message that one device has acknowledged is not delivered to the others again,
//! as in upstream tim.

use crate::id::DeviceClass;

/// The number of classes: `termtyp` is one byte.
const CLASSES: usize = 256;

/// Maps each class to the class under which its cursor is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct CursorSets([i8; CLASSES]);

impl std::fmt::Debug for CursorSets {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let moved = (i8::MIN..=i8::MAX).filter(|class| self.of(DeviceClass(*class)).0 != *class);
        formatter.debug_list().entries(moved).finish()
    }
}

impl Default for CursorSets {
    /// Gives each class its own cursor.
    fn default() -> Self {
        Self(std::array::from_fn(|place| place as u8 as i8))
    }
}

fn place(class: DeviceClass) -> usize {
    usize::from(class.0 as u8)
}

impl CursorSets {
    /// Makes all devices of an account share one cursor.
    #[must_use]
    pub fn one_for_all() -> Self {
        Self([0; CLASSES])
    }

    /// Makes the classes of each set share one cursor, stored under the set's smallest class. All other
    /// classes have their own.
    #[must_use]
    pub fn shared(sets: &[Vec<i8>]) -> Self {
        let mut shared = Self::default();
        for set in sets {
            let Some(smallest) = set.iter().min() else {
                continue;
            };
            for class in set {
                shared.0[place(DeviceClass(*class))] = *smallest;
            }
        }
        shared
    }

    /// Returns the class under which a class's cursor is stored.
    #[must_use]
    pub fn of(&self, class: DeviceClass) -> DeviceClass {
        DeviceClass(self.0[place(class)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_classes_in_a_set_share_a_cursor() {
        let sets = CursorSets::shared(&[vec![5, 2, -7], vec![1, 3]]);
        for (class, kept) in [
            (5, -7),
            (2, -7),
            (-7, -7),
            (1, 1),
            (3, 1),
            (4, 4),
            (-128, -128),
            (127, 127),
        ] {
            assert_eq!(sets.of(DeviceClass(class)), DeviceClass(kept), "{class}");
        }
        assert_eq!(CursorSets::default().of(DeviceClass(-3)), DeviceClass(-3));
        assert_eq!(CursorSets::one_for_all().of(DeviceClass(9)), DeviceClass(0));
        assert_eq!(CursorSets::shared(&[]), CursorSets::default());
    }
}
