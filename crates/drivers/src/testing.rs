//! Shared test fixtures: private network namespaces, a minimal configuration and scripted agents.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

pub mod apache;
mod clock;
pub mod ocf;

pub use clock::{Lockstep, VirtualTime, lockstep, skip_time};

use crate::services::agent::ActionTimeouts;
use std::future::Future;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use systole_config::{
    Configuration, LoggingConfig, RealtimeConfig, Resource, ResourceGroup, ResourceKind,
};
use systole_protocol::{FindingDetail, NodeFindings};
use systole_types::{ClusterSettings, Failback, GroupId, GroupSettings, NodeName, Rules, Timing};

/// A timeout that no passing test reaches.
pub const LONG: Duration = Duration::from_secs(60);

/// Shell code that prints more than a pipe holds. It therefore ends only once Systole is reading
/// the script's output, by which time the script's timeout is running.
pub const UNTIL_TIMEOUT_IS_ARMED: &str = "yes '' | head -c 1100000";

/// Timeouts that a loaded machine does not trip.
pub const LONG_LIMITS: ActionTimeouts = ActionTimeouts {
    start: LONG,
    stop: LONG,
    monitor: LONG,
};

/// Runs a test in a thread with a network namespace (and mounts) of its own; both end with the
/// thread.
pub fn in_private_network<F: Future<Output = ()>>(body: impl FnOnce() -> F + Send + 'static) {
    in_private_network_for(2 * LONG, body);
}

/// Like [`in_private_network`], with a custom time limit.
pub fn in_private_network_for<F: Future<Output = ()>>(
    limit: Duration,
    body: impl FnOnce() -> F + Send + 'static,
) {
    // Enforce the time limit outside the runtime, because the test may stop or advance the
    // runtime's clock.
    let (running, ended) = std::sync::mpsc::channel::<()>();
    let (give_up, given_up) = tokio::sync::oneshot::channel::<()>();
    let thread = std::thread::spawn(move || {
        let _running = running;
        #[allow(deprecated)]
        rustix::thread::unshare(
            rustix::thread::UnshareFlags::NEWNET | rustix::thread::UnshareFlags::NEWNS,
        )
        .expect("this test makes namespaces: run it as root (CAP_SYS_ADMIN)");
        let private = rustix::mount::MountPropagationFlags::PRIVATE
            | rustix::mount::MountPropagationFlags::REC;
        rustix::mount::mount_change("/", private).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            tokio::select! {
                () = body() => {}
                _ = given_up => panic!("the test hangs"),
            }
        });
        runtime.shutdown_timeout(Duration::from_secs(1));
    });
    let _ = ended.recv_timeout(limit);
    drop(give_up);
    if let Err(panic) = thread.join() {
        std::panic::resume_unwind(panic);
    }
}

/// Runs `ip` in the calling thread's namespace, and returns its output.
pub fn ip(words: &str) -> String {
    let out = Command::new("ip")
        .args(words.split_whitespace())
        .output()
        .expect("this test needs iproute2");
    assert!(
        out.status.success(),
        "ip {words}: {}",
        String::from_utf8_lossy(&out.stderr)
    );
    // Invalidate the cached snapshot of addresses. It expires in real time, which is too slow for a
    // test in virtual time.
    crate::network::kernel::changed();
    String::from_utf8_lossy(&out.stdout).into_owned()
}

/// Creates a veth pair: `left` with 10.9.0.1/24, and its far end `right`.
pub fn veth_pair() {
    ip("link set lo up");
    ip("link add left type veth peer name right");
    ip("addr add 10.9.0.1/24 brd + dev left");
    ip("addr add fd09::1/64 dev left nodad");
    ip("link set left up");
    set_far_end(true);
}

/// Sets `right` up or down, and blocks until both ends show it. The kernel applies a change of
/// carrier up to a second later: until then it drops frames silently, and may merge two changes
/// into none.
pub fn set_far_end(up: bool) {
    ip(if up {
        "link set right up"
    } else {
        "link set right down"
    });
    for end in ["left", "right"] {
        block_until("the carrier changes", || {
            ip(&format!("-o link show {end}")).contains("state UP") == up
        });
    }
}

/// Waits for a condition. The timeout is in real time.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < LONG, "never: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Waits for a condition without letting other tasks or virtual time run.
pub fn block_until(what: &str, mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < LONG, "never: {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// A directory of scripted agents that log their actions to one trace.
#[derive(Debug)]
pub struct ScriptedAgents {
    pub dir: tempfile::TempDir,
}

impl Default for ScriptedAgents {
    fn default() -> ScriptedAgents {
        ScriptedAgents::new()
    }
}

impl ScriptedAgents {
    /// Creates an empty directory that is removed on drop.
    pub fn new() -> ScriptedAgents {
        ScriptedAgents {
            dir: tempfile::tempdir().unwrap(),
        }
    }

    /// Returns the path of a file in the agents' directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes an agent whose state is a flag file. The shell code `extra` runs first, with
    /// `$action` set.
    pub fn agent(&self, name: &str, extra: &str) -> Resource {
        let dir = self.dir.path().display();
        let script = format!(
            "#!/bin/sh\nfor action; do :; done\n[ $action = status ] || echo {name} \"$@\" >> {dir}/trace\n{extra}\n\
             case $action in\n start) touch {dir}/{name}.on;;\n stop) rm -f {dir}/{name}.on;;\n \
             status) [ -e {dir}/{name}.on ] && echo running || echo stopped;;\nesac\n"
        );
        let path = self.path(name);
        write_script(&path, &script);
        resource(name, ResourceKind::ResourceD { path })
    }

    /// Whether the agent's service is running.
    pub fn is_on(&self, name: &str) -> bool {
        self.path(&format!("{name}.on")).exists()
    }

    /// Every start and stop so far, in order.
    pub fn trace(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.path("trace")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }
}

/// Writes an executable script from a separate process. Otherwise a child that another test forks
/// could inherit the open file, and running the script would fail with ETXTBSY.
pub fn write_script(path: &Path, text: &str) {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", "cat >\"$0\" && chmod 755 \"$0\""])
        .arg(path)
        .stdin(Stdio::piped());
    let mut writer = shell.spawn().unwrap();
    writer
        .stdin
        .take()
        .unwrap()
        .write_all(text.as_bytes())
        .unwrap();
    assert!(writer.wait().unwrap().success(), "{}", path.display());
}

/// Creates a resource from its spelling in haresources.
pub fn resource(word: &str, kind: ResourceKind) -> Resource {
    let arguments = word.split_once("::").map_or("", |(_, rest)| rest);
    let arguments = if arguments.is_empty() {
        Vec::new()
    } else {
        arguments.split("::").map(str::to_owned).collect()
    };
    Resource {
        word: word.to_owned(),
        kind,
        arguments,
        options: systole_config::ServiceOptions::default(),
        replica_script: None,
        is_mirror: false,
    }
}

/// An address resource.
pub fn address(word: &str) -> Resource {
    let kind = ResourceKind::Address;
    // An address may be written bare (`fd09::7/64`) or with an agent prefix
    // (`IPv6addr::fd09::7/64`).
    let bare = !word.starts_with("IP");
    let argument = if bare {
        word
    } else {
        word.split_once("::").unwrap().1
    };
    Resource {
        word: word.to_owned(),
        kind,
        arguments: vec![argument.to_owned()],
        options: systole_config::ServiceOptions::default(),
        replica_script: None,
        is_mirror: false,
    }
}

/// A configuration of node alpha with these groups, each with the name of its first resource as
/// key.
pub fn configuration(groups: Vec<Vec<Resource>>) -> Configuration {
    let me = NodeName::new("alpha").unwrap();
    let group = |resources: Vec<Resource>| {
        let key = resources[0].word.clone();
        let line = resources
            .iter()
            .map(|r| r.word.as_str())
            .collect::<Vec<_>>()
            .join(" ");
        ResourceGroup {
            id: GroupId::of_key(&key),
            key,
            name: None,
            home: me.clone(),
            line,
            resources,
            route: None,
            follow: None,
            checks: Vec::new(),
            hook: None,
            hooks: Vec::new(),
        }
    };
    let groups: Vec<ResourceGroup> = groups.into_iter().map(group).collect();
    let settings = |g: &ResourceGroup| GroupSettings {
        id: g.id,
        key: g.key.clone(),
        label: None,
        nodes: vec![me.clone()],
        interfaces: vec![],
        probe: systole_types::ArpProbeMode::On,
        retries: systole_types::RetryLimit::default(),
        has_data: false,
        warm: false,
        follows: false,
        has_checks: false,
        has_hook: false,
        has_route: false,
        stateless: false,
        preference_delay: None,
        priorities: Vec::new(),
        replica: None,
    };
    let second = Duration::from_secs(1);
    Configuration {
        core: ClusterSettings {
            me: me.clone(),
            nodes: vec![me.clone()],
            timing: Timing::new(second, second * 5, second * 10, second * 30).unwrap(),
            failback: Failback::On,
            links: vec![],
            groups: groups.iter().map(settings).collect(),
            pings: vec![],
            outside: false,
            host_probe: false,
            rules: Rules::CURRENT,
            deadping: std::time::Duration::from_secs(10),
            digest: 0,
            former: None,
            quorum: None,
            fenced: Vec::new(),
        },
        links: vec![],
        pings: vec![],
        groups,
        logging: LoggingConfig {
            facility: Some("local0".into()),
            logfile: None,
            debugfile: None,
            debug: 0,
        },
        realtime: RealtimeConfig {
            enabled: false,
            priority: None,
        },
        environment: vec![("keepalive".into(), "1".into())],
        directory: "/etc/ha.d".into(),
        watchdog: None,
        protection: None,
        profile: None,
        expire: true,
        allow_apply: false,
        web: vec![],
        notify: vec![],
        accepted: vec![],
        service_defaults: systole_config::ServiceOptions::default(),
        database_directories: Default::default(),
        witness: None,
        idle_fence_lines: Vec::new(),
        fences: vec![],
    }
}

/// Returns the script environment for [`configuration`].
pub fn environment() -> crate::process::environment::ScriptEnvironment {
    crate::process::environment::ScriptEnvironment::new(&configuration(vec![]))
}

/// Converts problem details into the list of problems that `systole status` would show.
pub fn found(all: Vec<FindingDetail>) -> NodeFindings {
    NodeFindings {
        findings: all.into_iter().map(Into::into).collect(),
    }
}

/// Mounts a file system that hangs until the returned file is dropped.
pub fn hanging_disk(place: &std::path::Path) -> std::fs::File {
    let disk = std::fs::File::options()
        .read(true)
        .write(true)
        .open("/dev/fuse");
    let disk = disk
        .unwrap_or_else(|why| systole_lab::skip(format_args!("/dev/fuse cannot be opened: {why}")));
    let options = format!(
        "fd={},rootmode=40755,user_id=0,group_id=0",
        std::os::fd::AsRawFd::as_raw_fd(&disk)
    );
    let options = std::ffi::CString::new(options).unwrap();
    rustix::mount::mount(
        "hangs",
        place,
        "fuse",
        rustix::mount::MountFlags::empty(),
        Some(&*options),
    )
    .unwrap();
    disk
}
