//! Runs curl, as the user nobody: it has the certificates of the system, and this process needs no TLS.
//! Not here: what is called (notices/hook.rs, folder/bucket.rs).

use super::agent::environment::PATH;
use std::ffi::OsString;
use std::io;
use std::process::{Output, Stdio};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

const NOBODY: u32 = 65534;
/// All that curl gets of the daemon's environment.
const PROXY: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY"];

#[derive(Debug, Clone, Default)]
pub struct Curl {
    proxy: Vec<(OsString, OsString)>,
}

impl Curl {
    pub fn new(environment: impl IntoIterator<Item = (OsString, OsString)>) -> Curl {
        Curl { proxy: environment.into_iter().filter(|(name, _)| PROXY.iter().any(|known| name == known)).collect() }
    }

    /// The options go through a pipe, because everybody can read a command line. Keeps `most` bytes of the output.
    ///
    /// # Errors
    /// It could not be run.
    pub async fn run(&self, options: &str, most: u64) -> Result<Output, String> {
        self.output(options, most).await.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => "it is called by curl, which is not here: apt-get install curl".to_owned(),
            _ => format!("curl: {error}"),
        })
    }

    async fn output(&self, options: &str, most: u64) -> io::Result<Output> {
        let mut command = Command::new("curl");
        command.args(["-q", "--config", "-"]).current_dir("/").kill_on_drop(true);
        command.env_clear().env("PATH", PATH).envs(self.proxy.clone());
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut input) = child.stdin.take() {
            // If curl ends without reading, its own message says why.
            let _ = input.write_all(options.as_bytes()).await;
        }
        let mut stdout = Vec::new();
        if let Some(mut answer) = child.stdout.take() {
            (&mut answer).take(most).read_to_end(&mut stdout).await?;
            tokio::io::copy(&mut answer, &mut tokio::io::sink()).await?;
        }
        Ok(Output { stdout, ..child.wait_with_output().await? })
    }
}

/// One line of its options.
pub fn option(name: &str, value: &str) -> String {
    format!("{name} = \"{}\"\n", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}
