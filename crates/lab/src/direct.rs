//! An Ethernet cable from machine to machine: each sees a carrier as long as the other one has power and the cable is plugged.
//! Not here: the switch, on which a port says nothing of who is at its other end.

use crate::lab::Room;
use crate::namespace::Namespace;
use crate::switch::{Card, Port};
use anyhow::{Context, Result};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// What its plug is called in a machine.
pub const CARD: &str = "eth1";

const LIMIT: Duration = Duration::from_secs(20);

/// Gone with the lab. In truth two ports of a bridge of its own, whose lights go on and off together.
#[derive(Debug)]
pub struct DirectCable {
    room: Arc<Room>,
    bridge: &'static str,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    ports: [Option<Port>; 2],
    pulled: bool,
}

/// One plug, and the card that it is in with its address.
#[derive(Debug, Clone)]
pub struct DirectEnd {
    cable: Arc<DirectCable>,
    index: usize,
    card: Card,
    address: String,
}

impl DirectCable {
    pub(crate) fn new(room: Arc<Room>) -> Result<Arc<DirectCable>> {
        let bridge = "direct";
        let make =
            "ip link add direct type bridge stp_state 0 forward_delay 0 mcast_snooping 0 && ip link set direct up";
        room.switch.run(&["bash", "-c", make])?.ok("a bridge for the direct cable")?;
        Ok(Arc::new(DirectCable { room, bridge, state: Mutex::default() }))
    }

    /// The plug of that number, 0 or 1, for a card with this address and prefix length.
    pub fn end(self: &Arc<DirectCable>, index: usize, address: &str) -> DirectEnd {
        DirectEnd { cable: Arc::clone(self), index, card: Card::new(CARD), address: address.to_owned() }
    }

    /// Out, or in again.
    ///
    /// # Errors
    /// The lab does not obey.
    pub fn pull(&self, pulled: bool) -> Result<()> {
        let mut state = self.lock();
        state.pulled = pulled;
        self.light(&state)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn light(&self, state: &State) -> Result<()> {
        let on = !state.pulled && state.ports.iter().all(Option::is_some);
        for port in state.ports.iter().flatten() {
            if on { self.room.switch.plug(port)? } else { self.room.switch.unplug(port)? }
        }
        Ok(())
    }
}

impl DirectEnd {
    /// The machine has power, and a card for it.
    pub(crate) fn plug_in(&self, machine: &Namespace) -> Result<()> {
        let mut state = self.cable.lock();
        let port = self.cable.room.switch.connect_to(machine, &self.card, self.cable.bridge)?;
        *state.ports.get_mut(self.index).context("a cable has the ends 0 and 1")? = Some(port);
        for words in
            [&["address", "add", &self.address, "broadcast", "+", "dev", CARD][..], &["link", "set", CARD, "up"]]
        {
            machine.run(&[&["ip"][..], words].concat(), LIMIT)?.ok("the card of the direct cable")?;
        }
        self.cable.light(&state)
    }

    /// Nothing of the machine is heard any more, and the other one still sees a carrier.
    pub(crate) fn hush(&self) -> Result<()> {
        let state = self.cable.lock();
        state.ports.get(self.index).into_iter().flatten().try_for_each(|port| self.cable.room.switch.silence(port))
    }

    /// The machine has no power any more.
    pub(crate) fn go_dark(&self) -> Result<()> {
        let mut state = self.cable.lock();
        let Some(port) = state.ports.get_mut(self.index).and_then(Option::take) else { return Ok(()) };
        self.cable.light(&state)?;
        self.cable.room.switch.remove(&port)
    }
}
