//! How ids, numbers, money and query parameters look in requests and answers. Pure.

pub mod exact_number;
pub mod money_body;
pub mod query_parameters;
