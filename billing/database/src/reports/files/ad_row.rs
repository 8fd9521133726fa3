//! The in-memory form of a report row, and its encoding as a tuple in each kind of file.

use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;

use super::kinds::Kind;
use crate::binary_copy::{BinaryCopy, Fields};
use crate::error::DatabaseError;

/// One combination of dimensions of an ad in a minute, or a sum of such rows. Numbers are as PostgreSQL stores them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdRow {
    pub campaign_id: CampaignId,
    pub ad_id: AdId,
    pub begins: Minute,
    pub dimensions: Dimensions,
    pub clicks: i64,
    pub invalid_clicks: i64,
    pub sophisticated_clicks: i64,
    pub spend_micros: Micros,
    pub cost_sum_micros: Micros,
    pub cost_count: i64,
    pub unbilled_micros: Micros,
    pub given_away_micros: Micros,
    pub revision: i64,
    /// The sketch of unique users. `None` if any part of the row was written before sketches were stored.
    pub users: Option<UserSketch>,
    /// The estimated number of unique users. Only minute rows have this field and `state`.
    pub unique_users: Option<i64>,
    pub state: WindowState,
    /// The row, or a part of it, differs from what reports show. No file stores this.
    pub is_changed: bool,
}

/// The strings of a row. The text of a numeric id is empty.
#[derive(Debug, Clone, Copy, Default)]
pub struct Labels<'a> {
    /// The row's dimension values, in the order of `Dimension::ALL`.
    pub dimensions: [&'a str; 4],
    pub campaign_text: &'a str,
    pub ad_text: &'a str,
}

impl AdRow {
    pub fn key(&self) -> (CampaignId, AdId, Minute, Dimensions) {
        (self.campaign_id, self.ad_id, self.begins, self.dimensions)
    }

    pub fn has_amounts(&self) -> bool {
        self.unbilled_micros != 0 || self.given_away_micros != 0
    }

    /// A row with the same key, and without clicks.
    #[must_use]
    pub fn emptied(&self) -> AdRow {
        let AdRow { campaign_id, ad_id, begins, dimensions, .. } = *self;
        AdRow { campaign_id, ad_id, begins, dimensions, users: Some(UserSketch::EMPTY), ..AdRow::default() }
    }

    pub fn lacks_users(&self) -> bool {
        self.clicks > 0 && self.users.is_none()
    }

    /// Sums as the roll-up does: numbers saturate, and a row without valid clicks has no users.
    pub fn add(&mut self, other: &AdRow) {
        self.clicks = self.clicks.saturating_add(other.clicks);
        self.invalid_clicks = self.invalid_clicks.saturating_add(other.invalid_clicks);
        self.sophisticated_clicks = self.sophisticated_clicks.saturating_add(other.sophisticated_clicks);
        self.spend_micros = self.spend_micros.saturating_add(other.spend_micros);
        self.cost_sum_micros = self.cost_sum_micros.saturating_add(other.cost_sum_micros);
        self.cost_count = self.cost_count.saturating_add(other.cost_count);
        self.unbilled_micros = self.unbilled_micros.saturating_add(other.unbilled_micros);
        self.given_away_micros = self.given_away_micros.saturating_add(other.given_away_micros);
        self.revision = self.revision.max(other.revision);
        self.is_changed |= other.is_changed;
        // A cube row sums many campaigns, and the lowest campaign id represents them.
        self.campaign_id = self.campaign_id.min(other.campaign_id);
        match (&mut self.users, &other.users) {
            _ if other.clicks == 0 => {}
            (Some(ours), Some(theirs)) => ours.merge(theirs),
            _ => self.users = None,
        }
    }

    /// Decodes rows of minutes, overruled minutes or sums, without their billed amounts. A damaged sketch makes the
    /// row's users unknown.
    pub fn all_in(tuples: &[u8], kind: Kind) -> impl Iterator<Item = (AdRow, Labels<'_>)> {
        Fields::of_tuples(tuples).map(move |mut fields| {
            let mut row = AdRow {
                campaign_id: fields.bigint().cast_unsigned(),
                ad_id: fields.bigint().cast_unsigned(),
                begins: fields.minute(),
                state: WindowState::Final,
                ..AdRow::default()
            };
            let mut labels = Labels { dimensions: std::array::from_fn(|_| fields.text()), ..Labels::default() };
            row.dimensions = Dimensions::of(labels.dimensions.map(str::as_bytes));
            if kind == Kind::Overruled {
                [row.clicks, row.invalid_clicks, row.spend_micros, row.revision] = [(); 4].map(|()| fields.bigint());
                return (row, labels);
            }
            [labels.campaign_text, labels.ad_text] = [fields.text(), fields.text()];
            [row.clicks, row.invalid_clicks, row.spend_micros, row.cost_sum_micros, row.cost_count, row.revision] =
                [(); 6].map(|()| fields.bigint());
            row.users = fields.nullable(Fields::bytes).and_then(|sketch| UserSketch::from_bytes(sketch).ok());
            row.sophisticated_clicks = fields.bigint();
            if kind == Kind::Minute {
                let state = fields.bytes();
                let mut states = [WindowState::Final, WindowState::Fired, WindowState::Corrected].into_iter();
                row.state = states.find(|known| known.as_str().as_bytes() == state).unwrap_or_default();
                row.unique_users = fields.nullable(Fields::bigint);
            }
            (row, labels)
        })
    }

    /// Writes the columns that files of this kind have. For a restatement it writes only the key columns.
    pub(crate) fn put(&self, kind: Kind, labels: Labels<'_>, fields: &mut BinaryCopy) -> Result<(), DatabaseError> {
        let ids =
            if kind == Kind::AdCampaign { [self.ad_id, self.campaign_id] } else { [self.campaign_id, self.ad_id] };
        fields.bigints(ids.map(u64::cast_signed));
        fields.timestamptz(self.begins.start_ms())?;
        if kind != Kind::AdCampaign {
            labels.dimensions.into_iter().for_each(|text| fields.text(text));
        }
        if kind == Kind::Overruled {
            fields.bigints([self.clicks, self.invalid_clicks, self.spend_micros, self.revision]);
        }
        if matches!(kind, Kind::AdCampaign | Kind::Overruled | Kind::Restatement) {
            return Ok(());
        }
        fields.text(labels.campaign_text);
        fields.text(labels.ad_text);
        if kind != Kind::Unbilled {
            fields.bigints([self.clicks, self.invalid_clicks, self.spend_micros]);
            fields.bigints([self.cost_sum_micros, self.cost_count, self.revision]);
            fields.nullable(self.users.as_ref(), |fields, users| fields.written(|bytes| users.write_to(bytes)));
            fields.int8(self.sophisticated_clicks);
        }
        match kind {
            Kind::Quarter => {}
            Kind::Minute => {
                fields.text(self.state.as_str());
                fields.nullable(self.unique_users, BinaryCopy::int8);
            }
            _ => fields.bigints([self.unbilled_micros, self.given_away_micros]),
        }
        Ok(())
    }
}
