//! Amounts in options, in units of their currency.

use clicktally_proto::money::Micros;
use clicktally_proto::text::cell::{self, CellFault};

pub(super) fn parse_amount(text: &str) -> Result<Micros, String> {
    cell::micros(text).map_err(|fault| match fault {
        CellFault::Ambiguous => {
            let whole = text.replace(['.', ','], "");
            format!("you gave {text}, which may have a thousands separator or three decimals: write {whole} or {text}0")
        }
        fault => format!("you gave {text}, which {fault}"),
    })
}
