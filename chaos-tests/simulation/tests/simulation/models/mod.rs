//! The simulation's parts: its log, tables, disks, network, traffic and oracles.

mod agenda;
mod builds;
mod click_oracle;
mod committed;
mod disk;
mod edition;
mod happenings;
mod hosts;
mod mutants;
mod operator;
mod random;
mod shape;
mod sim_log;
mod sim_sink;
mod trace;
mod traffic;
mod transactions;
mod wire;
