//! The stage that joins conversions with their touches.
//!
//! A conversion has up to three links, and follows one in each round. A task holds a bounded number of touches for each
//! link, and streams the conversions. So it has room for a user with any number of clicks or conversions.

use std::convert::identity;
use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Task, pieces_of};
use clicktally_archive_file::touches::Touch;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::conversions::DayConversions;
use super::paths::{LinkedTouches, Windows};
use super::records::{Channel, Converted, LINKED, PATHS, PENDING, SAMPLED, SUMS, VISITORS, put_path, take_linked};
use super::search::Search;
use super::shares::DayPaths;
use super::sums::{Item, Sums};

/// A task's memory as a multiple of its input size. It covers the table of touches and the outputs.
const MEMORY_FACTOR: u64 = 16;

const LINKED_INPUT: usize = 0;
const PENDING_INPUT: usize = 1;
const SAMPLED_INPUT: usize = 2;
const WINDOWS_INPUT: usize = 3;

/// Joins the day's conversions with their touches into paths. `windows` holds the advertisers' attribution windows, as
/// a shared input.
pub(super) async fn paths_of(
    search: &Search<'_>,
    conversions: DayConversions,
    windows: &Dataset,
) -> Result<DayPaths, ArchiveError> {
    let Search { work, day, .. } = *search;
    let DayConversions { naming, mut pending, mut visitors, mut paths, sums: mut outline_sums, .. } = conversions;
    let sample_weight = search.sample_weight();
    let named = search.named(naming, windows).await?;
    pending.extend(pieces_of(&named, PENDING));
    visitors.extend(pieces_of(&named, VISITORS));
    paths.extend(pieces_of(&named, PATHS));
    let found = search.visitors(visitors).await?;
    let mut inputs = vec![pieces_of(&found, LINKED), pending, pieces_of(&found, SAMPLED)];
    while !inputs[PENDING_INPUT].is_empty() {
        let mut parts = work.parts(day, inputs, MEMORY_FACTOR).await?;
        // Keep the touches in their current partitioning for the next round.
        let linked = parts.iter().flat_map(|part| part.inputs[LINKED_INPUT].clone()).collect();
        parts.retain(|part| !part.inputs[PENDING_INPUT].is_empty() || !part.inputs[SAMPLED_INPUT].is_empty());
        parts.iter_mut().for_each(|part| part.inputs.push(windows.clone()));
        let joined = work.run(parts.into_iter().map(|part| part.with(day, Join { sample_weight })).collect()).await?;
        paths.extend(pieces_of(&joined, PATHS));
        outline_sums.extend(pieces_of(&joined, SUMS));
        inputs = vec![linked, pieces_of(&joined, PENDING), Vec::new()];
    }
    Ok(DayPaths { paths, outline_sums, sample_weight })
}

#[derive(Serialize, Deserialize)]
pub(super) struct Join {
    sample_weight: u64,
}

/// Counts the visits of a finished path, which stands for `weight` paths.
fn add_popularity(path: &[Touch], weight: u64, sums: &mut Sums) {
    let channel = |touch: &Touch| Channel { campaign_id: touch.campaign_id, ad_id: touch.ad_id };
    for touch in path.iter().dedup_by(|one, next| channel(one) == channel(next)) {
        sums.add(touch.advertiser_id, Item::Popularity(channel(touch)), &[weight.into()]);
    }
}

fn touches_in(context: &mut Context<'_>, input: usize) -> Result<LinkedTouches, ArchiveError> {
    let mut touches = LinkedTouches::default();
    context.each_record(input, &mut |_, fields| {
        let (link, touch) = take_linked(fields);
        touches.add(link, touch);
    })?;
    touches.finish();
    Ok(touches)
}

impl Task for Join {
    const STAGE: &'static str = "paths";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let windows: Arc<Windows> = context.shared(WINDOWS_INPUT, identity)?;
        let mut sums = Sums::default();
        for path in touches_in(context, SAMPLED_INPUT)?.unconverted(&windows) {
            let last = path[path.len() - 1];
            put_path(&mut context.outputs, last.advertiser_id, &path, last.event_time_ms, None);
            add_popularity(&path, self.sample_weight, &mut sums);
            sums.write_if_full(context)?;
        }
        let touches = touches_in(context, LINKED_INPUT)?;
        context.try_each_record(PENDING_INPUT, &mut |context, _, fields| {
            let mut conversion = Converted::take(fields);
            touches.follow_link(&mut conversion, &windows);
            conversion.pass_on(&mut context.outputs);
            if conversion.links.is_empty() {
                add_popularity(&conversion.touches, 1, &mut sums);
            }
            sums.write_if_full(context)
        })?;
        sums.finish(&mut context.outputs);
        Ok(())
    }
}
