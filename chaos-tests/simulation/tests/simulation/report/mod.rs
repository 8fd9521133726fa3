//! The report of a chaos run: its figures, and its forms for runs that held, are broken, or nearly did not happen.

mod fault_kind;
mod figures;
mod forms;
mod game_day;
mod markup;
mod outcome;
mod percentiles;
mod plot;
mod record;
mod runs;
mod services;
