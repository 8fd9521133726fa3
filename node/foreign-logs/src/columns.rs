//! Which of the log's fields is which of ours.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::click::json_click::ALIASES;
use clicktally_proto::identity::id_text::TextId;
use thiserror::Error;

use crate::combined_row::OWN_FIELDS;
use crate::fields::{FieldValue, Fields};
use crate::header::{is_same_name, listed, places};
use crate::skip::SkipReason;

/// Our fields. The last three are for filters only.
pub const FIELDS: [&str; 19] = [
    "timestamp",
    "hour",
    "ad_id",
    "campaign_id",
    "event_id",
    "user_agent",
    "ip_address",
    "country",
    "region",
    "device_type",
    "ad_format",
    "user_id",
    "cost_per_click",
    "impression_token",
    "publisher",
    "consent",
    "clicks",
    "method",
    "status",
];

/// What is wrong with `--columns`, by itself or for the header of a CSV file. Nothing is sent.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ColumnsFault {
    #[error("--columns: '{0}' is not OURS=THEIRS")]
    NoPair(String),
    #[error("--columns: there is no field '{0}'; the fields are {fields}", fields = .1.join(", "))]
    Unknown(String, &'static [&'static str]),
    #[error("--columns: {0} is mapped twice")]
    Twice(&'static str),
    #[error("--columns: an access log has its {0} at a place of its own, and it cannot be mapped")]
    Own(&'static str),
    #[error("--columns maps {ours} to '{theirs}', and the header has no such column; it has {header}")]
    NoColumn { ours: &'static str, theirs: String, header: String },
    #[error(
        "--columns maps {ours} to '{theirs}', and the header has a column '{ours}', too: leave it out by ={ours}, \
         or map it to another field"
    )]
    BothNames { ours: &'static str, theirs: String },
    #[error("the header has two columns '{0}'")]
    TwoColumns(String),
    #[error("the header has no column for {0}: name one by --columns {0}=THEIRS; the header has {1}")]
    NoneFor(&'static str, String),
    #[error("--ad-id is for a file without ads, and this one has the column '{0}': remove the option")]
    OwnAds(String),
    #[error(
        "the column '{0}' belongs to a report, and not to a log of single clicks: name a column that is 1 for a click by \
         --columns clicks=THEIRS, or pass --columns '={0}' if every row is one click"
    )]
    Report(String),
    #[error("the header has no column '{label}': name one of its columns by --label-column; it has {header}")]
    NoLabel { label: String, header: String },
}

const NEEDED: [&str; 2] = ["timestamp", "ad_id"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Columns {
    theirs: BTreeMap<&'static str, String>,
    left_out: BTreeSet<String>,
    /// The log's name of a field that holds the label, such as `valid` or `invalid`.
    pub label: Option<String>,
    /// The ad of a file that names none.
    pub ad: Option<TextId>,
}

impl Columns {
    /// For a log of clicks.
    pub fn parse<'a>(mappings: impl IntoIterator<Item = &'a str>) -> Result<Columns, ColumnsFault> {
        Columns::of(&FIELDS, mappings)
    }

    /// Parses `OURS=THEIRS`, where OURS is one of `fields`. Without OURS, the file's field THEIRS is left out.
    pub fn of<'a>(
        fields: &'static [&'static str],
        mappings: impl IntoIterator<Item = &'a str>,
    ) -> Result<Columns, ColumnsFault> {
        let mut columns = Columns::default();
        for mapping in mappings {
            let (ours, theirs) = mapping
                .split_once('=')
                .map(|(ours, theirs)| (ours.trim(), theirs.trim()))
                .filter(|(_, theirs)| !theirs.is_empty())
                .ok_or_else(|| ColumnsFault::NoPair(mapping.to_owned()))?;
            if ours.is_empty() {
                columns.left_out.insert(theirs.to_owned());
                continue;
            }
            let ours = fields.iter().copied().find(|field| *field == ours);
            let ours = ours.ok_or_else(|| ColumnsFault::Unknown(mapping.to_owned(), fields))?;
            if columns.theirs.insert(ours, theirs.to_owned()).is_some() {
                return Err(ColumnsFault::Twice(ours));
            }
        }
        Ok(columns)
    }

    pub fn is_mapped(&self, ours: &str) -> bool {
        self.theirs.contains_key(ours)
    }

    /// Whether `--columns` maps this field of the log, or leaves it out.
    pub(crate) fn names(&self, theirs: &str) -> bool {
        self.theirs.values().chain(&self.left_out).any(|named| is_same_name(named, theirs))
    }

    /// Whether this field of the log is read, or is left out on purpose.
    pub fn has_use_for(&self, theirs: &str) -> bool {
        self.names(theirs) || self.asked().any(|asked| is_same_name(asked, theirs))
    }

    /// Whether the file must have a column for one of the fields that every row needs.
    pub fn needs(&self, ours: &str) -> bool {
        ours != "ad_id" || self.ad.is_none()
    }

    /// A file that is given its ad must not name ads itself.
    pub fn check_given_ad(&self, header: &[String]) -> Result<(), ColumnsFault> {
        let own = self.ad.as_ref().and(self.theirs("ad_id")).and_then(|theirs| self.places(header, theirs).pop());
        own.map_or(Ok(()), |place| Err(ColumnsFault::OwnAds(header[place].clone())))
    }

    /// The log's name of one of our fields, or of a field that only a filter names.
    pub fn theirs<'a>(&'a self, ours: &'a str) -> Option<&'a str> {
        let theirs = self.theirs.get(ours).map_or(ours, String::as_str);
        (self.is_mapped(ours) || !self.left_out.contains(theirs)).then_some(theirs)
    }

    /// The log's names of our fields and of the label.
    pub(crate) fn asked(&self) -> impl Iterator<Item = &str> {
        FIELDS.into_iter().filter_map(|ours| self.theirs(ours)).chain(self.label.as_deref())
    }

    pub fn value<'a, 'b>(&self, ours: &str, fields: &'a Fields<'b>) -> &'a FieldValue<'b> {
        self.theirs(ours).map_or(&FieldValue::Absent, |theirs| fields.get(theirs))
    }

    /// The API's other name of a field, such as `ip`, unless `--columns` has a use for either name.
    pub(crate) fn alias(&self, ours: &str) -> Option<&'static str> {
        let (alias, _) = ALIASES.into_iter().find(|(_, field)| *field == ours)?;
        (!self.is_mapped(ours) && self.theirs.values().all(|theirs| theirs != alias)).then_some(alias)
    }

    /// Mapped fields whose own name the log uses as well, for something that no mapping explains.
    fn doubtful(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let explained = |name: &str| self.left_out.contains(name) || self.theirs.values().any(|theirs| theirs == name);
        self.theirs
            .iter()
            .map(|(ours, theirs)| (*ours, theirs.as_str()))
            .filter(move |(ours, theirs)| ours != theirs && !explained(ours))
    }

    pub fn check_row(&self, fields: &Fields<'_>) -> Result<(), SkipReason> {
        let has = |name| *fields.get(name).meant() != FieldValue::Absent;
        match self.doubtful().find(|(ours, theirs)| has(ours) && has(theirs)) {
            Some((ours, theirs)) => Err(SkipReason::BothNames { ours, theirs: theirs.to_owned() }),
            None => Ok(()),
        }
    }

    pub fn check_access_log(&self) -> Result<(), ColumnsFault> {
        match self.theirs.keys().find(|ours| OWN_FIELDS.contains(ours)) {
            Some(ours) => Err(ColumnsFault::Own(ours)),
            None => Ok(()),
        }
    }

    /// The log's names of the fields that every click needs.
    pub(crate) fn needed(&self) -> Vec<String> {
        NEEDED
            .into_iter()
            .filter(|ours| self.needs(ours))
            .map(|ours| self.theirs(ours).unwrap_or(ours).to_owned())
            .collect()
    }

    /// The columns with this name in any spelling, unless that spelling is left out.
    pub fn places(&self, header: &[String], name: &str) -> Vec<usize> {
        let mut found = places(header, name);
        found.retain(|place| header[*place] == name || !self.left_out.contains(&header[*place]));
        found
    }

    /// Each mapped column is there once, and so are those that every click needs.
    pub fn check_header(&self, header: &[String]) -> Result<(), ColumnsFault> {
        let times = |name: &str| self.places(header, name).len();
        for (ours, theirs) in &self.theirs {
            if times(theirs) == 0 {
                let header = listed(header);
                return Err(ColumnsFault::NoColumn { ours, theirs: theirs.clone(), header });
            }
        }
        if let Some((ours, theirs)) = self.doubtful().find(|(ours, _)| header.iter().any(|name| name == ours)) {
            return Err(ColumnsFault::BothNames { ours, theirs: theirs.to_owned() });
        }
        // A log may use the names of the hour for other things, and only a date alone needs it.
        if let Some(theirs) = self.asked().find(|theirs| *theirs != "hour" && times(theirs) > 1) {
            return Err(ColumnsFault::TwoColumns(theirs.to_owned()));
        }
        self.check_given_ad(header)?;
        for needed in NEEDED.into_iter().filter(|ours| self.needs(ours)) {
            if self.theirs(needed).is_none_or(|theirs| times(theirs) == 0) {
                return Err(ColumnsFault::NoneFor(needed, listed(header)));
            }
        }
        match self.label.clone().filter(|label| times(label) == 0) {
            Some(label) => Err(ColumnsFault::NoLabel { label, header: listed(header) }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::*;

    fn columns(mappings: &str) -> Result<Columns, ColumnsFault> {
        Columns::parse(mappings.split(','))
    }

    fn header(names: &str) -> Vec<String> {
        names.split(',').map(str::to_owned).collect()
    }

    #[test]
    fn a_mapping_that_means_nothing_is_refused() {
        assert_eq!(columns("ad_id"), Err(ColumnsFault::NoPair("ad_id".into())));
        assert_eq!(columns("ad_id="), Err(ColumnsFault::NoPair("ad_id=".into())));
        let unknown = columns("adid=item").unwrap_err();
        assert_eq!(unknown, ColumnsFault::Unknown("adid=item".into(), &FIELDS));
        assert!(unknown.to_string().contains("campaign_id"), "the message lists the fields");
        assert_eq!(columns("ad_id=a,ad_id=b"), Err(ColumnsFault::Twice("ad_id")));
        assert_eq!(columns("ip_address=x").unwrap().check_access_log(), Err(ColumnsFault::Own("ip_address")));
        assert_eq!(columns("ad_id=x").unwrap().check_access_log(), Ok(()));
    }

    #[test]
    fn a_mapped_name_that_also_exists_is_refused_until_it_is_left_out_or_explained() {
        let both = header("timestamp,item_id,ad_id");
        assert_eq!(
            columns("ad_id=item_id").unwrap().check_header(&both),
            Err(ColumnsFault::BothNames { ours: "ad_id", theirs: "item_id".into() })
        );
        assert_eq!(columns("ad_id=item_id,=ad_id").unwrap().check_header(&both), Ok(()));
        assert_eq!(columns("ad_id=item_id,campaign_id=ad_id").unwrap().check_header(&both), Ok(()));
        let mut row = Fields::default();
        row.push(Cow::Borrowed("item_id"), FieldValue::of(Cow::Borrowed(b"1")));
        row.push(Cow::Borrowed("ad_id"), FieldValue::Absent);
        assert_eq!(columns("ad_id=item_id").unwrap().check_row(&row), Ok(()), "null is absence");
        let mut row = Fields::default();
        row.push(Cow::Borrowed("item_id"), FieldValue::of(Cow::Borrowed(b"1")));
        row.push(Cow::Borrowed("ad_id"), FieldValue::of(Cow::Borrowed(b"2")));
        assert!(matches!(columns("ad_id=item_id").unwrap().check_row(&row), Err(SkipReason::BothNames { .. })));
    }

    #[test]
    fn a_header_lacks_nothing_and_repeats_nothing_that_is_used() {
        let checked = |mappings: &str, names: &str| {
            Columns::parse(mappings.split_terminator(',')).unwrap().check_header(&header(names))
        };
        assert_eq!(checked("", "timestamp,ad_id,x,x"), Ok(()));
        assert_eq!(checked("", "Click Timestamp,AD_ID"), Ok(()));
        assert_eq!(checked("", "timestamp,ad_id,ad_id"), Err(ColumnsFault::TwoColumns("ad_id".into())));
        assert!(matches!(checked("", "timestamp,item_id"), Err(ColumnsFault::NoneFor("ad_id", _))));
        assert!(matches!(checked("=ad_id", "timestamp,ad_id"), Err(ColumnsFault::NoneFor("ad_id", _))));
        assert!(matches!(
            checked("user_id=who", "timestamp,ad_id"),
            Err(ColumnsFault::NoColumn { ours: "user_id", .. })
        ));
    }
}
