//! Clients that a generator has made from the OpenAPI document use a cluster with an access file. The one in Python
//! sets a campaign up and sends clicks, and the one in Rust reads what became of them.

use std::path::Path;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use tokio::process::Command;

use crate::access::create;
use crate::programs::{PROJECT, printed, python_packages};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../chaos-tests/tests/live/generated_clients");
const PACKAGES: [&str; 3] = ["pydantic==2.14.4", "python-dateutil==4.0.0", "urllib3==2.8.1"];

/// Builds `tour.rs` as a program of the generated crate. Returns the command that runs it.
async fn rust_tour(client: &Path) -> Command {
    std::fs::copy(format!("{HERE}/tour.rs"), client.join("src/main.rs")).unwrap();
    let manifest = client.join("Cargo.toml");
    let with_runtime = "[dependencies]\ntokio = { version = \"1\", features = [\"macros\", \"rt\"] }";
    std::fs::write(&manifest, std::fs::read_to_string(&manifest).unwrap().replace("[dependencies]", with_runtime))
        .unwrap();
    // The crates that both use keep our versions.
    std::fs::copy(format!("{PROJECT}/Cargo.lock"), client.join("Cargo.lock")).unwrap();
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("generated-client");
    let mut build = Command::new(env!("CARGO"));
    build.args(["build", "--quiet", "--no-default-features", "--config=profile.dev.debug=false", "--manifest-path"]);
    printed(build.arg(manifest).arg("--target-dir").arg(&target)).await;
    Command::new(target.join("debug/clicktally_http"))
}

#[tokio::test]
#[ignore = "long"]
async fn clients_made_from_the_document_count_a_click_and_read_every_answer() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let (clients, file) = (trial.folder().join("clients"), trial.folder().join("access.toml"));
    printed(Command::new(format!("{PROJECT}/api/make-clients")).arg(&clients)).await;
    let mut rust = rust_tour(&clients.join("rust")).await;
    let packages = format!("{}:{}", python_packages(&PACKAGES).await, clients.join("python").display());

    let (_, key) = create(&file, &["ops", "--role=operator"]).await;
    trial.cluster.start_nodes(&[("CLICKTALLY_ACCESS__FILE", file.to_str().unwrap())]).await.unwrap();
    trial.cluster.client = trial.cluster.client.with_key(&key).unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let arguments = [&trial.cluster.nodes[0].url, &key];
    let mut python = Command::new("python3");
    let range = printed(python.arg(format!("{HERE}/tour.py")).args(arguments).env("PYTHONPATH", packages)).await;
    assert_eq!(printed(rust.args(arguments).args(range.split_whitespace())).await, "2 clicks for 3000000 micros\n");
}
