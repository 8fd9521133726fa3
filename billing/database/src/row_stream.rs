//! Lets other tasks run while one reads many rows.
//!
//! The driver yields only when its socket is empty. PostgreSQL sends sorted rows faster than we sum them up, so one
//! query would occupy a thread of the runtime until its last row. Budget checks and the pool itself need those threads.

use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::task::coop::consume_budget;

/// Makes a stream of rows yield to other tasks regularly. Wrap every `fetch` in it.
pub fn yielding<'a, T: Send + 'a>(rows: BoxStream<'a, T>) -> BoxStream<'a, T> {
    let in_turn = |row| async {
        consume_budget().await;
        row
    };
    rows.then(in_turn).boxed()
}
