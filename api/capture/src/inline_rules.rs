//! Marks what is certain when a click arrives: a robot's agent, a user or an address of a deny list, and a missing or
//! forged impression token. The answer does not change, so a sender cannot probe the lists.

use std::net::IpAddr;

use clicktally_fraud_marks::evidence::mark;
use clicktally_fraud_marks::lists::SharedLists;
use clicktally_fraud_marks::mode::Mode;
use clicktally_fraud_marks::reason::Reason;
use clicktally_fraud_marks::sender::SenderTags;
use clicktally_proto::click::agent_rules::AgentRules;
use clicktally_proto::click::dropped_fields::DroppedFields;
use clicktally_proto::click::record::Click;
use clicktally_proto::signed_price::PriceToken;

use crate::batch::Batch;
use crate::signatures::{Signatures, was_shown};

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
    /// The signed prices of the clicks are checked already.
    pub(crate) fn mark(&self, clicks: &mut [Click], batch: &Batch<'_>) {
        let (lists, is_visit) = (self.lists.in_force(), batch.origin.rules().is_signed_visit);
        let needs_token = !is_visit && self.token_sources.iter().any(|name| name == batch.source);
        let of_client = lists.denies("", batch.client);
        for click in clicks {
            self.agents.apply(click);
            let address = click.ip_address.parse::<IpAddr>().ok().or(batch.client.filter(|_| is_visit));
            let of_client = of_client.filter(|_| !(is_visit && lists.is_allowed(&click.user_id, None)));
            let denied = lists.denies(&click.user_id, address).or(of_client);
            if let Some(reason) = denied.or_else(|| needs_token.then(|| token_fault(click, batch.keys)).flatten()) {
                mark(click, reason, self.mode);
            }
        }
    }

    /// Lets `drop_fields` take the personal fields that must not be stored, and tags the clicks of busy senders.
    pub(crate) fn minimise(&self, clicks: &mut [Click], drop_fields: impl Fn(&mut Click) -> DroppedFields) {
        if self.mode == Mode::Off {
            for click in clicks {
                drop_fields(click);
            }
            return;
        }
        #[allow(clippy::disallowed_methods)] // No one may be able to repeat the key.
        self.tags.minimise(clicks, &self.lists.in_force(), rand::random, drop_fields);
    }
}

fn token_fault(click: &Click, keys: &dyn Signatures) -> Option<Reason> {
    if click.impression_token.is_empty() {
        return Some(Reason::MissingToken);
    }
    (PriceToken::read(&click.impression_token).is_none() && !was_shown(click, keys)).then_some(Reason::ForgedToken)
}
