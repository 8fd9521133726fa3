//! Rows that PostgreSQL may refuse: how the others are written all the same. Pure.
//!
//! All rows are offered at once. If PostgreSQL refuses a row, both halves are offered, and so on, until each refused
//! row is alone. One refused row among 50,000 costs 17 more offers.

use clicktally_proto::fault::is_broken;

use crate::error::DatabaseError;

/// The rows that are still to be offered, and those that were refused.
#[derive(Debug)]
pub struct Pieces<'r, R> {
    left: Vec<&'r [R]>,
    refused: Vec<(&'r R, DatabaseError)>,
}

impl<'r, R> Pieces<'r, R> {
    pub fn new(rows: &'r [R]) -> Pieces<'r, R> {
        Pieces { left: vec![rows], refused: Vec::new() }
    }

    /// The rows to offer next, never none.
    #[expect(clippy::should_implement_trait, reason = "a piece may be given back while there are more")]
    pub fn next(&mut self) -> Option<&'r [R]> {
        self.left.pop().filter(|piece| !piece.is_empty())
    }

    /// Takes back a piece of which nothing was written.
    ///
    /// # Errors
    /// The same error, unless it is about a row.
    pub fn refuse(&mut self, piece: &'r [R], error: DatabaseError) -> Result<(), DatabaseError> {
        if !error.refuses_a_row() || is_broken("refused-row-stops-all") {
            return Err(error);
        }
        if let [row] = piece {
            self.refused.push((row, error));
        } else {
            let (first, second) = piece.split_at(piece.len() / 2);
            self.left.extend([second, first]);
        }
        Ok(())
    }

    pub fn into_refused(self) -> Vec<(&'r R, DatabaseError)> {
        self.refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_written_but_the_refused_ones() {
        let rows: Vec<u32> = (0..1_000).collect();
        let is_refused = |row: &u32| [0, 511, 512, 999].contains(row);
        let (mut pieces, mut written, mut offers) = (Pieces::new(&rows), Vec::new(), 0);
        while let Some(piece) = pieces.next() {
            offers += 1;
            if piece.iter().any(is_refused) {
                pieces.refuse(piece, DatabaseError::OutOfRange("a test")).unwrap();
            } else {
                written.extend_from_slice(piece);
            }
        }
        assert_eq!(written, rows.iter().copied().filter(|row| !is_refused(row)).collect::<Vec<_>>());
        let refused: Vec<u32> = pieces.into_refused().into_iter().map(|(row, _)| *row).collect();
        assert_eq!(refused, [0, 511, 512, 999]);
        assert!(offers < 100, "{offers} offers");
        assert!(Pieces::<u32>::new(&[]).next().is_none());
    }

    #[test]
    fn an_error_about_something_else_ends_the_work() {
        let mut pieces = Pieces::new(&[1, 2]);
        let piece = pieces.next().unwrap();
        assert!(pieces.refuse(piece, DatabaseError::OwnerChanged).is_err());
    }
}
