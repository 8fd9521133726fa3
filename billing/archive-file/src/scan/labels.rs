//! Caches values derived from a text column. Texts repeat, and a column stores each once in its dictionary. So a value
//! is derived once per distinct text, instead of once per row.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::Int32Type;
use arrow_array::{ArrayRef, DictionaryArray};

use crate::file_error::FileError;

/// The values derived from one column's texts, by dictionary index.
#[derive(Debug)]
pub(super) struct Labels<T> {
    dictionary: Option<ArrayRef>,
    of_text: Vec<T>,
}

impl<T> Default for Labels<T> {
    fn default() -> Self {
        Labels { dictionary: None, of_text: Vec::new() }
    }
}

/// One batch's column, with each text replaced by its derived value.
pub(super) struct Labelled<'a, T> {
    /// Each row's dictionary index. `None` if the file predates this column.
    numbers: Option<&'a [i32]>,
    of_text: &'a mut [T],
}

impl<T> Labels<T> {
    pub(super) fn of<'a>(
        &'a mut self,
        column: Option<&'a DictionaryArray<Int32Type>>,
        name: &'static str,
        mut judge: impl FnMut(&str) -> T,
    ) -> Result<Labelled<'a, T>, FileError> {
        let Some(column) = column else {
            if self.dictionary.take().is_some() || self.of_text.is_empty() {
                self.of_text = vec![judge("")];
            }
            return Ok(Labelled { numbers: None, of_text: &mut self.of_text });
        };
        // The rows of one row group share a dictionary.
        if !self.dictionary.as_ref().is_some_and(|known| Arc::ptr_eq(known, column.values())) {
            let texts = column.values().as_string_opt::<i32>().ok_or(FileError::Mistyped(name))?;
            self.of_text.clear();
            self.of_text.extend(texts.iter().map(|text| judge(text.unwrap_or_default())));
            self.dictionary = Some(column.values().clone());
        }
        Ok(Labelled { numbers: Some(column.keys().values()), of_text: &mut self.of_text })
    }
}

impl<T> Labelled<'_, T> {
    /// The derived value of a row. The row must hold a click, because other rows have no text.
    pub(super) fn at(&mut self, row: usize) -> &mut T {
        let number = self.numbers.map_or(0, |numbers| numbers[row]);
        &mut self.of_text[usize::try_from(number).unwrap_or(usize::MAX)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_the_column_has_no_text_whatever_the_one_before_it_had() {
        let column: DictionaryArray<Int32Type> = ["tv", "mobile", "tv"].into_iter().collect();
        let mut labels = Labels::default();
        let mut read = |column: Option<&DictionaryArray<Int32Type>>| {
            let mut labelled = labels.of(column, "device_type", str::len).unwrap();
            [0, 1, 2].map(|row| *labelled.at(row))
        };
        assert_eq!(read(None), [0; 3]);
        assert_eq!(read(Some(&column)), [2, 6, 2]);
        assert_eq!(read(None), [0; 3]);
        assert_eq!(read(Some(&column)), [2, 6, 2]);
    }
}
