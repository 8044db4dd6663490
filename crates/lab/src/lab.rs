//! A lab: a temporary directory, a switch, and the machines connected to it. Several labs can run in parallel.

use crate::client::Client;
use crate::direct::DirectCable;
use crate::namespace::found;
use crate::node::{Machine, Node};
use crate::process::Finished;
use crate::scratch::Scratch;
use crate::stop::Stop;
use crate::stranger::Stranger;
use crate::switch::Switch;
use anyhow::{Result, bail};
use std::path::Path;
use std::sync::Arc;

/// A handle to a lab. The lab is removed when its last handle and machine are dropped.
#[derive(Debug, Clone)]
pub struct Lab {
    room: Arc<Room>,
}

/// The state shared by all machines of a lab.
#[derive(Debug)]
pub(crate) struct Room {
    // Dropped in this order: the directory last, when nothing writes into it any more.
    pub(crate) switch: Switch,
    pub(crate) stop: Stop,
    pub(crate) scratch: Scratch,
}

impl Lab {
    /// Creates an empty lab.
    ///
    /// # Errors
    /// Not root, or a program is missing; the message says which.
    pub fn new(stop: &Stop) -> Result<Lab> {
        if !rustix::process::geteuid().is_root() {
            bail!("creating namespaces, interfaces and mounts requires root; run this with sudo");
        }
        for program in ["unshare", "nsenter", "ip", "bash", "mount", "pivot_root", "timeout"] {
            if !found(program).is_absolute() {
                bail!("the program {program} is missing: apt-get install util-linux iproute2 bash mount coreutils");
            }
        }
        let scratch = Scratch::new()?;
        std::fs::create_dir(scratch.path().join("logs"))?;
        let switch = Switch::new(stop, &scratch.path().join("logs"))?;
        Ok(Lab { room: Arc::new(Room { switch, stop: stop.clone(), scratch }) })
    }

    /// Returns the lab's directory. Its `logs` subdirectory has the output of every program.
    pub fn directory(&self) -> &Path {
        self.room.scratch.path()
    }

    /// The handle that ends every wait in this lab.
    pub fn stop(&self) -> &Stop {
        &self.room.stop
    }

    /// Returns the switch's PID, for `nsenter --net --target`.
    pub fn switch_pid(&self) -> u32 {
        self.room.switch.pid()
    }

    /// Runs a program in the switch's own network: nft, tc, ip.
    ///
    /// # Errors
    /// The program cannot be started, or times out. A non-zero exit status is not an error.
    pub fn on_switch(&self, words: &[&str]) -> Result<Finished> {
        self.room.switch.run(words)
    }

    /// Creates a powered-off machine with a new disk.
    ///
    /// # Errors
    /// Its disk cannot be made, or the name is taken.
    pub fn machine(&self, machine: Machine) -> Result<Node> {
        Node::new(Arc::clone(&self.room), machine)
    }

    /// A client at `address` (with prefix length).
    ///
    /// # Errors
    /// The namespaces cannot be made.
    pub fn client(&self, address: &str) -> Result<Client> {
        Client::new(&self.room.stop, &self.room.switch, address, &self.directory().join("logs"))
    }

    /// Creates an unconnected direct Ethernet cable. A lab can have only one.
    ///
    /// # Errors
    /// The cable's bridge cannot be created.
    pub fn direct_cable(&self) -> Result<Arc<DirectCable>> {
        DirectCable::new(Arc::clone(&self.room))
    }

    /// Adds a host that is not a cluster member, at `address` (with prefix length).
    ///
    /// # Errors
    /// The namespaces cannot be made.
    pub fn stranger(&self, address: &str) -> Result<Stranger> {
        Stranger::new(&self.room.stop, &self.room.switch, address, &self.directory().join("logs"))
    }
}
