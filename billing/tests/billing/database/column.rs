//! How values cross between Rust and PostgreSQL, whose integers are all signed, and whose texts have no NUL.

use clicktally_database::column::{from_bigint, not_negative, to_bigint, to_shard, to_timestamp};

#[test]
fn a_number_that_does_not_fit_is_an_error_and_never_wraps() {
    assert_eq!(to_bigint(i64::MAX.unsigned_abs(), "clicks").unwrap(), i64::MAX);
    assert!(to_bigint(i64::MAX.unsigned_abs() + 1, "clicks").is_err());
    assert!(from_bigint(-1, "clicks").is_err());
    assert!(not_negative(-1, "price").is_err() && not_negative(0, "price").is_ok());
    assert!(to_timestamp(u64::MAX).is_err());
    assert!(to_shard(-1).is_err() && to_shard(65_536).is_err());
}
