//! Tests whether a program can be executed, and whether root may trust it, without running it.

use crate::access::{has_acl, is_sticky, others_can_write};
use crate::account::Account;
use std::fs::{File, Metadata};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The number of bytes in which the kernel looks for an interpreter.
const HEADER_LENGTH: u64 = 256;
const READ: u32 = 0o4;
const EXECUTE: u32 = 0o1;

/// The reason why a program cannot be executed. The message follows the program's path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExecProblem {
    #[error("does not exist on this node")]
    Missing,
    #[error("is not an executable file")]
    NotExecutable,
    #[error("cannot be reached, read or executed by its user")]
    Forbidden,
    #[error("does not begin with `#!` and an interpreter")]
    NoShebang,
    #[error("has Windows line endings")]
    WindowsLineEndings,
    #[error("needs the interpreter {0:?}, which does not exist")]
    NoInterpreter(String),
}

/// Returns what is known to keep `account` from executing the file. A file that the caller may not
/// inspect has no known problem.
pub fn problem(path: &Path, account: Account) -> Option<ExecProblem> {
    match path.metadata() {
        Ok(file) if file.is_file() && file.mode() & 0o111 != 0 => {}
        Ok(_) => return Some(ExecProblem::NotExecutable),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return None,
        Err(_) => return Some(ExecProblem::Missing),
    }
    if path
        .ancestors()
        .any(|part| is_denied(part, account, EXECUTE))
    {
        return Some(ExecProblem::Forbidden);
    }

    let mut header = Vec::new();
    File::open(path)
        .ok()?
        .take(HEADER_LENGTH)
        .read_to_end(&mut header)
        .ok()?;
    let header = String::from_utf8_lossy(&header);
    let Some(line) = header.strip_prefix("#!") else {
        return (!header.contains('\0')).then_some(ExecProblem::NoShebang);
    };
    match line
        .trim_start_matches([' ', '\t'])
        .split([' ', '\t', '\n'])
        .next()?
    {
        "" => Some(ExecProblem::NoShebang),
        name if name.ends_with('\r') => Some(ExecProblem::WindowsLineEndings),
        name if !Path::new("/").join(name).try_exists().ok()? => {
            Some(ExecProblem::NoInterpreter(name.to_owned()))
        }
        _ => is_denied(path, account, READ).then_some(ExecProblem::Forbidden),
    }
}

fn is_denied(path: &Path, account: Account, access: u32) -> bool {
    let lacks_bit = |file: Metadata| {
        let shift = if file.uid() == account.uid {
            6
        } else if file.gid() == account.gid {
            3
        } else {
            0
        };
        (file.mode() >> shift) & access == 0
    };
    // An access control list may grant more than the mode.
    account.uid != 0 && path.metadata().is_ok_and(lacks_bit) && !has_acl(path)
}

/// Checks that `path` is an executable that other users cannot modify or replace.
///
/// # Errors
/// Fails if the file is missing, not executable, or writable by other users. The message includes
/// the fix.
pub fn trusted(path: &Path) -> std::io::Result<()> {
    let refuse = |why: String| Err(std::io::Error::new(ErrorKind::PermissionDenied, why));
    let file = std::fs::metadata(path)?;
    if !file.is_file() || file.mode() & 0o111 == 0 {
        return refuse("it is not an executable file (fix it with chmod +x)".to_owned());
    }
    if others_can_write(&file) {
        return refuse(format!(
            "it is writable by users other than root (chown root {0}; chmod go-w {0})",
            path.display()
        ));
    }
    if let Some(dir) = path.parent() {
        let meta = std::fs::metadata(dir)?;
        // A sticky directory (like /tmp) lets nobody else replace the file.
        if others_can_write(&meta) && !is_sticky(&meta) {
            return refuse(format!(
                "its directory is writable by users other than root (chmod go-w {})",
                dir.display()
            ));
        }
    }
    Ok(())
}
