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
    /// Returns `error` unless it is caused by a single row.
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
