//! The table of invariants: the only place where a number and its statement are written.
//!
//! A check names its invariant by variant. `docs/internals/invariants.md` repeats the statements for people, and
//! a test of the simulation compares it with this table. Another test compares the numbers in the names of the files of
//! this folder.

use std::fmt;

macro_rules! invariants {
    ($($number:literal $name:ident $statement:literal)+) => {
        /// What must hold in every run, whatever fails.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Invariant {
            $(#[doc = $statement] $name = $number,)+
        }

        impl Invariant {
            /// In the order of their numbers.
            pub const ALL: &'static [Invariant] = &[$(Invariant::$name,)+];

            /// The n of CT-n. Numbers are given once and are never reused.
            pub fn number(self) -> u8 {
                match self {
                    $(Invariant::$name => $number,)+
                }
            }

            pub fn statement(self) -> &'static str {
                match self {
                    $(Invariant::$name => $statement,)+
                }
            }
        }
    };
}

invariants! {
    1 Conservation "final window counts = distinct valid on-time clicks of the log."
    2 OffsetChain "a shard's committed offset is the end of the log once it is quiet, and epochs never go back."
    3 ReplicasEqual "replicas that applied the same entries hold the same state, byte for byte."
    4 PublishedRows "a row's revision in PostgreSQL never goes back; what is published is what the replicas hold."
    5 Budget "what a campaign has spent is its counted clicks at their prices, without those given back; a yes about a budget neither \
              outlives its expiry nor risks more than remains and is tolerated, at the spend rate of its last seconds. \
              No campaign is paused for a risk that fits into what remains."
    6 FailClosed "a replica that is stale says no about a budget, and an ad server goes by no answer that has ended."
    7 LedgerBalanced "ledger entries sum to zero per transaction and currency."
    8 ArchiveWhole "every click of the raw log is in the archive, exactly once by manifest."
    9 DifferencesExplained "batch and stream agree, or every differing click and amount has a named cause."
    10 ReadOnce "for each shard, read = counted + duplicate + late + invalid + quarantined + misrouted, and read is what the \
                 partition holds without what an operator skipped."
    11 AcknowledgedIsLogged "every click that was acknowledged is in the raw log."
    12 UsersAndCosts "a row's unique users are within the sketch's bound of the exact number, its costs exact."
    13 WatermarkHonest "a watermark never goes back, and moves only where clicks have passed it or a partition is proven empty; \
                        what is late is declared late."
    14 Liveness "after the faults everything heals."
    15 HeardIsNotRobbed "no shard is taken from a node that its leader has heard within a lease."
    16 OneLifeAReign "a restarted node never resumes leadership in the same term."
    17 AnswersHold "what was acknowledged stays done, and a read proven fresh holds everything committed before it."
    18 WholeDisksLetIn "a node whose disk has lost nothing is let in; one restored from an older copy is not, where a leader \
                        remembers more."
    19 LogReachesBack "a log reaches back to the snapshot before the newest, unless a peer's snapshot has taken the place of both."
    20 OlderBuildsGoOn "no member is stopped by a command of a newer build, unless it was set back to an older one."
    21 StateSound "every state that apply reaches keeps the rules of its parts."
    22 TermsHeld "from the first report on, terms stay in the state until PostgreSQL is reported to hold them."
    23 BilledAsOfTheClick "every accepted click is billed once, at the price in force at its time or a lower signed one, \
                           and within the budget of that time, or is given away for a named cause."
    24 BooksAgree "a document is the sum of its lines, the ledger is the sum of the final documents, and no sum mixes two currencies."
    25 FinalStays "a final document never changes; a later run adds the difference as a memo, and adds nothing over equal inputs."
    26 FinalWhenReady "a day becomes final after its end and lateness, from a run that saw all of it and was reconciled without a page, \
                       or by a recorded override."
    27 IdsHaveTexts "a group that counts under the id of a text has the text."
    28 LeasesFit "when a lease is granted, what is spent and what is leased fit into the budget; a lease is granted once for a key, and \
                  holds its money until its clicks are counted, and no longer. \
                  Only an operator ends an operator's pause."
    29 DaysCharged "the clicks of a day are charged to that day in the campaign's own time zone, and a lease fits into what the day's \
                    budget has left."
    30 InvoicesNumbered "numbered invoices and credit notes sum to the final documents that they are over, and each document is on \
                         one; numbers have no gap, and dates follow them. Credit notes have the tax of their invoice \
                         and never exceed its clicks. Each adjustment is billed once, and no deposit or credit note pays \
                         more than it holds."
    31 CreditedOnce "each verdict is read once; a click that was charged is given back, once, while its verdict in force calls it \
                     invalid."
    32 JudgedAlike "the rules of fraud find exactly the clicks that they describe, whatever the number of scorers, their \
                    restarts and the memory of a review."
    33 SpentIsBilled "once all is counted, a campaign has spent what its bill will charge, in all and on its local day, apart from \
                      the differences that the billing policy names."
    34 ClockForgotten "a wrong clock lets nothing expire more than a few days early and reopens no final minute with clicks, \
        and once it is right, clicks are charged again."
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CT-{}", self.number())
    }
}
