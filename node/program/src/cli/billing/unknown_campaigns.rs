//! The subcommands for clicks whose campaigns had no terms.

use std::collections::BTreeSet;

use anyhow::Context;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use clicktally_database::Database;
use clicktally_database::billing::unknown_campaigns::{
    Resolution, decide, newest_decisions, unknown_campaigns, withdraw,
};
use clicktally_database::catalog::all_terms;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::near_id::near_id;
use comfy_table::Table;
use serde_json::json;

use crate::cli::result::show;
use crate::cli::{Output, say};

#[derive(Debug, Subcommand)]
pub(super) enum UnknownAction {
    /// Lists the names whose clicks nobody is billed for, the largest first, and the newest decisions about such clicks.
    UnknownCampaigns {
        /// How many names and decisions.
        #[arg(long, value_name = "COUNT", default_value_t = 20)]
        limit: u32,
    },
    /// Assigns the open clicks of an unknown name to a campaign. The next nightly run bills them, also for final days.
    #[command(after_help = "Example:\n  \
        clicktally billing assign Spring --to spring --reason 'misspelt' --by \"$USER\" --config node.toml")]
    Assign {
        /// As `unknown-campaigns` lists it.
        name: String,
        /// The campaign that pays. It is the name itself if that campaign was created after its first clicks.
        #[arg(long, value_name = "CAMPAIGN")]
        to: String,
        #[command(flatten)]
        author: Author,
    },
    /// Writes off the open clicks of an unknown name, so that nobody pays for them.
    WriteOffClicks {
        /// As `unknown-campaigns` lists it.
        #[arg(required_unless_present = "at_most_clicks")]
        name: Option<String>,
        /// In place of a name: every name with at most so many open clicks.
        #[arg(long, value_name = "COUNT", conflicts_with = "name")]
        at_most_clicks: Option<u32>,
        #[command(flatten)]
        author: Author,
    },
    /// Opens the clicks of an assignment or a write-off again. If they were billed, the next nightly run credits them.
    WithdrawDecision {
        /// As `unknown-campaigns` lists it.
        decision_id: i64,
        #[command(flatten)]
        author: Author,
    },
}

#[derive(Debug, Args)]
pub(super) struct Author {
    /// Why. It is recorded.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    reason: String,
    /// Who decides this. It is recorded.
    #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
    by: String,
}

impl UnknownAction {
    pub(super) async fn run(self, database: &Database, output: Output) -> anyhow::Result<()> {
        let id = |text: String| TextId::of(text).context("the campaign is not an id");
        let decided = match self {
            UnknownAction::UnknownCampaigns { limit } => return list(database, limit, output).await,
            UnknownAction::WithdrawDecision { decision_id, author } => {
                withdraw(database, decision_id, author.both()).await
            }
            UnknownAction::Assign { name, to, author } => {
                decide(database, &Resolution::Assign { name: id(name)?, to: id(to)? }, author.both()).await
            }
            UnknownAction::WriteOffClicks { name: Some(name), author, .. } => {
                decide(database, &Resolution::WriteOff { name: id(name)? }, author.both()).await
            }
            UnknownAction::WriteOffClicks { name: None, at_most_clicks, author } => {
                let clicks_max = at_most_clicks.unwrap_or_default();
                decide(database, &Resolution::WriteOffSmall { clicks_max }, author.both()).await
            }
        };
        let decision = decided??;
        show(&decision, output)?;
        if decision.assigned_to.is_some() && output == Output::Table {
            say(
                "The next nightly run corrects the bills. `clicktally billing night` does that now for the days that are over.",
            );
        }
        Ok(())
    }
}

impl Author {
    fn both(&self) -> (&str, &str) {
        (&self.by, &self.reason)
    }
}

async fn list(database: &Database, limit: u32, output: Output) -> anyhow::Result<()> {
    let (open, decisions) = (unknown_campaigns(database, None, limit).await?, newest_decisions(database, limit).await?);
    let campaigns =
        BTreeSet::from_iter(all_terms(database).await?.iter().map(|terms| terms.campaign_id.cast_unsigned()));
    let near = |name: &str| near_id(name, |id| campaigns.contains(&id));
    if output == Output::Json {
        let mut items = serde_json::to_value(&open.largest)?;
        for (place, name) in open.largest.iter().enumerate() {
            items[place]["near_match"] = near(&name.campaign_id).into();
        }
        return show(
            &json!({ "open_clicks": open.clicks, "open_names": open.names, "items": items, "decisions": decisions }),
            output,
        );
    }
    // Quotes show the spaces around a name.
    let quoted = |name: &String| format!("{name:?}");
    say(&format!("Nobody is billed for {} clicks of {} names.", open.clicks, open.names));
    say("New clicks are listed after the allowed lateness, and late or imported ones after the next nightly run.");
    let rows = open.largest.iter().map(|name| {
        let near = near(&name.campaign_id).as_ref().map(quoted).unwrap_or_default();
        [
            quoted(&name.campaign_id),
            name.clicks.to_string(),
            name.first_day.to_string(),
            name.last_day.to_string(),
            near,
        ]
    });
    say_table(["name", "clicks", "first day", "last day", "near match"], rows);
    let rows = decisions.iter().map(|decision| {
        let name = decision.campaign_id.as_ref().map_or("small names".to_owned(), quoted);
        let what = decision.assigned_to.as_ref().map_or("written off".to_owned(), |to| format!("assigned to {to:?}"));
        let state = decision.withdrawn_by.as_ref().map(|by| format!("; withdrawn by {by}")).unwrap_or_default();
        let author = format!("{}: {}{state}", decision.decided_by, decision.reason);
        [decision.decision_id.clone(), name, decision.clicks.to_string(), what, author]
    });
    say_table(["decision", "name", "clicks", "outcome", "who and why"], rows);
    Ok(())
}

fn say_table(header: [&str; 5], rows: impl ExactSizeIterator<Item = [String; 5]>) {
    if rows.len() > 0 {
        say(&Table::new().set_header(header).add_rows(rows).to_string());
    }
}
