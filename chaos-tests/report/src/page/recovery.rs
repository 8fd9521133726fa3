//! How fast the cluster recovered, against its goals.

use super::plot::{HEIGHT, WIDTH, round_span, share};
use super::{begin_section, begin_table, end_section, end_table};
use crate::figures::{duration, grouped};
use crate::markup::markup;
use crate::percentiles::Percentiles;
use crate::record::{RecoveryGoal, RunRecord};

pub(super) fn section(out: &mut String, record: &RunRecord) {
    let about = "A thin line is a measured time, the thick one is the goal for p99. Times depend on the machine, so a \
                 missed goal does not break a run.";
    begin_section(out, "recovery", "Recovery times", about);
    if record.recovery_goals.is_empty() {
        out.push_str("<p class=\"says\">This suite has no recovery goals.</p>\n");
        return end_section(out);
    }
    begin_table(out, "Goals and measured times", &["What recovered", "Times", "Median", "p99", "Goal"]);
    record.recovery_goals.iter().for_each(|goal| row(out, goal));
    end_table(out);
    end_section(out);
}

fn row(out: &mut String, goal: &RecoveryGoal) {
    markup!(out, "<tr><th scope=\"row\">{}</th><td data-label=\"Times\">", goal.name);
    let Some(times) = Percentiles::of(&goal.measured_ms) else {
        out.push_str("none measured</td><td></td><td></td>");
        markup!(out, "<td data-label=\"Goal\">{}</td></tr>\n", in_words(goal));
        return;
    };
    let measured = u64::try_from(goal.measured_ms.len()).unwrap_or(u64::MAX);
    markup!(out, "<div class=\"times\">{} ", grouped(measured));
    strip(out, goal);
    markup!(out, "</div></td><td data-label=\"Median\">{}</td>", duration(times.median_ms));
    markup!(out, "<td data-label=\"p99\">{}</td>", duration(times.p99_ms));
    out.push_str("<td data-label=\"Goal\"><div>");
    for comparison in times.against(goal) {
        let (class, says) = if comparison.is_met() { ("good", "\u{2713} met") } else { ("warn", "\u{2715} missed") };
        markup!(out, "<div><span class=\"{}\">{}</span> {}</div>", class, says, comparison.goal());
    }
    out.push_str("</div></td></tr>\n");
}

fn in_words(goal: &RecoveryGoal) -> String {
    let median = goal.median_goal_ms.map(|ms| format!("{} median, ", duration(ms)));
    format!("{}{} p99", median.unwrap_or_default(), duration(goal.p99_goal_ms))
}

/// Every measured time on one line. Times at the same place are drawn once.
fn strip(out: &mut String, goal: &RecoveryGoal) {
    let longest_ms = goal.measured_ms.iter().copied().max().unwrap_or(0);
    let whole_ms = round_span(longest_ms.max(goal.p99_goal_ms).saturating_add(1));
    let mut places: Vec<u64> = goal.measured_ms.iter().map(|&ms| share(ms, whole_ms, WIDTH / 10) * 10).collect();
    places.sort_unstable();
    places.dedup();
    let times: String = places.iter().map(|place| format!("M{place} 40V{}", HEIGHT - 40)).collect();
    let limit = format!("M{} 0V{HEIGHT}", share(goal.p99_goal_ms, whole_ms, WIDTH));
    markup!(
        out,
        "<svg class=\"strip\" aria-hidden=\"true\" viewBox=\"0 0 {} {}\" preserveAspectRatio=\"none\">",
        WIDTH,
        HEIGHT
    );
    markup!(out, "<path class=\"mark\" d=\"M0 100H{}\"/><path class=\"time\" d=\"{}\"/>", WIDTH, times);
    markup!(out, "<path class=\"goal\" d=\"{}\"/></svg>", limit);
}
