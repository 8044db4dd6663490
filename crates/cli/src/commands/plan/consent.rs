//! The options, the question and the result that all planned commands share.

use crate::commands::client::ClientError;
use crate::commands::operate::switchover::report;
use crate::commands::output;
use anyhow::{Context, Result, ensure};
use clap::Args;
use serde::Serialize;
use std::io::{IsTerminal, stderr, stdin};
use std::process::ExitCode;
use systole_protocol::exit;

/// The options of a command that makes a plan first.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct ConsentArgs {
    /// Only run the checks and print the plan
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask at a terminal before something is stopped; only `leave` and `import switch` ask
    #[arg(long, short)]
    pub yes: bool,
    /// Print the result as JSON, with the key `changed`
    #[arg(long)]
    pub json: bool,
}

/// The result of a successful command.
#[derive(Debug, Default, Serialize)]
pub struct ChangeOutcome {
    /// Something was changed or, in a dry run, would be.
    pub changed: bool,
    /// The lines of the plan.
    pub plan: Vec<String>,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invitation: Option<String>,
}

impl ChangeOutcome {
    /// Describes a command that has performed the steps in `plan`.
    pub fn of(plan: Vec<String>, message: impl Into<String>) -> ChangeOutcome {
        ChangeOutcome {
            changed: !plan.is_empty(),
            plan,
            message: message.into(),
            invitation: None,
        }
    }
}

impl ConsentArgs {
    /// Prints a line of the plan or of progress, so that it stays out of the JSON.
    pub fn print(self, line: &str) {
        if self.json {
            eprintln!("{line}");
        } else {
            println!("{line}");
        }
    }

    /// Prints a plan. Returns the outcome of a dry run, or `None` if the plan is to be carried out.
    ///
    /// # Errors
    /// Fails if the operator declines the question that `asks` calls for.
    pub fn review(self, plan: &[String], asks: bool) -> Result<Option<ChangeOutcome>> {
        let steps: String = plan.iter().map(|step| format!("\n  {step}")).collect();
        let text = if plan.is_empty() {
            "Nothing needs to be changed.".to_owned()
        } else {
            format!("Plan:{steps}")
        };
        if self.dry_run {
            self.print(&text);
            let message = "All checks passed. Nothing was changed, because this is a dry run.";
            return Ok(Some(ChangeOutcome::of(plan.to_vec(), message)));
        }

        // Standard output may be piped to another machine.
        eprintln!("{text}\n");
        if asks {
            confirm(self.yes)?;
        }
        Ok(None)
    }

    /// Prints the result, and returns the exit status.
    pub fn finish(self, result: Result<ChangeOutcome>) -> ExitCode {
        let outcome = match result.map_err(anyhow::Error::downcast::<ClientError>) {
            Ok(outcome) => outcome,
            Err(Ok(error)) => return report(Err(error)),
            Err(Err(error)) => return output::fail(exit::REFUSED, error),
        };

        if self.json {
            return output::print(&format!("{}\n", serde_json::json!(outcome)), 0);
        }
        let Some(invitation) = outcome.invitation else {
            return output::print(&format!("{}\n", outcome.message), 0);
        };
        eprintln!("{}\n", outcome.message);
        output::print(&format!("{invitation}\n"), 0)
    }
}

/// Asks before something is stopped. A script is not asked.
///
/// # Errors
/// Fails unless the answer is yes.
fn confirm(yes: bool) -> Result<()> {
    if yes || !stdin().is_terminal() || !stderr().is_terminal() {
        return Ok(());
    }
    let answer = ask("This stops something that is running. Continue? [y/N]")?;
    ensure!(
        matches!(answer.to_lowercase().as_str(), "y" | "yes"),
        "cancelled"
    );
    Ok(())
}

/// Asks a question at the terminal, and returns the answer.
pub fn ask(question: &str) -> Result<String> {
    eprint!("{question}: ");
    let mut answer = String::new();
    let length = stdin()
        .read_line(&mut answer)
        .context("cannot read the answer")?;
    ensure!(length > 0, "cancelled");
    Ok(answer.trim().to_owned())
}
