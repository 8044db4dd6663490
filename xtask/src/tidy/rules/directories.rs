//! Limits the number of entries in a directory that holds Rust files or shell scripts.

use crate::tidy::finding::TidyViolation;
use crate::tidy::tree::SourceTree;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of files and subdirectories.
const ENTRIES_MAX: usize = 20;

/// Reports source directories with more than `ENTRIES_MAX` entries.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut directories: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for mut path in tree.files.iter().map(|file| &file.path).chain(&tree.others).map(String::as_str) {
        while let Some((parent, name)) = path.rsplit_once('/') {
            directories.entry(parent).or_default().insert(name);
            path = parent;
        }
    }
    let is_source = |name: &&str| name.ends_with(".rs") || name.ends_with(".sh");
    directories
        .into_iter()
        .filter(|(_, entries)| entries.len() > ENTRIES_MAX && entries.iter().any(is_source))
        .map(|(directory, entries)| TidyViolation {
            path: directory.to_owned(),
            line: 1,
            what: format!("the directory has {} entries, {ENTRIES_MAX} are allowed", entries.len()),
            why: "a listing should show the structure at a glance",
            fix: "group related files in a subdirectory".to_owned(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::tidy::testing::{places, tree};

    #[test]
    fn source_directory_has_at_most_20_entries_including_subdirectories() {
        let found = |count: usize, extension: &str| {
            let paths: Vec<String> = (0..count).map(|number| format!("src/{number}.{extension}")).collect();
            let mut files = vec![("src/sub/a.rs", ""), ("src/sub/b.rs", "")];
            files.extend(paths.iter().map(|path| (path.as_str(), "")));
            places(&super::check(&tree(&files)))
        };
        assert_eq!(found(19, "rs"), [""; 0]);
        assert_eq!(found(20, "rs"), ["src:1"]);
        assert_eq!(found(20, "md"), [""; 0]);
    }
}
