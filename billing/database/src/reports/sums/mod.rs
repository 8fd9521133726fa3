//! The tables of sums: by quarter, hour and day, and over campaigns. The roll-up fills them.

pub(crate) mod sum_rows;

pub mod cube;
pub mod quarters;

pub(crate) mod advertiser_sums;
pub mod top_ads;
