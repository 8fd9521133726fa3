//! The servers beside ours: Redis, nginx, and HTTP without any work behind it.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::response::Redirect;
use axum::routing::{get, post};
use clicktally_embedded::{Child, ChildSpec, port};
use clicktally_runtime::cpu_time;
use nix::sys::signal::Signal;
use tokio::net::TcpListener;

const BARE_READY: &str = "the bare server listens";

/// A bare HTTP server that sends back what it gets at `/`, redirects at `/v1/click` and answers 202 elsewhere, until it is killed.
#[allow(clippy::print_stdout)] // Its parent waits for the line.
pub async fn bare_server(port: u16) -> anyhow::Result<()> {
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    println!("{BARE_READY}");
    Ok(axum::serve(
        listener,
        Router::new()
            .route("/", post(async |body: Bytes| body))
            .route("/v1/click", get(async || Redirect::to("https://shop.example/shoes")))
            .fallback(async |_: Bytes| StatusCode::ACCEPTED),
    )
    .await?)
}

pub(super) struct Server {
    child: Child,
    pub(super) address: SocketAddr,
}

impl Server {
    pub(super) fn cpu_time(&self) -> anyhow::Result<Duration> {
        cpu_time::of(self.child.pid()).context("a server has no CPU time in procfs")
    }
}

async fn start(
    folder: &Path,
    service: &'static str,
    program: String,
    ready_line: &'static str,
    arguments: impl FnOnce(u16) -> std::io::Result<Vec<String>>,
) -> anyhow::Result<Server> {
    let port = port::choose_free()?;
    let spec = ChildSpec {
        service,
        program,
        arguments: arguments(port)?,
        environment: Vec::new(),
        log: folder.join(format!("{service}.log")),
        ready_line: Some(ready_line),
        orphan_signal: Signal::SIGKILL,
        run_as: None,
    };
    let mut child = Child::spawn(spec).await?;
    child.wait_ready(crate::eventually::HANG_MAX).await?;
    Ok(Server { child, address: SocketAddr::from(([127, 0, 0, 1], port)) })
}

/// This program again.
pub(super) async fn start_bare_server(folder: &Path) -> anyhow::Result<Server> {
    let program = std::env::current_exe().context("this program has no path")?.display().to_string();
    start(folder, "bare", program, BARE_READY, |port| Ok(vec!["bare-server".to_owned(), port.to_string()])).await
}

/// Writes to disk once a second, as a store of budgets must.
pub(super) async fn start_redis(folder: &Path) -> anyhow::Result<Server> {
    let arguments = |port: u16| {
        let (port, folder) = (port.to_string(), folder.display().to_string());
        let arguments =
            ["--port", &port, "--dir", &folder, "--save", "", "--appendonly", "yes", "--appendfsync", "everysec"];
        Ok(arguments.map(str::to_owned).to_vec())
    };
    start(folder, "redis", "redis-server".to_owned(), "Ready to accept connections", arguments).await
}

/// One process, which answers 202 and keeps nothing.
pub(super) async fn start_nginx(folder: &Path) -> anyhow::Result<Server> {
    let arguments = |port: u16| {
        let settings = format!(
            "daemon off; master_process off; error_log stderr notice; pid nginx.pid; events {{}}
             http {{ access_log off; keepalive_requests 1000000; server {{ listen 127.0.0.1:{port}; return 202; }} }}"
        );
        std::fs::write(folder.join("nginx.conf"), settings)?;
        Ok(["-p", &folder.display().to_string(), "-c", "nginx.conf"].map(str::to_owned).to_vec())
    };
    start(folder, "nginx", "/usr/sbin/nginx".to_owned(), "getrlimit", arguments).await
}
