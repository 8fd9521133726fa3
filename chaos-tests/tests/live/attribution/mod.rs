//! Attribution beside two programs that share no code with it.

mod month;
mod reference;
