//! The whole `clicktally` binary: the command line, with the heavy libraries that the demo does without.

/// A click is a dozen short strings. jemalloc saves a tenth of a busy node's time; so does mimalloc, with more memory.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc reads its settings from this symbol. The variable `_RJEM_MALLOC_CONF` overrides them.
///
/// * `background_thread`: free pages return to the system also if the thread that freed them has ended or is idle.
/// * `huge_arena_pac_thp`, which needs `metadata_thp`: buffers of 8 MiB or more get huge pages. The tasks of a nightly
///   run otherwise spend a tenth of their time in page faults.
#[cfg(target_os = "linux")]
#[allow(unsafe_code)] // Exporting a symbol is unsafe, because another library could define it too.
#[unsafe(export_name = "_rjem_malloc_conf")]
static ALLOCATOR_SETTINGS: &[u8; 67] = b"background_thread:true,metadata_thp:always,huge_arena_pac_thp:true\0";

fn main() -> std::process::ExitCode {
    clicktally_sql::link();
    clicktally_ballista::link();
    let commit = git_version::git_version!(
        args = ["--always", "--abbrev=8", "--exclude=*", "--dirty=-modified"],
        fallback = "unknown"
    );
    clicktally_program::main(commit)
}
