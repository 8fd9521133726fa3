//! A ruling that changes something, as a record between two stages.

use clicktally_archive_file::records::{Put, Records, Take, click_key};
use clicktally_archive_file::rows::Place;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};

use crate::ruling::Found;
use crate::sight::CaseFacts;

const TIME_BITS: u32 = DAY_MS.ilog2() + 1;

pub(crate) struct Ruled {
    pub(crate) click_id: u64,
    pub(crate) campaign_id: u64,
    pub(crate) place: Place,
    pub(crate) event_time_ms: UnixMillis,
    /// The finding against the click. `None` if the ruling makes the click valid again.
    pub(crate) found: Option<Found>,
    /// The earliest decision time at which the new verdict outranks the click's previous verdict.
    pub(crate) earliest_ms: UnixMillis,
}

impl Ruled {
    pub(crate) fn of(click_id: u64, facts: &CaseFacts<'_>, found: Option<Found>, earliest_ms: UnixMillis) -> Ruled {
        Ruled {
            click_id,
            campaign_id: facts.click.campaign_id,
            place: facts.place,
            event_time_ms: facts.click.event_time_ms,
            found,
            earliest_ms,
        }
    }

    /// The key begins with the time of day. So each file of verdicts covers a short span, and a list of a few minutes'
    /// invalid clicks opens few files.
    pub(crate) fn push(&self, records: &mut Records) {
        let key = (self.event_time_ms % DAY_MS) << (u64::BITS - TIME_BITS) | click_key(self.click_id) >> TIME_BITS;
        records.push(key, |fields| {
            fields.number(self.event_time_ms);
            fields.hash(self.click_id);
            fields.number(self.campaign_id);
            self.place.put(fields);
            fields.number(Found::number_of(self.found));
            fields.number(self.earliest_ms);
        });
    }

    pub(crate) fn take(mut fields: Take<'_>) -> Ruled {
        let event_time_ms = fields.number();
        Ruled {
            click_id: fields.hash(),
            campaign_id: fields.number(),
            place: Place::take(&mut fields),
            event_time_ms,
            found: Found::of_number(fields.narrow()),
            earliest_ms: fields.number(),
        }
    }
}
