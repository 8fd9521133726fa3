//! The attribution window: how long before a conversion a click can earn it.

use thiserror::Error;

pub const WINDOW_DAYS_MAX: u32 = 30;
const DAY_MS: i64 = 86_400_000;

/// A number of 24-hour days. Both of its edges belong to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    days: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("an attribution window cannot have {0} days: choose from 1 to {WINDOW_DAYS_MAX}")]
pub struct BadWindow(pub u32);

impl Default for Window {
    fn default() -> Window {
        Window { days: WINDOW_DAYS_MAX }
    }
}

impl Window {
    /// # Errors
    /// `days` is 0 or above [`WINDOW_DAYS_MAX`].
    pub fn of_days(days: u32) -> Result<Window, BadWindow> {
        if (1..=WINDOW_DAYS_MAX).contains(&days) { Ok(Window { days }) } else { Err(BadWindow(days)) }
    }

    pub fn days(self) -> u32 {
        self.days
    }

    /// The earliest event time of a click that can earn the conversion.
    pub fn start_ms(self, conversion_ms: i64) -> i64 {
        conversion_ms.saturating_sub(i64::from(self.days) * DAY_MS)
    }

    /// How long before the conversion the click was. `None` if it is outside the window.
    pub fn age_ms(self, click_ms: i64, conversion_ms: i64) -> Option<u64> {
        (self.start_ms(conversion_ms)..=conversion_ms).contains(&click_ms).then(|| conversion_ms.abs_diff(click_ms))
    }
}
