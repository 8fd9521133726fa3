//! Every planted mistake. The product plants one by its name with `fault::is_broken`, so a new row rebuilds only this crate.

macro_rules! mutants {
    ($($layer:ident { $($name:ident = $text:literal: $mistake:literal,)+ })+) => {
        /// One promise broken on purpose, as a plausible mistake would break it.
        ///
        /// This table is the only place where a mutant is described. The simulation hunts every one of them, and `make
        /// sim-mutants` writes them into `docs/internals/simulation.md`.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Mutant {
            $($(#[doc = $mistake] $name,)+)+
        }

        impl Mutant {
            pub const ALL: &'static [Mutant] = &[$($(Mutant::$name,)+)+];

            /// As `CLICKTALLY_BREAK` spells it.
            pub fn name(self) -> &'static str {
                match self {
                    $($(Mutant::$name => $text,)+)+
                }
            }

            /// The mistake in words, for people.
            pub fn mistake(self) -> &'static str {
                match self {
                    $($(Mutant::$name => $mistake,)+)+
                }
            }

            pub fn layer(self) -> Layer {
                match self {
                    $($(Mutant::$name => Layer::$layer,)+)+
                }
            }
        }
    };
}

/// Which part of the product makes a mistake, and therefore how much of it must run for the mistake to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layer {
    /// The pure rules: counting, apply, placement, budgets, and the shells that the simulation models.
    Rules,
    /// The machinery of a whole node: Raft, disks, snapshots, upgrades.
    Nodes,
    /// The rules of what is owed: terms, bills, documents, ledger, reconciliation.
    Billing,
    /// The rules of fraud: scorers and the review of a day.
    Fraud,
    /// What budgets expect of the bill: accounts, hand-overs, stops and planned fields.
    Budgets,
}

mutants! {
    Rules {
        ReplacedTermsLost = "replaced-terms-lost": "terms that are replaced before PostgreSQL has them are forgotten",
        Identity = "identity": "clicks are counted without a look at the ids already seen",
        Offset = "offset": "counts are merged without comparing the checkpoint's offsets with the committed ones",
        Sink = "sink": "rows are added up in PostgreSQL instead of replaced by revision",
        EpochUnchecked = "epoch-unchecked": "a checkpoint of a former owner is accepted",
        MergeReplaces = "merge-replaces": "a partial count replaces the stored one instead of being added to it",
        WatermarkByTimer = "watermark-by-timer": "a shard that has not read to the log's end follows the clock all the same",
        LostTailProves = "lost-tail-proves": "a log that ends before the shard's offset counts as read to its end",
        ProofAfterAnswer = "proof-after-answer": "a proof of emptiness carries the time of the answer, not that of the question",
        ProofByOwnClock = "proof-by-own-clock": "a proof of emptiness carries the wall clock of the shard's owner, not the log's",
        WatermarkGoesBack = "watermark-goes-back": "a new owner starts without its predecessor's watermark, and apply accepts any",
        DedupEvictedEarly = "dedup-evicted-early": "seen ids are forgotten when their window fires, not when it is final",
        ForgottenIdsCharged = "forgotten-ids-charged": "seen ids that are forgotten still count against the memory of their group",
        SnapshotWithoutSeenIds = "snapshot-without-seen-ids": "snapshots leave out the seen ids",
        RefusedRowStopsAll = "refused-row-stops-all": "a row that PostgreSQL refuses keeps back all rows behind it",
        UpsertUnversioned = "upsert-unversioned": "rows replace each other in PostgreSQL regardless of their revision",
        SinkOffsetsFirst = "sink-offsets-first": "the sink's offsets are committed before their rows",
        ReportedUnpublished = "reported-unpublished": "windows are reported as published before they are",
        LateAfterCommit = "late-after-commit": "a checkpoint is proposed before its late clicks are durable",
        LateDropped = "late-dropped": "late clicks are counted as late and sent nowhere",
        AheadMovesWatermark = "ahead-moves-watermark": "a click dated ahead of its arrival moves the watermark beyond its arrival",
        CampaignNotInIdentity = "campaign-not-in-identity": "an event that two campaigns report is one click",
        FarAheadCounted = "far-ahead-counted": "a click dated far ahead of its arrival is counted like any other",
        MisroutedCounted = "misrouted-counted": "a click in another shard's partition is counted where it is found",
        CutUncommitted = "cut-uncommitted": "a checkpoint is proposed before its predecessor is committed",
        GapTakenForSuccess = "gap-taken-for-success": "an offset gap is taken for a success",
        EvictedUnpublished = "evicted-unpublished": "windows leave replicated state before they are published",
        MoveEpochUnchecked = "move-epoch-unchecked": "assignments do not compare the epoch they saw",
        ResetToLatest = "reset-to-latest": "a newly opened reader begins at the log's end",
        StalenessIgnored = "staleness-ignored": "a stale replica says yes about a budget",
        CutOffIgnored = "cut-off-ignored": "a node that hears no majority says yes for as long as one that waits for an election",
        ClockDifferenceIgnored = "clock-difference-ignored": "a node whose clock is far off the log's says yes about a budget",
        AnswerOutlives = "answer-outlives": "a yes about a budget holds for ten times its life",
        AdServerOpensAlone = "ad-server-opens-alone": "an ad server that reaches no node goes on as the last answer said",
        UnaskedIsServed = "unasked-is-served": "an ad server that reaches no node shows a campaign of which no node has told it",
        ToleranceNeverEnds = "tolerance-never-ends": "an ad server that reaches no node serves a part for ever",
        AnswerAgesFromArrival = "answer-ages-from-arrival": "the life of an answer begins when the ad server has it, not when it asked",
        SpendTwice = "spend-twice": "a budget is charged twice for every click",
        LeasesUnsummed = "leases-unsummed": "a lease is granted without a look at what other leases hold",
        LeaseKeyIgnored = "lease-key-ignored": "a repeated request for a lease gets a second one",
        SettledLeaseRepeated = "settled-lease-repeated": "a repeated request gets its lease again after it was settled",
        EndedKeyForgotten = "ended-key-forgotten": "a repeated request gets a new lease after its first one has ended",
        TermsUndoPause = "terms-undo-pause": "new terms resume a paused campaign",
        OperatorPauseTaken = "operator-pause-taken": "an advertiser takes over an operator's pause by pausing again",
        CopyCredited = "copy-credited": "the copy of a nightly verdict on a day that has ended gives money back",
        LastBlockLost = "last-block-lost": "the last block of a final window is not published",
        UsedPartFree = "used-part-free": "the used part of a settled lease is free before its clicks are counted",
        LeaseNotCharged = "lease-not-charged": "a click is spent, and its lease keeps its money",
        LeaseSecretUnchecked = "lease-secret-unchecked": "a click names a lease that is not its ad server's, and takes its money",
        DayOverleased = "day-overleased": "a lease is granted without a look at what the day's budget has left",
        DayNotCharged = "day-not-charged": "the clicks of a day are taken off the whole budget only",
        VerdictsRepeated = "verdicts-repeated": "the offset of the verdicts is not committed with their credits",
        CreditedTwice = "credited-twice": "a second verdict on an invalid click gives its price back again",
        CreditBeforeCharge = "credit-before-charge": "a click is given back before it is counted",
        UnchargedCredited = "uncharged-credited": "an invalid click that no budget has paid for is given back",
        CreditOutranked = "credit-outranked": "a late score takes back what the review of a click has decided",
        NamedCampaignTrusted = "named-campaign-trusted": "a click is given back to the campaign that its verdict names, and not to its own",
        ChargeNoteUnchecked = "charge-note-unchecked": "a click is given back by a note that does not fit its verdict or its group",
        ObservedCredited = "observed-credited": "a mark of the mode observe gives money back",
        ModelOverrulesPerson = "model-overrules-person": "a later nightly verdict takes back what a person has decided",
        ForgottenCreditedAgain = "forgotten-credited-again": "a click that a full group has forgotten is given back again",
        DayNotCredited = "day-not-credited": "the price of an invalid click is given back to the whole budget only",
        LeasesNeverEnd = "leases-never-end": "the lease of a dead ad server holds its money for ever",
        LeaseByWallClock = "lease-by-wall-clock": "nodes are declared dead by wall clocks",
        LeaseHalved = "lease-halved": "a node loses its shards after half a lease of silence",
        GarbageSkipped = "garbage-skipped": "an unreadable record leaves no trace in the outcomes",
        HolesUnread = "holes-unread": "a shard's position is behind its last record, so a marker at a partition's end is never passed",
        LogIdentityIgnored = "log-identity-ignored": "a shard goes on at its offset in a topic that was deleted and made again",
        AbortedCounted = "aborted-counted": "the records of an aborted transaction are counted",
        SkipUnfenced = "skip-unfenced": "a late or repeated request to skip offsets passes clicks that its operator never saw",
        SkipKeepsEpoch = "skip-keeps-epoch": "a skip leaves the shard's epoch, so that its halted owner never begins anew",
        AdoptKeepsOffsets = "adopt-keeps-offsets": "a group that adopts a topic stays at its offsets in the former one",
        AdoptRepeats = "adopt-repeats": "a repeated request to adopt a topic sends the shards to its beginning again",
        HighWatermarkProves = "high-watermark-proves": "a shard that has read up to the high watermark is taken for complete",
        UnwrittenIgnored = "unwritten-ignored": "budgets ignore clicks that wait in a spool",
        QuietCampaignRisksNothing = "quiet-campaign-risks-nothing": "a campaign that has spent nothing lately is taken to risk nothing",
        DayRisksTheTotal = "day-risks-the-total": "a small daily budget is paused for the burst that the total budget expects",
        PauseLowersRate = "pause-lowers-rate": "the spend rate is averaged over a pause before it",
        SpoolLowersRate = "spool-lowers-rate": "the spend rate falls while clicks wait in a spool",
        StallLowersRate = "stall-lowers-rate": "the spend rate misses what is spent while a shard or a region holds the time back",
        TextsUnsent = "texts-unsent": "a shard counts under the id of a text that its group does not have",
        TextsForgottenEarly = "texts-forgotten-early": "texts of ids are forgotten while windows of their span are held",
        LabelsSwapped = "labels-swapped": "rows name the country of their clicks as the region",
        OtherTakenForNone = "other-taken-for-none": "a country or device that has no row of its own is counted as missing",
        OverflowLost = "overflow-lost": "the clicks of a country that has no row of its own are not counted",
        AliasesSwapped = "aliases-swapped": "the fields `device` and `format` of a JSON click change places",
        CollisionIgnored = "collision-ignored": "the clicks of two texts with one id are added together",
        CollisionCredited = "collision-credited": "a click that was set aside for its id is given back",
        SignedPriceIgnored = "signed-price-ignored": "the stream charges the campaign's price for a click with a signed one",
        SignedPriceUncapped = "signed-price-uncapped": "a signed price above that of the campaign is charged",
        LeaseAtFullPrice = "lease-at-full-price": "a lease pays the campaign's price for a click with a signed one",
        CreditAtFullPrice = "credit-at-full-price": "a verdict gives back the campaign's price for a click with a signed one",
        NoAdSkipped = "no-ad-skipped": "a compact window is read as if it had every ad of its dictionary",
        DimensionsShared = "dimensions-shared": "all cells of a compact window get the dimensions of the first",
        CopyMovesCredit = "copy-moves-credit": "a verdict on a copy takes a judged click to the copy's minute",
        RegionWorkersShared = "region-workers-shared": "all regions mint click ids with the same worker ids",
        RegionLagIgnored = "region-lag-ignored": "budgets ignore clicks that wait in another region",
        RegionLateUncharged = "region-late-uncharged": "budgets of level 9 do not pay for the late clicks of a region that was cut off",
        RegionGapUnnoticed = "region-gap-unnoticed": "a region counts as complete although its mirror skipped records",
    }
    Nodes {
        AckBeforeFsync = "ack-before-fsync": "an entry is acknowledged to the leader before it is on disk",
        FsyncErrorIgnored = "fsync-error-ignored": "a failed fsync is taken for one that succeeded",
        VoteNotDurable = "vote-not-durable": "a vote is given before it is on disk",
        ChecksumUnchecked = "checksum-unchecked": "a snapshot is installed without verifying its checksums",
        SnapshotMergesRuns = "snapshot-merges-runs": "snapshots merge the runs of cells that replicas must agree on",
        TruncationIgnored = "truncation-ignored": "a follower keeps the entries that its new leader contradicts",
        PurgeBeyondSnapshot = "purge-beyond-snapshot": "the log is purged up to what is applied, beyond the newest durable snapshot",
        NewcomerVotes = "newcomer-votes": "a node that was removed and comes back with an empty disk votes at once",
        LevelUnchecked = "level-unchecked": "commands are proposed that the build of a member does not know",
        NewerRejected = "newer-rejected": "a replica rejects a newer build's command that the others apply, instead of stopping",
        HaltUnsaid = "halt-unsaid": "a shard whose log was cut halts without reporting it",
        StaleRead = "stale-read": "a replica takes itself for fresh without asking the leader",
        LeaderReadsAlone = "leader-reads-alone": "a leader answers a read without asking a majority whether it still leads",
        AnsweredUncommitted = "answered-uncommitted": "a proposal is answered before it is committed",
        LogLostIgnored = "log-lost-ignored": "a node whose disk has lost acknowledged entries joins as if it had not",
        CompleteUnwritten = "complete-unwritten": "windows count as being in PostgreSQL as soon as they are in the topic",
        RecoveredNotForgotten = "recovered-not-forgotten": "a log begins again over entries that a recovery brought back",
        DeadVotersStay = "dead-voters-stay": "a dead voter keeps its vote, although a learner could replace it",
    }
    Billing {
        TermsRevisionLost = "terms-revision-lost": "only terms in force are carried to PostgreSQL, and not those replaced meanwhile",
        TermsNotAwaited = "terms-not-awaited": "the batch bills before PostgreSQL has every price that was in force",
        PlannedPriceForgotten = "planned-price-forgotten": "planned terms come into force with the price before them",
        PriceIntervalShifted = "price-interval-shifted": "a click at the instant of a change is billed at the terms before it",
        FirstTermsCoverAll = "first-terms-cover-all": "clicks that arrived before a campaign had terms are billed at its first ones",
        AheadBoundOfBatch = "ahead-bound-of-batch": "the batch has a bound of its own for clicks dated ahead",
        SignedPriceUnbilled = "signed-price-unbilled": "the batch bills the campaign's price for a click with a signed one",
        DearestBilledFirst = "dearest-billed-first": "the bill takes the dearest clicks first, and not the earliest",
        CheaperClickFillsBudget = "cheaper-click-fills-budget": "a cheaper click is billed after one that did not fit",
        DailyBudgetUnbilled = "daily-budget-unbilled": "clicks beyond the day's budget are billed",
        LocalDayBilledTwice = "local-day-billed-twice": "the two halves of a local day each get the whole budget of the day",
        BudgetPerDay = "budget-per-day": "what other days have billed is not taken off a budget",
        VerdictTierIgnored = "verdict-tier-ignored": "a late score overrules the review of a click",
        FirstVerdictStands = "first-verdict-stands": "a verdict that was taken back still counts",
        NightlyBilledAsReview = "nightly-billed-as-review": "the bill lets a later nightly verdict overrule a person",
        ObservedMarkBilled = "observed-mark-billed": "an observed mark takes a click off the bill",
        VerdictBillsOtherCampaign = "verdict-bills-other-campaign": "a verdict that names one campaign changes the bill of another",
        RerunRefunds = "rerun-refunds": "a budget that was lowered later takes back what was billed",
        CurrenciesMixed = "currencies-mixed": "an advertiser gets one document for campaigns in two currencies",
        CurrenciesAdded = "currencies-added": "a reconciliation adds amounts of all currencies",
        SettledForgotten = "settled-forgotten": "a run of a final day bills the whole day again, and not the difference",
        RerunRepeats = "rerun-repeats": "a rerun of a final day with equal inputs is another revision",
        DraftPosted = "draft-posted": "a draft is posted to the ledger",
        RevenueUnposted = "revenue-unposted": "the ledger gets what an advertiser owes, and not the revenue beside it",
        FinalTooEarly = "final-too-early": "a day becomes final at its end, while its clicks may still come",
        RegionNotAwaited = "region-not-awaited": "a day becomes final while another region holds some of its clicks",
        ReconciledUnchecked = "reconciled-unchecked": "a day becomes final by the reconciliation of an earlier run",
        ReconciledEarly = "reconciled-early": "a day becomes final by a reconciliation from before its end",
        PageIgnored = "page-ignored": "a day becomes final although its reconciliation pages",
        LateClicksUnbilled = "late-clicks-unbilled": "clicks that come after the invoice of their month are on no invoice",
        DeferredForEver = "deferred-for-ever": "the week for which late clicks wait begins again every night",
        CreditUnsent = "credit-unsent": "what an invoice billed too much is not given back",
        CreditTaxedAnew = "credit-taxed-anew": "a credit note has today's tax, and not that of its invoice",
        GoodwillUnsent = "goodwill-unsent": "goodwill beyond an advertiser's clicks is on no credit note",
        DepositOverdrawn = "deposit-overdrawn": "a deposit pays a whole invoice, although less of it is left",
        NumberReused = "number-reused": "two invoices get the same number",
        InvoiceBackdated = "invoice-backdated": "an issuer whose clock is behind dates an invoice before the last one",
        CollisionUnexplained = "collision-unexplained": "a click that the stream took for a copy of another one looks lost",
        AmountsUncompared = "amounts-uncompared": "a reconciliation compares clicks only, so that a price that never arrived goes unnoticed",
        AmountsCancel = "amounts-cancel": "what the stream charged too much in one window hides what it charged too little in another",
        FinalityOfAllGroups = "finality-of-all-groups": "a final window of one group closes the windows of all groups",
    }
    Fraud {
        VelocityByCalendar = "velocity-by-calendar": "clicks are counted by the calendar's minute, so a flood across its end escapes",
        GeographyDecidesAlone = "geography-decides-alone": "a traveller is marked for countries without a second sign",
        Ipv6HostIsSender = "ipv6-host-is-sender": "a robot escapes by walking through its /64",
        SendersCountedBySlice = "senders-counted-by-slice": "a scorer counts only its own slices against an address",
        BusyOfficeMarked = "busy-office-marked": "a busy address is marked although its clicks differ",
        LateClicksUnscored = "late-clicks-unscored": "a backdated flood is left to the night",
        SharedIdIsOnePerson = "shared-id-is-one-person": "people who share a user id are judged as one",
        CopiesScored = "copies-scored": "the retries of a click count against its user",
        ScoredByArrival = "scored-by-arrival": "clicks of one millisecond are judged in the order of their arrival",
        ScorerStartsCold = "scorer-starts-cold": "a restarted scorer ignores the minutes before its start",
        ScorerSettlesEarly = "scorer-settles-early": "a minute counts as done while a rule can still mark its clicks",
        ReviewSplitsSubjects = "review-splits-subjects": "a review loses the subject at the border of two passes",
        RefusalHidesFlood = "refusal-hides-flood": "each click without consent is a subject of its own",
    }
    Budgets {
        FreeClicksSpent = "free-clicks-spent": "clicks that are given away use up the budget",
        FirstDayForgotten = "first-day-forgotten": "a first daily budget leaves out the earlier clicks of its day",
        LateUncharged = "late-uncharged": "late clicks use up no budget until their day is billed again",
        LateBeyondDailyBudget = "late-beyond-daily-budget": "late clicks are charged beyond the daily budget of their day",
        TailDisplacesBill = "tail-displaces-bill": "a late click takes the budget that a later day has billed",
        ChargedAtNewTerms = "charged-at-new-terms": "a click is charged by the terms in force, and not by those of its minute",
        CreditAtNewPrice = "credit-at-new-price": "a verdict gives back a price that came after its click was charged",
        VerdictLeavesReport = "verdict-leaves-report": "a verdict reaches the budget, and not the report",
        BilledDayCredited = "billed-day-credited": "a verdict on a billed day changes the budget before its run does",
        HandOverAdds = "hand-over-adds": "a bill is added to the stream's account of its day instead of replacing it",
        HandOverDropsTail = "hand-over-drops-tail": "a hand-over drops late clicks that its run has not read",
        HandOverKeepsTail = "hand-over-keeps-tail": "a hand-over keeps late clicks that its run has billed",
        HandOverUnfenced = "hand-over-unfenced": "an older reading of the bills replaces a newer one",
        OpenDayHandedOver = "open-day-handed-over": "a day is handed over to a run that lacks some of its windows",
        CorrectionServes = "correction-serves": "the correction of old overdelivery starts a campaign again",
        PlanUndoesEdit = "plan-undoes-edit": "a planned change of one field brings back the old values of the others",
        PlanUndoesCut = "plan-undoes-cut": "a plan raises a budget that was cut after the plan was made",
        StopBilled = "stop-billed": "clicks long after a stop are billed",
        EditEndsStop = "edit-ends-stop": "an edit of a stopped campaign makes its clicks billable again",
        PostponedStartBilled = "postponed-start-billed": "a campaign whose start is postponed is billed before it",
        BackdatedEndBilled = "backdated-end-billed": "history after the end of a flight that was dated back is billed",
        ImportsSpendNothing = "imports-spend-nothing": "imported clicks use up no budget",
        FreedBudgetUnbilled = "freed-budget-unbilled": "a budget that a verdict frees makes no other billed day due",
        RaiseRefundsItsDay = "raise-refunds-its-day": "clicks after a raise of the daily budget displace those of the UTC day before",
        CampaignOfToday = "campaign-of-today": "a click gets the campaign that its ad has when the click arrives",
        AssignmentTakesAll = "assignment-takes-all": "an assignment also takes the clicks that have terms of their own",
        ExpiryByClock = "expiry-by-clock": "data expires by the wall clock alone",
        FutureTimeKept = "future-time-kept": "a group keeps the times of a clock that was ahead",
        RewindForgetsToday = "rewind-forgets-today": "a clock that is behind makes a group forget today's spend",
        OldDayReopens = "old-day-reopens": "a day that a wrong clock has billed leaves the budget when the clock is corrected",
        RewindReopensCounts = "rewind-reopens-counts": "a group follows a clock that is behind into minutes that are final",
    }
}
