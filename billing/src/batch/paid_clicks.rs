//! Applies the [`Cut`]s of a run to single clicks, for the tasks of proofs and publishers.
//!
//! A cut decides most clicks by their minute and ad. In its own minute and ad, the first to arrive are billed. Those
//! *tied* clicks go to the stage `ties`, which orders them and passes the billed ones on.

use std::cmp::Ordering;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Finished, Task, Work, pieces_of};
use clicktally_archive_file::records::{Label, Outputs, Put, Take};
use clicktally_archive_file::scan::PackedClick;
use clicktally_database::Day;
use clicktally_database::billing::Cut;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

const PAID: Label = (0, 0);
const TIED: Label = (0, 1);
/// The key of a tied click is the index of its cut, followed by its arrival in units of 1,024 ms.
const ARRIVAL_BITS: u32 = 32;
/// Peak memory of a task, as a multiple of its input: the records with their index, those of one key, and the output.
const MEMORY_FACTOR: u64 = 6;

/// The cuts of a run, as [`clicktally_database::billing::cuts_of_run`] orders them.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Cuts(pub(crate) Vec<Cut>);

impl Cuts {
    /// Writes a record for a valid click, unless it is given away. `line` is its [`Cut::line`].
    pub(crate) fn put_if_paid(
        &self,
        click: &PackedClick<'_>,
        line: (i64, i64, Micros),
        outputs: &mut Outputs,
        key: u64,
        put: impl FnOnce(&mut Vec<u8>),
    ) {
        let minute = Minute::of(click.event_time_ms);
        let index = self.0.partition_point(|cut| (cut.line(), cut.last_minute) < (line, minute));
        let Some(cut) = self.0.get(index).filter(|cut| cut.line() == line) else {
            return outputs.of(PAID).push(key, put);
        };
        match (minute, click.ad_id).cmp(&(cut.minute, cut.ad_id)) {
            Ordering::Less => outputs.of(PAID).push(key, put),
            Ordering::Equal if cut.billed_clicks > 0 => {
                let arrival = (click.arrival_ms >> 10).min((1 << ARRIVAL_BITS) - 1);
                outputs.of(TIED).push((index as u64) << ARRIVAL_BITS | arrival, |fields| {
                    let place = click.place;
                    for number in [click.arrival_ms, place.partition.0.into(), place.offset, place.position.into()] {
                        fields.number(number);
                    }
                    fields.number(cut.billed_clicks);
                    fields.hash(key);
                    put(fields);
                });
            }
            _ => {}
        }
    }
}

/// The records of the billed clicks, from tasks that have called [`Cuts::put_if_paid`].
///
/// # Errors
/// Those of the tasks.
pub(crate) async fn paid_records<T: Sync>(
    work: &Work,
    day: Day,
    finished: &[Finished<T>],
) -> Result<Dataset, ArchiveError> {
    // Key ranges come from repeated halving. So a part that has only some of a cut's keys has no other cut.
    let (mut tasks, mut open) = (Vec::new(), (0, 0));
    for part in work.parts(day, vec![pieces_of(finished, TIED)], MEMORY_FACTOR).await? {
        let first_cut = part.keys.start() >> ARRIVAL_BITS;
        let earlier_clicks = if open.0 == first_cut { open.1 } else { 0 };
        open = (first_cut, earlier_clicks + part.inputs[0].iter().map(|piece| piece.extent.records).sum::<u64>());
        tasks.push(part.with(day, Ties { first_cut, earlier_clicks }));
    }
    let of_ties = pieces_of(&work.run(tasks).await?, PAID);
    Ok([pieces_of(finished, PAID), of_ties].concat())
}

#[derive(Serialize, Deserialize)]
pub(super) struct Ties {
    first_cut: u64,
    /// Number of the first cut's clicks that are in earlier parts.
    earlier_clicks: u64,
}

impl Task for Ties {
    const STAGE: &'static str = "ties";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut records = context.load(&[0])?;
        let mut sorted = records.sorted();
        let (mut cut, mut seen) = (self.first_cut, self.earlier_clicks);
        while let Some(key) = sorted.key() {
            if key >> ARRIVAL_BITS != cut {
                (cut, seen) = (key >> ARRIVAL_BITS, 0);
            }
            let mut clicks: Vec<([u64; 4], Take<'_>)> =
                sorted.take_key(key).map(|mut fields| ([(); 4].map(|()| fields.number()), fields)).collect();
            clicks.sort_unstable_by_key(|(arrival, _)| *arrival);
            for (_, mut fields) in clicks {
                seen += 1;
                if seen <= fields.number() {
                    let own_key = fields.hash();
                    context.outputs.of(PAID).push(own_key, |own| own.extend_from_slice(fields.0));
                }
            }
        }
        Ok(())
    }
}
