//! Conversions between a complete struct and its frozen copy. They move the fields that both have.

/// Like [`Into`], but also for lists.
pub(crate) trait Convert<T> {
    fn convert(self) -> T;
}

impl<T> Convert<T> for T {
    fn convert(self) -> T {
        self
    }
}

/// Implements one direction, given the fields that only the target has and the table of the others.
macro_rules! conversion {
    (
        $source:ty => $target:ty, [$($unset:ident)*]
        $($(#[$meta:meta])* $presence:ident $id:literal $member:literal $field:ident: $type:ty,)*
    ) => {
        #[doc(hidden)]
        impl From<$source> for $target {
            fn from(source: $source) -> Self {
                Self {
                    $($field: $crate::frozen::conversion!(@$presence source.$field),)*
                    $($unset: None,)*
                }
            }
        }

        impl $crate::frozen::Convert<$target> for $source {
            fn convert(self) -> $target {
                self.into()
            }
        }

        impl $crate::frozen::Convert<Vec<$target>> for Vec<$source> {
            fn convert(self) -> Vec<$target> {
                self.into_iter().map(Into::into).collect()
            }
        }
    };
    (@required $value:expr) => { $crate::frozen::Convert::convert($value) };
    (@optional $value:expr) => { $value.map($crate::frozen::Convert::convert) };
}

pub(crate) use conversion;
