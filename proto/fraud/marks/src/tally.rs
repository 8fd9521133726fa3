//! How many clicks of a minute were invalid, by source, campaign and publisher.

use clicktally_proto::event_time::UnixMillis;

use crate::reason::Reason;

/// Stands for the names beyond a limit.
pub const OTHER_NAME: &str = "(other)";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dimension {
    Source,
    Campaign,
    Publisher,
}

impl Dimension {
    pub const ALL: [Dimension; 3] = [Dimension::Source, Dimension::Campaign, Dimension::Publisher];

    pub fn as_str(self) -> &'static str {
        match self {
            Dimension::Source => "source",
            Dimension::Campaign => "campaign",
            Dimension::Publisher => "publisher",
        }
    }
}

/// Each click is in one row of each dimension, except that a click without a publisher has no row there. All rows of a
/// minute and slice come together, and replace earlier ones.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tally {
    /// The start of the minute, in event time.
    pub minute_ms: UnixMillis,
    pub slice: u16,
    pub dimension: Dimension,
    /// A campaign's name is its id in digits.
    pub name: String,
    /// `None`: nothing was found.
    pub reason: Option<Reason>,
    /// The clicks are off the bill.
    pub enforced: bool,
    pub clicks: u64,
}
