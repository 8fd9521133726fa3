//! `clicktally config init`: the configuration for production, in one of the manual's sizes.

use anyhow::Context;
use clicktally_node::config::{LARGE_DAYS, PRODUCTION};
use toml_edit::{DocumentMut, Table, table, value};

use super::{Output, say};

/// A column of the sizing table in docs/operating/sizing.md. `deploy/terraform/sizes.tf` has the same ones.
#[derive(Debug, Clone, Copy)]
pub struct Size {
    clicks_per_s_max: u64,
    groups: i64,
    group_state_gib: i64,
    shards_at_once: i64,
    slice_clicks_max: i64,
    /// `None` keeps the default. A final window leaves only once it is in Kafka, so a shorter time only spares memory.
    retain_final_ms: Option<i64>,
    /// Whether the nightly run keeps rows by ad and verdicts out of PostgreSQL and Kafka, and defers late clicks.
    has_large_days: bool,
    /// Whether the rate that was asked for needs no cluster.
    fits_one_machine: bool,
}

const ONE_MACHINE_CLICKS_PER_S: u64 = 100;
const ONE_MACHINE: &str = "this rate needs neither a cluster nor this file: `clicktally up --production` sets up one \
                           machine (docs/operating/one-machine.md)";

const SMALL: Size = Size {
    clicks_per_s_max: 10_000,
    groups: 1,
    group_state_gib: 2,
    shards_at_once: 1,
    slice_clicks_max: 250_000,
    retain_final_ms: None,
    has_large_days: false,
    fits_one_machine: false,
};
const MEDIUM: Size = Size {
    clicks_per_s_max: 100_000,
    groups: 4,
    group_state_gib: 3,
    shards_at_once: 4,
    slice_clicks_max: 400_000,
    retain_final_ms: None,
    has_large_days: true,
    fits_one_machine: false,
};
const LARGE: Size = Size {
    clicks_per_s_max: 500_000,
    groups: 8,
    group_state_gib: 3,
    shards_at_once: 4,
    slice_clicks_max: 2_000_000,
    retain_final_ms: Some(120_000),
    has_large_days: true,
    fits_one_machine: false,
};

/// The smallest size that takes this many clicks a second.
pub(super) fn parse_size(text: &str) -> Result<Size, String> {
    let rate = text.parse::<u64>().ok().filter(|rate| *rate > 0);
    let rate = rate.ok_or("give a whole number above 0, in digits only, such as 100000")?;
    let size = [SMALL, MEDIUM, LARGE].into_iter().find(|size| rate <= size.clicks_per_s_max);
    size.map(|size| Size { fits_one_machine: rate <= ONE_MACHINE_CLICKS_PER_S, ..size }).ok_or_else(|| {
        let largest = LARGE.clicks_per_s_max;
        format!(
            "the largest size is {largest}: take it, and raise [cluster] groups before the first start \
             (docs/operating/sizing.md)"
        )
    })
}

pub(super) fn run(size: Option<Size>, output: Output) -> anyhow::Result<()> {
    if size.is_some_and(|size| size.fits_one_machine) {
        tracing::warn!("{ONE_MACHINE}");
    }
    let text = match size {
        Some(size) => sized(size)?,
        None => PRODUCTION.to_owned(),
    };
    match output {
        Output::Table => say(text.trim_end()),
        Output::Json => say(&serde_json::to_string(&text.parse::<toml::Table>()?)?),
    }
    Ok(())
}

/// Adds the keys of [`LARGE_DAYS`] with their comments.
fn set_for_large_days(file: &mut DocumentMut) -> anyhow::Result<()> {
    for (name, section) in LARGE_DAYS.parse::<DocumentMut>()?.iter() {
        let target = file[name].or_insert(table()).as_table_mut().context("a section is not a table")?;
        for (key, chosen) in section.as_table().into_iter().flat_map(Table::get_values) {
            target.insert_formatted(key[0], value(chosen.clone()));
        }
    }
    Ok(())
}

fn sized(size: Size) -> anyhow::Result<String> {
    let mut file: DocumentMut = PRODUCTION.parse()?;
    file["cluster"]["groups"] = value(size.groups);
    file["cluster"]["state_bytes_max"] = value(size.group_state_gib << 30);
    file["billing"].or_insert(table())["shards_at_once"] = value(size.shards_at_once);
    file["fraud"].or_insert(table())["slice_clicks_max"] = value(size.slice_clicks_max);
    if let Some(retain_final_ms) = size.retain_final_ms {
        file["event_time"].or_insert(table())["retain_final_ms"] = value(retain_final_ms);
    }
    if size.has_large_days {
        set_for_large_days(&mut file)?;
    }
    Ok(format!(
        "# Sized for up to {} clicks a second. docs/operating/sizing.md lists the machines for that.\n{file}",
        size.clicks_per_s_max
    ))
}
