//! A lab machine: namespaces, a disk that survives a power failure, a network interface and a
//! serial port.

use crate::client::{COMMAND_TIMEOUT, interface_up};
use crate::lab::LabResources;
use crate::measure::addresses::AddressMonitor;
use crate::namespace::{MACHINE, Namespace};
use crate::network::direct::DirectEnd;
use crate::network::nullmodem::SerialEnd;
use crate::network::rogue_host::PacketCapture;
use crate::network::switch::{LabInterface, SwitchPort};
use crate::process::{LabOutput, LabProcess};
use anyhow::{Context, Result, bail};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

mod disk;
mod processes;

pub use processes::LabProcessInfo;

/// The specification of a machine.
#[derive(Debug, Clone)]
pub struct MachineSpec {
    /// Host name, `uname -n`.
    pub name: String,
    /// Address of eth0 with prefix length.
    pub address: String,
    /// The program under test. On the lab machine, it is on the PATH as `systole` and `systoled`.
    pub program: Option<PathBuf>,
    /// The cable end that appears as /dev/ttyS0.
    pub serial: Option<SerialEnd>,
}

/// A machine. Switched off and gone when dropped.
#[derive(Debug)]
pub struct LabNode {
    running: Option<PoweredNode>,
    machine: MachineSpec,
    interface: LabInterface,
    plugged: bool,
    monitors: Vec<Arc<AddressMonitor>>,
    direct: Option<DirectEnd>,
    router: Option<String>,
    resources: Arc<LabResources>,
}

#[derive(Debug)]
struct PoweredNode {
    namespace: Namespace,
    port: SwitchPort,
}

impl LabNode {
    pub(crate) fn new(resources: Arc<LabResources>, machine: MachineSpec) -> Result<LabNode> {
        let interface = LabInterface::new("eth0");
        let monitors = Vec::new();
        let node = LabNode {
            running: None,
            machine,
            interface,
            plugged: true,
            monitors,
            direct: None,
            router: None,
            resources,
        };
        disk::format(&node.base(), node.name())
            .with_context(|| format!("cannot create the disk of {}", node.name()))?;
        Ok(node)
    }

    /// Returns the host name.
    pub fn name(&self) -> &str {
        &self.machine.name
    }

    fn base(&self) -> PathBuf {
        self.resources.scratch.path().join(&self.machine.name)
    }

    /// Returns the host path of a file on the machine's disk. `path` must start with /etc or /var.
    pub fn disk(&self, path: &str) -> PathBuf {
        self.base().join("disk").join(path.trim_start_matches('/'))
    }

    /// Writes a file on the machine's disk, creating parent directories. A relative path starts at
    /// /etc/ha.d.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, path: &str, text: &str, mode: u32) -> Result<()> {
        let host_path = self.disk(&Path::new("/etc/ha.d").join(path).to_string_lossy());
        host_path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(&host_path, text).with_context(|| format!("cannot write {path}"))?;
        Ok(std::fs::set_permissions(
            &host_path,
            PermissionsExt::from_mode(mode),
        )?)
    }

    pub(crate) fn log(&self, name: &str) -> PathBuf {
        self.resources
            .scratch
            .path()
            .join("logs")
            .join(format!("{}-{name}.log", self.name()))
    }

    /// Registers the machine with an address monitor, now and after each boot. It must not have the
    /// address yet.
    ///
    /// # Errors
    /// Its network cannot be entered.
    pub fn watched_by(&mut self, monitor: &Arc<AddressMonitor>) -> Result<()> {
        self.monitors.push(Arc::clone(monitor));
        self.running.as_ref().map_or(Ok(()), |running| {
            monitor.watch(self.name(), &running.namespace)
        })
    }

    /// Connects a direct cable to a second interface, now and after each boot.
    ///
    /// # Errors
    /// The interface cannot be created.
    pub fn connect_direct(&mut self, end: DirectEnd) -> Result<()> {
        if let Some(running) = &self.running {
            end.plug_in(&running.namespace)?;
        }
        self.direct = Some(end);
        Ok(())
    }

    /// Sets the default gateway, now and after each boot.
    ///
    /// # Errors
    /// The route cannot be added.
    pub fn routed_by(&mut self, router: &str) -> Result<()> {
        self.router = Some(router.to_owned());
        self.running
            .as_ref()
            .map_or(Ok(()), |running| route(&running.namespace, router))
    }

    /// Boots the machine with new namespaces and its existing disk, and configures its network.
    /// Starts no services.
    ///
    /// # Errors
    /// It runs already, or the namespaces cannot be made.
    pub fn power_on(&mut self) -> Result<()> {
        if self.running.is_some() {
            bail!("{} is switched on already", self.name());
        }
        let text = |path: Option<&Path>| {
            path.map(|p| p.to_string_lossy().into_owned())
                .unwrap_or_default()
        };
        let root = self.base().join("root");
        let disk = self.base().join("disk");
        let serial = text(self.machine.serial.as_ref().map(SerialEnd::path));
        let program = text(self.machine.program.as_deref());
        let arguments = [
            self.name(),
            &text(Some(&root)),
            &text(Some(&disk)),
            &program,
            &serial,
        ];
        let script = include_str!("node/init.sh");
        let namespace = Namespace::start(
            &self.resources.stop,
            MACHINE,
            script,
            &arguments,
            &self.log("boot"),
        )?;
        let port = self.resources.switch.connect(&namespace, &self.interface)?;
        if !self.plugged {
            self.resources.switch.unplug(&port)?;
        }
        for monitor in &self.monitors {
            monitor.watch(self.name(), &namespace)?;
        }
        interface_up(&namespace, &self.machine.address)?;
        if let Some(router) = &self.router {
            route(&namespace, router)?;
        }
        if let Some(direct) = &self.direct {
            direct.plug_in(&namespace)?;
        }
        if let Some(serial) = &self.machine.serial {
            serial.set_power(true);
        }
        self.running = Some(PoweredNode { namespace, port });
        Ok(())
    }

    /// Simulates a power failure: cuts all links, then kills every process. Returns the time of the
    /// cut.
    ///
    /// # Errors
    /// The machine is already off, or its ports cannot be reconfigured.
    pub fn power_cut(&mut self) -> Result<Instant> {
        let mut running = self
            .running
            .take()
            .with_context(|| format!("{} is off already", self.machine.name))?;
        // The peer must not see this machine react to the power cut, or get a reply once it has
        // noticed the cut. So stop traffic on direct cables first, then the switch port, then the
        // cables' carrier signals, and the processes last.
        let at = Instant::now();
        if let Some(serial) = &self.machine.serial {
            serial.set_power(false);
        }
        let traffic_dropped = self.direct.as_ref().map_or(Ok(()), DirectEnd::drop_traffic);
        let unplugged = traffic_dropped.and(self.resources.switch.unplug(&running.port));
        if let Some(serial) = &self.machine.serial {
            serial.drop_signal();
        }
        let carrier_dropped = self.direct.as_ref().map_or(Ok(()), DirectEnd::power_off);
        for monitor in &self.monitors {
            monitor.forget(&self.machine.name, at);
        }
        running.namespace.kill();
        unplugged.and(carrier_dropped)?;
        self.resources.switch.remove(&running.port)?;
        Ok(at)
    }

    /// Returns whether the machine has power.
    pub fn is_on(&self) -> bool {
        self.running.is_some()
    }

    fn running(&self) -> Result<&PoweredNode> {
        self.running
            .as_ref()
            .with_context(|| format!("{} is switched off", self.name()))
    }

    /// Unplugs the network cable, so that eth0 loses carrier. Returns the time just before.
    ///
    /// # Errors
    /// The machine is off.
    pub fn unplug(&mut self) -> Result<Instant> {
        let at = Instant::now();
        self.resources.switch.unplug(&self.running()?.port)?;
        self.plugged = false;
        Ok(at)
    }

    /// Reconnects the network cable. Returns the time just before.
    ///
    /// # Errors
    /// The machine is off.
    pub fn plug(&mut self) -> Result<Instant> {
        let at = Instant::now();
        self.resources.switch.plug(&self.running()?.port)?;
        self.plugged = true;
        Ok(at)
    }

    /// Starts or stops dropping all of the machine's traffic at the switch. The carrier stays up.
    ///
    /// # Errors
    /// The machine is off.
    pub fn silence(&self, silent: bool) -> Result<Instant> {
        let at = Instant::now();
        let port = &self.running()?.port;
        if silent {
            self.resources.switch.silence(port)?
        } else {
            self.resources.switch.unsilence(port)?
        }
        Ok(at)
    }

    /// Starts or stops dropping only the frames that this machine sends.
    ///
    /// # Errors
    /// The machine is off.
    pub fn mute(&self, mute: bool) -> Result<()> {
        let port = &self.running()?.port;
        if mute {
            self.resources.switch.mute(port)
        } else {
            self.resources.switch.unmute(port)
        }
    }

    /// Returns the name of the machine's switch port, while it has power.
    pub fn port(&self) -> Option<&str> {
        self.running.as_ref().map(|running| running.port.name())
    }

    /// Runs a program on the machine, with a timeout of one minute.
    ///
    /// # Errors
    /// The machine is off, or the program cannot be started or times out. A non-zero exit status is
    /// not an error.
    pub fn run(&self, args: &[&str]) -> Result<LabOutput> {
        self.run_within(args, Duration::from_secs(60))
    }

    /// Like [`LabNode::run`], for a program that may take longer than a minute.
    ///
    /// # Errors
    /// As [`LabNode::run`].
    pub fn run_within(&self, args: &[&str], limit: Duration) -> Result<LabOutput> {
        self.running()?.namespace.run(args, limit)
    }

    /// Runs a bash command line on the machine.
    ///
    /// # Errors
    /// As [`LabNode::run`].
    pub fn sh(&self, line: &str) -> Result<LabOutput> {
        self.run(&["bash", "-c", line])
    }

    /// Starts a background program. Its output goes to `logs/NODE-name.log`.
    ///
    /// # Errors
    /// The machine is off, or the program does not start.
    pub fn spawn(&self, name: &str, args: &[&str]) -> Result<LabProcess> {
        self.running()?.namespace.spawn(args, &self.log(name))
    }

    /// Captures datagrams on the machine's UDP port 694, alongside the daemon, until the machine is
    /// powered off.
    ///
    /// # Errors
    /// The machine is off.
    pub fn capture(&self) -> Result<PacketCapture> {
        PacketCapture::open(&self.running()?.namespace)
    }

    /// Lists the machine's processes, including its init process.
    ///
    /// # Errors
    /// The machine is off.
    pub fn processes(&self) -> Result<Vec<LabProcessInfo>> {
        processes::inside(&self.running()?.namespace)
    }

    /// Returns the sorted host PIDs of the running processes that match `wanted`.
    ///
    /// # Errors
    /// The machine is off.
    pub fn pids(&self, wanted: impl Fn(&LabProcessInfo) -> bool) -> Result<Vec<u32>> {
        let mut pids: Vec<u32> = self
            .processes()?
            .iter()
            .filter(|p| !p.zombie && wanted(p))
            .map(|p| p.pid)
            .collect();
        pids.sort_unstable();
        Ok(pids)
    }

    /// Returns the host PID of the machine's init process, for `nsenter --target`.
    ///
    /// # Errors
    /// The machine is off.
    pub fn pid(&self) -> Result<u32> {
        Ok(self.running()?.namespace.pid())
    }
}

impl Drop for LabNode {
    fn drop(&mut self) {
        if self.is_on() {
            // Ignore errors: anything left over is removed with the switch.
            let _ = self.power_cut();
        }
    }
}

fn route(machine: &Namespace, router: &str) -> Result<()> {
    machine
        .run(
            &["ip", "route", "replace", "default", "via", router],
            COMMAND_TIMEOUT,
        )?
        .ok("ip route")?;
    Ok(())
}
