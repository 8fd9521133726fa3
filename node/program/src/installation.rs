//! How every command finds its installation: by a node's configuration file, in `--config` or `CLICKTALLY_CONFIG`.
//!
//! The file also names a node's address and the files of keys. They become the defaults of the options for them, and
//! the command line is parsed again. So those options and their own variables override the file.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use clap::builder::Resettable;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, Id, value_parser};
use clicktally_node::config::Config;

const CONFIG_VARIABLE: &str = "CLICKTALLY_CONFIG";
const URL_VARIABLE: &str = "CLICKTALLY_URL";

/// Subcommands that need only a node's address or a file of keys, and so declare no `--config` themselves. `load` is
/// not among them: it invents clicks, which must not reach an installation that only the environment names.
const WITHOUT_OWN_CONFIG: [&str; 13] = [
    "access",
    "account",
    "budget",
    "campaign",
    "catalog",
    "cluster",
    "conversions",
    "impressions",
    "link",
    "publishers",
    "region",
    "report",
    "watch",
];

/// Gives the subcommands `--config`, and that option its variable.
pub(crate) fn with_config_option(program: Command) -> Command {
    let option = Arg::new("config").long("config").value_name("FILE").value_parser(value_parser!(PathBuf)).global(true);
    let option = option.help("A node's configuration file, which names its address and its files of keys");
    let program = program.mut_subcommands(|command| match command.get_name() {
        "config" => change_options(command, &|file| if file.get_id() == "file" { with_variable(file) } else { file }),
        "watch" => command.arg(option.clone()).mut_arg("urls", url_of_watch),
        name if WITHOUT_OWN_CONFIG.contains(&name) => command.arg(option.clone()),
        _ => command,
    });
    change_options(program, &|option| if option.get_long() == Some("config") { with_variable(option) } else { option })
}

/// Templates pass an unset variable on as an empty one, which clap would refuse.
fn with_variable(option: Arg) -> Arg {
    let is_empty = std::env::var_os(CONFIG_VARIABLE).is_some_and(|file| file.is_empty());
    if is_empty { option } else { option.env(CONFIG_VARIABLE) }
}

/// The variable is only a default here, because clap would find it in conflict with `--into-log`.
fn url_of_watch(option: Arg) -> Arg {
    match std::env::var(URL_VARIABLE).ok().filter(|url| !url.is_empty()) {
        Some(url) => {
            with_default(option.required_unless_present(Resettable::<Id>::Reset), &url).hide_default_value(true)
        }
        None => option.required_unless_present("config"),
    }
}

/// The program with the defaults that the configuration file gives. `None`: the command line needs no such default.
///
/// # Errors
/// The file is needed, and is unreadable or invalid.
pub(crate) fn with_defaults_of_config(program: Command, matches: &ArgMatches) -> anyhow::Result<Option<Command>> {
    let Some((verb, mut given)) = matches.subcommand() else { return Ok(None) };
    while let Some((_, inner)) = given.subcommand() {
        given = inner;
    }
    let is_url_only = WITHOUT_OWN_CONFIG.contains(&verb);
    let file = given.try_get_one::<PathBuf>("config").ok().flatten();
    let Some(file) = file.filter(|_| is_url_only || matches!(verb, "backup" | "quarantine")) else { return Ok(None) };

    let source = |id: &str| given.ids().any(|known| known == id).then(|| given.value_source(id)).flatten();
    let url_source = match verb {
        "watch" if source("urls") == Some(ValueSource::DefaultValue) => Some(ValueSource::EnvVariable),
        "watch" => source("urls"),
        // The argument `url` of `link check` is the link.
        "link" if matches.subcommand_matches(verb).and_then(ArgMatches::subcommand_name) == Some("check") => {
            source("node")
        }
        _ => source("url"),
    };
    let names_node = match url_source {
        Some(ValueSource::CommandLine) => false,
        // An option overrides a variable. But a job gives `backup` a file for PostgreSQL, and a URL for the nodes.
        Some(ValueSource::EnvVariable) => is_url_only && source("config") == Some(ValueSource::CommandLine),
        _ => true,
    };
    if !names_node && !matches!(verb, "access" | "link") {
        return Ok(None);
    }

    let config = Config::load(Some(file))?;
    if let Some(setting) = missing_key_file(matches, &config, source) {
        tracing::warn!(
            "{} has no {setting}, so this command uses the default file in the working folder",
            file.display()
        );
    }
    let url = node_url(&config, source("client_certificate").is_some());
    let change = |option: Arg| match (verb, option.get_long()) {
        (_, Some("url")) if names_node => with_default(option.env(None), &url),
        ("link", Some("public-url")) if names_node => with_default(option, &config.node.public_url),
        ("link", Some("keys")) => with_default(option, &config.capture.link_keys),
        ("access", Some("file")) => with_default(option, &config.access.file),
        _ => option,
    };
    Ok(Some(change_options(program, &change)))
}

/// The empty setting that should have named the command's file of keys. The default file may be another installation's.
fn missing_key_file(
    matches: &ArgMatches,
    config: &Config,
    source: impl Fn(&str) -> Option<ValueSource>,
) -> Option<&'static str> {
    let (verb, given) = matches.subcommand()?;
    let (option, setting, value) = match (verb, given.subcommand_name()?) {
        ("access", "create" | "list" | "revoke") => ("file", "[access] file", &config.access.file),
        ("link", _) => ("keys", "[capture] link_keys", &config.capture.link_keys),
        _ => return None,
    };
    (value.is_empty() && source(option) == Some(ValueSource::DefaultValue)).then_some(setting)
}

/// Where a command reaches the node: at the admin port if it has a client certificate, and else at the public port.
pub fn node_url(config: &Config, has_client_certificate: bool) -> String {
    let (listen, certificate) = if has_client_certificate && !config.admin.listen.is_empty() {
        (&config.admin.listen, &config.admin.tls_certificate)
    } else {
        (&config.node.http_listen, &config.node.tls_certificate)
    };
    // A certificate is made out to the node's name.
    let name = config.node.http_advertise.rsplit_once(':').filter(|_| !certificate.is_empty());
    match (name, listen.parse::<SocketAddr>()) {
        (Some((host, _)), Ok(address)) => format!("https://{host}:{}", address.port()),
        _ => local_url(listen, certificate),
    }
}

/// Where this machine reaches a port that listens on `listen`. An empty `certificate` means plain HTTP.
pub(crate) fn local_url(listen: &str, certificate: &str) -> String {
    let scheme = if certificate.is_empty() { "http" } else { "https" };
    match listen.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => {
            format!("{scheme}://{}:{}", Ipv4Addr::LOCALHOST, address.port())
        }
        _ => format!("{scheme}://{listen}"),
    }
}

/// An empty value changes nothing.
fn with_default(option: Arg, value: &str) -> Arg {
    if value.is_empty() { option } else { option.default_value(&*value.to_owned().leak()) }
}

/// Changes the options of a command and of all its subcommands.
fn change_options(command: Command, change: &dyn Fn(Arg) -> Arg) -> Command {
    command.mut_args(change).mut_subcommands(|inner| change_options(inner, change))
}
