//! Figures by campaign and publisher, in memory and as records of tasks. The batch writes them, and `publishers` reads them.

use std::collections::BTreeMap;

use clicktally_archive_file::records::{Put, Records, Take, campaign_keys};
use clicktally_database::reports::publishers::{Figures, Ranking};
use clicktally_proto::identity::ids::CampaignId;

/// Number of publishers on a day up to which every publisher's figures are exact.
pub(crate) const DAY_NAMES_MAX: usize = 100_000;

/// A campaign, and the revision of its terms. Impressions have the revision 0.
pub(crate) type Line = (CampaignId, i64);

/// Until a bill is allocated, each amount is the price of the publisher's valid clicks.
#[derive(Debug, Default)]
pub(crate) struct CampaignSums(pub(crate) BTreeMap<Line, Ranking>);

impl CampaignSums {
    pub(crate) fn add(&mut self, line: Line, publisher: &str, figures: Figures) {
        self.0.entry(line).or_default().add(publisher, figures, DAY_NAMES_MAX);
    }

    /// All records of a campaign have one key.
    pub(crate) fn put(self, records: &mut Records) {
        for (line, ranking) in self.0 {
            for (publisher, figures) in ranking.rows() {
                records.push(*campaign_keys(line.0).start(), |fields| put_sum(line, publisher, figures, fields));
            }
        }
    }

    /// Adds a record of [`put_sum`]. Its amount counts only if `has_amount` is true for its line.
    pub(crate) fn take(&mut self, mut fields: Take<'_>, has_amount: &dyn Fn(&Line) -> bool) {
        let line = (fields.number(), fields.number().cast_signed());
        let (publisher, figures) = take_publisher(fields);
        self.add(line, publisher, if has_amount(&line) { figures } else { Figures { billed_micros: 0, ..figures } });
    }
}

pub(crate) fn put_sum((campaign_id, terms_revision): Line, publisher: &str, figures: Figures, fields: &mut Vec<u8>) {
    fields.number(campaign_id);
    fields.number(terms_revision.cast_unsigned());
    put_publisher(publisher, figures, fields);
}

pub(crate) fn put_publisher(publisher: &str, figures: Figures, fields: &mut Vec<u8>) {
    let Figures { billed_micros, clicks, impressions, invalid_clicks } = figures;
    fields.bytes(publisher.as_bytes());
    for number in [billed_micros, clicks, impressions, invalid_clicks] {
        fields.number(number.cast_unsigned());
    }
}

pub(crate) fn take_publisher(mut fields: Take<'_>) -> (&str, Figures) {
    let publisher = fields.text();
    let [billed_micros, clicks, impressions, invalid_clicks] = [(); 4].map(|()| fields.number().cast_signed());
    (publisher, Figures { billed_micros, clicks, impressions, invalid_clicks })
}
