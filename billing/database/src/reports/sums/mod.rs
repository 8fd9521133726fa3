//! Sums final minutes by quarter, hour and day, and over campaigns.

pub(crate) mod sum_rows;

pub mod cube;
pub mod quarters;
pub mod roll_up;

pub(crate) mod advertiser_sums;
pub mod top_ads;
