//! By what the rows of a report differ: the parameter `dimensions`, and the fields of a row that follow from it. Pure.

use clicktally_database::reports::Breakdown;

/// In the order in which answers have them, which is also the order of rows.
pub const DIMENSIONS: [&str; 6] = ["campaign", "ad", "device_type", "country", "region", "ad_format"];

/// `text`: names, joined by commas. An empty one means no breakdown. Countries share the codes of their regions, so
/// `region` includes `country`.
///
/// # Errors
/// A name is not known.
pub fn breakdown_of(text: &str) -> Result<Breakdown, String> {
    let mut is_asked = [false; DIMENSIONS.len()];
    for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        // A filter may say it in this way, too.
        let name = if name == "device" { "device_type" } else { name };
        let Some(place) = DIMENSIONS.iter().position(|known| *known == name) else {
            let name: String = name.chars().take(64).collect();
            return Err(format!("there is no dimension '{name}'; known: {}", DIMENSIONS.join(", ")));
        };
        is_asked[place] = true;
    }
    let [by_campaign, by_ad, device_type, country, region, ad_format] = is_asked;
    Ok(Breakdown { by_campaign, by_ad, by_dimension: [device_type, country || region, region, ad_format] })
}

/// The names that were asked for.
pub fn names(breakdown: Breakdown) -> Vec<&'static str> {
    let [device_type, country, region, ad_format] = breakdown.by_dimension;
    let is_asked = [breakdown.by_campaign, breakdown.by_ad, device_type, country, region, ad_format];
    DIMENSIONS.into_iter().zip(is_asked).filter_map(|(name, is_asked)| is_asked.then_some(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dimensions_are_named_in_any_order_and_an_unknown_one_is_refused() {
        let names_of = |text: &str| breakdown_of(text).map(names);
        assert_eq!(names_of("country, ad,device"), Ok(vec!["ad", "device_type", "country"]));
        assert_eq!(names_of("region"), Ok(vec!["country", "region"]));
        assert_eq!(names_of(""), Ok(Vec::new()));
        assert!(names_of("colour").unwrap_err().contains("'colour'"));
        assert_eq!(names_of(&DIMENSIONS.join(",")), Ok(DIMENSIONS.to_vec()));
    }
}
