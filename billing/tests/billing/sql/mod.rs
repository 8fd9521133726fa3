//! The limits of SQL that a person writes.

mod statement_size;
