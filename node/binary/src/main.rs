//! The `clicktally` binary.

fn main() -> std::process::ExitCode {
    let commit = git_version::git_version!(
        args = ["--always", "--abbrev=8", "--exclude=*", "--dirty=-modified"],
        fallback = "unknown"
    );
    clicktally_program::main(commit)
}
