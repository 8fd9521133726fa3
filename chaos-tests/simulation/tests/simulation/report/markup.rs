use clicktally_chaos_report::markup;

#[test]
fn literals_are_markup_and_values_are_text() {
    let mut out = String::new();
    markup!(out, "<b title=\"{}\">{}</b>", "\"><script>", "a & b\u{1b}[31m\n");
    assert_eq!(out, "<b title=\"&quot;&gt;&lt;script&gt;\">a &amp; b\u{fffd}[31m\n</b>");
}
