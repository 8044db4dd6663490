//! Files that many tests need, and that the first of them makes: the package, and the templates of
//! new databases.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns a shared file, which `make` writes unless it was already made from the same `inputs`.
pub(crate) fn made_once(name: &str, inputs: &str, make: impl FnOnce(&Path)) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let file = directory.join(name);
    let record = directory.join(format!("{name}.inputs"));

    // Each test has a process of its own.
    let lock = File::create(directory.join(format!("{name}.lock"))).unwrap();
    lock.lock().unwrap();
    if file.exists() && fs::read_to_string(&record).is_ok_and(|recorded| recorded == inputs) {
        return file;
    }

    let partial = directory.join(format!("{name}.partial"));
    make(&partial);
    fs::write(&record, "").unwrap();
    fs::rename(&partial, &file).unwrap();
    fs::write(&record, inputs).unwrap();
    file
}

/// Returns a text that changes with any of these files, or any file in these directories.
pub(crate) fn fingerprint(paths: &[&Path]) -> String {
    let mut find = Command::new("find");
    find.args(paths).args(["-printf", "%p %s %m %T@\n"]);
    run(find)
}

/// Directories of a test machine that take long to initialise, and are the same in every test.
pub(crate) struct Template<'a> {
    pub name: &'a str,
    /// All that determines the content, such as the script and the version of its program.
    pub inputs: &'a str,
    /// Paths below the machine's root.
    pub directories: &'a [&'a str],
}

impl Template<'_> {
    /// Fills the directories below `root`. Only the first test calls `initialise` for that.
    pub(crate) fn fill(&self, root: &Path, initialise: impl FnOnce()) {
        let tar = |action: &str, archive: &Path| {
            let mut tar = Command::new("tar");
            tar.args([action, "--sparse", "--numeric-owner", "--file"]);
            tar.arg(archive).arg("--directory").arg(root);
            tar.args(self.directories);
            run(tar);
        };

        let archive = made_once(&format!("{}.tar", self.name), self.inputs, |archive| {
            initialise();
            tar("--create", archive);
        });
        tar("--extract", &archive);
    }
}

fn run(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
