//! The records between the stages of a day's attribution.

use clicktally_archive::work::Piece;
use clicktally_archive_file::records::{Label, Outputs, Put, Take, checksum, spread_key};
use clicktally_archive_file::touches::{Touch, UserCipher};
use clicktally_archive_file::{put_value, take_value};
use clicktally_proto::money::Money;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

/// Conversions that still have links, as [`Converted`], under the key of the next link.
pub(super) const PENDING: Label = (0, 0);
/// The users whose touches are needed, keyed by encrypted user. Each record has an advertiser, and whether a conversion
/// names a click of this user.
pub(super) const VISITORS: Label = (1, 0);
/// Each [`Path`] under an [`advertiser_key`].
pub(super) const PATHS: Label = (2, 0);
/// Conversions that name a click, as `LoggedConversion`, under the key of that click.
pub(super) const NAMING: Label = (3, 0);
/// The touches of users who converted, under the key of each link that may ask for them.
pub(super) const LINKED: Label = (4, 0);
/// The touches of the sample of users who did not convert, in the same form.
pub(super) const SAMPLED: Label = (5, 0);
/// Partial or complete sums, as `Sum`.
pub(super) const SUMS: Label = (6, 0);
/// Each [`Path`] whose value may overflow, under a key that sorts as the conversions do.
pub(super) const OVERFLOWING: Label = (7, 0);

/// The low key bits, which spread one advertiser's records over a range of keys.
const SALT_BITS: u64 = 0xffff;

/// An advertiser has a range of keys, so a small advertiser stays in one task, and a large one is divided. Two
/// advertisers may share a range, so a record names its advertiser too.
pub(super) fn advertiser_key(advertiser_id: u64, hash: u64) -> u64 {
    first_key_of_advertiser(spread_key(advertiser_id)) | hash & SALT_BITS
}

/// The first key of an advertiser's range, given any key in that range.
pub(super) fn first_key_of_advertiser(key: u64) -> u64 {
    key & !SALT_BITS
}

/// Returns the key if all these records have the same key and exceed `bytes_max`, so that they cannot be split by key.
pub(super) fn crowded_key(pieces: &[Piece], bytes_max: u64) -> Option<u64> {
    let bytes: u64 = pieces.iter().map(|piece| piece.extent.planned_bytes()).sum();
    let mut keys = pieces.iter().flat_map(|piece| [piece.extent.first_key, piece.extent.last_key]);
    keys.all_equal_value().ok().filter(|_| bytes > bytes_max)
}

/// What connects a conversion with touches: a user, or one named click of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    pub advertiser_id: u64,
    pub user_key: u64,
    pub click_id: Option<u64>,
}

impl Link {
    /// The link to the touch's user, or to this very click if a conversion names it.
    pub fn to(touch: &Touch, is_named: bool) -> Link {
        let Touch { advertiser_id, user_key, click_id, .. } = *touch;
        Link { advertiser_id, user_key, click_id: is_named.then_some(click_id) }
    }

    fn key(&self) -> u64 {
        checksum([self.advertiser_id, self.user_key, self.click_id.unwrap_or(0)].map(u64::to_le_bytes).as_flattened())
    }
}

fn put_touch(touch: &Touch, fields: &mut Vec<u8>) {
    fields.hash(touch.user_key);
    fields.hash(touch.click_id);
    for number in [touch.advertiser_id, touch.event_time_ms, touch.campaign_id, touch.ad_id] {
        fields.number(number);
    }
}

fn take_touch(fields: &mut Take<'_>) -> Touch {
    Touch {
        user_key: fields.hash(),
        click_id: fields.hash(),
        advertiser_id: fields.number(),
        event_time_ms: fields.number(),
        campaign_id: fields.number(),
        ad_id: fields.number(),
    }
}

pub(super) fn put_linked(outputs: &mut Outputs, label: Label, touch: &Touch, is_named: bool) {
    outputs.of(label).push(Link::to(touch, is_named).key(), |fields| {
        put_touch(touch, fields);
        fields.number(is_named.into());
    });
}

pub(super) fn take_linked(mut fields: Take<'_>) -> (Link, Touch) {
    let touch = take_touch(&mut fields);
    (Link::to(&touch, fields.number() == 1), touch)
}

/// What the credits need of a conversion.
#[derive(Debug, Clone, Copy, Default)]
pub struct Outcome<'a> {
    /// This time and the event id order the conversions whose values overflow.
    pub event_time_ms: u64,
    pub event_id: &'a str,
    pub value: Option<Money>,
    /// The conversion's goal; empty if it has none.
    pub goal: &'a str,
}

impl<'a> Outcome<'a> {
    fn put(&self, fields: &mut Vec<u8>) {
        fields.number(self.event_time_ms);
        fields.bytes(self.event_id.as_bytes());
        put_value(self.value, fields);
        fields.bytes(self.goal.as_bytes());
    }

    fn take(fields: &mut Take<'a>) -> Outcome<'a> {
        Outcome {
            event_time_ms: fields.number(),
            event_id: fields.text(),
            value: take_value(fields),
            goal: fields.text(),
        }
    }
}

/// A conversion that collects its touches, link by link.
#[derive(Debug, Default)]
pub struct Converted<'a> {
    pub advertiser_id: u64,
    /// The end of the conversion's attribution window.
    pub end_ms: u64,
    pub outcome: Outcome<'a>,
    /// The links still to follow: at most two users, sorted, and then the click that the conversion names.
    pub links: Vec<Link>,
    pub touches: Vec<Touch>,
}

impl<'a> Converted<'a> {
    /// Requests the touches of the conversion's links, and writes the conversion for the next stage.
    pub(super) fn start(mut self, cipher: UserCipher, outputs: &mut Outputs) {
        for link in &self.links {
            outputs.of(VISITORS).push(cipher.encrypt(link.user_key), |fields| {
                fields.number(link.advertiser_id);
                fields.number(link.click_id.is_some().into());
            });
        }
        self.pass_on(outputs);
    }

    /// Writes the conversion under its next link. If no link is left, it sorts the touches and writes them as a
    /// finished path.
    pub(super) fn pass_on(&mut self, outputs: &mut Outputs) {
        let Some(next) = self.links.first() else {
            self.touches.sort_by_key(|touch| (touch.event_time_ms, touch.click_id));
            return put_path(outputs, self.advertiser_id, &self.touches, self.end_ms, Some(self.outcome));
        };
        outputs.of(PENDING).push(next.key(), |fields| {
            fields.number(self.advertiser_id);
            fields.number(self.end_ms);
            self.outcome.put(fields);
            fields.number(self.links.len() as u64);
            for link in &self.links {
                fields.hash(link.user_key);
                fields.number(link.click_id.is_some().into());
                link.click_id.into_iter().for_each(|click_id| fields.hash(click_id));
            }
            self.touches.iter().for_each(|touch| put_touch(touch, fields));
        });
    }

    pub(super) fn take(mut fields: Take<'a>) -> Converted<'a> {
        let advertiser_id = fields.number();
        let link = |fields: &mut Take<'_>| Link {
            advertiser_id,
            user_key: fields.hash(),
            click_id: (fields.number() == 1).then(|| fields.hash()),
        };
        Converted {
            advertiser_id,
            end_ms: fields.number(),
            outcome: Outcome::take(&mut fields),
            links: (0..fields.number()).map(|_| link(&mut fields)).collect(),
            touches: std::iter::from_fn(|| (!fields.0.is_empty()).then(|| take_touch(&mut fields))).collect(),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Channel {
    pub(super) campaign_id: u64,
    pub(super) ad_id: u64,
}

/// The clicks of one user before a conversion, or without one. It names no person.
#[derive(Debug, Clone, Copy)]
pub(super) struct Path<'a> {
    pub(super) advertiser_id: u64,
    /// The path's conversion. `None` for a sampled user who did not convert.
    pub(super) outcome: Option<Outcome<'a>>,
    clicks: Take<'a>,
}

/// Writes a path. `touches` must be sorted, and none may be after `end_ms`.
pub(super) fn put_path(
    outputs: &mut Outputs,
    advertiser_id: u64,
    touches: &[Touch],
    end_ms: u64,
    outcome: Option<Outcome<'_>>,
) {
    let mut clicks = Vec::new();
    for touch in touches {
        clicks.number(touch.campaign_id);
        clicks.number(touch.ad_id);
        clicks.number(end_ms - touch.event_time_ms);
    }
    Path { advertiser_id, outcome, clicks: Take(&clicks) }.write(outputs);
}

impl<'a> Path<'a> {
    /// Adds it to [`PATHS`].
    pub(super) fn write(&self, outputs: &mut Outputs) {
        let hash = checksum(self.outcome.map_or(self.clicks.0, |outcome| outcome.event_id.as_bytes()));
        outputs.of(PATHS).push(advertiser_key(self.advertiser_id, hash), |fields| self.put(fields));
    }

    pub(super) fn put(&self, fields: &mut Vec<u8>) {
        fields.number(self.advertiser_id);
        fields.number(self.outcome.is_some().into());
        self.outcome.into_iter().for_each(|outcome| outcome.put(fields));
        fields.extend_from_slice(self.clicks.0);
    }

    pub(super) fn take(mut fields: Take<'a>) -> Path<'a> {
        let advertiser_id = fields.number();
        Path { advertiser_id, outcome: (fields.number() == 1).then(|| Outcome::take(&mut fields)), clicks: fields }
    }

    /// The path's clicks, oldest first.
    pub(super) fn clicks(self) -> impl Iterator<Item = clicktally_attribution::Touch<Channel>> + Clone {
        let mut fields = self.clicks;
        std::iter::from_fn(move || {
            (!fields.0.is_empty()).then(|| clicktally_attribution::Touch {
                channel: Channel { campaign_id: fields.number(), ad_id: fields.number() },
                age_ms: fields.number(),
            })
        })
    }
}
