//! The whole `clicktally` binary: the command line, with the heavy libraries that the demo does without.

/// A click is a dozen short strings. jemalloc saves a tenth of a busy node's time; so does mimalloc, with more memory.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    clicktally_sql::link();
    clicktally_ballista::link();
    let commit = git_version::git_version!(
        args = ["--always", "--abbrev=8", "--exclude=*", "--dirty=-modified"],
        fallback = "unknown"
    );
    clicktally_program::main(commit)
}
