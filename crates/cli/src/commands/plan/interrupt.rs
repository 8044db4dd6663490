//! Keeps signals from ending a command in the middle of a change. After Ctrl-C or SIGTERM the command
//! undoes the change. After a dropped terminal it finishes.

use anyhow::{Context, Result, ensure};
use std::sync::{Mutex, PoisonError};
use systole_sys::signals::{Signal, SignalPipe};

static SIGNALS: Mutex<Option<SignalPipe>> = Mutex::new(None);

/// Catches the signals. Call this after the last question, which Ctrl-C could no longer end.
pub fn defer() -> Result<()> {
    let mut signals = SIGNALS.lock().unwrap_or_else(PoisonError::into_inner);
    if signals.is_none() {
        let caught = [Signal::Interrupt, Signal::Terminate, Signal::HangUp];
        *signals = Some(SignalPipe::open(&caught).context("cannot install signal handlers")?);
    }
    Ok(())
}

/// Fails once for each request to end the command.
pub fn check() -> Result<()> {
    let mut signals = SIGNALS.lock().unwrap_or_else(PoisonError::into_inner);
    while let Some(signal) = signals.as_mut().and_then(SignalPipe::next) {
        ensure!(signal == Signal::HangUp, "interrupted");
    }
    Ok(())
}
