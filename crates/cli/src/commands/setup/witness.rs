//! `systole witness`: tests, sets up or runs a witness.

mod setup;

use crate::commands::output;
use anyhow::{Result, anyhow, bail, ensure};
use clap::{Args, Subcommand};
use rustix::event::{PollFd, PollFlags};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use systole_config::{Configuration, Severity, WitnessConfig};
use systole_drivers::witness_store::{StoreError, WitnessClient};
use systole_hands::checks::witness_host;
use systole_host::config_files::{self, LoadOutcome, LoadedConfig};
use systole_host::links::resolve::ResolverFallback;
use systole_host::links::witness::WitnessEndpoint;
use systole_host::machine::new_session_id;
use systole_host::paths::Paths;
use systole_protocol::exit;
use systole_protocol::time::span;
use systole_sys::wait;
use systole_wire::{KeyRing, MessageStamp, WireSession};
use systoled::witness::configs;

/// The number of attempts to reach a witness machine, and the timeout of each.
const TRIES: u32 = 10;
const TRY: Duration = Duration::from_millis(200);

/// Arguments of `systole witness`.
#[derive(Debug, Args)]
pub struct WitnessArgs {
    #[command(subcommand)]
    command: WitnessCommand,
}

#[derive(Debug, Subcommand)]
enum WitnessCommand {
    /// Check that the witness answers in time and, for a witness store, that it creates entries
    /// atomically
    Test,
    /// Set up this node's access to the witness: its directory, a restricted SSH key, or
    /// credentials
    Setup,
    /// Run as the witness for this configuration and those in witness.d, regardless of the host
    /// name
    Serve,
}

impl WitnessArgs {
    /// Returns true for `systole witness serve`.
    pub fn serves(&self) -> bool {
        matches!(self.command, WitnessCommand::Serve)
    }
}

/// Runs `systole witness`.
pub fn run(arguments: &WitnessArgs, paths: &Paths) -> ExitCode {
    let (tried, next) = match arguments.command {
        WitnessCommand::Serve => return systoled::witness::run(paths),
        WitnessCommand::Setup => (
            set_up(paths),
            "Do the same on the peer. Then run on each node, one at a time: systole reload\n",
        ),
        WitnessCommand::Test => (
            load_configuration(paths)
                .and_then(|(witness, files)| test(&witness, &files.configuration, files.keys)),
            "",
        ),
    };
    tried.map_or_else(
        |why| output::fail(exit::REFUSED, why),
        |message| output::print(&format!("{message}\n{next}"), 0),
    )
}

/// Sets up and tests the witness, and returns a description of the result.
pub fn set_up(paths: &Paths) -> Result<String> {
    let (
        witness,
        LoadedConfig {
            configuration,
            keys,
            ..
        },
    ) = load_configuration(paths)?;
    setup::run(&witness, &configuration)?;
    test(&witness, &configuration, keys)
}

fn load_configuration(paths: &Paths) -> Result<(WitnessConfig, LoadedConfig)> {
    if configs::is_witness_host(paths) {
        bail!(
            "this machine is the witness; run this command on a node. The witness itself only needs `systemctl \
             enable --now systoled`"
        );
    }
    let LoadOutcome {
        diagnostics: found,
        files,
    } = config_files::load(paths);
    found
        .iter()
        .filter(|found| found.severity == Severity::Error)
        .for_each(|error| eprintln!("{}", systoled::diagnostics::render(error)));
    let files = files?;
    ensure!(
        files.fallback_reason.is_none(),
        "fix the configuration errors first"
    );
    match files.configuration.witness.clone() {
        Some(witness) => Ok((witness, files)),
        None if files.configuration.core.quorum.is_some() => {
            bail!("a cluster of three nodes needs no witness; systole status shows its quorum")
        }
        None => bail!(
            "ha.cf has no witness; add `#@ witness NAME` or `#@ witness ssh:USER@HOST/DIRECTORY`"
        ),
    }
}

fn test(witness: &WitnessConfig, configuration: &Configuration, keys: KeyRing) -> Result<String> {
    if let Ok(Some(dependence)) =
        block_on(async { Ok(witness_host::find(configuration, Vec::new()).await) })
    {
        bail!(dependence);
    }
    let (name, took) = match (witness, WitnessEndpoint::of(configuration)) {
        (WitnessConfig::Store(location), _) => (
            location.to_string(),
            race_in(location, configuration).map_err(anyhow::Error::from),
        ),
        (_, Some(endpoint)) => (
            endpoint.name.to_string(),
            call(&endpoint, configuration, keys),
        ),
        (WitnessConfig::Machine { name, .. }, None) => {
            return Err(anyhow!(
                "no UDP port is configured for the witness {name}; check the `#@ witness` and `udpport` lines \
                 in ha.cf"
            ));
        }
    };
    let took = took.map_err(|why| anyhow!("the witness {name} is not usable: {why}"))?;
    let ms = |time: Duration| span(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let timeout = configuration.core.timing.witness_timeout();
    if took > timeout {
        return Err(anyhow!(
            "the witness {name} takes {} to answer, but the limit is {}. Use a faster witness, or increase \
             deadtime (the heartbeat timeout) in ha.cf, which raises the limit",
            ms(took),
            ms(timeout)
        ));
    }
    // Inspect the file system only after the store has answered, because `statfs` blocks forever on
    // a hung mount.
    let more = if let WitnessConfig::Store(location) = witness {
        describe_store(location)
    } else {
        ", and accepts the key of this node"
    };
    Ok(format!(
        "The witness {name} answers in {} (the limit is {}){more}.",
        ms(took),
        ms(timeout)
    ))
}

fn describe_store(location: &systole_config::StoreLocation) -> &'static str {
    // The magic numbers of ext2 to ext4, XFS, Btrfs, F2FS, tmpfs and overlayfs.
    const LOCAL: [u32; 6] = [
        0xef53,
        0x5846_5342,
        0x9123_683e,
        0xf2f5_2010,
        0x0102_1994,
        0x794c_7630,
    ];
    const FUSE: u32 = 0x6573_5546;
    let systole_config::StoreLocation::Dir { path } = location else {
        return ", and passed the write test";
    };
    match rustix::fs::statfs(path).map(|fs| fs.f_type as u32) {
        Ok(kind) if LOCAL.contains(&kind) => {
            ", and passed the write test.\nThe directory is on a local disk, but both nodes must use the same \
             directory. Check that the share is mounted"
        }
        Ok(FUSE) => {
            ", and passed the write test on this node.\nThe directory is a FUSE mount. If it is sshfs, nothing \
             needs doing. If it caches files, as rclone does, it cannot be a witness, so use another share"
        }
        _ => ", and passed the write test",
    }
}

/// Creates a client of the witness store. `asker` keeps the test entries of different clients
/// distinct.
fn client(
    location: &systole_config::StoreLocation,
    configuration: &Configuration,
    asker: &str,
) -> WitnessClient {
    WitnessClient::new(
        location,
        &configuration.directory,
        &configuration.core.me,
        &configuration.core.nodes,
        asker,
    )
}

fn block_on<T>(work: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.map_err(|error| error.to_string())?.block_on(work)
}

/// Checks that only one of two concurrent writes succeeds, and returns the duration of a write.
pub fn race_in(
    location: &systole_config::StoreLocation,
    configuration: &Configuration,
) -> Result<Duration, StoreError> {
    block_on(async {
        client(location, configuration, "test")
            .race(&mut client(location, configuration, "rival"))
            .await
    })
}

fn call(
    endpoint: &WitnessEndpoint,
    configuration: &Configuration,
    keys: KeyRing,
) -> Result<Duration> {
    let caller = endpoint.open(&ResolverFallback::Getent)?;
    let me = &configuration.core.me;
    let mut session = WireSession::new(
        keys,
        me,
        std::slice::from_ref(&endpoint.name),
        new_session_id(),
    );
    let beat = systole_core::WitnessVoter::test_heartbeat(me, configuration.core.timing.deadtime());
    let stamp = MessageStamp {
        sent_at_s: (wait::wall_ms() / 1000).max(1),
        load: String::new(),
        ttl: 1,
    };
    for _ in 0..TRIES {
        let written = session.write(&beat, &stamp, None, false)?;
        let started_at = Instant::now();
        caller
            .send(&written.datagram)
            .map_err(|error| anyhow!("cannot send to {}: {error}", caller.peer()))?;
        wait::poll(&mut [PollFd::new(&caller, PollFlags::IN)], Some(TRY))?;
        if !endpoint.answers(&caller, &mut session).is_empty() {
            return Ok(started_at.elapsed());
        }
    }
    Err(anyhow!(
        "nothing answers at {}. On a new witness, install Systole, copy ha.cf and authkeys from this node, open \
         that UDP port, and run `systemctl enable --now systoled`. If the witness already runs, its key may be \
         outdated: copy authkeys to it after `systole keys rotate`",
        caller.peer()
    ))
}
