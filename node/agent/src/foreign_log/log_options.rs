//! The arguments that say how a log is read. The argument `from` names the log.

use std::fmt;
use std::sync::Arc;

use anyhow::Context;
use clap::{Args, ValueEnum};
use clicktally_foreign_logs::click_row::ClickRules;
use clicktally_foreign_logs::columns::Columns;
use clicktally_foreign_logs::conditions::Conditions;
use clicktally_foreign_logs::log_reader::{LogFormat, LogRules};
use clicktally_foreign_logs::nginx_format::NginxFormat;
use clicktally_foreign_logs::rows;
use clicktally_foreign_logs::time_format::TimeFormat;
use clicktally_foreign_logs::time_rules::TimeRules;
use clicktally_proto::identity::id_text::TextId;

use super::encoding_option::EncodingOption;
use super::given::Given;
use super::time_options::TimeOptions;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum InputFormat {
    /// A header line, then rows; --columns maps names.
    Csv,
    /// One JSON object per line; --columns maps names.
    Jsonl,
    /// The Combined log of Apache and nginx, also with the virtual host in front. ad_id, campaign_id, event_id and
    /// further fields come from the query string of the request. Requests without an ad_id are not clicks.
    Combined,
    /// Lines in the nginx log_format that --log-format gives. Clicks are as in the Combined log.
    Nginx,
    /// The W3C extended log of CloudFront and IIS, with its #Fields: line.
    #[value(alias = "cloudfront", alias = "iis")]
    W3c,
    /// The JSON access log of Caddy.
    Caddy,
    /// HTTP requests from Cloudflare Logpush, as JSON lines.
    Cloudflare,
    /// The HTTP log of HAProxy (option httplog).
    Haproxy,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum CsvQuotes {
    /// A quote inside quotes is written twice.
    #[default]
    Doubled,
    /// A quote inside quotes has a backslash in front of it.
    Backslash,
}

#[derive(Clone, Args)]
pub struct LogOptions {
    /// Default: nginx if --log-format is given, and otherwise detected from the first lines of each file.
    #[arg(long, value_enum, requires = "from")]
    pub format: Option<InputFormat>,
    /// The quoted string after `log_format NAME` in the nginx configuration, as one argument:
    /// '$remote_addr [$time_iso8601] "$request" $status'. Variables that match no click field keep their names, for
    /// --columns and --where.
    #[arg(long, value_name = "TEXT", requires = "from", required_if_eq("format", "nginx"))]
    pub log_format: Option<String>,
    /// The fields, as ours=theirs,… with ours one of timestamp, hour, ad_id, campaign_id, event_id, user_agent, ip_address,
    /// country, region, device_type, ad_format, user_id, cost_per_click, impression_token, publisher, consent, clicks,
    /// method, status. Unmapped fields keep their own name. Without OURS (=THEIRS) the log's field THEIRS is left out.
    #[arg(long, value_delimiter = ',', value_name = "OURS=THEIRS", requires = "from")]
    pub columns: Vec<String>,
    /// Takes only rows whose field has this value, such as click=1. `*` is any value. Given again for another field:
    /// both must match; for the same field: either may.
    ///
    /// Rows of an access log, and rows whose method or status --columns maps, are clicks only if the method is GET or
    /// POST and the status is 200 to 399. A condition on method or status replaces that default of its field:
    /// --where 'status=*' plays every status. Further fields of an access log are host, path and referrer.
    #[arg(long = "where", value_name = "FIELD=VALUE", requires = "from")]
    pub conditions: Vec<String>,
    /// How the log writes its times. All formats take the years 2000 to 2099 only.
    ///
    /// rfc3339 (2026-11-28T14:00:25.5Z, also with a blank for the T), utc (the same without a zone, in UTC),
    /// access-log (28/Nov/2026:14:00:25 +0100), compact (20261128140025), epoch-s (also with a fraction),
    /// epoch-ms, epoch-us, epoch-ns. auto takes whichever fits, and also the dates of spreadsheets.
    #[arg(long, default_value_t = TimeFormat::Auto, value_name = "FORMAT", requires = "from")]
    pub time_format: TimeFormat,
    #[command(flatten)]
    pub times: TimeOptions,
    #[command(flatten)]
    pub given: Given,
    #[command(flatten)]
    pub text: EncodingOption,
    /// How a quoted field of a CSV file writes a quote.
    #[arg(long, value_enum, default_value_t = CsvQuotes::Doubled, requires = "from")]
    pub csv_quotes: CsvQuotes,
    /// Added to every ad id of the file, which must be whole numbers then.
    #[arg(long, default_value_t = 0, requires = "from")]
    pub ad_id_offset: u64,
    /// Takes a request that Varnish or HAProxy seems to have cut for a click, although its ids may be cut too.
    #[arg(long, requires = "from")]
    pub accept_cut: bool,
}

/// `import` stores this text to recognise a repeat. So an option that a release adds appears only if it is set.
impl fmt::Debug for LogOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogOptions {
            format,
            log_format,
            columns,
            conditions,
            time_format,
            times,
            given,
            text: named,
            csv_quotes,
            ad_id_offset,
            accept_cut,
        } = self;
        let mut text = f.debug_struct("LogOptions");
        text.field("format", format)
            .field("log_format", log_format)
            .field("columns", columns)
            .field("conditions", conditions)
            .field("time_format", time_format)
            .field("csv_quotes", csv_quotes)
            .field("ad_id_offset", ad_id_offset);
        if *accept_cut {
            text.field("accept_cut", accept_cut);
        }
        if *times != TimeOptions::default() {
            text.field("times", times);
        }
        if *given != Given::default() {
            text.field("given", &given.text());
        }
        if *named != EncodingOption::default() {
            text.field("encoding", &named.encoding().to_string());
        }
        text.finish()
    }
}

/// For readers that decide the campaign of each row themselves.
#[derive(Debug, Clone, Args)]
pub struct CampaignIfNone {
    /// The campaign of rows that name none. Without it, such a row has the campaign of its ad in the catalogue, or is
    /// faulty. A row with an unreadable campaign is always faulty.
    #[arg(long, requires = "from")]
    pub campaign_id: Option<String>,
}

impl CampaignIfNone {
    /// # Errors
    /// The text is not an id.
    pub fn id(&self) -> anyhow::Result<Option<TextId>> {
        self.campaign_id.as_ref().map(TextId::of).transpose().map_err(|error| anyhow::anyhow!("--campaign-id {error}"))
    }
}

impl LogOptions {
    /// Checks everything that can be checked without the file. `run_id`: part of the identity of rows that name none.
    pub fn rules(&self, run_id: Option<&str>) -> anyhow::Result<LogRules> {
        let mut columns = Columns::parse(self.columns.iter().map(String::as_str))?;
        columns.ad.clone_from(&self.given.ad_id);
        Ok(LogRules {
            format: self.format()?,
            columns,
            conditions: Conditions::parse(self.conditions.iter().map(String::as_str))?,
            clicks: ClickRules {
                times: TimeRules { format: self.time_format, date: self.given.date, ..self.times.rules() },
                encoding: self.text.encoding(),
                ad_id_offset: self.ad_id_offset,
                // The files of two ads or two days may have equal lines, which are different clicks.
                run_id: format!("{}{}", run_id.unwrap_or_default(), self.given.text()),
                accepts_cut: self.accept_cut,
            },
        })
    }

    fn format(&self) -> anyhow::Result<LogFormat> {
        let quotes = match self.csv_quotes {
            CsvQuotes::Doubled => rows::CsvQuotes::Doubled,
            CsvQuotes::Backslash => rows::CsvQuotes::Backslash,
        };
        Ok(match self.format {
            None if self.log_format.is_none() => LogFormat::Auto(quotes),
            None | Some(InputFormat::Nginx) => {
                let format = self.log_format.as_deref().context("--log-format is missing")?;
                LogFormat::Nginx(Arc::new(NginxFormat::parse(format)?))
            }
            Some(InputFormat::Csv) => LogFormat::Csv(quotes),
            Some(InputFormat::Jsonl) => LogFormat::Jsonl,
            Some(InputFormat::Combined) => LogFormat::Combined,
            Some(InputFormat::W3c) => LogFormat::W3c,
            Some(InputFormat::Caddy) => LogFormat::Caddy,
            Some(InputFormat::Cloudflare) => LogFormat::Cloudflare,
            Some(InputFormat::Haproxy) => LogFormat::Haproxy,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[arg(required = true)]
        from: Vec<String>,
        #[command(flatten)]
        log: LogOptions,
    }

    #[test]
    fn accept_cut_changes_the_stored_options_only_if_it_is_set() {
        let released = "LogOptions { format: None, log_format: None, columns: [], conditions: [], time_format: Auto, \
                        csv_quotes: Doubled, ad_id_offset: 0 }";
        let Line { from, log } = Line::parse_from(["import", "a.log"]);
        assert_eq!(from, ["a.log"]);
        assert_eq!(format!("{log:?}"), released);
        let accepting = Line::parse_from(["import", "a.log", "--accept-cut"]).log;
        assert_ne!(format!("{accepting:?}"), released);
        assert!(accepting.rules(None).unwrap().clicks.accepts_cut);
    }

    #[test]
    fn the_stored_text_of_released_options_never_changes() {
        let line = "import a.csv --format=csv --log-format=$status --columns=ad_id=a,=b --where=c=1 --time-format=utc \
                    --csv-quotes=backslash --ad-id-offset=1 --accept-cut --time-zone=Europe/Berlin --date-order=dmy";
        let released = "LogOptions { format: Some(Csv), log_format: Some(\"$status\"), columns: [\"ad_id=a\", \"=b\"], \
                        conditions: [\"c=1\"], time_format: Utc, csv_quotes: Backslash, ad_id_offset: 1, accept_cut: true, \
                        times: TimeOptions { time_zone: Some(Named(Europe/Berlin)), date_order: Some(Dmy) } }";
        assert_eq!(format!("{:?}", Line::parse_from(line.split(' ')).log), released);
    }

    #[test]
    fn a_given_ad_or_date_makes_another_import_and_other_clicks() {
        let identities = [&[][..], &["--ad-id=a"], &["--ad-id=b"], &["--date=2026-12-01"]].map(|more| {
            let log = Line::parse_from([&["import", "a.csv"], more].concat()).log;
            [format!("{log:?}"), log.rules(None).unwrap().clicks.run_id]
        });
        assert_eq!(identities[0][1], "");
        assert_eq!(std::collections::BTreeSet::from_iter(identities.iter().flatten()).len(), 8);
    }
}
