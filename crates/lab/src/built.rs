//! Finds the programs that Cargo has built together with the running test.
//!
//! Cargo's variables name only the programs of the test's own package. Those with a hyphen are
//! also lost if a shell script wraps the compiler.

use std::path::{Path, PathBuf};

/// The directories of a profile that have its test programs. Cargo's version decides which it uses.
const TEST_DIRECTORIES: [&str; 2] = ["deps", "build"];

/// Returns the path of a program of this build, such as `systole-replica`.
pub fn built_program(name: &str) -> PathBuf {
    build_directory().join(name)
}

/// Returns the directory that all tests of this build share, such as `target/debug`.
#[expect(clippy::expect_used, reason = "only tests call this")]
pub(crate) fn build_directory() -> PathBuf {
    let test = std::env::current_exe().expect("the test program has no path");
    profile_directory(&test)
}

/// A test program that was copied out of its build has only its own directory.
fn profile_directory(test: &Path) -> PathBuf {
    for directory in test.ancestors() {
        if TEST_DIRECTORIES.iter().any(|it| directory.ends_with(it)) {
            return directory.with_file_name("");
        }
    }
    test.with_file_name("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_is_found_in_both_layouts_of_cargo() {
        for test in [
            "/build/target/debug/deps/mirror-7ef0",
            "/build/target/debug/build/systole-replica/7ef0/out/mirror-7ef0",
            "/deps/target/debug/build/systole-replica/7ef0/out/mirror-7ef0",
        ] {
            let profile = profile_directory(Path::new(test));
            assert!(profile.ends_with("target/debug"), "{test}: {profile:?}");
        }
        assert_eq!(
            profile_directory(Path::new("/srv/mirror")),
            Path::new("/srv")
        );
    }
}
