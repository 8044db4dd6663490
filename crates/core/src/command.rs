//! The commands that messages can recommend. Messages refer to them by value, so each is spelled only here.

use std::fmt;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Command {
    ShowStatus,
    Standby,
    Takeover,
    TakeoverNow,
    AcceptLoss,
    Cleanup,
    Reload,
    StopAndStart,
    ProlongMaintenance,
    EndMaintenance,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Command::ShowStatus => "systole status",
            Command::Standby => "systole standby",
            Command::Takeover => "systole takeover",
            Command::TakeoverNow => "systole takeover --now",
            Command::AcceptLoss => "systole takeover --now --accept-loss",
            Command::Cleanup => "systole cleanup",
            Command::Reload => "systole reload",
            Command::StopAndStart => "systemctl restart systoled",
            Command::ProlongMaintenance => "systole maintenance on --for 24h",
            Command::EndMaintenance => "systole maintenance off",
        })
    }
}
