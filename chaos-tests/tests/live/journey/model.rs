//! What the manual promises, computed naively from one list of clicks. This file imports nothing of the product.
//!
//! The model detects no fraud: each click is labelled with who made it.

use std::collections::{BTreeMap, BTreeSet};

pub(super) const VAT_PERCENT: i64 = 19;
const CENT_MICROS: i64 = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clicker {
    Person,
    /// Declares itself in its user agent: general invalid traffic.
    Crawler,
    /// Looks like a browser, but drains one campaign: sophisticated invalid traffic.
    Bot,
}

#[derive(Debug, Clone)]
pub(super) struct Click {
    pub(super) event_id: String,
    /// RFC 3339, in UTC.
    pub(super) time: String,
    pub(super) campaign: &'static str,
    pub(super) ad: &'static str,
    pub(super) country: Option<&'static str>,
    pub(super) user: u8,
    pub(super) clicker: Clicker,
}

impl Click {
    fn day(&self) -> &str {
        &self.time[..10]
    }

    pub(super) fn publisher(&self) -> Option<&'static str> {
        [Some("news.example"), Some("games.example"), None][usize::from(self.user % 3)]
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Terms {
    pub(super) price_micros: i64,
    pub(super) budget_micros: i64,
}

struct Entry {
    click: Click,
    /// As capture has returned it.
    click_id: String,
    price_micros: i64,
    /// The click is valid, and fits the budget that its campaign had then.
    is_charged: bool,
    /// It arrived after the allowed lateness, so the stream does not count it.
    is_late: bool,
    /// A nightly run has read it.
    is_in_batch: bool,
}

/// The numbers of a report by day, value of the dimension, and name of the field. Zeros are left out.
pub(super) type Report = BTreeMap<(String, String, &'static str), i64>;

#[derive(Debug, Default)]
pub(super) struct Line {
    /// What the line's proof must list: the id of each click, with its ad.
    pub(super) clicks: BTreeSet<(String, String)>,
    pub(super) general_invalid: i64,
    pub(super) sophisticated_invalid: i64,
    pub(super) amount_micros: i64,
}

pub(super) struct Invoice {
    /// By campaign and price. Clicks beyond a budget have the price 0.
    pub(super) lines: BTreeMap<(&'static str, i64), Line>,
    pub(super) net_micros: i64,
    pub(super) tax_micros: i64,
}

#[derive(Default)]
pub(super) struct Model {
    terms: BTreeMap<&'static str, Terms>,
    entries: Vec<Entry>,
    /// Valid clicks that name no campaign, each with its id.
    pub(super) misspelt: Vec<(Click, String)>,
    /// Each with its day.
    pub(super) impressions: Vec<(String, Shown)>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Shown {
    pub(super) campaign: &'static str,
    pub(super) ad: &'static str,
    pub(super) publisher: Option<&'static str>,
    pub(super) count: i64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Publisher {
    pub(super) clicks: i64,
    pub(super) invalid_clicks: i64,
    pub(super) impressions: i64,
    pub(super) billed_micros: i64,
}

impl Model {
    pub(super) fn set_terms(&mut self, campaign: &'static str, terms: Terms) {
        self.terms.insert(campaign, terms);
    }

    /// Takes a click that arrives `today`. A repeat changes nothing.
    pub(super) fn add(&mut self, click: &Click, click_id: &str, today: &str) {
        if self.entries.iter().any(|entry| entry.click.event_id == click.event_id) {
            return;
        }
        let Terms { price_micros, budget_micros } = self.terms[click.campaign];
        let fits = self.charged_micros(click.campaign) + price_micros <= budget_micros;
        self.entries.push(Entry {
            click: click.clone(),
            click_id: click_id.to_owned(),
            price_micros,
            is_charged: click.clicker == Clicker::Person && fits,
            is_late: click.day() < today,
            is_in_batch: false,
        });
    }

    /// The stream has not counted them for the campaign, so they are like late clicks.
    pub(super) fn assign_misspelt(&mut self, campaign: &'static str) {
        for (click, click_id) in std::mem::take(&mut self.misspelt) {
            self.add(&Click { campaign, ..click }, &click_id, "9999-12-31");
        }
    }

    /// Returns the days that a nightly run bills `today`, each with all its valid clicks.
    pub(super) fn run_night(&mut self, today: &str, defers_late_clicks: bool) -> BTreeMap<String, usize> {
        // The journey's late clicks are few, and belong to a day that was billed less than a week ago.
        let is_due = |entry: &Entry| entry.click.day() < today && !(entry.is_late && defers_late_clicks);
        let mut days = BTreeSet::new();
        for entry in self.entries.iter_mut().filter(|entry| !entry.is_in_batch && is_due(entry)) {
            entry.is_in_batch = true;
            days.insert(entry.click.day().to_owned());
        }
        let valid = |day: &str| self.count(|click| click.day() == day && click.clicker == Clicker::Person);
        let misspelt = |day: &str| self.misspelt.iter().filter(|(click, _)| click.day() == day).count();
        days.iter().map(|day| (day.clone(), valid(day) + misspelt(day))).collect()
    }

    pub(super) fn count(&self, is_wanted: impl Fn(&Click) -> bool) -> usize {
        self.entries.iter().filter(|entry| is_wanted(&entry.click)).count()
    }

    pub(super) fn charged_micros(&self, campaign: &str) -> i64 {
        let charged = self.entries.iter().filter(|entry| entry.is_charged && entry.click.campaign == campaign);
        charged.map(|entry| entry.price_micros).sum()
    }

    pub(super) fn report(&self, dimension: &str) -> Report {
        let mut report = Report::new();
        let mut users = BTreeSet::new();
        for entry in self.entries.iter().filter(|entry| entry.is_in_batch || !entry.is_late) {
            let click = &entry.click;
            let value = match dimension {
                "campaign" => click.campaign,
                "ad" => click.ad,
                "country" => click.country.unwrap_or("none"),
                _ => panic!("the model has no dimension {dimension}"),
            };
            let mut add = |field, number: i64| {
                *report.entry((click.day().to_owned(), value.to_owned(), field)).or_default() += number;
            };
            match click.clicker {
                Clicker::Crawler => add("general_invalid_clicks", 1),
                Clicker::Bot => {
                    add("sophisticated_invalid_clicks", 1);
                    // Only the nightly run takes a bot out of the users.
                    if !entry.is_in_batch {
                        add("unique_users", users.insert((click.day(), value, click.user)).into());
                    }
                }
                Clicker::Person => {
                    add("clicks", 1);
                    add("spend", entry.price_micros);
                    add("unique_users", users.insert((click.day(), value, click.user)).into());
                    if entry.is_in_batch {
                        add(if entry.is_charged { "billed" } else { "given_away" }, entry.price_micros);
                    }
                }
            }
        }
        // No row has more users than valid clicks.
        for ((day, value, _), clicks) in report.clone().into_iter().filter(|(key, _)| key.2 == "clicks") {
            report.entry((day, value, "unique_users")).and_modify(|users| *users = clicks.min(*users));
        }
        report
    }

    /// Covers the billed days. A click beyond a budget adds nothing to its publisher's amount.
    pub(super) fn publishers(&self) -> BTreeMap<Option<&'static str>, Publisher> {
        let mut publishers = BTreeMap::<_, Publisher>::new();
        let billed = || self.entries.iter().filter(|entry| entry.is_in_batch);
        for entry in billed() {
            let row = publishers.entry(entry.click.publisher()).or_default();
            if entry.click.clicker != Clicker::Person {
                row.invalid_clicks += 1;
                continue;
            }
            row.clicks += 1;
            row.billed_micros += if entry.is_charged { entry.price_micros } else { 0 };
        }
        for (_, shown) in self.impressions.iter().filter(|(day, _)| billed().any(|entry| entry.click.day() == day)) {
            publishers.entry(shown.publisher).or_default().impressions += shown.count;
        }
        publishers
    }

    /// Prices must be whole cents, because only the tax is rounded here.
    pub(super) fn invoice(&self, month: &str) -> Invoice {
        let mut lines: BTreeMap<(&str, i64), Line> = BTreeMap::new();
        for entry in self.entries.iter().filter(|entry| entry.click.time.starts_with(month)) {
            let is_free = entry.click.clicker == Clicker::Person && !entry.is_charged;
            let price_micros = if is_free { 0 } else { entry.price_micros };
            let line = lines.entry((entry.click.campaign, price_micros)).or_default();
            match entry.click.clicker {
                Clicker::Crawler => line.general_invalid += 1,
                Clicker::Bot => line.sophisticated_invalid += 1,
                Clicker::Person => {
                    line.clicks.insert((entry.click_id.clone(), entry.click.ad.to_owned()));
                    line.amount_micros += price_micros;
                }
            }
        }
        let net_micros: i64 = lines.values().map(|line| line.amount_micros).sum();
        let tax_micros = (net_micros * VAT_PERCENT / 100 + CENT_MICROS / 2) / CENT_MICROS * CENT_MICROS;
        Invoice { lines, net_micros, tax_micros }
    }
}
