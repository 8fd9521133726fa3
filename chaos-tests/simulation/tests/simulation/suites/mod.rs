//! The rules by which a chaos run plans its faults and judges what it sees.

mod budget_watch;
mod checks;
mod cli;
mod eventually;
mod game_day;
mod lease_watch;
mod link_quality;
mod other_cluster;
mod recovery;
mod report_watch;
mod schedule;
mod silence;
mod socket_owner;
mod terms_watch;
mod timeline;
mod verdicts;
