//! The book of one pair on the disk of a witness machine. Without one it gives no right, and the pair goes by its own.
//! Not here: what stands in it (core), its form (state/rights.rs).

use crate::machine::draw_life;
use crate::seldom::Window;
use crate::state::{Directory, Found, Store, Writer, rights};
use std::path::Path;
use std::time::{Duration, Instant};
use systole_core::{GroupId, Message, NodeName, Witness};

/// How often the log tells of a disk that fails.
const COMPLAINTS: (usize, Duration) = (1, Duration::from_secs(600));

/// How often the disk is checked for room, while a pair has replicas.
const CHECK_EVERY: Duration = Duration::from_secs(1);

pub struct BookFile {
    store: Store<Directory>,
    name: String,
    complaints: Window,
    /// When the disk was last checked for room.
    checked: Option<Instant>,
}

impl BookFile {
    /// `directory` holds the files of the pair. A book that is lost or damaged is begun anew, with another mark.
    pub fn open(state_dir: &Path, directory: &Path, [one, other]: &[NodeName; 2], witness: &mut Witness) -> BookFile {
        let pair = GroupId::of_key(&format!("{} {} {}", directory.display(), one.min(other), one.max(other)));
        let (store, name) = (Store::new(Directory::new(state_dir), Writer::Hands), format!("book.{:08x}", pair.0));
        if let Found::Bytes(bytes) = store.read(&name) {
            witness.book = rights::parse(&bytes);
        }
        BookFile { store, name, complaints: Window::default(), checked: None }
    }

    /// Before the message is answered. That holds all pairs up for one write, which only a failure asks for.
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
