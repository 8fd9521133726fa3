//! The rules of a campaign's budget: what an answer says, when it turns into *pause*, and how fast a campaign spends.
//!
//! Everything here is synchronous and pure: facts and the time go in, a decision comes out. The HTTP interface, the
//! node's actors and the simulation call the same rules, so one test of a promise covers all three.
//!
//! *Promises*: every positive answer expires. Timeout, error and unknown become *pause* in [`fail_closed::close`] and
//! in no other place. A positive answer never risks more than remains and is tolerated.

pub mod answer;
pub mod compact;
pub mod day_plan;
pub mod fail_closed;
pub mod kept;
pub mod last_decisions;
pub mod pace;
pub mod policy;
pub mod unwritten;
pub mod velocity;

pub use answer::{BudgetAnswer, BudgetDecision, RiskInputs};
pub use day_plan::{CampaignMoney, PacePlan};
pub use fail_closed::{LaneFailure, close, close_missing};
pub use kept::KeptAnswer;
pub use last_decisions::{LastDecision, LastDecisions};
pub use pace::Pacer;
pub use policy::{BudgetFacts, BudgetRules, BudgetVerdict, CLOCK_DIFFERENCE_MAX, DeliveryFacts};
pub use unwritten::{Unwritten, WaitingPlace};
pub use velocity::{RECENT_MINUTES, SpendVelocity};
