//! The contract of the Sink seam, tested on the simulated tables. The adapter to real PostgreSQL has to meet the same
//! claims (`node/stream/src/tests/services`): the simulation is worth only as much as the two agree.

#[path = "../../../../node/stream/tests/contract/table_claims.rs"]
mod table_claims;

use clicktally_simulation::nodes::LoneTables;
use clicktally_simulation::random::Seed;
use clicktally_stream::sink::window_rows::WindowRows;
use clicktally_stream::sink::window_writer::{WindowTables, WriterSession};

use table_claims::{
    Rows, one_writes_as_long_as_its_session_lasts, rows_and_offsets_come_together_once_and_never_go_back,
};

#[tokio::test(start_paused = true)]
async fn the_simulated_tables_keep_the_promises_of_the_real_ones() {
    let lone = LoneTables::new(Seed(1));
    let tables = lone.as_node();
    let rows = async || lone.rows().map(|row| (row.ad_id, (row.revision, row.clicks))).collect::<Rows>();
    rows_and_offsets_come_together_once_and_never_go_back(&*tables, rows).await;
    one_writes_as_long_as_its_session_lasts(&*tables).await;
}
