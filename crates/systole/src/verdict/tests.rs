//! The table of docs/operate.md against the sentences in the source, so that a new or reworded sentence cannot be missed.
#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};

fn crates() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The code below a directory, without comments and tests.
fn sources(path: &Path) -> Vec<(PathBuf, String)> {
    match std::fs::read_dir(path) {
        _ if path.file_stem().is_some_and(|name| name == "tests") => Vec::new(),
        Ok(entries) => entries.flat_map(|entry| sources(&entry.unwrap().path())).collect(),
        Err(_) if path.extension().is_some_and(|end| end == "rs") => {
            let text = std::fs::read_to_string(path).unwrap();
            let lines = text.lines().map(str::trim).take_while(|line| !["mod tests {", "#[test]"].contains(line));
            let code: String =
                lines.filter(|line| !line.starts_with("//")).map(|line| line.trim_end_matches('\\')).collect();
            vec![(path.to_owned(), code.replace("\\\"", "").replace("'\"'", ""))]
        }
        Err(_) => Vec::new(),
    }
}

fn strings(code: &str) -> impl Iterator<Item = &str> {
    code.split('"').skip(1).step_by(2)
}

/// The strings that follow `opening`.
fn sentences<'a>(code: &'a str, opening: &'a str) -> impl Iterator<Item = &'a str> {
    code.split(opening).skip(1).filter_map(|rest| strings(rest).next())
}

/// In a quotation `...` stands for what varies.
fn quotes(quotation: &str, sentence: &str) -> bool {
    quotation.split("...").try_fold(sentence, |rest, words| Some(rest.split_once(words.trim())?.1)).is_some()
}

#[test]
fn the_manual_has_a_row_for_every_trouble_the_worst_first_and_quotes_nothing_else() {
    let manual = std::fs::read_to_string(crates().join("../docs/operate.md")).unwrap();
    let table = manual.lines().skip_while(|line| !line.starts_with("| `status` says")).skip(2);
    let cells = table.map_while(|line| line.split('|').nth(1));
    let rows: Vec<Vec<&str>> = cells.map(|cell| cell.split('`').skip(1).step_by(2).collect()).collect();
    let row = |sentence: &str| rows.iter().position(|row| row.iter().any(|quotation| quotes(quotation, sentence)));
    let sources = ["systole", "core", "config", "sys"].map(|name| sources(&crates().join(name).join("src"))).concat();
    let all = |opening| sources.iter().flat_map(move |(_, code)| sentences(code, opening));
    assert!(all("down!(").count() > 5 && all("degraded!(").count() > 20, "the sentences are made in another way");

    let details =
        sources.iter().filter(|(path, _)| path.ends_with("protocol/detail.rs")).flat_map(|(_, code)| strings(code));
    let said = all("down!(").chain(all("degraded!(")).chain(details.filter(|text| text.split(' ').count() > 7));
    let mut faults: Vec<String> =
        said.filter(|text| row(text).is_none()).map(|text| format!("no row: {text}")).collect();
    // Other findings are put together where they arise.
    for (path, code) in sources.iter().filter(|(_, code)| code.contains("Finding::new(")) {
        if !strings(code).any(|text| row(text).is_some()) {
            faults.push(format!("no row for the finding of {}", path.display()));
        }
    }
    for quotation in rows.iter().flatten() {
        if !sources.iter().any(|(_, code)| strings(code).any(|text| quotes(quotation, text))) {
            faults.push(format!("never said: {quotation}"));
        }
    }
    let first_degraded = all("degraded!(").filter_map(row).min();
    faults.extend(all("down!(").filter(|text| row(text) >= first_degraded).map(|text| format!("too far down: {text}")));
    assert!(faults.is_empty(), "docs/operate.md:\n{}", faults.join("\n"));
}
