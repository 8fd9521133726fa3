//! Never run: see `Cargo.toml`.

fn main() {}
