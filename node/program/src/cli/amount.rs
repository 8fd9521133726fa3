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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ambiguous_amount_is_refused_with_both_of_its_readings() {
        assert!(parse_amount("1.125").unwrap_err().ends_with("write 1125 or 1.1250"));
        assert_eq!(["1125", "1.1250"].map(parse_amount), [Ok(1_125_000_000), Ok(1_125_000)]);
    }
}
