//! Money as requests and answers write it.

use clicktally_proto::money::{Currency, Money};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::exact_number::ExactNumber;

/// Millionths of a currency: `{"amount_micros": 1500000, "currency": "USD"}` is 1.50 USD.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MoneyBody {
    pub amount_micros: ExactNumber,
    /// ISO 4217.
    #[schema(value_type = String, pattern = "^[A-Z]{3}$")]
    pub currency: Currency,
}

/// Reads a field that was kept as JSON so that a refusal can name it. `None`: it is missing, or is not money.
pub fn read_money(field: Option<Value>) -> Option<Money> {
    let MoneyBody { amount_micros, currency } = serde_json::from_value(field?).ok()?;
    Some(Money { amount_micros: amount_micros.to_i64()?, currency })
}

impl From<Money> for MoneyBody {
    fn from(money: Money) -> MoneyBody {
        MoneyBody { amount_micros: money.amount_micros.into(), currency: money.currency }
    }
}
