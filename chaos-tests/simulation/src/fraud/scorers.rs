//! Scorers that read the partitions at uneven speeds, and are killed.

use clicktally_fraud::judges::Judged;
use clicktally_fraud::scorer::{SLICE_CLICKS_MAX, Scorer, WARM_UP_MS};
use clicktally_fraud::sighting::SLICES;
use clicktally_proto::event_time::EventTimeRules;

use super::traffic::{BEGINS_MS, DELAY_MS_MAX, PARTITIONS, SPAN_MS, Traffic};
use crate::random::Stream;
use crate::report::SeedReport;
use crate::trace::Trace;

/// The last click is settled by then.
const ENDS_MS: u64 = BEGINS_MS + SPAN_MS + WARM_UP_MS;

/// All that `scorers` scorers hand out, repeats included. Each is killed `kills` times.
pub(super) fn run(
    traffic: &Traffic,
    scorers: u16,
    kills: u64,
    draws: &mut Stream,
    report: &mut SeedReport,
    trace: &mut Trace,
) -> Judged {
    let (mut all, rules) =
        (Judged::default(), EventTimeRules { out_of_orderness_ms: DELAY_MS_MAX, ..EventTimeRules::default() });
    for number in 0..scorers {
        let slices: Vec<u16> = (0..SLICES).filter(|slice| slice % scorers == number).collect();
        let mut from_ms = BEGINS_MS;
        for kills_left in (0..=kills).rev() {
            let until_ms = if kills_left == 0 { ENDS_MS } else { from_ms + draws.below(SPAN_MS / 3) };
            let mut scorer =
                Scorer::new(traffic.judges.clone(), &slices, from_ms, SLICE_CLICKS_MAX).with_event_time(rules);
            // Each partition is read up to this ingest time.
            let mut read_ms = [from_ms - WARM_UP_MS; PARTITIONS as usize];
            while let Some(least_ms) = read_ms.into_iter().min().filter(|&least_ms| least_ms < until_ms) {
                all.append(scorer.advance(least_ms - DELAY_MS_MAX));
                from_ms = scorer.settled_ms();
                let partition = draws.below(PARTITIONS.into()) as u32;
                let begin_ms = read_ms[partition as usize];
                let fetched = begin_ms..begin_ms + draws.below(30_000);
                let clicks = traffic.clicks.iter().filter(|click| click.partition == partition);
                clicks
                    .filter(|click| fetched.contains(&click.ingest_ms))
                    .for_each(|click| scorer.see(&click.sighting()));
                read_ms[partition as usize] = fetched.end;
            }
            if kills_left == 0 {
                all.append(scorer.advance(ENDS_MS));
            } else {
                report.fault("scorer killed");
            }
            let found = all.findings.len();
            trace.line(until_ms - BEGINS_MS, format_args!("scorer {number} of {scorers} ends after {found} findings"));
        }
    }
    all
}
