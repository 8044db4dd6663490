//! Fuzzes the database driver's handling of PostgreSQL's configuration lines and table pages.

use systole_replica::parsers::{Lsn, assignment, compare_pages, quote};

/// Checks that no configuration line makes the parser panic, and that any text parses as a single
/// value once quoted. The same bytes also serve as two copies of a page.
pub fn configuration(data: &[u8]) {
    let (one, other) = data.split_at(data.len() / 2);
    let unwritten = Lsn(1)..=Lsn(1 << 40);
    assert_eq!(
        compare_pages(one, other, &unwritten),
        compare_pages(other, one, &unwritten)
    );

    let text = String::from_utf8_lossy(data);
    for (name, _) in text.lines().filter_map(assignment) {
        assert!(!name.is_empty());
    }
    let line = format!("name = {}", quote(&text));
    assert!(!line.contains('\n'));
    assert_eq!(assignment(&line), Some(("name", text.into_owned())));
}
