//! Every `#[ignore]` test names the make target that runs it.

use crate::tidy::finding::TidyViolation;
use crate::tidy::tree::SourceTree;

/// Reports `#[ignore]` attributes that do not name a make target which runs the test.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let attributes: Vec<String> = test_targets(tree)
        .map(|target| format!("#[ignore = \"make {target}\"]"))
        .collect();
    let mut findings = Vec::new();
    for (file, source) in tree.rust() {
        // Find the attribute in `code`, where strings and comments are blanked, but read its reason
        // from the original line.
        for (index, (code, line)) in source.code.iter().zip(file.text.lines()).enumerate() {
            if code.contains("#[ignore")
                && !attributes.iter().any(|attribute| line.contains(attribute))
            {
                findings.push(TidyViolation {
                    path: file.path.clone(),
                    line: index + 1,
                    what: "no make target runs this ignored test".to_owned(),
                    why: "a test that is never run stops working unnoticed",
                    fix: "write #[ignore = \"make TARGET\"], with a target whose recipe has $(RUN_TESTS)".to_owned(),
                });
            }
        }
    }
    findings
}

/// The make targets that run their ignored tests. `make test` runs none.
fn test_targets(tree: &SourceTree) -> impl Iterator<Item = &str> {
    let makefile = tree.files.iter().filter(|file| file.path == "Makefile");
    let mut target = "";
    makefile
        .flat_map(|file| file.text.lines())
        .filter_map(move |line| {
            if !line.starts_with('\t') {
                target = line.split(':').next().unwrap_or_default();
            }
            let runs_ignored = line.contains("$(RUN_TESTS)") || line.contains(" --ignored");
            (line.starts_with('\t') && runs_ignored && !matches!(target, "test" | "test-extended"))
                .then_some(target)
        })
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::testing::{places, tree};

    #[test]
    fn only_a_target_that_runs_ignored_tests_is_accepted() {
        let makefile =
            "test:\n\t$(RUN_TESTS)\n\nsoak: setup\n\ttrue\n\tA=1 $(RUN_TESTS)\n\nsim:\n\ttrue\n";
        let reasons = [
            " = \"make soak\"",
            "",
            " = \"slow\"",
            " = \"make sim\"",
            " = \"make test\"",
            " = \"make soak, slow\"",
        ];
        let code: String = reasons
            .iter()
            .map(|reason| format!("#[ignore{reason}]\n"))
            .collect();
        let found = check(&tree(&[
            ("Makefile", makefile),
            ("a.rs", &format!("//! #[ignore]\n{code}")),
        ]));
        assert_eq!(
            places(&found),
            ["a.rs:3", "a.rs:4", "a.rs:5", "a.rs:6", "a.rs:7"]
        );
    }
}
