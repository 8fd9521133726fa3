//! The arguments that give a file what its rows lack.

use chrono::NaiveDate;
use clap::Args;
use clicktally_proto::identity::id_text::TextId;

#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct Given {
    /// The ad of all rows, for a file that has no column of ads.
    #[arg(long, value_name = "ID", value_parser = |text: &str| TextId::of(text))]
    pub ad_id: Option<TextId>,
    /// The date of all rows, for a file that has no column of dates.
    #[arg(long, value_name = "YYYY-MM-DD")]
    pub date: Option<NaiveDate>,
}

impl Given {
    /// Empty if nothing is given. It is part of stored identities, so its form must not change.
    pub(super) fn text(&self) -> String {
        let ad = self.ad_id.as_ref().map(|ad| format!("\nad_id={}", ad.written()));
        let date = self.date.map(|date| format!("\ndate={date}"));
        ad.into_iter().chain(date).collect()
    }
}
