//! Why a click is invalid. The names are archived with verdicts, so they never change.

use clicktally_proto::verdict::TrafficClass;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// The user agent or the request declares a program.
    Robot,
    /// The source requires an impression token, and the click has none.
    MissingToken,
    /// The impression token is not one of ours.
    ForgedToken,
    /// The address is on the operator's list.
    DeniedAddress,
    /// The user is on the operator's list.
    DeniedUser,
    /// Too many clicks of one subject in a minute.
    Velocity,
    /// Too many clicks of one subject in a second.
    Burst,
    /// Too many countries too soon, with a second sign.
    Geography,
    /// One subject clicks repeatedly from a data centre.
    DataCentre,
    /// The address has a bad reputation.
    Reputation,
    /// One subject clicks one campaign again and again.
    Drain,
    /// A model gives the subject's minute a high risk.
    Model,
    /// One subject returns to one campaign all day.
    SlowDrip,
    /// One user comes from ever new networks.
    Rotation,
    /// One network sends ever new users to one campaign or publisher.
    FreshUsers,
    /// Too many clicks of one address in a minute, whatever their subjects.
    AddressVelocity,
    /// An address or a network keeps sending clicks that are all alike.
    UniformTraffic,
}

impl Reason {
    pub const ALL: [Reason; 17] = [
        Reason::Robot,
        Reason::MissingToken,
        Reason::ForgedToken,
        Reason::DeniedAddress,
        Reason::DeniedUser,
        Reason::Velocity,
        Reason::Burst,
        Reason::Geography,
        Reason::DataCentre,
        Reason::Reputation,
        Reason::Drain,
        Reason::Model,
        Reason::SlowDrip,
        Reason::Rotation,
        Reason::FreshUsers,
        Reason::AddressVelocity,
        Reason::UniformTraffic,
    ];

    /// A small number for records of the nightly run, which may change with every build. 0 is no reason.
    pub fn number_of(reason: Option<Reason>) -> u8 {
        Reason::ALL.into_iter().position(|known| Some(known) == reason).map_or(0, |index| index as u8 + 1)
    }

    pub fn of_number(number: u8) -> Option<Reason> {
        Reason::ALL.get(usize::from(number).checked_sub(1)?).copied()
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Reason::Robot => "robot",
            Reason::MissingToken => "missing_token",
            Reason::ForgedToken => "forged_token",
            Reason::DeniedAddress => "denied_address",
            Reason::DeniedUser => "denied_user",
            Reason::Velocity => "velocity",
            Reason::Burst => "burst",
            Reason::Geography => "geography",
            Reason::DataCentre => "data_centre",
            Reason::Reputation => "reputation",
            Reason::Drain => "drain",
            Reason::Model => "model",
            Reason::SlowDrip => "slow_drip",
            Reason::Rotation => "rotation",
            Reason::FreshUsers => "fresh_users",
            Reason::AddressVelocity => "address_velocity",
            Reason::UniformTraffic => "uniform_traffic",
        }
    }

    pub fn parse(name: &str) -> Option<Reason> {
        Reason::ALL.into_iter().find(|reason| reason.as_str() == name)
    }

    /// General if a list or a plain count finds it, else sophisticated.
    pub fn class(self) -> TrafficClass {
        match self {
            Reason::Robot
            | Reason::MissingToken
            | Reason::ForgedToken
            | Reason::DeniedAddress
            | Reason::DeniedUser
            | Reason::Velocity
            | Reason::Burst
            | Reason::AddressVelocity
            | Reason::DataCentre => TrafficClass::GeneralInvalid,
            Reason::Geography
            | Reason::Reputation
            | Reason::Drain
            | Reason::Model
            | Reason::SlowDrip
            | Reason::Rotation
            | Reason::FreshUsers
            | Reason::UniformTraffic => TrafficClass::SophisticatedInvalid,
        }
    }

    /// The coarse word that an advertiser may see. It does not tell how to evade the rule.
    pub fn group(self) -> &'static str {
        match self {
            Reason::Robot => "automated",
            Reason::MissingToken | Reason::ForgedToken => "unverified",
            Reason::DeniedAddress | Reason::DeniedUser => "listed",
            Reason::Velocity | Reason::Burst | Reason::Drain | Reason::AddressVelocity => "activity",
            Reason::Geography | Reason::DataCentre | Reason::Reputation => "origin",
            Reason::Model | Reason::SlowDrip | Reason::Rotation | Reason::FreshUsers | Reason::UniformTraffic => {
                "pattern"
            }
        }
    }
}
