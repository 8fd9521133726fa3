//! Plays the rows of a file: read, pace, send, tally, account.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clicktally_foreign_logs::click_row::ClickRow;
use clicktally_foreign_logs::log_reader::LogRow;
use clicktally_proto::click::agent_rules::AgentRules;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::signed_price::PRICE_TOKEN_PREFIX;

use super::super::plan::{DoorKind, Fate, PlannedClick};
use super::super::progress::row_spinner;
use super::super::tally::Tally;
use super::super::{LoadOptions, LoadWatch};
use super::pace::Pace;
use super::row_door::{Answered, PlannedRow, RowDoor};
use super::totals::{Ledger, PlaybackTotals, create_list};
use crate::foreign_log::{AdCatalogue, LogFile};

/// A pause from here on is shown.
const SHOWN_PAUSE: Duration = Duration::from_secs(2);

/// Plays the whole file. A failure after the first row was sent is part of the totals.
pub(in super::super) async fn play(
    options: &LoadOptions,
    clock: SystemClock,
    watch: &Arc<LoadWatch>,
    tally: &mut Tally,
) -> anyhow::Result<PlaybackTotals> {
    let input = &options.playback;
    let path = input.from.clone().context("--from is missing")?;
    let mut file = LogFile::open(path.clone(), input.rules(options.run_id.as_deref())?)?;
    file.read_ahead()?;
    let anchor_ms = input.anchor_ms.unwrap_or_else(|| clock.now_ms());
    let list = input.skipped.as_deref().map(|list| create_list(list, std::slice::from_ref(&path))).transpose()?;
    let mut ledger = Ledger::new(anchor_ms, path.display().to_string(), list);
    let mut door = RowDoor::open(options, watch)?;
    let is_log_door = door.kind() == DoorKind::Log;
    let client = options.token.client()?;
    let mut player = Player {
        catalogue: options.urls.first().map(|url| AdCatalogue::new(url, client)),
        campaign: input.campaign.id()?,
        clock,
        pace: Pace::new(input.speed, anchor_ms, options.allowed_lateness_s),
        bar: row_spinner(options.quiet),
        tally,
        ledger: &mut ledger,
    };
    let mut played = player.play(&mut file, &mut door).await;
    player.bar.finish_and_clear();
    if played.is_ok() {
        played = door.finish().await;
    }
    if let Err(error) = &played {
        ledger.fail(error);
        if is_log_door {
            ledger.take_back(watch.acknowledged());
        }
    }
    ledger.finish()
}

struct Player<'a> {
    /// The campaign of rows that name none.
    campaign: Option<TextId>,
    /// `None`: no URL is given.
    catalogue: Option<AdCatalogue>,
    clock: SystemClock,
    pace: Pace,
    bar: indicatif::ProgressBar,
    tally: &'a mut Tally,
    ledger: &'a mut Ledger,
}

impl Player<'_> {
    async fn play(&mut self, file: &mut LogFile, door: &mut RowDoor) -> anyhow::Result<()> {
        while let Some(row) = file.next_row()? {
            self.ledger.read_row();
            self.bar.inc(1);
            match row {
                LogRow::Skipped { line, reason } => {
                    self.ledger.skip(line, &reason.group(), &reason.to_string(), reason.is_fault())?;
                }
                LogRow::Click(click)
                    if door.kind() == DoorKind::Log && click.impression_token.starts_with(PRICE_TOKEN_PREFIX) =>
                {
                    let detail = "only a node can verify the signed price in impression_token: play it through --url";
                    self.ledger.skip(click.line, "signed price not verified", detail, true)?;
                }
                LogRow::Click(click) => match self.pace.event_time(click.time_ms) {
                    Ok(event_time_ms) => {
                        let Some(campaign) = self.campaign_of(&click, event_time_ms).await? else {
                            self.ledger.skip_without_campaign(&click)?;
                            continue;
                        };
                        self.wait_until(event_time_ms, door).await?;
                        let row = planned(click, campaign, door.kind(), event_time_ms);
                        let answered = door.push(row).await?;
                        self.account(answered)?;
                    }
                    Err(reason) => self.ledger.skip(click.line, reason.group(), &reason.to_string(), true)?,
                },
            }
        }
        let answered = door.flush().await?;
        self.account(answered)
    }

    async fn campaign_of(&mut self, row: &ClickRow, time_ms: u64) -> anyhow::Result<Option<TextId>> {
        match (row.campaign.as_ref().or(self.campaign.as_ref()), &mut self.catalogue) {
            (None, Some(catalogue)) => catalogue.campaign_at(&row.ad, time_ms).await,
            (named, _) => Ok(named.cloned()),
        }
    }

    /// Waits until a row's event time. Sends the collected rows before it waits.
    async fn wait_until(&mut self, event_time_ms: u64, door: &mut RowDoor) -> anyhow::Result<()> {
        let pause = Duration::from_millis(event_time_ms.saturating_sub(self.clock.now_ms()));
        if !pause.is_zero() {
            let answered = door.flush().await?;
            self.account(answered)?;
            if pause >= SHOWN_PAUSE {
                self.bar.set_message(format!("the next row is due in {} s", pause.as_secs()));
            }
            tokio::time::sleep(pause).await;
            self.bar.set_message("");
        }
        Ok(())
    }

    fn account(&mut self, answered: Vec<Answered>) -> anyhow::Result<()> {
        for Answered { row, refusal } in answered {
            match refusal {
                Some(refusal) => self.ledger.refuse(row.line, refusal.kind(), &refusal.detail)?,
                None => {
                    self.tally.add(&row.click);
                    self.ledger.played(row.names_campaign, row.is_address_left_out);
                }
            }
        }
        Ok(())
    }
}

fn planned(row: ClickRow, campaign: TextId, door: DoorKind, event_time_ms: u64) -> PlannedRow {
    // Capture has the same rules. Any other rule would differ from the counts on the agents of a real log.
    let is_robot = AgentRules::default().is_robot(row.user_agent.as_bytes());
    let names_campaign = row.campaign.is_some();
    PlannedRow {
        line: row.line,
        names_campaign,
        is_address_left_out: row.is_address_left_out,
        click: PlannedClick {
            door,
            fate: if is_robot { Fate::Invalid } else { Fate::Counted },
            event_id: row.event_id,
            ad_id: row.ad.id,
            campaign_id: campaign.id,
            ad_text: row.ad.text,
            campaign_text: campaign.text,
            event_time_ms,
            user_agent: Cow::Owned(row.user_agent),
            country: Cow::Owned(row.country),
            device_type: Cow::Owned(row.device_type),
            region: row.region,
            ad_format: row.ad_format,
            ip_address: row.ip_address,
            user_id: row.user_id,
            cost_per_click_micros: row.cost_per_click_micros,
            impression_token: row.impression_token,
            publisher: row.publisher,
            consent: row.consent,
        },
    }
}
