//! Shapes of the timeline, in whole units of a drawing that the browser stretches to the width of the page.

use std::fmt::Write;

/// Units from the start of the run to its end.
pub const WIDTH: u64 = 2_000;
/// Units from zero to the top of a scale.
pub const HEIGHT: u64 = 200;

/// Spans that people count in.
const ROUND_MS: [u64; 25] = [
    10,
    20,
    50,
    100,
    200,
    500,
    1_000,
    2_000,
    5_000,
    10_000,
    15_000,
    30_000,
    60_000,
    120_000,
    300_000,
    600_000,
    900_000,
    1_800_000,
    3_600_000,
    7_200_000,
    14_400_000,
    21_600_000,
    43_200_000,
    86_400_000,
    172_800_000,
];

/// `part` of `whole`, in units of `size`. More than the whole is the whole.
pub fn share(part: u64, whole: u64, size: u64) -> u64 {
    let units = u128::from(part.min(whole)) * u128::from(size) / u128::from(whole.max(1));
    u64::try_from(units).unwrap_or(size)
}

/// The smallest of 1, 2 and 5 times a power of ten that is not below `most`.
pub fn round_number(most: u64) -> u64 {
    let mut power: u64 = 1;
    loop {
        for digit in [1, 2, 5] {
            match power.checked_mul(digit) {
                Some(round) if round >= most => return round,
                Some(_) => {}
                None => return most,
            }
        }
        power = power.saturating_mul(10);
    }
}

/// The smallest span that people count in and that is not below `most_ms`.
pub fn round_span(most_ms: u64) -> u64 {
    let days = || most_ms.div_ceil(86_400_000).saturating_mul(86_400_000);
    ROUND_MS.into_iter().find(|&round_ms| round_ms >= most_ms).unwrap_or_else(days)
}

/// One step of a line: a value that holds from one place to another. `None` leaves a gap.
#[derive(Debug, Clone, Copy)]
pub struct Step {
    pub from: u64,
    pub to: u64,
    /// From zero to [`HEIGHT`], upwards.
    pub height: Option<u64>,
}

/// The data of a path that draws the steps as a line.
pub fn line(steps: &[Step]) -> String {
    let mut path = String::new();
    let mut at = None;
    for Step { from, to, height } in steps {
        // Writing to a string cannot fail.
        let _ = match (height, at) {
            (None, _) => Ok(()),
            (Some(height), Some(before)) if before == *height => write!(path, "H{to}"),
            (Some(height), Some(_)) => write!(path, "V{}H{to}", HEIGHT - height),
            (Some(height), None) => write!(path, "M{from} {}H{to}", HEIGHT - height),
        };
        at = *height;
    }
    path
}

/// The data of a path that fills what is below the steps. Gaps are empty.
pub fn area(steps: &[Step]) -> String {
    let (Some(first), Some(last)) = (steps.first(), steps.last()) else { return String::new() };
    let whole: Vec<Step> = steps.iter().map(|step| Step { height: Some(step.height.unwrap_or(0)), ..*step }).collect();
    let top = line(&whole).replacen('M', "L", 1);
    format!("M{} {HEIGHT}{top}L{} {HEIGHT}Z", first.from, last.to)
}

/// Spans that overlap or touch become one.
pub fn joined(mut spans: Vec<(u64, u64)>) -> Vec<(u64, u64)> {
    spans.sort_unstable();
    let mut apart: Vec<(u64, u64)> = Vec::new();
    for (from, to) in spans {
        match apart.last_mut() {
            Some((_, end)) if from <= *end => *end = to.max(*end),
            _ => apart.push((from, to)),
        }
    }
    apart
}
