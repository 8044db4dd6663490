//! `systole witness setup`: gives this node access to a witness store. A working setup is left
//! unchanged.

use super::{block_on, client};
use anyhow::{Context, Result, anyhow, bail};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{IsTerminal, Read, stdin};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use systole_config::{Configuration, StoreLocation, WitnessConfig};
use systole_drivers::witness_store::shell::{NEEDS_SHELL, Ssh};
use systole_drivers::witness_store::{StoreError, bucket, etcd};
use systole_host::state::{DiskDirectory, StateStore, WriterProcess};
use systole_io::files;
use systole_io::process::{self, ProcessError, Runner};

/// The exit status of `ssh` when the login fails.
const SSH_FAILED: i32 = 255;
/// The timeout of `ssh` and `ssh-keygen`, except for the login with a password.
const SSH_TIMEOUT: Duration = Duration::from_secs(120);
const STRICT_MODES: &str = "An SSH server ignores that file if others can write to it or to the home directory; on the server, run: \
     chmod go-w ~ ~/.ssh ~/.ssh/authorized_keys";

/// How a witness store was reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StoreAccess {
    Fully,
    /// Through an SSH forced command that an earlier version of Systole installed.
    ByOldCommand,
}

/// Why this node's SSH key could not be installed on the witness store's server.
enum NotInstalled {
    NoLogin,
    NoShell,
}

pub(super) fn run(witness: &WitnessConfig, configuration: &Configuration) -> Result<()> {
    let WitnessConfig::Store(location) = witness else {
        return Ok(());
    };
    match (location, reach(location, configuration)) {
        (_, Ok(StoreAccess::Fully)) => Ok(()),
        // The directory's mount hangs, so trying to create the directory would hang this process
        // too.
        (StoreLocation::Dir { .. }, Err(StoreError::Timeout(_))) => Ok(()),
        // Do not create parent directories: if they are missing, the share is probably not mounted.
        (StoreLocation::Dir { path }, _) => match std::fs::create_dir(path) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => Err(anyhow!(
                "cannot create {path}: {error}. Check that the share is mounted and writable"
            )),
            _ => Ok(()),
        },
        (StoreLocation::Ssh { login, port, path }, _) => authorize(
            &Ssh::new(login, *port, &configuration.directory),
            path,
            location,
            configuration,
        ),
        (StoreLocation::S3 { .. }, _) => save_s3_keys(&configuration.directory),
        (StoreLocation::Etcd(_), Err(StoreError::Credentials(_))) => {
            save_etcd_password(&configuration.directory)
        }
        (StoreLocation::Etcd(_), _) => Ok(()),
    }
}

fn reach(
    location: &StoreLocation,
    configuration: &Configuration,
) -> Result<StoreAccess, StoreError> {
    block_on(async {
        let mut client = client(location, configuration, "test");
        client.request_lease(None).await?;
        Ok(if client.has_old_forced_command() {
            StoreAccess::ByOldCommand
        } else {
            StoreAccess::Fully
        })
    })
}

/// Creates the SSH key and installs it with the forced command for `path`, replacing any earlier
/// line for that key.
fn authorize(
    ssh: &Ssh,
    path: &str,
    location: &StoreLocation,
    configuration: &Configuration,
) -> Result<()> {
    let public_key = public_key(ssh, configuration)?;
    // The SSH servers of some routers do not support `restrict`.
    let restrictions = "no-port-forwarding,no-agent-forwarding,no-X11-forwarding,no-pty";
    let line = format!(
        "command=\"{}\",{restrictions} {public_key}\n",
        Ssh::command(path)
    );
    // Record the server's host key first. If the `authorized_keys` line was installed manually,
    // nothing else is needed.
    let known = [
        "BatchMode=yes",
        "StrictHostKeyChecking=accept-new",
        "PreferredAuthentications=none",
        "LogLevel=ERROR",
    ];
    // This login is meant to fail. The test of the witness reports any other problem.
    let _ = process::run(
        Command::new("ssh").args(ssh.arguments(&known)).arg("true"),
        SSH_TIMEOUT,
    );
    let before = reach(location, configuration);
    if !matches!(
        before,
        Ok(StoreAccess::ByOldCommand) | Err(StoreError::Credentials(_))
    ) {
        return Ok(());
    }
    let by_hand = format!(
        "add the line above to .ssh/authorized_keys of {}, replacing any line with the same key",
        ssh.login
    );
    match install(ssh, &public_key, &line) {
        Ok(())
            if matches!(
                reach(location, configuration),
                Err(StoreError::Credentials(_))
            ) =>
        {
            Err(anyhow!(
                "the key is in .ssh/authorized_keys of {}, but the server does not accept it. {STRICT_MODES}",
                ssh.login
            ))
        }
        Ok(()) => Ok(()),
        Err(NotInstalled::NoShell) => Err(anyhow!(
            "the key cannot be installed for {}: {NEEDS_SHELL}",
            ssh.login
        )),
        Err(NotInstalled::NoLogin) if before.is_ok() => {
            println!(
                "\n{line}\nThe witness key on the SSH server was installed by an earlier version, and may be \
                 restricted to another directory. To update it, {by_hand}."
            );
            Ok(())
        }
        Err(NotInstalled::NoLogin) => {
            println!("\n{line}");
            Err(anyhow!("{by_hand}, then run this again. {STRICT_MODES}"))
        }
    }
}

/// Returns the public key, generating the key pair if necessary.
fn public_key(ssh: &Ssh, configuration: &Configuration) -> Result<String> {
    if !files::exists(&ssh.key)? {
        keygen(
            &ssh.key,
            &[
                "-q",
                "-t",
                "ed25519",
                "-N",
                "",
                "-C",
                &format!("systole on {}", configuration.core.me),
            ],
        )?;
        println!("Created {}.", ssh.key.display());
    }
    keygen(&ssh.key, &["-y"])
}

fn keygen(key: &Path, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new("ssh-keygen");
    command.args(arguments).arg("-f").arg(key);
    let output = match process::run(&mut command, SSH_TIMEOUT) {
        Err(ProcessError::Io { error, .. }) => {
            bail!("ssh-keygen: {error}; install the OpenSSH client")
        }
        result => result?,
    };

    if !output.status.success() {
        bail!(
            "ssh-keygen: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Adds `line` to the server's `authorized_keys`, logging in with the operator's password or SSH
/// agent.
fn install(ssh: &Ssh, public_key: &str, line: &str) -> Result<(), NotInstalled> {
    println!(
        "Logging in to {} once, to add this key to .ssh/authorized_keys. The key can only create numbered \
         entries in the witness directory.",
        ssh.login
    );
    // The script avoids `'` and `!`, so that any login shell passes it on unchanged. It rewrites
    // the file in place, because that may be a link, and only once the new content is complete.
    // Both nodes may run this at once, so it takes a lock, and ignores a stale one after 20 s.
    let script = format!(
        "sh -c 'umask 077; cd && mkdir -p .ssh && cd .ssh && touch authorized_keys || exit 1; \
         for try in 1 2 3 4 5 6 7 8 9 10; do mkdir systole.lock 2>/dev/null && break; sleep 2; done; \
         grep -vF {} authorized_keys >systole.new; test $? -lt 2 && cat >>systole.new && cat systole.new >authorized_keys && \
         rm systole.new; status=$?; rmdir systole.lock; exit $status'",
        public_key.split(' ').nth(1).ok_or(NotInstalled::NoLogin)?
    );
    let batch = if stdin().is_terminal() {
        "BatchMode=no"
    } else {
        "BatchMode=yes"
    };
    let output = Runner::new(Duration::MAX)
        .on_terminal()
        .input(line.as_bytes())
        .run(
            Command::new("ssh")
                .args(ssh.arguments(&[batch]))
                .arg(script),
        )
        .map_err(|error| {
            eprintln!("{error}");
            NotInstalled::NoLogin
        })?;
    match output.status.code() {
        Some(0) => Ok(()),
        Some(SSH_FAILED) | None => Err(NotInstalled::NoLogin),
        Some(_) => Err(NotInstalled::NoShell),
    }
}

/// Saves S3 credentials from the AWS environment variables, the terminal or standard input.
fn save_s3_keys(directory: &Path) -> Result<()> {
    let variables = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
        .map(|name| std::env::var(name).unwrap_or_default());
    let keys = match bucket::credentials(variables.join("\n").as_bytes()) {
        None => bucket::credentials(&read_secret(["Access key", "Secret key"])?),
        keys => keys,
    };
    save_secret(
        directory,
        bucket::KEYS,
        keys,
        "two keys are needed: the access key, then the secret key",
    )
}

/// Saves etcd credentials from the etcdctl environment variables, the terminal or standard input.
fn save_etcd_password(directory: &Path) -> Result<()> {
    let variables =
        ["ETCDCTL_USER", "ETCDCTL_PASSWORD"].map(|name| std::env::var(name).unwrap_or_default());
    let login = match etcd::credentials(variables.join("\n").as_bytes()) {
        None => etcd::credentials(&read_secret(["User", "Password"])?),
        login => login,
    };
    let login = login.map(|(user, password)| format!("{user}:{password}"));
    save_secret(
        directory,
        etcd::PASSWORD,
        login,
        "etcd requires a login: pass USER:PASSWORD on standard input",
    )
}

/// Writes a secret with mode 0600. If `secret` is `None`, an existing file is kept.
fn save_secret(directory: &Path, name: &str, secret: Option<String>, missing: &str) -> Result<()> {
    let path = directory.join(name);
    let Some(secret) = secret else {
        return if files::exists(&path)? {
            Ok(())
        } else {
            Err(anyhow!("{missing}"))
        };
    };
    let user = rustix::process::geteuid().as_raw();
    let group = rustix::process::getegid().as_raw();
    let store = StateStore::new(
        DiskDirectory::new(directory).owned_by(user, group, 0o600),
        WriterProcess::Command,
    );
    store
        .replace(name, format!("{secret}\n").as_bytes())
        .map_err(|error| anyhow!("cannot write {}: {error}", path.display()))?;
    println!("Wrote {}.", path.display());
    Ok(())
}

/// Prompts for a name and a hidden secret, or reads standard input if it is not a terminal.
fn read_secret(prompts: [&str; 2]) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = if stdin().is_terminal() {
        prompt(prompts).map(String::into_bytes)
    } else {
        stdin().take(4096).read_to_end(&mut bytes).map(|_| bytes)
    };
    read.context("cannot read the credentials")
}

fn prompt([name, secret]: [&str; 2]) -> std::io::Result<String> {
    let mut lines = String::new();
    let shown = tcgetattr(stdin())?;
    eprint!("{name}: ");
    stdin().read_line(&mut lines)?;
    let mut hidden = shown.clone();
    hidden.local_modes = (hidden.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    eprint!("{secret}: ");
    tcsetattr(stdin(), OptionalActions::Now, &hidden)?;
    let read = stdin().read_line(&mut lines);
    tcsetattr(stdin(), OptionalActions::Now, &shown)?;
    read.map(|_| lines)
}
