//! Which rows a question is about, as conditions in SQL, for the tables whose rows have campaigns and dimensions.

use clicktally_proto::counts::dimensions::DimensionFilter;
use clicktally_proto::identity::ids::AdvertiserId;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowFilter {
    pub dimensions: DimensionFilter,
    /// Selects only the campaigns that this advertiser owns now. `None` selects all campaigns.
    pub advertiser: Option<AdvertiserId>,
}

/// The condition. The filter is the first parameter of the query.
macro_rules! has_wanted_dimensions {
    () => {
        "(($1::text[])[1] IS NULL OR device_type = ($1::text[])[1]) \
         AND (($1::text[])[2] IS NULL OR country = ($1::text[])[2]) \
         AND (($1::text[])[3] IS NULL OR region = ($1::text[])[3]) \
         AND (($1::text[])[4] IS NULL OR ad_format = ($1::text[])[4])"
    };
}
pub(crate) use has_wanted_dimensions;

/// The condition for the advertiser, for a table with this name. It reads the same parameter.
macro_rules! is_of_wanted_advertiser {
    ($table:literal) => {
        concat!(
            " AND (($1::text[])[5] IS NULL OR ($1::text[])[5]::bigint = (\
                SELECT terms.advertiser_id FROM catalog.campaign_terms terms WHERE terms.campaign_id = ",
            $table,
            ".campaign_id ORDER BY terms.revision DESC LIMIT 1))"
        )
    };
}
pub(crate) use is_of_wanted_advertiser;

/// The parameter.
pub(crate) fn wanted_rows(filter: RowFilter) -> Vec<Option<String>> {
    let dimensions = filter.dimensions.texts().into_iter().map(|text| text.map(|text| text.into_owned()));
    dimensions.chain([filter.advertiser.map(|id| id.to_string())]).collect()
}

/// [`has_wanted_dimensions`] for a row that is not in PostgreSQL.
pub(crate) fn has_dimensions(filter: DimensionFilter, dimensions: [&str; 4]) -> bool {
    if filter.is_empty() {
        return true;
    }
    filter.texts().into_iter().zip(dimensions).all(|(wanted, text)| wanted.is_none_or(|wanted| wanted == text))
}
