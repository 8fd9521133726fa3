//! The page as its readers have it: light and dark, wide and narrow, without a mouse.

use std::path::{Path, PathBuf};
use std::process::Command;

use clicktally_chaos_report::page;

use crate::report::runs::{broken, crowded, empty, good};

const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

/// The width of a window in pixels, and the theme that its user prefers: 0 is dark, 1 is light.
type Screen = (u32, u8);
const DESK: Screen = (1_280, 1);
const PHONE_AT_NIGHT: Screen = (500, 0);

/// Runs axe-core, compares widths, and leaves the complaints in the page's title.
const INSPECTION: &str = "
document.querySelectorAll('details').forEach(details => { details.open = true; });
const wide = document.documentElement.scrollWidth - document.documentElement.clientWidth;
axe.run().then(result => {
  const broken = result.violations.map(rule => rule.help + ': ' + rule.nodes.map(node => node.html.slice(0, 120)).join(' '));
  if (wide > 0) broken.push(`the page is ${wide} px too wide`);
  document.title = `inspected: ${JSON.stringify(broken)}`;
});";

fn browser() -> Command {
    let found = BROWSERS.into_iter().find(|name| Command::new(name).arg("--version").output().is_ok());
    let mut command = Command::new(found.expect("a browser is installed (apt-get install chromium)"));
    command.args(["--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--disable-background-networking"]);
    command.args(["--disable-component-update", "--disable-sync", "--hide-scrollbars"]);
    command
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns what is wrong with the page on this screen.
fn inspect(file: &Path, profile: &Path, (width, theme): Screen) -> String {
    let dom = run(browser()
        .arg(format!("--user-data-dir={}", profile.display()))
        .arg(format!("--window-size={width},900"))
        .arg(format!("--blink-settings=preferredColorScheme={theme}"))
        .args(["--virtual-time-budget=2000", "--dump-dom"])
        .arg(file));
    let (_, title) = dom.split_once("<title>inspected: ").expect("the inspection ends within its time");
    title.split_once("</title>").unwrap().0.to_owned()
}

#[test]
fn every_reader_can_use_the_page() {
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("chaos-report");
    std::fs::create_dir_all(&folder).unwrap();
    let mut install = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../axe-core"));
    let axe = std::fs::read_to_string(run(install.arg(env!("CARGO_TARGET_TMPDIR")))).unwrap();
    let profile = tempfile::tempdir().unwrap();
    let both = [DESK, PHONE_AT_NIGHT].as_slice();
    let pages = [
        ("good", good(), both),
        ("broken", broken(), both),
        ("crowded", crowded(), &[DESK]),
        ("empty", empty(), &[PHONE_AT_NIGHT]),
    ];
    // Left there for people who want to look at them.
    for (name, record, _) in &pages {
        std::fs::write(folder.join(format!("{name}.html")), page::page(record)).unwrap();
    }
    for (name, record, screens) in pages {
        let file = folder.join(format!("{name}-inspected.html"));
        let page = page::page(&record);
        std::fs::write(&file, format!("{page}<script>{axe}</script><script>{INSPECTION}</script>")).unwrap();
        for &screen in screens {
            assert_eq!(inspect(&file, profile.path(), screen), "[]", "{name}, {screen:?}");
        }
    }
}
