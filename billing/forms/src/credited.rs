//! What credit notes have given back of one invoice. The next one is rounded together with them.

use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credited {
    /// Clicks times prices, before rounding.
    pub exact_micros: Micros,
    /// Both in the smallest unit of the currency.
    pub net: i64,
    pub tax: i64,
}
