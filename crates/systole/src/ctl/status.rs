//! `systole status`: asks the daemon of this machine and shows what it knows.
//! Not here: the verdict (verdict), the page for people (page).

mod leisure;
mod page;
mod seen;
#[cfg(test)]
mod tests;

use super::client::{Client, Look};
use super::output;
use crate::exit;
use crate::paths::Paths;
use crate::verdict::worst;
use clap::Args;
pub use leisure::run as derive_level;
pub use page::limit_words;
pub use seen::Seen;
use std::io::IsTerminal;
use std::process::ExitCode;

/// What `status` takes.
#[derive(Debug, Clone, Args)]
pub struct StatusArgs {
    /// One JSON object instead of the page
    #[arg(long)]
    json: bool,
}

/// `systole status`
pub fn run(arguments: &StatusArgs, paths: &Paths) -> ExitCode {
    let seen = match Client::of(paths).ask(Look) {
        Ok(seen) => seen,
        Err(error) => return no_status(arguments, &error.to_string()),
    };
    let troubles = seen.troubles();
    let level = leisure::level(&seen.status, &seen.found.by_kind().fixed, paths);
    let code = worst(&troubles);
    let text = if arguments.json {
        seen.json(&troubles, level.derived())
    } else {
        for_people(&seen, colour()) + &format!("\n{}\n", level.line())
    };
    output::tell(&text, code)
}

/// The page, without the protection level.
pub fn for_people(seen: &Seen, colour: bool) -> String {
    page::page(&seen.status, seen.age_ms, &seen.troubles(), seen.protection.as_ref(), colour)
}

fn no_status(arguments: &StatusArgs, why: &str) -> ExitCode {
    if arguments.json {
        println!("{}", serde_json::json!({ "verdict": "no daemon", "exit": exit::NO_DAEMON, "why": why }));
    } else {
        eprintln!("systole: {why}");
    }
    ExitCode::from(exit::NO_DAEMON)
}

pub fn colour() -> bool {
    std::io::stdout().is_terminal()
        && std::env::var_os("NO_COLOR").is_none()
        && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}
