//! OCF agents: runs `/usr/lib/ocf/resource.d/PROVIDER/AGENT start|stop|monitor` with parameters in
//! the environment.

mod contract;

use crate::process::environment::{OCF_ROOT, ScriptEnvironment};
use crate::process::{CallError, FinishedProcess, ProcessLock, ProgramCall, describe_exit};
use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus, judge,
};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use systole_config::{Resource, redact_line};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The timeout of `meta-data`. The standard agents all declare 5 s.
const METADATA_LIMIT: Duration = Duration::from_secs(5);
/// The delay before retrying `meta-data`, which may fail while the node is booting.
const METADATA_AGAIN: Duration = Duration::from_secs(60);
/// The monitor interval that most agents declare.
const USUAL_INTERVAL: Duration = Duration::from_secs(10);

const INSTANCE: &str = "OCF_RESOURCE_INSTANCE";

/// The way to name instances. Agents put that name in their log lines and in the names of files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InstanceNames {
    #[default]
    Redacted,
    /// With any password among the parameters, as up to version 0.5.
    Verbatim,
}

/// One agent with its parameters.
#[derive(Debug)]
pub struct OcfAgent {
    path: PathBuf,
    environment: ScriptEnvironment,
    /// An error if an argument is not `name=value`.
    arguments: Result<(), InvalidOcfArgument>,
    /// The cached metadata and when it was read. The inner `None` means that the agent could not be
    /// run.
    stated: Mutex<Option<(Option<DeclaredTiming>, Instant)>>,
    /// Whether the resource was started here or found running. Some agents report "not running" to
    /// every initial probe, and only check in a recurring monitor.
    runs: AtomicBool,
}

/// A parameter in the metadata of an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OcfParameter {
    pub name: String,
    /// Whether the agent's metadata marks the parameter as required and gives no default for it.
    pub required: bool,
}

/// The timeouts and the monitor interval that the metadata declares.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct DeclaredTiming {
    start: Option<Duration>,
    stop: Option<Duration>,
    monitor: Option<Duration>,
    interval: Option<Duration>,
}

/// An argument in haresources that is not `name=value`.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the argument {argument:?} must have the form name=value")]
pub struct InvalidOcfArgument {
    argument: String,
}

impl OcfAgent {
    /// Creates the agent, with the resource's arguments as `OCF_RESKEY_` variables.
    pub fn new(
        provider: &str,
        agent: &str,
        resource: &Resource,
        group: &str,
        base: Arc<ScriptEnvironment>,
    ) -> OcfAgent {
        let parameter = |argument: &String| {
            let (name, value) = argument.split_once('=')?;
            (!name.is_empty()).then(|| (format!("OCF_RESKEY_{name}"), value.to_owned()))
        };
        let fixed = [
            (
                INSTANCE,
                instance(group, &resource.word, InstanceNames::Redacted),
            ),
            ("OCF_RESOURCE_TYPE", agent.to_owned()),
            ("OCF_RESOURCE_PROVIDER", provider.to_owned()),
            ("OCF_RA_VERSION_MAJOR", "1".to_owned()),
            ("OCF_RA_VERSION_MINOR", "0".to_owned()),
        ];
        let fixed = fixed
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value));
        let bad = resource
            .arguments
            .iter()
            .find(|argument| parameter(argument).is_none());
        OcfAgent {
            path: [OCF_ROOT, "resource.d", provider, agent].iter().collect(),
            environment: base.with(fixed.chain(resource.arguments.iter().filter_map(parameter))),
            arguments: bad.map_or(Ok(()), |bad| {
                Err(InvalidOcfArgument {
                    argument: bad.clone(),
                })
            }),
            stated: Mutex::default(),
            runs: AtomicBool::new(false),
        }
    }

    async fn stated(&self) -> DeclaredTiming {
        let mut known = self.stated.lock().await;
        if known
            .is_none_or(|(declared, read)| declared.is_none() && read.elapsed() >= METADATA_AGAIN)
        {
            *known = Some((self.read_metadata().await, Instant::now()));
        }
        known.and_then(|(declared, _)| declared).unwrap_or_default()
    }

    /// Returns the agent's declared timeouts, falling back to `defaults`.
    pub async fn limits(&self, defaults: ActionTimeouts) -> ActionTimeouts {
        let declared = self.stated().await;
        defaults.with_overrides(declared.start, declared.stop, declared.monitor)
    }

    /// Returns the agent's declared monitor interval, if any.
    pub async fn interval(&self) -> Option<Duration> {
        self.stated().await.interval
    }

    async fn read_metadata(&self) -> Option<DeclaredTiming> {
        // Metadata does not depend on the group's state, so do not wait for the group's lock.
        let finished = self
            .run(
                "meta-data",
                METADATA_LIMIT,
                Duration::ZERO,
                &ProcessLock::default(),
            )
            .await
            .ok()?;
        Some(if finished.status.success() {
            timeouts(&finished.output.text())
        } else {
            DeclaredTiming::default()
        })
    }

    /// Returns the declared parameters, or none if the metadata cannot be read.
    pub async fn parameters(&self) -> Vec<OcfParameter> {
        let finished = self
            .run(
                "meta-data",
                METADATA_LIMIT,
                Duration::ZERO,
                &ProcessLock::default(),
            )
            .await;
        let finished = finished.ok().filter(|finished| finished.status.success());
        finished
            .map(|finished| parameters(&finished.output.text()))
            .unwrap_or_default()
    }

    async fn run(
        &self,
        action: &str,
        deadline: Duration,
        interval: Duration,
        process_lock: &ProcessLock,
    ) -> Result<FinishedProcess, CallError> {
        let limit = (
            "OCF_RESKEY_CRM_meta_timeout".to_owned(),
            deadline.as_millis().to_string(),
        );
        let interval = (
            "OCF_RESKEY_CRM_meta_interval".to_owned(),
            interval.as_millis().to_string(),
        );
        let environment = self.environment.with([limit, interval]).pairs().to_vec();
        ProgramCall {
            program: self.path.clone(),
            arguments: vec![action.into()],
            environment,
            deadline,
            user: None,
        }
        .run(process_lock)
        .await
    }

    /// Runs `monitor` and interprets its exit code:
    ///
    /// - 0 and 8 (promoted): running.
    /// - 190 and 191: degraded.
    /// - 7: stopped.
    /// - 5 and 6 (not installed, not configured): stopped, unless the resource was running. Then it
    ///   is degraded, because treating it as stopped could mount its disk on two nodes.
    /// - Anything else: failed, and needs a stop.
    pub async fn status(&self, limits: &ActionTimeouts, process_lock: &ProcessLock) -> AgentStatus {
        // OCF agents treat a monitor interval of zero as a one-off initial probe, and any other as
        // a recurring check.
        let again = self.runs.load(Relaxed);
        let interval = if again {
            self.interval().await.unwrap_or(USUAL_INTERVAL)
        } else {
            Duration::ZERO
        };
        let finished = match self
            .run("monitor", limits.monitor, interval, process_lock)
            .await
        {
            Ok(finished) => finished,
            Err(error) if error.is_absent() => return AgentStatus::Absent(error.to_string()),
            Err(error) => return AgentStatus::Unknown(format!("monitor failed: {error}")),
        };
        let words = || {
            format!(
                "monitor ended with {}{}",
                describe_exit(finished.status),
                finished.output.error_suffix()
            )
        };
        let state = match finished.status.code() {
            Some(0 | 8) => AgentStatus::Running,
            Some(190 | 191) => AgentStatus::Degraded(words()),
            Some(5 | 6) if again => return AgentStatus::Degraded(words()),
            Some(5..=7) => return AgentStatus::Stopped,
            _ => return AgentStatus::Partial(words()),
        };
        self.runs.store(true, Relaxed);
        state
    }

    /// Starts or stops the resource.
    ///
    /// # Errors
    /// Fails if the agent reports failure, cannot be run or times out.
    pub async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
        process_lock: &ProcessLock,
    ) -> Result<ActionOutput, ActionFailure> {
        self.arguments
            .clone()
            .map_err(|error| ActionFailure::from(error.to_string()))?;
        let finished = self
            .run(
                action.as_str(),
                action.limit(limits),
                Duration::ZERO,
                process_lock,
            )
            .await;
        let done = judge(
            action,
            finished.map_err(|why| ActionFailure::of(action, &why))?,
        )?;
        self.runs.store(action == AgentAction::Start, Relaxed);
        Ok(done)
    }
}

/// Returns the OCF instance name of a resource. Agents use it in file names, so it is stable over
/// restarts and the same on all nodes.
fn instance(group: &str, word: &str, names: InstanceNames) -> String {
    let clean = |text: &str| -> String {
        text.chars()
            .map(|c| {
                if c.is_ascii_alphanumeric() || c == '-' {
                    c
                } else {
                    '_'
                }
            })
            .take(80)
            .collect()
    };
    let digest = systole_types::GroupId::of_key(&format!("{group} {word}"));
    match names {
        InstanceNames::Redacted => format!("{}-{digest}", clean(&redact_line(word))),
        InstanceNames::Verbatim => format!("{}-{digest}", clean(word)),
    }
}

/// Extracts the timeouts from tags such as `<action name="start" timeout="20s" ...>`. The actions
/// in OCF metadata form a flat list, so no XML parser is needed.
fn timeouts(xml: &str) -> DeclaredTiming {
    let mut declared = DeclaredTiming::default();
    for tag in xml
        .split("<action")
        .skip(1)
        .filter_map(|rest| rest.split('>').next())
    {
        let value = attribute(tag, "timeout").and_then(duration);
        if attribute(tag, "name") == Some("monitor") {
            let interval = attribute(tag, "interval").and_then(duration);
            declared.interval = declared.interval.into_iter().chain(interval).min();
        }
        let place = match attribute(tag, "name") {
            Some("start") => &mut declared.start,
            Some("stop") => &mut declared.stop,
            Some("monitor") => &mut declared.monitor,
            _ => continue,
        };
        // An agent may declare several monitor actions. Keep the longest timeout, which is enough
        // for all of them.
        *place = (*place).max(value);
    }
    declared
}

fn parameters(xml: &str) -> Vec<OcfParameter> {
    let parameter = |element: &str| {
        let (tag, body) = element.split_once('>')?;
        let default = body
            .split_once("<content")
            .and_then(|(_, content)| attribute(content, "default"));
        let required = attribute(tag, "required") == Some("1") && default.is_none_or(str::is_empty);
        Some(OcfParameter {
            name: attribute(tag, "name")?.to_owned(),
            required,
        })
    };
    xml.replace('\n', " ")
        .split("<parameter")
        .skip(1)
        .filter_map(parameter)
        .collect()
}

fn attribute<'a>(tag: &'a str, name: &str) -> Option<&'a str> {
    let rest = tag
        .split_once(&format!(" {name}="))
        .or_else(|| tag.split_once(&format!("\t{name}=")))?
        .1;
    let quote = rest.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    rest.get(1..)?.split(quote).next()
}

/// Parses `20`, `20s`, `500ms`, `2m`, `2min` or `1h`. Returns `None` for zero or invalid text.
fn duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    let unit_at = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let number: u64 = text.get(..unit_at)?.parse().ok().filter(|n| *n > 0)?;
    let ms = match text.get(unit_at..)?.trim() {
        "ms" | "msec" => 1,
        "" | "s" | "sec" => 1000,
        "m" | "min" => 60_000,
        "h" | "hr" => 3_600_000,
        _ => return None,
    };
    Some(Duration::from_millis(number.saturating_mul(ms)))
}

#[cfg(test)]
mod tests {
    //! Tests with the agents of the resource-agents package, in private namespaces.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use crate::testing::ocf::{fresh, ocf};
    use crate::testing::{in_private_network, write_script};

    #[test]
    fn timeouts_are_found_in_every_spelling_that_agents_use() {
        let xml = "<actions>\n<action name=\"start\"\ttimeout=\"20s\" />\n<action timeout='2min' name='stop'/>\
                   <action name=\"monitor\" depth=\"0\"  timeout=\"30\" interval=\"1\"/>\
                   <action name=\"monitor\" timeout=\"1500ms\" role=\"Promoted\" /><action name=\"notify\" timeout=\"9h\"/>";
        let seconds = |n| Some(Duration::from_secs(n));
        let stated = DeclaredTiming {
            start: seconds(20),
            stop: seconds(120),
            monitor: seconds(30),
            interval: seconds(1),
        };
        assert_eq!(timeouts(xml), stated);
        assert_eq!(
            timeouts("<action name=\"start\" timeout=\"soon\"/><action"),
            DeclaredTiming::default()
        );
    }

    #[test]
    fn instance_names_hide_passwords_unless_they_are_verbatim() {
        let [redacted, verbatim] = [InstanceNames::Redacted, InstanceNames::Verbatim]
            .map(|names| instance("g", "ocf:x:db::password=hunter2", names));
        assert!(!redacted.contains("hunter2"), "{redacted}");
        assert!(verbatim.starts_with("ocf_x_db__password_hunter2-"));
    }

    #[test]
    fn instances_are_file_names_and_differ_where_the_words_differ() {
        let instance = |group, word| instance(group, word, InstanceNames::Redacted);
        let one = instance("g", "ocf:heartbeat:Filesystem::device=/dev/sdb1");
        assert!(
            one.starts_with("ocf_heartbeat_Filesystem__device__dev_sdb1-"),
            "{one}"
        );
        assert_ne!(
            one,
            instance("g", "ocf:heartbeat:Filesystem::device=/dev_sdb1")
        );
        assert_ne!(
            one,
            instance("h", "ocf:heartbeat:Filesystem::device=/dev/sdb1")
        );
    }

    #[test]
    fn metadata_is_read_again_after_a_failure() {
        in_private_network(|| async {
            let place = "/usr/lib/ocf/resource.d/heartbeat";
            fresh(place);
            let late = OcfAgent::new(
                "heartbeat",
                "Late",
                &ocf("Late", ""),
                "g",
                Arc::new(crate::testing::environment()),
            );
            let usual = ActionTimeouts::default();
            assert_eq!(late.limits(usual).await.start, usual.start);
            let script = "#!/bin/sh\necho '<action name=\"start\" timeout=\"33s\" />'\n";
            write_script(&std::path::Path::new(place).join("Late"), script);
            assert_eq!(late.limits(usual).await.start, usual.start, "not each time");
            *late.stated.lock().await = Instant::now()
                .checked_sub(METADATA_AGAIN)
                .map(|long_ago| (None, long_ago));
            assert_eq!(late.limits(usual).await.start, Duration::from_secs(33));
        });
    }

    /// A tool that the OCF agent needs is removed while its resource is running.
    #[test]
    fn running_resource_with_a_missing_tool_is_degraded() {
        in_private_network(|| async {
            let place = "/usr/lib/ocf/resource.d/heartbeat";
            fresh(place);
            let dir = tempfile::tempdir().unwrap();
            let there = dir.path().join("tool");
            let script = format!("#!/bin/sh\n[ -e {} ] || exit 5\n", there.display());
            write_script(&std::path::Path::new(place).join("Disk"), &script);
            let disk = OcfAgent::new(
                "heartbeat",
                "Disk",
                &ocf("Disk", ""),
                "g",
                Arc::new(crate::testing::environment()),
            );
            let limits = ActionTimeouts::default();
            let process_lock = ProcessLock::default();
            assert_eq!(
                disk.status(&limits, &process_lock).await,
                AgentStatus::Stopped,
                "it cannot run here"
            );
            std::fs::write(&there, "").unwrap();
            assert_eq!(
                disk.status(&limits, &process_lock).await,
                AgentStatus::Running
            );
            std::fs::remove_file(&there).unwrap();
            assert!(matches!(
                disk.status(&limits, &process_lock).await,
                AgentStatus::Degraded(_)
            ));
            assert!(
                disk.act(AgentAction::Stop, &limits, &process_lock)
                    .await
                    .is_err()
            );
            assert!(
                matches!(
                    disk.status(&limits, &process_lock).await,
                    AgentStatus::Degraded(_)
                ),
                "its stop has failed"
            );
        });
    }

    #[test]
    fn agents_see_their_parameters_and_who_they_are() {
        in_private_network(|| async {
            fresh("/usr/lib/ocf/resource.d/heartbeat");
            let dir = tempfile::tempdir().unwrap();
            let seen = dir.path().join("env");
            let path = std::path::Path::new("/usr/lib/ocf/resource.d/heartbeat/Look");
            let script = format!(
                "#!/bin/sh\n[ $1 = start ] && env | grep OCF_ | sort > {}\nexit 0\n",
                seen.display()
            );
            write_script(path, &script);
            let base = Arc::new(crate::testing::environment());
            let agent = OcfAgent::new(
                "heartbeat",
                "Look",
                &ocf("Look", "a=1::b=x=$(y)"),
                "g",
                base,
            );
            agent
                .act(
                    AgentAction::Start,
                    &ActionTimeouts::default(),
                    &ProcessLock::default(),
                )
                .await
                .unwrap();
            let seen = std::fs::read_to_string(&seen).unwrap();
            let instance = instance("g", "ocf:heartbeat:Look", InstanceNames::Redacted);
            let wanted = format!(
                "OCF_RA_VERSION_MAJOR=1\nOCF_RA_VERSION_MINOR=0\nOCF_RESKEY_CRM_meta_interval=0\n\
                 OCF_RESKEY_CRM_meta_timeout=600000\nOCF_RESKEY_a=1\n\
                 OCF_RESKEY_b=x=$(y)\nOCF_RESOURCE_INSTANCE={instance}\nOCF_RESOURCE_PROVIDER=heartbeat\n\
                 OCF_RESOURCE_TYPE=Look\nOCF_ROOT=/usr/lib/ocf\n"
            );
            assert_eq!(seen, wanted);
        });
    }
}
