//! One copy of a click, with what rulings, counting, proofs and attribution need of it.

use clicktally_fraud_marks::reason::Reason;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::SignedPrice;

use super::event_id::EventId;
use crate::records::{Put, Records, Take, click_id_of, click_key};
use crate::rows::Place;

#[derive(Debug, Clone, Copy, Default)]
pub struct PackedClick<'a> {
    pub click_id: u64,
    pub place: Place,
    pub campaign_id: CampaignId,
    pub ad_id: AdId,
    pub event_time_ms: UnixMillis,
    pub arrival_ms: UnixMillis,
    pub dimensions: Dimensions,
    pub signed_price: Option<SignedPrice>,
    pub evidence: u32,
    /// Whether the click's user agent declares a robot.
    pub is_robot: bool,
    /// What capture found while it only observed.
    pub suspected: Option<Reason>,
    /// Whether the click has neither a user id nor an address.
    pub is_anonymous: bool,
    pub is_address_erased: bool,
    /// Whether the click's user id was erased.
    pub is_erased: bool,
    pub cost_micros: Micros,
    /// A hash of a person: see [`crate::touches::user_key`].
    pub user_key: u64,
    /// The sketch of its user alone. Empty without a user id, or with a placeholder.
    pub user_sketch: &'a [u8],
    pub source: &'a [u8],
    pub event_id: EventId<'a>,
    pub publisher: &'a [u8],
    pub ad_text: &'a [u8],
}

impl Place {
    /// Encodes the place. The generation is usually 0, and then takes no space.
    #[inline]
    pub fn put(&self, fields: &mut Vec<u8>) {
        let partition = u64::from(self.generation) << u16::BITS | u64::from(self.partition.0);
        for number in [partition, self.offset, self.position.into()] {
            fields.number(number);
        }
    }

    #[inline]
    pub fn take(fields: &mut Take<'_>) -> Place {
        let both = fields.number();
        let (partition, generation) = (ShardId(both as u16), (both >> u16::BITS) as u32);
        Place { partition, generation, offset: fields.number(), position: fields.narrow() }
    }
}

impl<'a> PackedClick<'a> {
    /// Whether the click is valid by the rules at capture, ignoring verdicts.
    #[inline]
    pub fn is_valid_by_rules(&self) -> bool {
        self.evidence == 0 && !self.is_robot
    }

    /// Encodes the click as a record. An absent field takes only one flag bit.
    pub(super) fn put(&self, records: &mut Records) {
        let price = self.signed_price.map_or(0, SignedPrice::micros).cast_unsigned();
        let cost = self.cost_micros.cast_unsigned();
        let marks = u64::from(self.evidence) << u8::BITS | u64::from(Reason::number_of(self.suspected));
        // The first seven flags are the usual ones, and fit into one byte.
        let flags = [
            self.event_id.has_nibbles,
            price != 0,
            cost != 0,
            marks != 0,
            !self.ad_text.is_empty(),
            !self.publisher.is_empty(),
            self.is_anonymous,
            self.is_robot,
            self.is_erased,
            self.is_address_erased,
        ];
        records.push(click_key(self.click_id), |fields| {
            fields.number(flags.into_iter().rfold(0, |bits, flag| bits << 1 | u64::from(flag)));
            fields.number(self.event_time_ms);
            [marks, price, cost].into_iter().filter(|number| *number != 0).for_each(|number| fields.number(number));
            self.place.put(fields);
            fields.number(self.campaign_id);
            fields.number(self.ad_id);
            fields.number(self.arrival_ms ^ self.event_time_ms);
            fields.number(self.dimensions.number().into());
            fields.bytes(self.user_sketch);
            fields.bytes(self.source);
            [self.ad_text, self.publisher]
                .into_iter()
                .filter(|text| !text.is_empty())
                .for_each(|text| fields.bytes(text));
            fields.hash(self.user_key);
            fields.extend_from_slice(self.event_id.bytes);
        });
    }

    #[inline(always)]
    pub fn take(key: u64, mut fields: Take<'a>) -> PackedClick<'a> {
        let flags = fields.number();
        let [
            has_nibbles,
            has_price,
            has_cost,
            has_marks,
            has_ad_text,
            has_publisher,
            is_anonymous,
            is_robot,
            is_erased,
            is_address_erased,
        ] = std::array::from_fn(|bit| flags >> bit & 1 == 1);
        let event_time_ms = fields.number();
        let [marks, price, cost] = [has_marks, has_price, has_cost].map(|has| if has { fields.number() } else { 0 });
        PackedClick {
            click_id: click_id_of(key),
            event_time_ms,
            evidence: (marks >> u8::BITS) as u32,
            suspected: if has_marks { Reason::of_number(marks as u8) } else { None },
            signed_price: SignedPrice::of_micros(price.cast_signed()),
            cost_micros: cost.cast_signed(),
            is_anonymous,
            is_robot,
            is_erased,
            is_address_erased,
            place: Place::take(&mut fields),
            campaign_id: fields.number(),
            ad_id: fields.number(),
            arrival_ms: fields.number() ^ event_time_ms,
            dimensions: Dimensions::from_number(fields.narrow()).expect("the number was that of dimensions"),
            user_sketch: fields.bytes(),
            source: fields.bytes(),
            ad_text: if has_ad_text { fields.bytes() } else { &[] },
            publisher: if has_publisher { fields.bytes() } else { &[] },
            user_key: fields.hash(),
            event_id: EventId { bytes: fields.0, has_nibbles },
        }
    }
}
