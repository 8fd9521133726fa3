//! Counts the clicks that were decided to be new and on time. Most need nothing more of their records.

use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::record_texts::{ClickTexts, LazyTexts};
use clicktally_proto::click::view::{ClickView, decode_record_owned};
use clicktally_proto::counts::cell_counts::{CellId, CellKey};

use super::ShardState;
use crate::shard::aggregator::FreshClick;
use crate::shard::waiting_clicks::{Source, WaitingClicks, needs_its_record};

/// The offset and the clicks of the last record that had a click to set aside. It is decoded once for all of them.
type Decoded = Option<(u64, Vec<Click>)>;

impl ShardState {
    /// Counts all waiting clicks. `newest` is their last record, if it was not copied into `waiting`.
    #[inline(never)]
    pub(super) fn count(&mut self, waiting: &mut WaitingClicks, mut newest: Option<(&Source<'_>, &mut LazyTexts<'_>)>) {
        self.aggregators.count_known(&waiting.clicks, &mut waiting.fresh);
        let mut decoded: Decoded = None;
        for fresh in &waiting.fresh {
            let (index, click) = (fresh.index as usize, &waiting.clicks[fresh.index as usize]);
            if fresh.is_counted && !click.has_token {
                continue;
            }
            if !needs_its_record(click) {
                let is_counted = self.aggregators.count_named(fresh.minute, click, &ClickTexts::default());
                assert!(is_counted, "a number is the id of no text");
                continue;
            }
            match newest.as_mut().filter(|(source, _)| source.clicks.contains(&index)) {
                Some((source, texts)) => self.count_by_texts(*fresh, click, source, texts, &mut decoded),
                None => {
                    let source = waiting.source_of(index);
                    self.count_by_texts(*fresh, click, &source, &mut LazyTexts::of_record(source.value), &mut decoded);
                }
            }
        }
        waiting.clear();
    }

    /// Counts a click of a new ad, and notes the token of a click.
    fn count_by_texts(
        &mut self,
        fresh: FreshClick,
        click: &ClickView,
        source: &Source<'_>,
        texts: &mut LazyTexts<'_>,
        decoded: &mut Decoded,
    ) {
        let (index, minute) = (fresh.index as usize - source.clicks.start, fresh.minute);
        let named =
            texts.of(index).filter(|named| fresh.is_counted || self.aggregators.count_named(minute, click, named));
        match named {
            None if !fresh.is_counted => self.set_aside(click, source, index, decoded),
            Some(named) if click.has_token && !click.is_invalid => {
                let (campaign_id, dimensions) = (click.campaign.id_of(named.campaign), click.dimensions);
                let id = || CellId { campaign_id, ad_id: click.ad.id_of(named.ad), dimensions };
                self.tokens.note(campaign_id, named.token, || CellKey { minute, id: id() });
            }
            None | Some(_) => {}
        }
    }

    /// Quarantines a click whose ad or campaign has the id of another text.
    #[cold]
    fn set_aside(&mut self, click: &ClickView, source: &Source<'_>, index: usize, decoded: &mut Decoded) {
        *self.outcome_of(click) -= 1;
        self.outcomes.quarantined += 1;
        decoded.take_if(|(offset, _)| *offset != source.offset);
        let (_, clicks) =
            decoded.get_or_insert_with(|| (source.offset, decode_record_owned(source.value).unwrap_or_default()));
        let reason = "its ad_id or campaign_id has the 64-bit id of another string id: choose another id".to_owned();
        self.quarantine(source.offset, reason, &clicks.get(index..=index).map(encode_record).unwrap_or_default());
    }
}
