//! The stored form of commands: what Raft logs hold, and what travels to a leader.
//!
//! A command is stored as its number, followed by its fields in order. That is how bincode writes an enum. The table
//! below is frozen: append a row for a new command, and never change or reuse a number.
//!
//! Logs also hold commands that no supported release needs any more. They are converted here, and nowhere else. Each
//! becomes a command that apply treats in exactly the same way, so an old log replays to the state that it gave before.

use std::fmt;
use std::sync::Arc;

use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Command, ShardCheckpoint};
use crate::account::LateCharge;
use crate::checkpoint::Checkpoint;
use crate::lease::LeaseCharge;
use crate::signed_price::SignedClicks;

/// Each row has a number, the stored fields in order, and the command that they make.
macro_rules! stored {
    (
        written { $($number:literal ($($field:ident),*) $variant:ident $body:tt)+ }
        converted { $($old_number:literal ($($old_field:ident),*) $command:expr;)+ }
    ) => {
        impl Serialize for Command {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self {
                    Command::Checkpoints(all) if ShardCheckpoint::charge_late_clicks(all) => {
                        write(52, (all, Vec::from_iter(all.iter().map(|one| &one.late_charges))), serializer)
                    }
                    $(Command::$variant $body => write($number, ($($field,)*), serializer),)+
                }
            }
        }

        fn read<'de, A: SeqAccess<'de>>(mut stored: A) -> Result<Command, A::Error> {
            match next::<u32, A>(&mut stored)? {
                $($number => next(&mut stored).map(|($($field,)*)| Command::$variant $body),)+
                $($old_number => next(&mut stored).map(|($($old_field,)*)| $command),)+
                number => Err(de::Error::custom(format_args!("no command has the number {number}"))),
            }
        }
    };
}

stored! {
    written {
        0 (settings) Configure(settings)
        1 (record) RegisterNode(record)
        2 (node) RemoveNode(node)
        3 (assignment) AssignShard(assignment)
        5 (terms) SetCampaign(terms)
        6 (published_revision) SinkProgress { published_revision }
        7 (node, incarnation) LeaseWorker { node, incarnation }
        8 (plan) PlanMove(plan)
        9 (node, is_draining) SetDraining { node, is_draining }
        10 (node, level) AnnounceLevel { node, level }
        11 (through_revision) TermsExported { through_revision }
        12 (log) IdentifyLog { log }
        13 (skip) SkipOffsets(skip)
        14 (adoption) AdoptLog(adoption)
        15 (cluster) FoundCluster { cluster }
        16 (texts) KeepTexts(texts)
        19 (terms) PlanTerms(terms)
        20 (plan) CancelTerms(plan)
        21 (plan) EnactTerms(plan)
        22 (draw) DrawLease(draw)
        23 (settlement) SettleLease(settlement)
        24 (agreed) SetDelivery(agreed)
        25 (agreed) PlanDelivery(agreed)
        29 (judged, prices) JudgeClicks { judged, prices, judged_max: None }
        31 (campaign_id, state) SetCampaignState { campaign_id, state, author: None }
        32 (draw) DrawLeaseOnce(draw)
        33 (judged, prices, judged_max) JudgeClicks { judged, prices, judged_max: Some(judged_max) }
        34 (node, secondaries) ExpectRegions { node, secondaries }
        35 (one) LoneCheckpoint(one)
        36 (campaign_id, state, author) SetCampaignState { campaign_id, state, author: Some(author) }
        38 (is_on) PublishBlocks { is_on }
        39 (expected_revision, amounts, credits) SetBilled { expected_revision, amounts, credits }
        40 (at_ms, free_after_stop_ms) KeepAccounts { at_ms, free_after_stop_ms }
        41 (due) EnactStop(due)
        42 (expected_revision, open_day, bills, at_ms) SetFinalBills { expected_revision, open_day, bills, at_ms }
        43 (terms, delivery, fields) PlanFields { terms, delivery, fields }
        44 (terms, delivery, is_stopped) RestoreTerms { terms, delivery, is_stopped }
        45 (campaign_id, state, author) RestoreState { campaign_id, state, author }
        47 (checkpoints) Checkpoints(checkpoints)
        48 (ads, handovers, moves) SetAds { ads, handovers, moves }
        49 () FollowFlights {}
        50 (expected_revision, spends) SetImported { expected_revision, spends }
        51 (now_ms) RewindTime { now_ms }
        53 (hand_over) HandOver(hand_over)
        54 (judged, cells, judged_max) JudgeCells { judged, cells, judged_max }
    }
    converted {
        4 (checkpoint) Command::lone(checkpoint);
        17 (ads) Command::SetAds { ads, handovers: Vec::new(), moves: Vec::new() };
        18 (checkpoint) Command::lone(checkpoint);
        26 (checkpoint, charges) priced(checkpoint, charges, SignedClicks::default());
        27 (judged) Command::JudgeClicks { judged, prices: Vec::new(), judged_max: None };
        28 (checkpoint, charges, signed) priced(checkpoint, charges, signed);
        30 (checkpoint, charges, signed) priced(checkpoint, charges, signed);
        37 (expected_revision, amounts) Command::SetBilled { expected_revision, amounts, credits: Vec::new() };
        46 (ads, handovers) Command::SetAds { ads, handovers, moves: Vec::new() };
        52 (checkpoints, late_charges) with_late_charges(checkpoints, late_charges);
    }
}

fn with_late_charges(mut checkpoints: Vec<Arc<ShardCheckpoint>>, late_charges: Vec<Vec<LateCharge>>) -> Command {
    checkpoints.iter_mut().zip(late_charges).for_each(|(one, late)| Arc::make_mut(one).late_charges = late);
    Command::Checkpoints(checkpoints)
}

fn priced(checkpoint: Checkpoint, charges: Vec<LeaseCharge>, signed: SignedClicks) -> Command {
    Command::LoneCheckpoint(Box::new(ShardCheckpoint { charges, signed, ..checkpoint.into() }))
}

fn write<S: Serializer>(number: u32, fields: impl Serialize, serializer: S) -> Result<S::Ok, S::Error> {
    (number, fields).serialize(serializer)
}

fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(stored: &mut A) -> Result<T, A::Error> {
    stored.next_element()?.ok_or_else(|| de::Error::custom("the command is cut short"))
}

struct CommandVisitor;

impl<'de> Visitor<'de> for CommandVisitor {
    type Value = Command;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the number of a command, and its fields")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, stored: A) -> Result<Command, A::Error> {
        read(stored)
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Command, D::Error> {
        deserializer.deserialize_tuple(2, CommandVisitor)
    }
}
