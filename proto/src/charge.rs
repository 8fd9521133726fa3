//! What the stream charges for a click. A scorer notes it in its verdict, so that a credit needs no read of the raw log.

use std::num::NonZeroU32;

use prost::Message;
use twox_hash::XxHash64;

use crate::counts::dimensions::Dimensions;
use crate::event_time::EventTimeRules;
use crate::identity::log_id::LogId;
use crate::money::Micros;
use crate::signed_price::SignedPrice;

/// A scorer holds one for each click. It identifies no person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Charge {
    ad_id: u64,
    dimensions: Dimensions,
    signed_price: Option<SignedPrice>,
    /// Never 0, so that an absent charge takes no more memory.
    texts_hash: NonZeroU32,
}

const _: () = assert!(size_of::<Option<Charge>>() == 24);

/// A charge in a verdict (`schema/verdict.proto`).
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ChargeNote {
    #[prost(uint64, tag = "1")]
    pub ad_id: u64,
    /// The signed price, or 0.
    #[prost(int64, tag = "2")]
    pub price_micros: Micros,
    /// A hash of what the scorer has assumed. A group that computes another one reads the click's record.
    #[prost(fixed64, tag = "3")]
    pub fingerprint: u64,
    /// The number of the click's [`Dimensions`]. The fingerprint covers it, so a note without it does not match.
    #[prost(uint32, tag = "4")]
    pub dimensions: u32,
}

impl Charge {
    /// `texts`: those of the ad and of the campaign. A number has the empty text.
    pub fn new(ad_id: u64, dimensions: Dimensions, signed_price: Option<SignedPrice>, texts: [&str; 2]) -> Charge {
        let hash = texts.into_iter().fold(0, |seed, text| XxHash64::oneshot(seed, text.as_bytes()));
        Charge { ad_id, dimensions, signed_price, texts_hash: NonZeroU32::MIN | hash as u32 }
    }

    /// `click`: the numbers by which a verdict names the click.
    pub(crate) fn note(self, click: [u64; 4], topic: Option<LogId>, rules: &EventTimeRules) -> ChargeNote {
        let (ad_id, price_micros) = (self.ad_id, self.signed_price.map_or(0, SignedPrice::micros));
        let dimensions = self.dimensions.number();
        let terms = [ad_id, price_micros.unsigned_abs(), rules.allowed_lateness_ms, rules.max_ahead_ms];
        let topic = topic.map_or([0; 16], |topic| topic.0);
        let mut fingerprint = XxHash64::oneshot(self.texts_hash.get().into(), &topic);
        for number in click.into_iter().chain(terms).chain([u64::from(dimensions)]) {
            fingerprint = XxHash64::oneshot(fingerprint, &number.to_le_bytes());
        }
        ChargeNote { ad_id, price_micros, fingerprint, dimensions }
    }
}
