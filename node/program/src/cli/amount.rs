//! Amounts in options, in units of their currency.

use clicktally_proto::money::Micros;
use clicktally_proto::text::cell;

pub(super) fn parse_amount(text: &str) -> Result<Micros, String> {
    cell::micros(text).map_err(|fault| format!("you gave {text}, which {fault}"))
}
