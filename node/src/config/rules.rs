//! The rules of money and deletion. They belong to the installation, and not to the file of one process.
//!
//! Each member records the rules of its file in PostgreSQL. Jobs and commands take them from there, so a
//! command whose file lacks them does what a node would do. Members may differ, at least while they are restarted with
//! a changed file. The longest period then applies, and any other difference stops billing.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use clicktally_database::audit::node_rules::{NodeRules, Rules};
use clicktally_proto::identity::ids::NodeId;
use serde_json::Value;

use super::Config;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// All members must have the same value.
    Agreed,
    /// How long data is kept; 0 is for ever.
    Period,
    /// Paths differ between machines, so a process takes those of a member only if it has none.
    Files,
}

fn kind_of(section: &str, key: &str) -> Option<Kind> {
    match (section, key) {
        ("fraud", "slice_clicks_max" | "publishes_nightly_verdicts")
        | ("invoices", "font_folder" | "key_file")
        | ("privacy", "set_aside_days" | "log_days_max") => None,
        ("capture", "link_keys") => Some(Kind::Files),
        ("fraud", _) if key.ends_with("_files") => Some(Kind::Files),
        ("privacy", "personal_days" | "archive_days") | ("reports", "postgres_days" | "postgres_hours") => {
            Some(Kind::Period)
        }
        ("reports" | "access", _) if key.ends_with("_kept_days") => Some(Kind::Period),
        ("fraud" | "invoices" | "privacy" | "event_time", _)
        | ("billing", "repeats_within_days" | "free_after_stop_s")
        | ("nightly", "defers_late_clicks")
        | ("reports", "follows_batch")
        | ("cluster", "groups") => Some(Kind::Agreed),
        _ => None,
    }
}

/// By `section.key`.
static RULES: LazyLock<BTreeMap<String, Kind>> = LazyLock::new(|| {
    let sections = Config::keys().into_iter();
    let keys = sections.flat_map(|(section, keys)| keys.into_iter().map(move |key| (section, key.name)));
    keys.filter_map(|(section, key)| Some((format!("{section}.{key}"), kind_of(section, key)?))).collect()
});

pub(super) fn rule_keys() -> impl Iterator<Item = &'static str> {
    RULES.keys().map(String::as_str)
}

fn as_json(config: &Config) -> Value {
    serde_json::to_value(config).expect("a configuration has only texts as keys")
}

fn value_in<'a>(config: &'a Value, key: &str) -> &'a Value {
    key.split('.').fold(config, |value, name| &value[name])
}

impl Config {
    /// What a member records. A member without a seller leaves the invoices to the others, or to a command.
    pub fn rules(&self) -> Rules {
        let (config, has_seller) = (as_json(self), !self.invoices.seller_name.is_empty());
        let rules = RULES.iter().map(|(key, kind)| (key, *kind, value_in(&config, key)));
        let recorded = rules.filter(|(key, kind, value)| match kind {
            Kind::Files => names_files(value),
            _ => has_seller || !key.starts_with("invoices."),
        });
        recorded
            .map(|(key, kind, value)| (key.clone(), if kind == Kind::Files { absolute(value) } else { value.clone() }))
            .collect()
    }
}

/// Another process has another working folder.
fn absolute(paths: &Value) -> Value {
    match paths {
        Value::Array(paths) => paths.iter().map(absolute).collect(),
        Value::String(path) => std::path::absolute(path).map_or(paths.clone(), |path| path.to_string_lossy().into()),
        _ => paths.clone(),
    }
}

fn names_files(value: &Value) -> bool {
    *value != "" && value.as_array().is_none_or(|files| !files.is_empty())
}

/// The rules of all members.
#[derive(Debug)]
pub struct InstallationRules(pub NodeRules);

impl InstallationRules {
    /// The members that have each value of a rule, in the order of their ids.
    fn values(&self, key: &str) -> Vec<(&Value, Vec<String>)> {
        let mut values: Vec<(&Value, Vec<String>)> = Vec::new();
        for (node, value) in self.0.iter().filter_map(|(node, rules)| Some((node.to_string(), rules.get(key)?))) {
            match values.iter_mut().find(|(known, _)| *known == value) {
                Some((_, nodes)) => nodes.push(node),
                None => values.push((value, vec![node])),
            }
        }
        values
    }

    /// `None`: no member has recorded this rule.
    fn in_force(&self, key: &str, kind: Kind) -> Option<&Value> {
        let mut values = self.0.values().filter_map(|rules| rules.get(key));
        match kind {
            Kind::Period => values.max_by_key(|days| days.as_u64().filter(|days| *days > 0).unwrap_or(u64::MAX)),
            Kind::Agreed | Kind::Files => values.next(),
        }
    }

    /// The configuration with these rules in place of its own.
    ///
    /// # Errors
    /// A member of a later release has a value that this release cannot read.
    pub fn over(&self, config: &Config) -> Result<Config, serde_json::Error> {
        let mut ruled = as_json(config);
        for (key, kind) in RULES.iter() {
            let own = key.split('.').fold(&mut ruled, |value, name| &mut value[name]);
            if let Some(value) = self.in_force(key, *kind).filter(|_| *kind != Kind::Files || !names_files(own)) {
                own.clone_from(value);
            }
        }
        Ok(Config { named_rules: config.named_rules.clone(), ..serde_json::from_value(ruled)? })
    }

    /// As [`InstallationRules::over`], but the rules that the file or the environment names stay. For a dry run.
    ///
    /// # Errors
    /// As [`InstallationRules::over`].
    pub fn under(mut self, config: &Config) -> Result<Config, serde_json::Error> {
        self.0.values_mut().for_each(|rules| rules.retain(|key, _| !config.named_rules.contains(key.as_str())));
        self.over(config)
    }

    fn differences(&self, of_kind: Kind) -> impl Iterator<Item = String> {
        RULES.iter().filter(move |(_, kind)| **kind == of_kind).filter_map(|(key, _)| {
            let values = self.values(key);
            let shown = values.iter().map(|(value, nodes)| format!("{} on node {}", shown(value), nodes.join(", ")));
            (values.len() > 1).then(|| format!("{key} is {}", Vec::from_iter(shown).join(", but ")))
        })
    }

    /// One sentence for each rule on which the members differ.
    pub fn findings(&self) -> Vec<String> {
        let remedy = "restart the nodes with the same value, or remove a member that is gone";
        let bills = self.differences(Kind::Agreed).map(|found| format!("nothing is billed, because {found}: {remedy}"));
        let periods = self.differences(Kind::Period);
        bills.chain(periods.map(|found| format!("the longest period applies, because {found}: {remedy}"))).collect()
    }

    /// The findings that stop billing.
    pub fn disagreements(&self) -> Vec<String> {
        self.findings().into_iter().take(self.differences(Kind::Agreed).count()).collect()
    }

    /// Whether a restart of this member with `config` gives it another member's value of a rule on which they differ.
    pub fn is_step_to_agreement(&self, member: NodeId, config: &Config) -> bool {
        let (Some(recorded), next) = (self.0.get(&member), config.rules()) else { return false };
        RULES.iter().filter(|(_, kind)| **kind == Kind::Agreed).any(|(key, _)| {
            let (values, next) = (self.values(key), next.get(key));
            let is_shared = next.is_none_or(|next| values.iter().any(|(value, _)| *value == next));
            values.len() > 1 && recorded.get(key) != next && is_shared
        })
    }

    /// Why a process with this configuration must not bill: the members differ, or it names a rule with another value.
    pub fn refusal(&self, config: &Config) -> Option<String> {
        if self.differences(Kind::Agreed).next().is_some() {
            return self.findings().into_iter().next();
        }
        let own = as_json(config);
        RULES.iter().find_map(|(key, kind)| {
            let (ours, theirs) = (value_in(&own, key), self.in_force(key, *kind)?);
            (*kind == Kind::Agreed && config.named_rules.contains(key.as_str()) && ours != theirs).then(|| {
                if theirs.is_null() {
                    return format!(
                        "nothing is billed, because only this command sets {key}: restart the nodes with it"
                    );
                }
                let (ours, theirs) = (shown(ours), shown(theirs));
                format!(
                    "nothing is billed, because {key} is {ours} for this command, but {theirs} on the nodes: restart \
                     the nodes with the new value, or leave the key out"
                )
            })
        })
    }
}

/// A list may be long, and may hold people's ids and addresses.
fn shown(value: &Value) -> String {
    value.as_array().map_or_else(|| value.to_string(), |items| format!("a list of {}", items.len()))
}
