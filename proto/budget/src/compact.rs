//! The compact form of a budget check, Protobuf (`proto/schema/budget.proto`). Answers are columns, so that a thousand
//! of them cost little more than one.

use std::time::Duration;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use prost::Message;

use crate::answer::{BudgetAnswer, BudgetDecision};
use crate::kept::KeptAnswer;

/// The content type of both messages.
pub const COMPACT_TYPE: &str = "application/x-protobuf";

/// Maximum number of campaigns in one budget check, in any encoding.
pub const CAMPAIGNS_MAX: usize = 1_000;

#[derive(Clone, PartialEq, Message)]
pub struct CompactQuestion {
    #[prost(fixed64, repeated, tag = "1")]
    pub campaign_ids: Vec<CampaignId>,
}

/// Each column has one value per campaign, in the order of the request.
#[derive(Clone, PartialEq, Message)]
pub struct CompactAnswer {
    #[prost(uint32, repeated, tag = "1")]
    pub serve_permille: Vec<u32>,
    #[prost(uint32, repeated, tag = "2")]
    pub valid_for_ms: Vec<u32>,
    #[prost(uint32, repeated, tag = "3")]
    pub grace_ms: Vec<u32>,
    #[prost(sint64, repeated, tag = "4")]
    pub remaining_micros: Vec<i64>,
}

impl CompactAnswer {
    pub fn of(answers: &[BudgetAnswer], now_ms: UnixMillis) -> CompactAnswer {
        // A value that overflows `u32` becomes 0, so the answer fails closed as *pause*.
        let column = |value: &dyn Fn(&BudgetAnswer) -> u64| -> Vec<u32> {
            answers.iter().map(|answer| u32::try_from(value(answer)).unwrap_or(0)).collect()
        };
        let remaining = answers.iter().map(|answer| answer.remaining.map_or(0, |left| left.amount_micros));
        CompactAnswer {
            serve_permille: column(&|answer| answer.decision.serve_permille().into()),
            valid_for_ms: column(&|answer| answer.expires_at_ms.saturating_sub(now_ms)),
            grace_ms: column(&|answer| u64::try_from(answer.grace.as_millis()).unwrap_or(0)),
            remaining_micros: remaining.collect(),
        }
    }

    /// Converts the columns to cacheable answers, for a request about `asked` campaigns sent at `asked_at`. `None`
    /// unless there is exactly one answer per campaign.
    pub fn kept(&self, asked: usize, asked_at: Duration) -> Option<Vec<KeptAnswer>> {
        let columns = [self.serve_permille.len(), self.valid_for_ms.len(), self.grace_ms.len()];
        if columns != [asked; 3] {
            return None;
        }
        let times = self.valid_for_ms.iter().zip(&self.grace_ms);
        let kept =
            self.serve_permille.iter().zip(times).map(|(&serve_permille, (&valid_for_ms, &grace_ms))| KeptAnswer {
                decision: BudgetDecision::of_permille(serve_permille),
                asked_at,
                valid_for: Duration::from_millis(valid_for_ms.into()),
                grace: Duration::from_millis(grace_ms.into()),
            });
        Some(kept.collect())
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::money::{Currency, Money};

    use super::*;
    use crate::fail_closed::{LaneFailure, close};

    #[test]
    fn answers_arrive_as_they_were_given() {
        let closed = close(7, LaneFailure::UnknownCampaign, 5_000);
        let served = BudgetAnswer {
            decision: BudgetDecision::Serve,
            remaining: Some(Money { amount_micros: -3, currency: Currency::USD }),
            expires_at_ms: 5_900,
            grace: Duration::from_secs(2),
            ..closed.clone()
        };
        let sent = CompactAnswer::of(&[served, closed], 5_000).encode_to_vec();
        let received = CompactAnswer::decode(sent.as_slice()).unwrap();
        assert_eq!(received.remaining_micros, [-3, 0]);
        let asked_at = Duration::from_secs(1);
        let kept = received.kept(2, asked_at).unwrap();
        let first = KeptAnswer {
            decision: BudgetDecision::Serve,
            asked_at,
            valid_for: Duration::from_millis(900),
            grace: Duration::from_secs(2),
        };
        assert_eq!((kept[0], kept[1].decision, kept[1].valid_for), (first, BudgetDecision::Pause, Duration::ZERO));
        assert_eq!(received.kept(3, asked_at), None);
    }

    #[test]
    fn a_number_that_no_build_sends_is_a_pause() {
        assert_eq!([1_001, u32::MAX, 0].map(BudgetDecision::of_permille), [BudgetDecision::Pause; 3]);
        for decision in [BudgetDecision::Serve, BudgetDecision::Throttle { serve_permille: 999 }, BudgetDecision::Pause]
        {
            assert_eq!(BudgetDecision::of_permille(decision.serve_permille().into()), decision);
        }
    }
}
