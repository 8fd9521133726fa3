//! How the URL of PostgreSQL is read.

use std::time::Duration;

use clicktally_database::connection::{Database, PoolLimits};
use clicktally_database::error::DatabaseError;

/// Nothing connects, because no query is sent.
fn address_of(url: &str) -> Result<String, DatabaseError> {
    Ok(Database::connect_lazy(url, PoolLimits { connections_max: 1, acquire_timeout: Duration::ZERO })?.address())
}

#[tokio::test]
async fn a_url_of_another_database_is_refused_before_anything_connects() {
    assert!(matches!(address_of("mysql://x"), Err(DatabaseError::Url(_))));
    assert!(address_of("postgresql://clicktally@localhost/clicktally").is_ok());
}

/// A message adds brackets to the driver's host, so it would show two pairs if the host had kept its own.
#[tokio::test]
async fn an_ipv6_address_has_brackets_only_in_messages() {
    for (url, shown) in [
        ("postgres://me@[::1]:6432/d?sslmode=require", "[::1]:6432"),
        ("postgres://me@[::1]:6432/d?host=db", "db:6432"),
        ("postgres:///d?host=2001:db8::1&port=6432", "[2001:db8::1]:6432"),
    ] {
        assert_eq!(address_of(url).unwrap(), shown);
    }
}
