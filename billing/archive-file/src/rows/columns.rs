//! A column that may be absent, and whose values may be null.

use arrow_array::{Array, ArrowPrimitiveType, BinaryArray, PrimitiveArray, RecordBatch, StringArray};

use crate::file_error::FileError;

pub(super) struct Column<'a, A>(Option<&'a A>);

pub(super) type Numbers<'a, T> = Column<'a, PrimitiveArray<T>>;
pub(super) type Texts<'a> = Column<'a, StringArray>;
pub(super) type Binaries<'a> = Column<'a, BinaryArray>;

impl<'a, A: Array + 'static> Column<'a, A> {
    pub(super) fn of(rows: &'a RecordBatch, name: &'static str) -> Result<Self, FileError> {
        let typed = rows.column_by_name(name).map(|column| column.as_any().downcast_ref());
        Ok(Column(typed.map(|column| column.ok_or(FileError::Mistyped(name))).transpose()?))
    }

    pub(super) fn required(rows: &'a RecordBatch, name: &'static str) -> Result<Self, FileError> {
        Some(Self::of(rows, name)?).filter(|column| column.0.is_some()).ok_or(FileError::Mistyped(name))
    }

    fn filled(&self, row: usize) -> Option<&'a A> {
        self.0.filter(|column| column.is_valid(row))
    }
}

impl<T: ArrowPrimitiveType> Numbers<'_, T> {
    pub(super) fn get(&self, row: usize) -> Option<T::Native> {
        self.filled(row).map(|column| column.value(row))
    }

    pub(super) fn at(&self, row: usize) -> T::Native {
        self.get(row).unwrap_or_default()
    }
}

impl<'a> Texts<'a> {
    pub(super) fn at(&self, row: usize) -> &'a str {
        self.filled(row).map_or("", |column| column.value(row))
    }

    /// An erasure leaves null where a click had a value.
    pub(super) fn is_null(&self, row: usize) -> bool {
        self.0.is_some_and(|column| column.is_null(row))
    }
}

impl<'a> Binaries<'a> {
    pub(super) fn get(&self, row: usize) -> Option<&'a [u8]> {
        self.filled(row).map(|column| column.value(row))
    }
}
