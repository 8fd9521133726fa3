//! Which node opened a connection. All nodes are on this machine, so their addresses do not tell them apart, and the
//! kernel's tables do.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// The processes of the nodes. They are looked up again only when a node has restarted, because a busy machine has
/// hundreds of processes.
#[derive(Debug)]
pub(super) struct SocketOwners {
    /// The nodes, and their configuration files.
    configs: Mutex<Vec<(u64, PathBuf)>>,
    processes: Mutex<Vec<(u64, PathBuf)>>,
}

impl SocketOwners {
    pub(super) fn new(configs: Vec<(u64, PathBuf)>) -> SocketOwners {
        SocketOwners { configs: Mutex::new(configs), processes: Mutex::default() }
    }

    pub(super) fn add(&self, node: u64, config: PathBuf) {
        self.configs.lock().push((node, config));
    }

    /// Returns the node whose process has the connection from `port` to `door`, both on this machine.
    pub(super) fn find(&self, port: u16, door: u16) -> Option<u64> {
        let inode = inode(&std::fs::read_to_string("/proc/net/tcp").ok()?, port, door)?;
        let socket = PathBuf::from(format!("socket:[{inode}]"));
        let owner = |processes: &[(u64, PathBuf)]| {
            processes.iter().find(|(_, process)| has_open(process, &socket)).map(|(node, _)| *node)
        };
        let known = owner(&self.processes.lock());
        known.or_else(|| {
            let all = std::fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
            let configs = self.configs.lock().clone();
            let found: Vec<_> = all.filter_map(|process| Some((node_of(&process, &configs)?, process))).collect();
            let owner = owner(&found);
            *self.processes.lock() = found;
            owner
        })
    }
}

/// The inode of the socket, from the kernel's table of TCP sockets.
pub fn inode(table: &str, port: u16, door: u16) -> Option<u64> {
    let ends = (format!(":{port:04X}"), format!(":{door:04X}"));
    table.lines().skip(1).find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let is_wanted = fields.get(1)?.ends_with(&ends.0) && fields.get(2)?.ends_with(&ends.1);
        if is_wanted { fields.get(9)?.parse().ok() } else { None }
    })
}

/// The node that a process runs, by the configuration file in its command line.
fn node_of(process: &Path, configs: &[(u64, PathBuf)]) -> Option<u64> {
    let command = std::fs::read(process.join("cmdline")).ok()?;
    let names =
        |config: &Path| command.split(|byte| *byte == 0).any(|word| word == config.as_os_str().as_encoded_bytes());
    configs.iter().find(|(_, config)| names(config)).map(|(node, _)| *node)
}

fn has_open(process: &Path, socket: &Path) -> bool {
    let files = std::fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    files.filter_map(|file| std::fs::read_link(file.path()).ok()).any(|target| target == socket)
}
