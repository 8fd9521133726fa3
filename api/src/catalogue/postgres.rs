//! The connection to PostgreSQL, which holds advertisers, orders and the history of terms.

use clicktally_database::Database;

use crate::problem::Problem;
use crate::queries::history_error::{configured, unavailable};
use crate::state::ApiState;

pub(super) fn database(state: &ApiState) -> Result<&Database, Problem> {
    Ok(configured(state.postgres.as_ref()).map_err(unavailable)?)
}
