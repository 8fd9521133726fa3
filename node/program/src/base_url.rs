//! The check of `--url`, for every subcommand that has that option.
//!
//! It runs after clap. A `value_parser` would also refuse a `CLICKTALLY_URL` that a subcommand's `--url` overrides.

use clap::ArgMatches;
use clicktally_agent::terminal::printable;
use reqwest::Url;

use crate::cli::Verb;

pub(crate) struct Refusal {
    pub(crate) fault: String,
    pub(crate) exit_code: u8,
}

/// # Errors
/// The subcommand needs a node, and none of its URLs can name one.
pub(crate) fn check(verb: &Verb, program: &ArgMatches) -> Result<(), Refusal> {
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

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches};

    use super::*;
    use crate::Cli;

    fn refusal(line: &str) -> Option<Refusal> {
        let matches = Cli::command().try_get_matches_from(format!("clicktally {line}").split(' ')).unwrap();
        check(&Cli::from_arg_matches(&matches).unwrap().verb, &matches).err()
    }

    #[test]
    fn a_url_without_a_scheme_is_refused_with_the_url_to_write() {
        for subcommand in [
            "backup --to folder",
            "budget status spring",
            "catalog import ads.csv",
            "cluster status",
            "cluster upgrade check",
            "conversions import orders.csv",
            "load",
            "region status",
            "report --campaign spring --from 2026-11-01 --to 2026-12-01",
            "watch access.log",
        ] {
            for host in ["localhost:8080", "127.0.0.1:8080", "node1"] {
                let Refusal { fault: said, exit_code } = refusal(&format!("{subcommand} --url {host}")).unwrap();
                let is_usage_error = subcommand.starts_with("report") && host != "localhost:8080";
                assert_eq!(exit_code, if is_usage_error { 2 } else { 1 }, "{subcommand} --url {host}");
                assert!(said.contains(&format!("no scheme: write https://{host}, or")), "{subcommand}: {said}");
            }
        }
        assert!(refusal("cluster --url [::1]:8080 status").unwrap().fault.contains("https://[::1]:8080"));
        for url in ["", "ftp://me:hunter2@node1", "http://node1:port", "me:hunter2@node1"] {
            let said = refusal(&format!("cluster status --url={url}")).unwrap().fault;
            assert!(said.contains("https://") && !said.contains("hunter2"), "{said}");
        }
    }

    #[test]
    fn a_url_that_can_work_is_not_refused() {
        for line in [
            "cluster status --url HTTPS://node1/behind/a/proxy/",
            "watch access.log --url node1 --url http://node2",
            "link postback --advertiser acme --url //clicks.example.com",
            "link postback --advertiser acme --url https://clicks.example.com:{PORT}",
            "link postback --advertiser acme --url clicks.example.com",
            "import old.log --url node1",
            "config init",
        ] {
            assert!(refusal(line).is_none(), "{line}");
        }
    }
}
