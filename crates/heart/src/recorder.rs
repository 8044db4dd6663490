//! Records the core's inputs and outputs, and decides when a new file begins. If enabled, it costs
//! one copy and one JSON line per input. See hands/src/persist/record.rs for the files.

use crate::hands::HandsProcess;
use systole_core::Cluster;
use systole_core::record::{
    FORMAT, RecordedTurn, RecordingEntry, RecordingHeader, RecordingOrigin,
};
use systole_protocol::{Finding, FindingKind};
use systole_sys::wait;
use systole_types::{ClusterSettings, Input, Moment, NodeIdentity, Output};

/// The size limit of one file. The next file begins with a snapshot of the core.
const SEGMENT_MAX: usize = 16 << 20;
/// Recording entries are dropped and counted while more than this many bytes are queued for the
/// hands process, because jobs and responses have priority.
const UNREAD_MAX: usize = 1 << 20;

/// The state of the current recording file.
pub struct Recorder {
    on: bool,
    /// The daemon's initial state for the header of the first recording file, until that header is
    /// sent.
    start: Option<RecordingOrigin>,
    /// True if the next entry must begin a new file.
    needs_new_file: bool,
    lost: u64,
    bytes: usize,
    /// The serial number of the hands process that received the current header.
    hands_serial_number: u64,
}

impl Recorder {
    /// Creates a recorder, which does nothing unless `on`.
    pub fn new(
        on: bool,
        settings: &ClusterSettings,
        identity: &NodeIdentity,
        at: Moment,
    ) -> Recorder {
        let origin = || RecordingOrigin::Start {
            settings: Box::new(settings.clone()),
            identity: identity.clone(),
            at,
        };
        Recorder {
            on,
            start: on.then(origin),
            needs_new_file: true,
            lost: 0,
            bytes: 0,
            hands_serial_number: 0,
        }
    }

    /// Begins an entry, before the core handles the input. Returns `None` if the input is not
    /// recorded.
    pub fn begin(
        &mut self,
        core: &Cluster,
        hands: &mut HandsProcess,
        at: Moment,
        input: &Input,
    ) -> Option<RecordedTurn> {
        if !self.on {
            return None;
        }
        let backlog_limit = if self.needs_new_file {
            UNREAD_MAX / 2
        } else {
            UNREAD_MAX
        };
        if hands.unread().is_none_or(|unread| unread > backlog_limit) {
            self.needs_new_file = true;
            self.lost += 1;
            self.start = None;
            return None;
        }
        if self.needs_new_file
            || self.bytes > SEGMENT_MAX
            || self.hands_serial_number != hands.serial_number()
        {
            self.send_header(core, hands);
        }
        self.on.then(|| RecordedTurn {
            at,
            input: input.clone(),
            outputs: Vec::with_capacity(2),
        })
    }

    /// Sends a recording entry to be written, once the core has produced all outputs for its input.
    pub fn end(&mut self, hands: &mut HandsProcess, turn: RecordedTurn) {
        self.send(hands, &RecordingEntry::Turn(turn));
    }

    /// Starts a new file after the hands process has dropped `lost` lines.
    pub fn start_new_file(&mut self, lost: u64) {
        self.needs_new_file = true;
        self.lost += lost;
    }

    fn send_header(&mut self, core: &Cluster, hands: &mut HandsProcess) {
        if self.lost > 0 && self.hands_serial_number == hands.serial_number() {
            let why = format!(
                "at least {} inputs were lost here; the recording continues in the next file",
                self.lost
            );
            self.send(hands, &RecordingEntry::End { why });
        }
        let hands_restarted =
            self.hands_serial_number != 0 && self.hands_serial_number != hands.serial_number();
        let middle = || {
            // The count of lost entries is a lower bound: a previous hands process may have died
            // before writing some.
            RecordingOrigin::Middle {
                lost: self.lost.max(u64::from(hands_restarted)),
                cluster: Box::new(core.clone()),
            }
        };
        let origin = self.start.take().unwrap_or_else(middle);
        let program = systole_protocol::VERSION.to_owned();
        self.needs_new_file = false;
        self.lost = 0;
        self.bytes = 0;
        self.hands_serial_number = hands.serial_number();
        self.send(
            hands,
            &RecordingEntry::Head(Box::new(RecordingHeader {
                format: FORMAT,
                program,
                at_ms: wait::wall_ms(),
                origin,
            })),
        );
    }

    fn send(&mut self, hands: &mut HandsProcess, entry: &RecordingEntry) {
        match hands.record(entry) {
            Ok(bytes) => self.bytes += bytes,
            Err(why) => {
                self.on = false;
                let finding = Finding::new(
                    FindingKind::Recording,
                    format!("Recording stopped: {why}. The node keeps running."),
                );
                hands.report_finding(Finding {
                    remark: true,
                    ..finding
                });
            }
        }
    }
}

/// Adds an output to the entry, if one is being recorded.
pub fn add_output(turn: &mut Option<RecordedTurn>, output: &Output) {
    if let Some(turn) = turn {
        turn.outputs.push(output.clone());
    }
}
