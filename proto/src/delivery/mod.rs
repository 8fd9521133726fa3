//! When and how fast a campaign is shown, as agreed with its advertiser. Everything goes by the advertiser's clock.

pub mod local_time;
pub mod week_hours;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::local_time::{LocalDay, LocalTime};
pub use self::week_hours::WeekHours;
use crate::event_time::{Minute, UnixMillis};
use crate::money::Micros;

/// A part of a campaign's terms. A campaign without it is always shown, and has no budget for the day.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    pub local_time: LocalTime,
    /// The flight: the campaign is shown from here on.
    pub begins_ms: UnixMillis,
    /// Exclusive. [`UnixMillis::MAX`]: the flight has no end.
    pub ends_ms: UnixMillis,
    pub hours: WeekHours,
    /// The most that the clicks of one local day may cost. `None`: the whole budget may be spent in a day.
    pub daily_budget_micros: Option<Micros>,
    pub pacing: Pacing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pacing {
    /// Everything is served until the budget is spent.
    AsSoonAsPossible,
    Even,
    /// How much of a day's money each local hour gets, in any unit.
    Curve([u8; 24]),
}

/// Whether a campaign runs. It is no part of the terms, so no change of them undoes a pause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CampaignState {
    #[default]
    Active,
    Paused,
    /// Stopped for good.
    Archived,
}

impl CampaignState {
    pub const ALL: [CampaignState; 3] = [CampaignState::Active, CampaignState::Paused, CampaignState::Archived];

    pub fn as_str(self) -> &'static str {
        self.closed().map_or("active", Closed::as_str)
    }

    /// `None`: the delivery decides when the campaign is shown.
    pub fn closed(self) -> Option<Closed> {
        match self {
            CampaignState::Active => None,
            CampaignState::Paused => Some(Closed::Paused),
            CampaignState::Archived => Some(Closed::Archived),
        }
    }
}

/// Why a campaign is not shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Closed {
    FlightNotBegun,
    FlightOver,
    OutsideHours,
    Paused,
    Archived,
}

impl Closed {
    /// Stable text for logs and for callers.
    pub fn as_str(self) -> &'static str {
        match self {
            Closed::FlightNotBegun => "flight_not_begun",
            Closed::FlightOver => "flight_over",
            Closed::OutsideHours => "outside_hours",
            Closed::Paused => "paused",
            Closed::Archived => "archived",
        }
    }
}

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Delivery {
    /// Shown at all times, without a budget for the day.
    pub fn always(local_time: LocalTime) -> Delivery {
        Delivery {
            local_time,
            begins_ms: 0,
            ends_ms: UnixMillis::MAX,
            hours: WeekHours::ALL,
            daily_budget_micros: None,
            pacing: Pacing::AsSoonAsPossible,
        }
    }

    /// Whether the parts fit together. Decoded values are checked by their reader.
    pub fn is_sound(&self) -> bool {
        let is_curve_sound = match self.pacing {
            Pacing::Curve(weights) => weights.iter().any(|weight| *weight > 0),
            Pacing::AsSoonAsPossible | Pacing::Even => true,
        };
        self.local_time.is_sound()
            && self.begins_ms < self.ends_ms
            && self.hours.is_sound()
            && self.daily_budget_micros.is_none_or(|micros| micros >= 0)
            && is_curve_sound
    }

    /// Whether impressions are held back, so that the budget lasts. That needs an end or a budget for the day.
    pub fn is_paced(&self) -> bool {
        let is_bounded = self.ends_ms < UnixMillis::MAX || self.daily_budget_micros.is_some();
        self.pacing != Pacing::AsSoonAsPossible && is_bounded
    }

    /// `None`: the campaign is shown at this time.
    pub fn closed_at(&self, at_ms: UnixMillis) -> Option<Closed> {
        if at_ms < self.begins_ms {
            Some(Closed::FlightNotBegun)
        } else if at_ms >= self.ends_ms {
            Some(Closed::FlightOver)
        } else if !self.hours.contains(self.local_time.minute(Minute::of(at_ms))) {
            Some(Closed::OutsideHours)
        } else {
            None
        }
    }

    /// How much of the day's money the hour of this time gets, compared with other hours.
    pub fn weight_at(&self, at_ms: UnixMillis) -> u8 {
        let local = self.local_time.minute(Minute::of(at_ms));
        match self.pacing {
            _ if !self.hours.contains(local) => 0,
            Pacing::Curve(weights) => weights[local_time::hour_of_day(local)],
            Pacing::AsSoonAsPossible | Pacing::Even => 1,
        }
    }

    pub fn day_at(&self, at_ms: UnixMillis) -> LocalDay {
        self.local_time.day(Minute::of(at_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_campaign_is_shown_in_its_flight_and_its_hours() {
        // 09:00 to 17:00 on weekdays, an hour ahead of UTC. 1970-01-01 was a Thursday.
        let weekday = (9..17).map(|hour| 1 << hour).sum();
        let hours = WeekHours::of_days([weekday, weekday, weekday, weekday, weekday, 0, 0]);
        let local_time = LocalTime::new("Europe/Zurich".to_owned(), vec![(Minute(0), 60)]).unwrap();
        let hour_ms = 3_600_000;
        let delivery = Delivery {
            local_time,
            begins_ms: 9 * hour_ms,
            ends_ms: 100 * hour_ms,
            hours,
            daily_budget_micros: None,
            pacing: Pacing::Curve(std::array::from_fn(|hour| u8::try_from(hour).unwrap())),
        };
        assert!(delivery.is_sound());
        let closed = [8, 9, 15, 16, 24 + 7, 24 + 8, 48 + 10, 100].map(|hour| delivery.closed_at(hour * hour_ms));
        let (outside, open) = (Some(Closed::OutsideHours), None);
        let expected =
            [Some(Closed::FlightNotBegun), open, open, outside, outside, open, outside, Some(Closed::FlightOver)];
        assert_eq!(closed, expected);
        assert_eq!([9, 15, 16].map(|hour| delivery.weight_at(hour * hour_ms)), [10, 16, 0]);
        assert!(!Delivery { begins_ms: 5, ends_ms: 5, ..delivery.clone() }.is_sound());
        assert!(!Delivery { daily_budget_micros: Some(-1), ..delivery.clone() }.is_sound());
        assert!(!Delivery { pacing: Pacing::Curve([0; 24]), ..delivery.clone() }.is_sound());
        assert!(!Delivery { hours: WeekHours::of_days([0; 7]), ..delivery }.is_sound());
    }
}
