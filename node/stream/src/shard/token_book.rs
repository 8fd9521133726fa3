//! Collects the signed prices and the lease charges from the impression tokens of counted clicks, from one cut to the
//! next.

use std::collections::BTreeMap;

use clicktally_proto::counts::cell_counts::CellKey;
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::impression_token::ImpressionToken;
use clicktally_proto::lease::{CHARGES_MAX, LeaseCharge, LeaseToken};
use clicktally_proto::signed_price::{PriceToken, SignedCell, SignedClicks, SignedPrice};

#[derive(Debug, Default)]
pub(super) struct TokenBook {
    /// The cell and price of each click that has a signed price. The entries are sorted once, at the cut.
    prices: Vec<(CellKey, SignedPrice)>,
    /// The number of clicks that each lease pays for at each price.
    charges: BTreeMap<(LeaseToken, Option<SignedPrice>), u64>,
}

impl TokenBook {
    /// Records the token of a valid click. `cell` is called only if the token has a signed price.
    pub(super) fn note(&mut self, campaign_id: CampaignId, token: &[u8], cell: impl FnOnce() -> CellKey) {
        let Some(token) = PriceToken::read(token).filter(|_| !is_broken("signed-price-ignored")) else {
            let lease = ImpressionToken::read(token).map_or(token, |token| token.lease.as_bytes());
            return self.charge(campaign_id, lease, None);
        };
        self.prices.push((cell(), token.price));
        self.charge(campaign_id, token.lease.as_bytes(), Some(token.price));
    }

    /// Counts a click against its lease. Whether the lease exists is checked only when the checkpoint is applied.
    fn charge(&mut self, campaign_id: CampaignId, lease: &[u8], price: Option<SignedPrice>) {
        let Some(lease) = LeaseToken::read(lease).filter(|lease| lease.campaign_id == campaign_id) else { return };
        if self.charges.len() < CHARGES_MAX || self.charges.contains_key(&(lease, price)) {
            *self.charges.entry((lease, price)).or_default() += 1;
        }
    }

    /// Returns the lease charges at the campaigns' own prices, and the cells and charges with signed prices. `windows`
    /// holds the cells of the cut.
    pub(super) fn cut(&mut self, windows: &[WindowCells]) -> (Vec<LeaseCharge>, SignedClicks) {
        let TokenBook { mut prices, charges: noted } = std::mem::take(self);
        let (mut charges, mut signed) = (Vec::new(), SignedClicks::default());
        for ((lease, price), clicks) in noted {
            match price {
                None => charges.push(LeaseCharge { lease, clicks }),
                Some(price) => signed.charges.push((LeaseCharge { lease, clicks }, price)),
            }
        }
        prices.sort_unstable_by_key(|(key, price)| (key.minute, key.id, *price));
        for of_minute in prices.chunk_by(|a, b| a.0.minute == b.0.minute) {
            let minute = of_minute[0].0.minute;
            let window = windows.iter().find(|window| window.minute == minute).expect("a counted click has a window");
            let mut cell = 0;
            for alike in of_minute.chunk_by(|a, b| a == b) {
                let (key, price) = alike[0];
                cell =
                    (cell..window.len()).find(|cell| window.id(*cell) == key.id).expect("a counted click has a cell");
                signed.cells.push(SignedCell { minute, cell, price, clicks: alike.len() as u64 });
            }
        }
        (charges, signed)
    }
}
