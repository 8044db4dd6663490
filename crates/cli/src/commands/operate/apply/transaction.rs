//! The state of one change on one node. It does no IO: the participant runs the jobs that it asks
//! for.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use systole_config::FILE_MAX;
use systole_protocol::apply::{
    ApplyOptions, ApplyPhase, ApplyRefusal, ApplyResponse, ApplyStep, CHUNK, UploadedFile,
};

/// The size limit of a report: the old and new text of both files, and the diagnostics.
pub const REPORT_MAX: usize = 6 * FILE_MAX;

/// The received files.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Upload {
    pub ha_cf: Vec<u8>,
    pub haresources: Vec<u8>,
    pub base_ha_cf: Vec<u8>,
    pub attachments: Vec<u8>,
    pub revisions: Vec<u8>,
}

/// Slow work, during which requests are still answered.
#[derive(Debug, PartialEq, Eq)]
pub enum ApplyJob {
    Check(Upload, ApplyOptions),
    Install,
    RollBack,
}

/// One change on one node.
#[derive(Debug)]
pub struct Transaction {
    token: u64,
    phase: ApplyPhase,
    upload: Upload,
    report: String,
    job: Option<ApplyJob>,
    aborted: bool,
    has_installed: bool,
    is_dry_run: bool,
}

impl Transaction {
    /// Begins a transaction that accepts only steps with this token.
    pub fn new(token: u64) -> Transaction {
        let phase = ApplyPhase::Receiving;
        Transaction {
            token,
            phase,
            upload: Upload::default(),
            report: String::new(),
            job: None,
            aborted: false,
            has_installed: false,
            is_dry_run: false,
        }
    }

    /// Returns the token that steps must carry.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Returns whether the node is free for another transaction.
    pub fn has_ended(&self) -> bool {
        use ApplyPhase::{Cancelled, Committed, RollbackFailed, RolledBack};
        matches!(
            self.phase,
            Committed | Cancelled | RolledBack | RollbackFailed
        )
    }

    /// Returns whether the transaction is being undone, or will be after its current job.
    pub fn is_aborted(&self) -> bool {
        self.aborted
    }

    /// Returns whether this node may have new files that are not final yet.
    pub fn is_uncommitted(&self) -> bool {
        self.has_installed && !self.has_ended()
    }

    /// Returns whether this node waits for its turn, while other nodes may install the change.
    pub fn awaits_installation(&self) -> bool {
        self.phase == ApplyPhase::Checked && !self.is_dry_run
    }

    /// Handles a step. One that is repeated or out of order only returns the phase.
    pub fn step(&mut self, token: u64, step: ApplyStep) -> ApplyResponse {
        if token != self.token {
            return ApplyResponse::Refused(ApplyRefusal::UnknownTransaction);
        }
        match (step, self.phase) {
            (
                ApplyStep::Upload {
                    file,
                    offset,
                    base64,
                },
                ApplyPhase::Receiving,
            ) => {
                return self.receive(file, offset, &base64);
            }
            (ApplyStep::Check(options), ApplyPhase::Receiving) => {
                self.is_dry_run = options.dry_run;
                let upload = std::mem::take(&mut self.upload);
                self.start(ApplyJob::Check(upload, options));
            }
            (ApplyStep::Install, ApplyPhase::Checked) => self.start(ApplyJob::Install),
            (ApplyStep::Commit, ApplyPhase::Installed) => self.phase = ApplyPhase::Committed,
            (ApplyStep::RollBack, _) => self.abort(),
            (ApplyStep::Report { offset }, _) => {
                let chunk = self
                    .report
                    .as_bytes()
                    .get(offset..)
                    .and_then(|rest| rest.chunks(CHUNK).next());
                return ApplyResponse::Report {
                    base64: BASE64_STANDARD.encode(chunk.unwrap_or_default()),
                };
            }
            _ => {}
        }
        ApplyResponse::Phase(self.phase)
    }

    /// Undoes whatever is not committed, as soon as no job is running.
    pub fn abort(&mut self) {
        self.aborted = true;
        if self.phase == ApplyPhase::Installed {
            self.start(ApplyJob::RollBack);
        } else if self.phase != ApplyPhase::Working && !self.has_ended() {
            self.phase = ApplyPhase::Cancelled;
            self.report = "nothing was installed".into();
        }
    }

    /// Returns the job to run next, once.
    pub fn take_job(&mut self) -> Option<ApplyJob> {
        self.job.take()
    }

    /// Records the result of a job.
    pub fn finish_job(&mut self, phase: ApplyPhase, report: String) {
        self.phase = phase;
        self.report = report;
        if self.aborted {
            self.abort();
        }
    }

    fn start(&mut self, job: ApplyJob) {
        self.phase = ApplyPhase::Working;
        self.has_installed |= job == ApplyJob::Install;
        self.job = Some(job);
    }

    fn receive(&mut self, file: UploadedFile, offset: usize, base64: &str) -> ApplyResponse {
        let text = match file {
            UploadedFile::HaCf => &mut self.upload.ha_cf,
            UploadedFile::Haresources => &mut self.upload.haresources,
            UploadedFile::BaseHaCf => &mut self.upload.base_ha_cf,
            UploadedFile::Attachments => &mut self.upload.attachments,
            UploadedFile::Revisions => &mut self.upload.revisions,
        };
        match BASE64_STANDARD.decode(base64) {
            Ok(chunk) if offset == text.len() && offset + chunk.len() <= FILE_MAX => {
                text.extend(chunk)
            }
            Ok(chunk)
                if text
                    .get(offset..)
                    .is_some_and(|received| received.starts_with(&chunk)) => {}
            _ => return ApplyResponse::Refused(ApplyRefusal::Invalid),
        }
        ApplyResponse::Phase(self.phase)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: u64 = 7;

    fn in_phase(phase: ApplyPhase) -> Transaction {
        Transaction {
            phase,
            ..Transaction::new(TOKEN)
        }
    }

    fn chunk(offset: usize, text: &[u8]) -> ApplyStep {
        ApplyStep::Upload {
            file: UploadedFile::HaCf,
            offset,
            base64: BASE64_STANDARD.encode(text),
        }
    }

    #[test]
    fn repeated_chunks_count_once_and_gaps_or_oversized_files_are_refused() {
        let mut transaction = Transaction::new(TOKEN);
        for step in [
            chunk(0, b"ab"),
            chunk(2, b"cd"),
            chunk(0, b"ab"),
            chunk(2, b"cd"),
        ] {
            assert_eq!(
                transaction.step(TOKEN, step),
                ApplyResponse::Phase(ApplyPhase::Receiving)
            );
        }
        for step in [
            chunk(5, b"x"),
            chunk(usize::MAX, b"x"),
            chunk(0, b"x"),
            chunk(4, &vec![0; FILE_MAX]),
        ] {
            assert_eq!(
                transaction.step(TOKEN, step),
                ApplyResponse::Refused(ApplyRefusal::Invalid)
            );
        }
        assert_eq!(transaction.upload.ha_cf, b"abcd");
    }

    #[test]
    fn step_of_another_transaction_is_refused() {
        let mut transaction = in_phase(ApplyPhase::Checked);
        let response = transaction.step(TOKEN + 1, ApplyStep::Install);
        assert_eq!(
            response,
            ApplyResponse::Refused(ApplyRefusal::UnknownTransaction)
        );
        assert_eq!(transaction.take_job(), None);
    }

    #[test]
    fn only_checked_files_are_installed() {
        for phase in [
            ApplyPhase::Receiving,
            ApplyPhase::Rejected,
            ApplyPhase::Working,
            ApplyPhase::RolledBack,
        ] {
            let mut transaction = in_phase(phase);
            assert_eq!(
                transaction.step(TOKEN, ApplyStep::Install),
                ApplyResponse::Phase(phase)
            );
            assert_eq!(transaction.take_job(), None);
        }
    }

    #[test]
    fn abort_during_the_installation_rolls_back_after_it() {
        let mut transaction = in_phase(ApplyPhase::Checked);
        transaction.step(TOKEN, ApplyStep::Install);
        assert_eq!(transaction.take_job(), Some(ApplyJob::Install));
        transaction.abort();
        assert_eq!(transaction.take_job(), None);
        transaction.finish_job(ApplyPhase::Installed, String::new());
        assert_eq!(
            transaction.step(TOKEN, ApplyStep::Commit),
            ApplyResponse::Phase(ApplyPhase::Working)
        );
        assert_eq!(transaction.take_job(), Some(ApplyJob::RollBack));
    }

    #[test]
    fn commit_is_final() {
        let mut transaction = in_phase(ApplyPhase::Installed);
        transaction.step(TOKEN, ApplyStep::Commit);
        assert_eq!(
            transaction.step(TOKEN, ApplyStep::RollBack),
            ApplyResponse::Phase(ApplyPhase::Committed)
        );
        assert_eq!(transaction.take_job(), None);
    }
}
