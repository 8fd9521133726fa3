//! An S3 server with the empty bucket `clicks`. The server is moto, from PyPI. The live tests include this file too.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

const PACKAGES: [&str; 3] = ["moto[s3]==5.2.7", "flask", "flask-cors"];

pub(crate) struct S3Server {
    process: Child,
    url: String,
}

impl S3Server {
    /// Starts the server with these additions to its environment, and returns when the bucket exists.
    pub(crate) fn start(environment: &[(&str, &str)]) -> S3Server {
        // The two packages that include this file are at different depths.
        let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
        let project = folders.find(|folder| folder.join("Cargo.lock").exists()).unwrap();
        let mut install = Command::new(project.join("deploy/python-packages"));
        let installed = install.arg(env!("CARGO_TARGET_TMPDIR")).args(PACKAGES).output().unwrap();
        assert!(installed.status.success(), "the server cannot be fetched: {installed:?}");
        let mut process = Command::new("python3")
            .arg(project.join("billing/tests/nightly/s3_server.py"))
            .arg("clicks")
            .env("PYTHONPATH", String::from_utf8(installed.stdout).unwrap())
            .envs(environment.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let url = BufReader::new(process.stdout.take().unwrap()).lines().next().expect("the server starts").unwrap();
        S3Server { process, url }
    }

    /// The variables that point a client at this server.
    pub(crate) fn client_environment(&self) -> [(&str, &str); 5] {
        [
            ("AWS_ENDPOINT", &self.url),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ACCESS_KEY_ID", "trial"),
            ("AWS_SECRET_ACCESS_KEY", "trial"),
        ]
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        // Waiting closes the server's input, which ends it.
        let _ = self.process.wait();
    }
}
