//! Marks what is certain when a click arrives: a robot's agent, a user or an address of a deny list, and a missing or
//! forged impression token. The answer does not change, so a sender cannot probe the lists.

use clicktally_fraud_marks::sender::SenderTags;
use std::net::IpAddr;

use clicktally_fraud_marks::evidence::mark;
use clicktally_fraud_marks::lists::SharedLists;
use clicktally_fraud_marks::mode::Mode;
use clicktally_fraud_marks::reason::Reason;
use clicktally_proto::click::agent_rules::AgentRules;
use clicktally_proto::click::dropped_fields::DroppedFields;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::impression_token::ImpressionToken;
use clicktally_proto::signed_price::PriceToken;

use crate::access::signed_link::{LinkKeys, PricedEvent};

#[derive(Default)]
pub struct InlineRules {
    pub mode: Mode,
    /// The sources whose clicks need a signed impression token.
    pub token_sources: Vec<String>,
    pub lists: SharedLists,
    /// They apply in every mode.
    pub agents: AgentRules,
    pub tags: SenderTags,
}

impl InlineRules {
    /// For the clicks of one request, whose signed prices are checked already. `client`: the address of a sender that
    /// has no name, and so may claim any address.
    pub fn mark_posted(&self, clicks: &mut [Click], source: &str, client: Option<IpAddr>, keys: &LinkKeys) {
        let (lists, needs_token) = (self.lists.in_force(), self.token_sources.iter().any(|name| name == source));
        let of_client = lists.denies("", client);
        for click in clicks {
            self.agents.apply(click);
            let denied = lists.denies(&click.user_id, click.ip_address.parse::<IpAddr>().ok()).or(of_client);
            if let Some(reason) = denied.or_else(|| needs_token.then(|| token_fault(click, keys)).flatten()) {
                mark(click, reason, self.mode);
            }
        }
    }

    /// Lets `drop_fields` take the personal fields that must not be stored, and tags the clicks of busy senders.
    pub fn minimise(&self, clicks: &mut [Click], drop_fields: impl Fn(&mut Click) -> DroppedFields) {
        if self.mode == Mode::Off {
            for click in clicks {
                drop_fields(click);
            }
            return;
        }
        #[allow(clippy::disallowed_methods)] // No one may be able to repeat the key.
        self.tags.minimise(clicks, &self.lists.in_force(), rand::random, drop_fields);
    }

    /// Why the click of a link is invalid. A link needs no token, because it is signed itself.
    pub(crate) fn of_link(&self, user_id: &str, signed: Option<IpAddr>, client: IpAddr) -> Option<Reason> {
        let lists = self.lists.in_force();
        let address = signed.unwrap_or(client);
        lists.denies(user_id, address).or_else(|| lists.denies("", client).filter(|_| !lists.is_allowed(user_id, None)))
    }
}

fn token_fault(click: &Click, keys: &LinkKeys) -> Option<Reason> {
    if click.impression_token.is_empty() {
        return Some(Reason::MissingToken);
    }
    let is_valid = |token: ImpressionToken<'_>| {
        let campaign = TextId { id: click.campaign_id, text: click.campaign_text.clone() }.written();
        !click.event_id.is_empty()
            && click.event_time_ms / 1_000 < token.until_s
            && keys.has_shown(PricedEvent { campaign: &campaign, event_id: &click.event_id }, &token)
    };
    let token = &click.impression_token;
    (PriceToken::read(token).is_none() && !ImpressionToken::read(token).is_some_and(is_valid))
        .then_some(Reason::ForgedToken)
}

#[cfg(test)]
pub(crate) mod tests {
    use clicktally_fraud_marks::evidence::{InlineMark, of_click};
    use clicktally_fraud_marks::lists::{ActorKey, Lists, Range};
    use clicktally_proto::click::agent_rules::AgentPattern;

    use super::*;
    use crate::access::signed_link::secret_text;

    /// The program in docs/guides/sending-clicks.md makes it, with 32 bytes of 7 as the secret.
    const TOKEN: &str = "shown1.2000.k.DKicCjbdqCYoXpAW40CCedezmVmlbUOcROk20g3WdiY";

    /// The source `shop` needs tokens. The user `mallory` and 192.0.2.0/24 are denied. A kiosk is a person, and Acme
    /// a robot.
    pub(crate) fn rules(mode: Mode) -> InlineRules {
        let lists = Lists {
            denied_actors: [ActorKey::of_user("mallory")].into_iter().collect(),
            denied_ranges: Range::parse("192.0.2.0/24").into_iter().collect(),
            ..Lists::default()
        };
        let patterns = |text| AgentPattern::parse(text).into_iter().collect();
        let agents = AgentRules { allowed: patterns("^kiosk"), robots: patterns("acme") };
        InlineRules {
            mode,
            token_sources: vec!["shop".to_owned()],
            lists: SharedLists::new(lists),
            agents,
            ..InlineRules::default()
        }
    }

    #[test]
    fn the_operators_agents_apply_also_in_the_mode_off() {
        let mut clicks = ["Kiosk/1", "Mozilla/5.0 (X11; Linux) Acme/1"]
            .map(|agent| Click { user_agent: agent.to_owned(), ..Click::default() });
        rules(Mode::Off).mark_posted(&mut clicks, "news", None, &LinkKeys::default());
        assert_eq!(clicks.map(|click| of_click(click.evidence, click.user_agent, "").is_some()), [false, true]);
    }

    #[test]
    fn a_token_holds_for_one_click_and_a_denied_click_is_marked_whatever_its_token() {
        let keys = LinkKeys::new(&[("k".to_owned(), secret_text([7; 32]))].into()).unwrap();
        let good =
            Click { campaign_id: 7, event_id: "e1".to_owned(), impression_token: TOKEN.into(), ..Click::default() };
        let with_token = |token: &str| Click { impression_token: token.into(), ..good.clone() };
        for (click, source, client, reason) in [
            (good.clone(), "shop", None, None),
            (with_token(&format!("{TOKEN}.7-5-2a-9")), "shop", None, None),
            (with_token(""), "news", None, None),
            (with_token(""), "shop", None, Some(Reason::MissingToken)),
            (with_token("7-5-2a-9"), "shop", None, Some(Reason::ForgedToken)),
            (with_token(&TOKEN.replace(".2000.", ".3000.")), "shop", None, Some(Reason::ForgedToken)),
            (Click { campaign_id: 8, ..good.clone() }, "shop", None, Some(Reason::ForgedToken)),
            (Click { event_id: "e2".to_owned(), ..good.clone() }, "shop", None, Some(Reason::ForgedToken)),
            (Click { event_time_ms: 2_000_000, ..good.clone() }, "shop", None, Some(Reason::ForgedToken)),
            (Click { user_id: "mallory".to_owned(), ..good.clone() }, "shop", None, Some(Reason::DeniedUser)),
            (Click { ip_address: "192.0.2.1".to_owned(), ..good.clone() }, "news", None, Some(Reason::DeniedAddress)),
            (good.clone(), "anonymous", Some(IpAddr::from([192, 0, 2, 1])), Some(Reason::DeniedAddress)),
        ] {
            for (mode, is_enforced) in [(Mode::Observe, false), (Mode::Enforce, true)] {
                let mut clicks = [click.clone()];
                rules(mode).mark_posted(&mut clicks, source, client, &keys);
                let expected = reason.map(|reason| InlineMark { reason, is_enforced });
                assert_eq!(of_click(clicks[0].evidence, "", &clicks[0].attributes), expected, "{click:?}");
            }
        }
    }
}
