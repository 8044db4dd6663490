//! `systole witness setup`: what a node needs to reach a folder. What is there already is left as it is.
//! Not here: trying it (witness.rs).

use super::look_at;
use crate::hands::folder::LATE;
use crate::hands::folder::bucket::{KEYS, credentials};
use crate::hands::folder::shell::Ssh;
use crate::state::{Directory, Store, Writer};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{IsTerminal, Read, Write, stdin};
use std::path::Path;
use std::process::{Command, Stdio};
use systole_config::{Configuration, Folder, Witness};

/// Appends its input on a line of its own. No `'` and no `!`, as for the script of the folder.
const APPEND: &str = "sh -c 'umask 077; cd; mkdir -p .ssh && { echo; cat; } >>.ssh/authorized_keys'";

pub(super) fn run(witness: &Witness, configuration: &Configuration) -> Result<(), String> {
    let Witness::Folder(folder) = witness else { return Ok(()) };
    let Err(why) = look_at(folder, configuration) else { return Ok(()) };
    match folder {
        // The mount hangs, and would hang this process too.
        Folder::Dir { .. } if why.starts_with(LATE) => Ok(()),
        // Not its parents: they are missing where the mount is.
        Folder::Dir { path } => match std::fs::create_dir(path) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
                Err(format!("{path}: {error}; is it mounted?"))
            }
            _ => Ok(()),
        },
        Folder::Ssh { login, port, path } => {
            let ssh = Ssh::new(login, *port, &configuration.directory);
            let line = authorized(&ssh, path, configuration)?;
            // By hand the line may have been put there, and only the key of the host be missing.
            let known = [
                "BatchMode=yes",
                "StrictHostKeyChecking=accept-new",
                "PreferredAuthentications=none",
                "LogLevel=ERROR",
            ];
            let _ = Command::new("ssh").args(ssh.words(&known)).arg("true").stdin(Stdio::null()).output();
            if look_at(folder, configuration).is_err_and(|why| why.contains("Permission denied (")) {
                install(&ssh, &line)
            } else {
                Ok(())
            }
        }
        Folder::S3 { .. } => keep_keys(&configuration.directory),
    }
}

/// Makes the key unless there is one, and gives its line for `authorized_keys`.
fn authorized(ssh: &Ssh, path: &str, configuration: &Configuration) -> Result<String, String> {
    let keygen = |words: &[&str]| {
        let ended = Command::new("ssh-keygen").args(words).arg("-f").arg(&ssh.key).stdin(Stdio::null()).output();
        let ended = ended.map_err(|error| format!("ssh-keygen: {error}; apt-get install openssh-client"))?;
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        if ended.status.success() {
            Ok(text(&ended.stdout))
        } else {
            Err(format!("ssh-keygen: {}", text(&ended.stderr)))
        }
    };
    if !ssh.key.exists() {
        keygen(&["-q", "-t", "ed25519", "-N", "", "-C", &format!("systole on {}", configuration.core.me)])?;
        println!("Made {}.", ssh.key.display());
    }
    let command = Ssh::command(path).replace('"', "\\\"");
    // Not `restrict`, which the servers of some routers do not know.
    Ok(format!(
        "command=\"{command}\",no-port-forwarding,no-agent-forwarding,no-X11-forwarding,no-pty {}\n",
        keygen(&["-y"])?
    ))
}

/// Logs in as the person would, with their password or agent.
fn install(ssh: &Ssh, line: &str) -> Result<(), String> {
    println!(
        "Logging in to {} once, to add this key to .ssh/authorized_keys. It can only create numbers in the folder.",
        ssh.login
    );
    let batch = if stdin().is_terminal() { "BatchMode=no" } else { "BatchMode=yes" };
    let child = Command::new("ssh").args(ssh.words(&[batch])).arg(APPEND).stdin(Stdio::piped()).spawn();
    let added = child.and_then(|mut child| {
        let written = child.stdin.take().map(|mut input| input.write_all(line.as_bytes()));
        Ok(child.wait()?.success() && matches!(written, Some(Ok(()))))
    });
    if added.is_ok_and(|added| added) {
        return Ok(());
    }
    println!("\n{line}");
    Err(format!("add the line above to .ssh/authorized_keys of {}, then run this again", ssh.login))
}

/// From the variables of Amazon's tools, from the person at the terminal, or from standard input.
fn keep_keys(directory: &Path) -> Result<(), String> {
    let variables = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| std::env::var(name).unwrap_or_default());
    let given = match credentials(variables.join("\n").as_bytes()) {
        Some(keys) => Ok(keys.into_bytes()),
        None if stdin().is_terminal() => ask().map(String::into_bytes),
        None => {
            let mut bytes = Vec::new();
            stdin().take(4096).read_to_end(&mut bytes).map(|_| bytes)
        }
    };
    let path = directory.join(KEYS);
    let Some(keys) = credentials(&given.map_err(|error| error.to_string())?) else {
        return if path.exists() {
            Ok(())
        } else {
            Err("two keys are needed: the access key, then the secret key".into())
        };
    };
    let (user, group) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    let store = Store::new(Directory::new(directory).owned_by(user, group, 0o600), Writer::Command);
    store.replace(KEYS, format!("{keys}\n").as_bytes()).map_err(|error| format!("{}: {error}", path.display()))?;
    println!("Wrote {}.", path.display());
    Ok(())
}

fn ask() -> std::io::Result<String> {
    let (mut keys, shown) = (String::new(), tcgetattr(stdin())?);
    eprint!("Access key: ");
    stdin().read_line(&mut keys)?;
    let mut hidden = shown.clone();
    hidden.local_modes = (hidden.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    eprint!("Secret key: ");
    tcsetattr(stdin(), OptionalActions::Now, &hidden)?;
    let read = stdin().read_line(&mut keys);
    tcsetattr(stdin(), OptionalActions::Now, &shown)?;
    read.map(|_| keys)
}
