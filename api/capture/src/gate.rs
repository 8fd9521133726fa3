//! The one function that admits clicks, whichever way they came.
//!
//! The order of its steps matters:
//!
//! 1. Fields, owner and price. A fault here refuses the click, and no other.
//! 2. Enrichment and marks, which need the whole click.
//! 3. Privacy, which drops the personal fields that must not be stored.

use std::borrow::Cow;

use clicktally_privacy::Hidden;
use clicktally_privacy::consent::Collection;
use clicktally_privacy::strip::strip;
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click::json_object::JsonError;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::unusable::Unusable;
use clicktally_proto::identity::ids::ClickId;
use smallvec::SmallVec;

use crate::arrival::Arrival;
use crate::batch::Batch;
use crate::click_fields::{ClickRefusal, IncomingClick, check_into};
use crate::enrichment::Enrichment;
use crate::inline_rules::InlineRules;
use crate::signatures::check_price;
use crate::source_name::ROBOT_ON_LINK;

/// One click as sent, or why the item is not a click.
pub type Item<'a> = Result<IncomingClick<'a>, JsonError>;

/// The installation's rules for all clicks.
#[derive(Default)]
pub struct Gate {
    pub enrichment: Enrichment,
    pub rules: InlineRules,
    /// The subjects that are erased or have opted out.
    pub hidden: Hidden,
    pub truncates_addresses: bool,
}

#[derive(Debug, Default)]
pub struct Admitted<'a> {
    pub clicks: Vec<Click>,
    /// One for each of the clicks.
    pub receipts: Vec<Receipt<'a>>,
    /// The other items, by their positions in the batch.
    pub refused: Vec<(usize, ClickRefusal)>,
}

/// What the sender of an admitted click is told.
#[derive(Debug)]
pub struct Receipt<'a> {
    /// The position in the batch.
    pub index: usize,
    /// The fields that this version does not know.
    pub ignored: SmallVec<[Cow<'a, str>; 2]>,
    pub dropped: Vec<(&'static str, Unusable)>,
}

impl<'a> Admitted<'a> {
    /// The outcome of a batch of one item.
    pub fn only(mut self) -> Result<(Click, Receipt<'a>), ClickRefusal> {
        self.clicks.pop().zip(self.receipts.pop()).ok_or_else(|| self.refused.swap_remove(0).1)
    }
}

impl Gate {
    /// `spares`: written clicks, whose buffers the new ones take over.
    pub fn admit<'a>(&self, items: Vec<Item<'a>>, batch: &Batch<'_>, mut spares: Vec<Click>) -> Admitted<'a> {
        let (clicks, receipts) = (Vec::with_capacity(items.len()), Vec::with_capacity(items.len()));
        let mut admitted = Admitted { clicks, receipts, refused: Vec::new() };
        for (index, item) in items.into_iter().enumerate() {
            let checked = item.map_err(ClickRefusal::from).and_then(|mut incoming| {
                admitted.clicks.push(check(spares.pop().unwrap_or_default(), &mut incoming, batch)?);
                Ok(Receipt { index, ignored: incoming.others.names, dropped: incoming.dropped })
            });
            match checked {
                Ok(receipt) => admitted.receipts.push(receipt),
                Err(refusal) => admitted.refused.push((index, refusal)),
            }
        }
        self.complete(&mut admitted.clicks, batch);
        admitted
    }

    /// The steps of [`Gate::admit`] that refuse no click. Clicks that were decoded from Kafka begin here.
    pub fn complete(&self, clicks: &mut [Click], batch: &Batch<'_>) {
        let origin = batch.origin.rules();
        if origin.is_examined {
            clicks.iter_mut().for_each(|click| self.enrichment.complete(click));
            self.rules.mark(clicks, batch);
        }
        let is_robot = |click: &&mut Click| is_invalid(click.evidence, click.user_agent.as_bytes());
        for click in clicks.iter_mut().filter(|click| origin.is_signed_visit && is_robot(click)) {
            ROBOT_ON_LINK.clone_into(&mut click.source);
            click.click_id = ClickId::foreign(ROBOT_ON_LINK, click.campaign_id, &click.event_id).0;
        }
        if batch.refuses_consent {
            return self.rules.minimise(clicks, strip);
        }
        let collection = Collection { refused: self.hidden.refused(), truncates_addresses: self.truncates_addresses };
        self.rules.minimise(clicks, |click| collection.apply(click));
    }
}

fn check(spare: Click, incoming: &mut IncomingClick<'_>, batch: &Batch<'_>) -> Result<Click, ClickRefusal> {
    let is_history = batch.origin.rules().is_history;
    let arrival = if is_history { Arrival { behind_max_ms: u64::MAX, ..batch.arrival } } else { batch.arrival };
    let mut click = check_into(spare, incoming, batch.source, batch.evidence, &arrival, batch.campaign_of)?;
    if !(batch.may_send)(click.campaign_id) {
        return Err(ClickRefusal::NotListed);
    }
    check_price(&click, batch.keys)?;
    if click.event_id.is_empty() {
        click.click_id = (batch.mint)().ok_or(ClickRefusal::Missing("event_id"))?.0;
    }
    if is_history {
        click.ingest_time_ms = click.event_time_ms;
    }
    Ok(click)
}
