//! Tests for converting Markdown to roff.

use super::ManPage;

#[test]
fn headings_tables_and_examples_become_a_page() {
    let page = ManPage { name: "ha.cf", about: "about it", version: "1.2.3", see: "systole(1)" };
    let text = "One `line` with\na [link](x.md).\n\n### Times\n\n| line | meaning |\n| --- | --- |\n| `keepalive 2` | beats \\| time |\n\n- an item\n\n```ha.cf\n.node a\n```\n";
    let page = String::from_utf8(page.of(text)).unwrap_or_default();
    for part in [
        ".TH ha.cf 5 \"systole 1.2.3\"",
        "ha.cf \\- about it",
        "One \\fBline\\fR with a link.",
        ".SH TIMES",
        ".TP\n\\fBkeepalive 2\\fR\nbeats | time",
        "an item",
        ".nf",
        "\\&.node a",
        ".SH \"SEE ALSO\"\nsystole(1)",
    ] {
        assert!(page.contains(part), "{part:?} is missing in\n{page}");
    }
    assert!(!page.contains("meaning"), "titles of a table are left out\n{page}");
}
