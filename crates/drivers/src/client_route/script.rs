//! Runs a user's route script with the verb `read`, `claim` or `verify`. See docs/providers.md.

use super::error::ClientRouteError;
use super::secret;
use crate::fence::secrets::{Secrets, text_of};
use crate::process::ProgramCall;
use crate::process::environment::ScriptEnvironment;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_config::client_route::ClientRoute;
use systole_io::executable::trusted;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Some providers take a minute to move an address.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(90);
/// Shorter words of a token file are taken for its syntax.
const SECRET_MIN: usize = 8;

#[derive(Debug, Clone)]
pub(super) struct ScriptRoute {
    program: PathBuf,
    token: Option<PathBuf>,
    environment: ScriptEnvironment,
}

impl ScriptRoute {
    pub(super) fn new(
        program: &Path,
        route: &ClientRoute,
        addresses: &[IpAddr],
        common: &ScriptEnvironment,
    ) -> ScriptRoute {
        let token = route.provider.secret_file().cloned();
        let addresses: Vec<String> = addresses.iter().map(IpAddr::to_string).collect();
        let variables = [
            ("HA_ADDRESSES", addresses.join(" ")),
            ("HA_RECORDS", route.records.join(" ")),
            ("HA_TTL", route.ttl.as_secs().to_string()),
            (
                "HA_TOKEN_FILE",
                token.clone().unwrap_or_default().display().to_string(),
            ),
        ];
        ScriptRoute {
            program: program.to_owned(),
            token,
            environment: common.with(variables.map(|(name, value)| (name.to_owned(), value))),
        }
    }

    pub(super) async fn read(&self) -> Result<bool, ClientRouteError> {
        let (output, secrets) = self.run("read", TIMEOUT).await?;
        match output.trim().lines().last().map(str::trim) {
            Some("here") => Ok(true),
            Some("elsewhere") => Ok(false),
            _ => Err(ClientRouteError::ScriptAnswer {
                words: secrets.redacted_tail(&output),
            }),
        }
    }

    pub(super) async fn claim(&self) -> Result<(), ClientRouteError> {
        self.run("claim", CLAIM_TIMEOUT).await.map(drop)
    }

    /// Also reads, because a claim cannot be confirmed without that.
    pub(super) async fn verify(&self) -> Result<(), ClientRouteError> {
        self.run("verify", TIMEOUT).await?;
        self.read().await.map(drop)
    }

    async fn run(
        &self,
        verb: &str,
        timeout: Duration,
    ) -> Result<(String, Secrets), ClientRouteError> {
        let secrets = match &self.token {
            Some(path) => secret::off_thread(path, secrets_in).await?,
            None => Secrets::default(),
        };
        let program = format!("{} {verb}", self.program.display());
        let unfinished = |error| ClientRouteError::Program {
            program: program.clone(),
            error,
        };
        trusted(&self.program).map_err(unfinished)?;

        let mut call = ProgramCall::plain(self.program.clone(), [verb], timeout);
        call.environment = self.environment.pairs().to_vec();
        let finished = call.run_attached("").await.map_err(unfinished)?;

        let output = finished.output.text();
        if !finished.status.success() {
            return Err(ClientRouteError::ProgramFailed {
                program,
                status: finished.status,
                words: secrets.redacted_tail(&output),
            });
        }
        Ok((output, secrets))
    }
}

/// Registers each long word of the file, whose format only the script knows.
fn secrets_in(path: &Path) -> Result<Secrets, ClientRouteError> {
    let text = text_of(path)?;
    let mut secrets = Secrets::default();
    secrets.add(text.trim(), "***");
    for word in text.split(|c: char| c.is_whitespace() || "=:\"'".contains(c)) {
        if word.len() >= SECRET_MIN {
            secrets.add(word, "***");
        }
    }
    Ok(secrets)
}
