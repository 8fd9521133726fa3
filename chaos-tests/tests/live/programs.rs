//! Programs of other makers that trials run.

use tokio::process::Command;

pub(crate) const PROJECT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// What a command prints. It must succeed.
pub(crate) async fn printed(command: &mut Command) -> String {
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Installs packages of Python, once. Returns their folder, for `PYTHONPATH`.
pub(crate) async fn python_packages(packages: &[&str]) -> String {
    printed(Command::new(format!("{PROJECT}/deploy/python-packages")).arg(env!("CARGO_TARGET_TMPDIR")).args(packages))
        .await
}
