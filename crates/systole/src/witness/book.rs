//! Persists the write grants of one pair on the witness. Without this file the witness issues no grants, and the nodes
//! rely on their own records.

use crate::machine::draw_life;
use crate::seldom::Window;
use crate::state::{Directory, Found, Store, Writer, rights};
use std::path::Path;
use std::time::{Duration, Instant};
use systole_core::{GroupId, Message, NodeName, Witness};

/// The rate limit for logging write failures.
const COMPLAINTS: (usize, Duration) = (1, Duration::from_secs(600));

/// How often the disk is checked for room, while a pair has replicas.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The file with the write grants of one pair.
pub struct BookFile {
    store: Store<Directory>,
    name: String,
    complaints: Window,
    /// When the disk was last checked for room.
    checked: Option<Instant>,
}

impl BookFile {
    /// Loads the grants of the pair configured in `directory`. A lost or damaged file is later recreated with a new
    /// mark.
    pub fn open(state_dir: &Path, directory: &Path, [one, other]: &[NodeName; 2], witness: &mut Witness) -> BookFile {
        let pair = GroupId::of_key(&format!("{} {} {}", directory.display(), one.min(other), one.max(other)));
        let (store, name) = (Store::new(Directory::new(state_dir), Writer::Hands), format!("book.{:08x}", pair.0));
        if let Found::Bytes(bytes) = store.read(&name) {
            witness.book = rights::parse(&bytes);
        }
        BookFile { store, name, complaints: Window::default(), checked: None }
    }

    /// Persists any grant that the message causes, before it is answered. The write blocks all pairs, but is needed
    /// only after a failure.
    pub fn write_for(&mut self, message: &Message, witness: &mut Witness) {
        if witness.book.is_some() && self.checked.is_none_or(|at| at.elapsed() >= CHECK_EVERY) {
            (witness.disk_failed, self.checked) = (self.store.has_room().is_err(), Some(Instant::now()));
        }
        let Some(book) = witness.next_book(message, || draw_life() as u32) else { return };
        let written = self.store.replace(&self.name, rights::text(&book).as_bytes());
        witness.disk_failed = written.is_err();
        match written {
            Ok(()) => witness.book = Some(book),
            Err(error) if self.complaints.admit(Instant::now(), COMPLAINTS) => eprintln!(
                "systoled: cannot write {} in the state directory ({error}), so this witness cannot allow {} to \
                 run without its replica",
                self.name, message.from
            ),
            Err(_) => {}
        }
    }
}
