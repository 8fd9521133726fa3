//! Rows that PostgreSQL may refuse.

use clicktally_database::error::DatabaseError;
use clicktally_database::pieces::Pieces;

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
