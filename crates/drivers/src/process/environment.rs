//! The environment of resource scripts, built from the configuration alone. ocf.rs adds the OCF
//! variables.

use std::path::{Path, PathBuf};
use systole_config::Configuration;
use systole_types::Failback;

/// The `PATH` of scripts.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Root of the OCF agents on every distribution that has them.
pub const OCF_ROOT: &str = "/usr/lib/ocf";

/// Environment variables with unique names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScriptEnvironment(Vec<(String, String)>);

impl ScriptEnvironment {
    /// Builds the environment for `configuration`. Directives are set first, so that the variables
    /// of Heartbeat's script interface override a directive or `env` line of the same name.
    pub fn new(configuration: &Configuration) -> ScriptEnvironment {
        let mut all = ScriptEnvironment(Vec::new());
        for (name, value) in &configuration.environment {
            all.set(&format!("HA_{name}"), value);
        }
        let directory = configuration.directory.display().to_string();
        let logging = &configuration.logging;
        all.set("PATH", PATH);
        all.set("LANG", "C");
        all.set("OCF_ROOT", OCF_ROOT);
        all.set("HA_CURHOST", configuration.core.me.as_str());
        all.set("HA_FUNCS", &format!("{directory}/shellfuncs"));
        all.set("HA_DIR", &directory);
        all.set("HA_RCDIR", &format!("{directory}/rc.d"));
        all.set("HA_RESOURCEDIR", &format!("{directory}/resource.d"));
        all.set("HA_DATEFMT", "%Y/%m/%d_%T ");
        // Scripts append to these files with `>>`, so the variables must not be empty.
        let file = |file: &Option<PathBuf>| {
            file.as_deref()
                .unwrap_or(Path::new("/dev/null"))
                .display()
                .to_string()
        };
        all.set("HA_LOGFILE", &file(&logging.logfile));
        all.set("HA_DEBUGLOG", &file(&logging.debugfile));
        all.set(
            "HA_LOGFACILITY",
            logging.facility.as_deref().unwrap_or("none"),
        );
        all.set("HA_LOGD", "no");
        all.set("HA_debug", &logging.debug.to_string());
        if configuration.core.failback != Failback::Legacy {
            all.set("HA_NICEFAILBACK", "yes");
        }
        all
    }

    /// Sets a variable, unless its name or value is invalid in an environment.
    fn set(&mut self, name: &str, value: &str) {
        if name.contains(['=', '\0']) || value.contains('\0') {
            return;
        }
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some(pair) => value.clone_into(&mut pair.1),
            None => self.0.push((name.to_owned(), value.to_owned())),
        }
    }

    /// Returns the variables as name and value.
    pub fn pairs(&self) -> &[(String, String)] {
        &self.0
    }

    /// Returns a copy with additional variables.
    #[must_use]
    pub fn with(&self, more: impl IntoIterator<Item = (String, String)>) -> ScriptEnvironment {
        let mut all = self.clone();
        for (name, value) in more {
            all.set(&name, &value);
        }
        all
    }
}
