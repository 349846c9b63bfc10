//! Derives a sea-orm entity and a [`Table`] from one declaration.
//!
//! The batch writer and the copies work on cells, so that they are compiled once for all tables. sea-orm's
//! own conversion to values would clone every encrypted column, so [`Cells`] moves them instead.

use crate::sql::schema::{Column, Table};
use crate::sql::statement::Row;

/// A struct whose fields are the columns of a table, or of a statement's parameter rows.
pub(crate) trait Cells: Sized {
    const COLUMNS: &'static [Column];

    fn into_cells(self) -> Row;
}

/// A row of a table.
pub(crate) trait Model: Cells + Send + Sync {
    /// The primary key, as a tuple that begins with the slot.
    type Key: Copy + Ord + Send + Sync;

    fn table() -> &'static Table;
    fn key(&self) -> Self::Key;
    fn key_cells(key: Self::Key) -> Row;
    /// Returns `None` if a cell does not fit its field.
    fn from_cells(row: Row) -> Option<Self>;
    fn raise_version(&mut self);
}

pub(crate) fn cells(rows: Vec<impl Cells>) -> Vec<Row> {
    rows.into_iter().map(Cells::into_cells).collect()
}

/// Declares a struct that implements [`Cells`].
macro_rules! columns {
    ($(#[$meta:meta])* $visibility:vis struct $name:ident { $($(#[$($option:tt)+])? $field:ident: $type:ty,)+ }) => {
        $(#[$meta])*
        $visibility struct $name {
            $($(#[$($option)+])? $visibility $field: $type,)+
        }

        impl $crate::sql::model::Cells for $name {
            const COLUMNS: &'static [$crate::sql::schema::Column] =
                &[$($crate::sql::schema::column(stringify!($field), <$type as $crate::sql::column::Field>::KIND)),+];

            fn into_cells(self) -> $crate::sql::statement::Row {
                vec![$($crate::sql::column::Field::into_cell(self.$field)),+]
            }
        }
    };
}

/// Declares tables; see [`crate::sql::entity`].
macro_rules! entities {
    ($(
        $(#[doc = $doc:literal])+
        $model:ident, $module:ident, $table:ident = $name:tt {
            key: { $($key:ident: $key_type:ty),+ },
            columns: { $($field:ident: $type:ty),* $(,)? },
            code: $code:literal, layout: $layout:ident, invalidates: $invalidates:expr,
            $(unique: $index:literal($($indexed:ident),+) over $over:expr,)*
        }
    )+) => {
        /// Every table that moves with its slots, in the order in which a repartition copies them.
        pub(crate) static MOVING: [&Table; [$($code),+].len()] = [$(&$table),+];
        $(
            pub(crate) mod $module {
                use sea_orm::entity::prelude::*;
                use $crate::sql::column::*;

                $crate::sql::model::columns! {
                    #[derive(Debug, Clone, PartialEq, Eq, DeriveEntityModel)]
                    #[sea_orm(table_name = $name)]
                    pub(crate) struct Model {
                        $(#[sea_orm(primary_key, auto_increment = false)] $key: $key_type,)+
                        $($field: $type,)*
                        version: i64,
                    }
                }

                #[derive(Debug, Clone, Copy, EnumIter, DeriveRelation)]
                pub(crate) enum Relation {}

                impl ActiveModelBehavior for ActiveModel {}
            }

            $(#[doc = $doc])+
            pub(crate) type $model = $module::Model;

            pub(crate) static $table: Table = Table {
                name: $name,
                description: concat!($($doc),+),
                code: $code,
                columns: <$model as Cells>::COLUMNS,
                key_columns: [$(stringify!($key)),+].len(),
                layout: Layout::$layout,
                invalidates: $invalidates,
                unique: &[$(UniqueIndex { name: $index, columns: &[$(stringify!($indexed)),+], over: $over }),*],
            };

            impl Model for $model {
                type Key = ($(<$key_type as Field>::Plain),+);

                fn table() -> &'static Table {
                    &$table
                }
                fn key(&self) -> Self::Key {
                    ($(self.$key.into()),+)
                }
                fn key_cells(($($key),+): Self::Key) -> Row {
                    vec![$(<$key_type>::from($key).into_cell()),+]
                }
                fn from_cells(row: Row) -> Option<Self> {
                    let mut cells = row.into_iter();
                    Some(Self {
                        $($key: Field::from_cell(cells.next()?)?,)+
                        $($field: Field::from_cell(cells.next()?)?,)*
                        version: Field::from_cell(cells.next()?)?,
                    })
                }
                fn raise_version(&mut self) {
                    self.version += 1;
                }
            }
        )+
    };
}

pub(crate) use {columns, entities};
