//! What callers may do, and what each route asks for.

use clicktally_capture::json_scalar::text_id;
use clicktally_proto::identity::ids::AdvertiserId;

/// What a caller may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grant {
    /// Reads its own campaigns, counts and invoices, and pauses, resumes and archives those campaigns. With a credit
    /// limit it changes their budget and delivery.
    Advertiser(AdvertiserId),
    /// Lists campaigns and ads, asks about budgets and recent clicks, and draws leases. Its key may list advertisers.
    AdServer,
    /// Reads every count, invoice and nightly run, and says which clicks were invalid.
    Finance,
    /// May do everything, except what is for [`Grant::Privacy`] and [`Grant::Region`].
    Operator,
    /// Reads the recent clicks of the advertisers that its key or token lists.
    Dsp,
    /// Erases, exports and opts out people.
    Privacy,
    /// Copies link keys, ads, opt-outs and erasures into a secondary region.
    Region,
}

impl Grant {
    pub const ROLES: [&str; 7] = ["advertiser", "ad_server", "finance", "operator", "dsp", "privacy", "region"];

    /// `advertiser_id`: only with the role `advertiser`, which needs it.
    ///
    /// # Errors
    /// What is wrong, for people.
    pub fn of(role: &str, advertiser_id: Option<&str>) -> Result<Grant, String> {
        let grant = match (role, advertiser_id) {
            ("advertiser", Some(id)) => return Ok(Grant::Advertiser(text_id("advertiser_id", id)?.id)),
            ("advertiser", None) => return Err("the role advertiser needs an advertiser_id".to_owned()),
            ("ad_server", None) => Grant::AdServer,
            ("finance", None) => Grant::Finance,
            ("operator", None) => Grant::Operator,
            ("dsp", None) => Grant::Dsp,
            ("privacy", None) => Grant::Privacy,
            ("region", None) => Grant::Region,
            ("dsp" | "ad_server", Some(_)) => {
                return Err(format!("the role {role} has a list, advertiser_ids, not advertiser_id"));
            }
            (role, Some(_)) if Grant::ROLES.contains(&role) => {
                return Err(format!("the role {role} sees every advertiser: leave advertiser_id out"));
            }
            _ => return Err(format!("there is no such role: it must be one of {}", Grant::ROLES.join(", "))),
        };
        Ok(grant)
    }

    pub fn role(self) -> &'static str {
        Grant::ROLES[self.place()]
    }

    /// Where its role is in [`Grant::ROLES`].
    pub(crate) fn place(self) -> usize {
        match self {
            Grant::Advertiser(_) => 0,
            Grant::AdServer => 1,
            Grant::Finance => 2,
            Grant::Operator => 3,
            Grant::Dsp => 4,
            Grant::Privacy => 5,
            Grant::Region => 6,
        }
    }
}

/// For whom a route is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// Needs no identity: probes, and files without data.
    Anyone,
    /// A producer of clicks, with a token of `[[sources]]`. Where there is an access file, the router also admits an
    /// [`Caller::AdServer`] or a [`Caller::Shop`].
    Source,
    /// A source of conversions with a key: an ad server, or an advertiser for itself.
    Shop,
    /// An ad server that asks before it shows an ad.
    AdServer,
    /// A demand-side platform that bids by recent clicks.
    Dsp,
    /// A person or system that reads counts, campaigns and invoices. An advertiser gets its own alone.
    Reader,
    /// The same, or an ad server that lists what it may serve.
    Catalogue,
    /// An advertiser that acts on its own campaign or window, or an operator.
    Owner,
    /// The same on a port that refuses operators.
    Advertiser,
    /// Keeps the books.
    Finance,
    /// Runs the cluster, and sets campaigns, terms and budgets.
    Operator,
    /// Handles the requests of people about their data.
    Privacy,
    /// A node of a secondary region.
    Region,
}

impl Caller {
    pub fn admits(self, grant: Grant) -> bool {
        match grant {
            Grant::Advertiser(_) | Grant::AdServer if self == Caller::Shop => true,
            Grant::Advertiser(_) | Grant::AdServer | Grant::Finance if self == Caller::Catalogue => true,
            Grant::Operator => !matches!(self, Caller::Advertiser | Caller::Privacy | Caller::Region),
            Grant::Region => matches!(self, Caller::Anyone | Caller::Source | Caller::Region),
            Grant::Privacy => matches!(self, Caller::Anyone | Caller::Source | Caller::Privacy),
            Grant::Finance => matches!(self, Caller::Anyone | Caller::Source | Caller::Reader | Caller::Finance),
            Grant::Advertiser(_) => {
                matches!(self, Caller::Anyone | Caller::Source | Caller::Reader | Caller::Owner | Caller::Advertiser)
            }
            Grant::AdServer => matches!(self, Caller::Anyone | Caller::Source | Caller::AdServer | Caller::Dsp),
            Grant::Dsp => matches!(self, Caller::Anyone | Caller::Source | Caller::Dsp),
        }
    }

    /// Whether the access file decides who may call. The other routes are open, or have tokens of their own.
    pub fn needs_a_role(self) -> bool {
        !matches!(self, Caller::Anyone | Caller::Source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_is_read_as_it_is_written_and_only_an_advertiser_has_an_id() {
        for role in Grant::ROLES {
            let id = (role == "advertiser").then_some("7");
            assert_eq!(Grant::of(role, id).map(Grant::role), Ok(role));
            let other = if id.is_some() { None } else { Some("7") };
            assert!(Grant::of(role, other).unwrap_err().contains(role), "{role}");
        }
        assert_eq!(Grant::of("advertiser", Some("7")), Ok(Grant::Advertiser(7)));
        assert!(Grant::of("root", None).unwrap_err().contains("operator"));
        assert!(Grant::of("advertiser", Some("")).is_err());
    }

    #[test]
    fn nothing_but_an_operator_may_change_the_cluster() {
        let grants = [Grant::Advertiser(7), Grant::AdServer, Grant::Finance, Grant::Operator];
        let admitted = |caller: Caller| grants.map(|grant| caller.admits(grant));
        assert_eq!(admitted(Caller::Operator), [false, false, false, true]);
        assert_eq!(admitted(Caller::Finance), [false, false, true, true]);
        assert_eq!(admitted(Caller::Reader), [true, false, true, true]);
        assert_eq!(admitted(Caller::Owner), [true, false, false, true]);
        assert_eq!(admitted(Caller::AdServer), [false, true, false, true]);
        assert_eq!(admitted(Caller::Dsp), [false, true, false, true]);
        assert_eq!(admitted(Caller::Catalogue), [true; 4]);
        assert_eq!(admitted(Caller::Privacy), [false; 4]);
        assert_eq!(admitted(Caller::Region), [false; 4]);
        for caller in
            [Caller::AdServer, Caller::Catalogue, Caller::Reader, Caller::Owner, Caller::Finance, Caller::Operator]
        {
            assert!(!caller.admits(Grant::Dsp) && !caller.admits(Grant::Privacy), "{caller:?}");
        }
    }
}
