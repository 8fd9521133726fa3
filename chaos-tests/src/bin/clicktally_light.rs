//! The `clicktally` binary without the SQL engine, Ballista and jemalloc. The demo runs it, and so need not build them.

fn main() -> std::process::ExitCode {
    clicktally_program::main("light")
}
