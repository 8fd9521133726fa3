//! No error and no printed configuration holds a secret.

use clicktally_node::config::Config;

use super::load;

#[test]
fn an_error_never_repeats_a_secret() {
    for text in [
        "[[sources]]\nname = \"shop\"\ntoken = hunter2hunter2hunter2",
        "[[sources]]\nname = \"shop\"\ntoken = \"hunter2\"",
        "[[sources]]\nname = \"shop\"\ntoken = [\"hunter2\"]",
        "[[sources]]\nname = \"shop\"\ntoken = \"hunter2 \ttabs are not visible\"",
        "[[sources]]\nname = 5\ntoken = \"hunter2hunter2hunter2\"",
        "[postgres]\nurl = \"mysql://me:hunter2@db/x\"",
        "[postgres]\nurl = \"postgres://me:hunter2@db/x",
        "[postgres]\nurl = {password = \"hunter2\"}",
        "[archive]\nlocation = \"s3://key:hunter2@bucket/x\"",
        "postgres = \"postgres://me:hunter2@db/x\"",
        "sources = \"hunter2hunter2hunter2\"",
    ] {
        let error = load(text).unwrap_err().to_string();
        assert!(!error.contains("hunter2"), "{error}");
    }
    let error = load("[[sources]]\nname = \"shop\"\ntoken = 12345678901234567").unwrap_err().to_string();
    assert!(error.contains("token") && !error.contains("12345678901234567"), "{error}");
}

#[test]
fn secrets_are_not_shown() {
    let config = load("[postgres]\nurl = \"postgres://me:hunter2@db/x?sslmode=require\"\n[log]\ntls = true\nuser = \"me\"\npassword = \"hunter2\"\n[[sources]]\nname = \"shop\"\ntoken = \"0123456789abcdef\"").unwrap();
    let shown = format!("{config:?}{}", toml::to_string(&config.masked()).unwrap());
    assert!(!shown.contains("hunter2") && !shown.contains("0123456789abcdef"), "{shown}");
}

#[test]
fn a_password_is_hidden_wherever_a_url_holds_it() {
    for (url, shown) in [
        ("postgres://me:hunter2@db:5432/x", "postgres://me:********@db:5432/x"),
        ("postgres://me:hunt@er2@db/x", "postgres://me:********@db/x"),
        ("postgres://me@db/x?sslmode=require", "postgres://me@db/x?sslmode=require"),
        ("postgres://me@db/x?password=hunter2&sslmode=require", "postgres://me@db/x?password=********&sslmode=require"),
        ("host=db password=hunter2", "********"),
        ("", ""),
    ] {
        let mut config = Config::default();
        config.postgres.url = url.to_owned();
        assert_eq!(config.masked().postgres.url, shown, "{url}");
    }
}
