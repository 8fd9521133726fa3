//! The check of `--url`, for every subcommand that has that option.
//!
//! It runs after clap. A `value_parser` would also refuse a `CLICKTALLY_URL` that a subcommand's `--url` overrides.

use clap::ArgMatches;
use clicktally_agent::terminal::printable;
use reqwest::Url;

use crate::cli::Verb;

/// What the program prints, and how it exits.
pub struct Refusal {
    pub fault: String,
    pub exit_code: u8,
}

/// # Errors
/// The subcommand needs a node, and none of its URLs can name one.
pub fn check(verb: &Verb, program: &ArgMatches) -> Result<(), Refusal> {
    let mut options = program;
    while let Some((_, inner)) = options.subcommand() {
        options = inner;
    }
    let given = ["url", "urls"].into_iter().filter_map(|id| options.try_get_many::<String>(id).ok().flatten());
    let urls: Vec<&String> = given.flatten().collect();
    // A link is only printed. It may be relative to its page, or begin with a macro of the ad server.
    let is_printed_as_given =
        |url: &str| matches!(verb, Verb::Link(_)) && (!url.starts_with(char::is_alphanumeric) || url.contains("://"));
    let faults: Vec<String> =
        urls.iter().filter(|url| !is_printed_as_given(url)).filter_map(|url| fault_of(url)).collect();
    // `import` and `quarantine` ask a node only about clicks without a campaign.
    let needs_url = !matches!(verb, Verb::Import(_) | Verb::Quarantine(_) | Verb::Link(_));
    if let Some(fault) = faults.first().filter(|_| needs_url && faults.len() == urls.len()) {
        // The exit codes are those of 0.1.0, where clap parsed the URL of `report` alone.
        let is_usage_error = matches!(verb, Verb::Report(_)) && urls.iter().any(|url| Url::parse(url).is_err());
        return Err(Refusal { fault: fault.clone(), exit_code: if is_usage_error { 2 } else { 1 } });
    }
    for fault in &faults {
        tracing::warn!("{}", printable(fault));
    }
    Ok(())
}

/// No scheme is assumed: `http://` would send a key in clear text to a port that expects TLS.
fn fault_of(url: &str) -> Option<String> {
    if Url::parse(url).is_ok_and(|url| matches!(url.scheme(), "http" | "https")) {
        return None;
    }
    // What precedes an @ may be a password.
    let shown = url.rsplit('@').next().unwrap_or_default().trim();
    let lacks_scheme = !url.contains(":/") && Url::parse(&format!("https://{shown}")).is_ok();
    Some(if lacks_scheme {
        let host = shown.trim_start_matches('/');
        format!("--url or CLICKTALLY_URL has no scheme: write https://{host}, or http://{host} for a node without TLS")
    } else {
        format!("--url or CLICKTALLY_URL must be https://HOST:PORT or http://HOST:PORT, is '{shown}'")
    })
}
