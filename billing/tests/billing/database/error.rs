//! What can go wrong between us and PostgreSQL, sorted by the caller's next move.

use std::borrow::Cow;

use clicktally_database::error::{DatabaseError, require_count};
use clicktally_proto::next_move::NextMove;
use sqlx::error::ErrorKind;

type Cause = dyn std::error::Error + Send + Sync;

/// An error of the server with this SQLSTATE.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refusal(&'static str);

impl sqlx::error::DatabaseError for Refusal {
    fn code(&self) -> Option<Cow<'_, str>> {
        Some(self.0.into())
    }

    fn message(&self) -> &str {
        self.0
    }

    fn kind(&self) -> ErrorKind {
        ErrorKind::Other
    }

    fn as_error(&self) -> &Cause {
        self
    }

    fn as_error_mut(&mut self) -> &mut Cause {
        self
    }

    fn into_error(self: Box<Self>) -> Box<Cause> {
        self
    }
}

#[test]
fn the_class_of_the_sqlstate_says_what_to_do() {
    for (code, next_move) in [
        ("08006", NextMove::Retry),  // The connection failed.
        ("40P01", NextMove::Retry),  // Deadlock.
        ("53300", NextMove::Retry),  // Too many connections.
        ("57P03", NextMove::Retry),  // The server is starting.
        ("25006", NextMove::Retry),  // A standby, which may be promoted.
        ("23505", NextMove::Halt),   // A unique key.
        ("23001", NextMove::Halt),   // An append-only table.
        ("22003", NextMove::Halt),   // A number is out of range.
        ("42P01", NextMove::Halt),   // No such table.
        ("28P01", NextMove::Reject), // A wrong password.
        ("3D000", NextMove::Reject), // No such database.
        ("", NextMove::Retry),
    ] {
        assert_eq!(DatabaseError::Sql(Refusal(code).into()).next_move(), next_move, "{code}");
    }
}

#[test]
fn a_lost_connection_is_retried_and_a_foreign_schema_is_not() {
    assert_eq!(DatabaseError::from(sqlx::Error::PoolTimedOut).next_move(), NextMove::Retry);
    assert_eq!(DatabaseError::from(sqlx::Error::RowNotFound).next_move(), NextMove::Halt);
    assert_eq!(DatabaseError::OutOfRange("clicks").next_move(), NextMove::Halt);
}

#[test]
fn a_count_that_differs_is_an_error_and_never_a_panic() {
    assert!(require_count("rows", 3, 3).is_ok());
    let error = require_count("rows", 3, 2).unwrap_err();
    assert_eq!(error.next_move(), NextMove::Halt);
    assert!(error.to_string().contains("2 rows instead of 3"), "{error}");
}
