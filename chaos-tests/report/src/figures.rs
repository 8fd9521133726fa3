//! Numbers, times and money, as people read them.

use chrono::DateTime;

/// 1234567 → 1,234,567
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `1 fault`, `2 faults`.
pub fn counted(number: u64, singular: &str) -> String {
    format!("{} {singular}{}", grouped(number), if number == 1 { "" } else { "s" })
}

/// As precise as a person needs: 850 ms, 4.2 s, 3 min 20 s, 2 h 5 min.
pub fn duration(ms: u64) -> String {
    let with_rest = |whole: u64, unit: &str, rest: u64, smaller: &str| match rest {
        0 => format!("{whole} {unit}"),
        rest => format!("{whole} {unit} {rest} {smaller}"),
    };
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..60_000 if ms % 1_000 < 100 => format!("{} s", ms / 1_000),
        1_000..60_000 => format!("{}.{} s", ms / 1_000, ms % 1_000 / 100),
        60_000..3_600_000 => with_rest(ms / 60_000, "min", ms % 60_000 / 1_000, "s"),
        _ => with_rest(ms / 3_600_000, "h", ms % 3_600_000 / 60_000, "min"),
    }
}

/// A place on the timeline: 2:05, or 1:02:05 after an hour.
pub fn since_start(ms: u64) -> String {
    let (hours, minutes, seconds) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1_000 % 60);
    if hours == 0 { format!("{minutes}:{seconds:02}") } else { format!("{hours}:{minutes:02}:{seconds:02}") }
}

/// 2026-03-01 09:30:05 UTC
pub fn utc(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis);
    time.map_or_else(|| format!("{unix_ms} ms"), |time| time.format("%Y-%m-%d %H:%M:%S UTC").to_string())
}

/// With two decimals, cut off: 1,234.50 USD
pub fn money(micros: i64, currency: &str) -> String {
    let sign = if micros < 0 { "-" } else { "" };
    let cents = micros.unsigned_abs() / 10_000;
    format!("{sign}{}.{:02} {currency}", grouped(cents / 100), cents % 100)
}
