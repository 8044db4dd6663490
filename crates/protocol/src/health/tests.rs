//! Compares the tables in docs/troubleshooting.md with the messages in the source, so that neither
//! can drift from the other.
#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};

fn crates() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the code of each file below `path`, without comments and tests.
fn sources(path: &Path) -> Vec<(PathBuf, String)> {
    match std::fs::read_dir(path) {
        _ if path.file_stem().is_some_and(|name| name == "tests") => Vec::new(),
        Ok(entries) => entries
            .flat_map(|entry| sources(&entry.unwrap().path()))
            .collect(),
        Err(_) if path.extension().is_some_and(|end| end == "rs") => {
            let text = std::fs::read_to_string(path).unwrap();
            let lines = text
                .lines()
                .map(str::trim)
                .take_while(|line| !["mod tests {", "#[test]"].contains(line));
            let code: String = lines
                .filter(|line| !line.starts_with("//"))
                .map(|line| line.trim_end_matches('\\'))
                .collect();
            vec![(
                path.to_owned(),
                code.replace("\\\"", "").replace("'\"'", ""),
            )]
        }
        Err(_) => Vec::new(),
    }
}

fn strings(code: &str) -> impl Iterator<Item = &str> {
    code.split('"').skip(1).step_by(2)
}

/// Returns the first string literal after each occurrence of `opening`.
fn sentences<'a>(code: &'a str, opening: &'a str) -> impl Iterator<Item = &'a str> {
    code.split(opening)
        .skip(1)
        .filter_map(|rest| strings(rest).next())
}

/// Returns true if the quotation matches the message. `...` in a quotation matches any text.
fn quotes(quotation: &str, sentence: &str) -> bool {
    quotation
        .split("...")
        .try_fold(sentence, |rest, words| {
            Some(rest.split_once(words.trim())?.1)
        })
        .is_some()
}

/// Returns each quotation in the tables of messages, with the heading of its section.
fn quotations(manual: &str) -> Vec<(&str, &str)> {
    let mut all = Vec::new();
    for section in manual.split("\n## ").skip(1) {
        let heading = section.lines().next().unwrap();
        let rows = section
            .lines()
            .filter(|line| line.starts_with("| `") && !line.starts_with("| `status` says"));
        for cell in rows.filter_map(|row| row.split('|').nth(1)) {
            all.extend(
                cell.split('`')
                    .skip(1)
                    .step_by(2)
                    .map(|quotation| (heading, quotation)),
            );
        }
    }
    all
}

/// The constructors of `TaskReport`, and the conversion of check results, only pass on the text of their callers.
fn creates_findings(code: &str) -> bool {
    let calls = [
        "Finding::new(",
        "TaskReport::problem(",
        "TaskReport::group_problem(",
        "TaskReport::remark(",
    ];
    let passes_on = code.contains("impl TaskReport {") || code.contains("fn finding_of(");
    !passes_on && calls.iter().any(|call| code.contains(call))
}

#[test]
fn troubleshooting_page_covers_every_problem_and_quotes_only_real_messages() {
    let manual = std::fs::read_to_string(crates().join("../docs/troubleshooting.md")).unwrap();
    let quoted = quotations(&manual);
    let section = |message: &str| {
        quoted
            .iter()
            .find(|(_, quotation)| quotes(quotation, message))
            .map(|(heading, _)| *heading)
    };
    let names = [
        "config",
        "core",
        "drivers",
        "guard",
        "hands",
        "heart",
        "host",
        "observer",
        "protocol",
        "replica",
        "supervisor",
        "sys",
        "cli",
        "systoled",
        "types",
    ];
    let sources = names
        .map(|name| sources(&crates().join(name).join("src")))
        .concat();
    let all = |opening| {
        sources
            .iter()
            .flat_map(move |(_, code)| sentences(code, opening))
    };
    assert!(
        all("down!(").count() > 5 && all("degraded!(").count() > 20,
        "the macros that create the messages have changed"
    );

    let (_, detail_code) = sources
        .iter()
        .find(|(path, _)| path.ends_with("protocol/src/detail.rs"))
        .unwrap();
    let details = strings(detail_code);
    let messages = all("down!(")
        .chain(all("degraded!("))
        .chain(details.filter(|text| text.split(' ').count() > 7));
    let mut faults: Vec<String> = messages
        .filter(|text| section(text).is_none())
        .map(|text| format!("no row: {text}"))
        .collect();
    // The messages of findings are assembled from parts, so only require that each file which creates
    // one has one string in the troubleshooting guide.
    for (path, code) in &sources {
        if creates_findings(code) && !strings(code).any(|text| section(text).is_some()) {
            faults.push(format!("no row for the finding of {}", path.display()));
        }
    }
    for (_, quotation) in &quoted {
        if !sources
            .iter()
            .any(|(_, code)| strings(code).any(|text| quotes(quotation, text)))
        {
            faults.push(format!("not in the source: {quotation}"));
        }
    }
    let outages = all("down!(")
        .filter(|text| !matches!(section(text), Some("A service is down" | "No quorum")));
    let warnings = all("degraded!(").filter(|text| section(text) == Some("A service is down"));
    faults.extend(
        outages
            .chain(warnings)
            .map(|text| format!("in the wrong section: {text}")),
    );
    assert!(
        faults.is_empty(),
        "docs/troubleshooting.md:\n{}",
        faults.join("\n")
    );
}
