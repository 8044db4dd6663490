//! Tests with the installed Apache, in private namespaces. See hands/src/runner/tests/apache.rs for whole jobs.
#![allow(clippy::unwrap_used)]
use super::*;
use crate::testing::apache::ApacheSandbox;
use crate::testing::{ScriptedAgents, in_private_network, until, veth_pair, write_script};

#[test]
fn an_unreadable_pid_file_does_not_mean_stopped() {
    in_private_network(|| async {
        let _site = ApacheSandbox::mount();
        let layout = ApacheLayout::read(None).await.unwrap();
        assert!(main_process(&layout).unwrap().is_none());

        std::fs::create_dir_all(&layout.pid_file).unwrap();
        assert!(main_process(&layout).is_err());
    });
}

#[test]
fn edited_envvars_are_read_again() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let agents = ScriptedAgents::new();
        let file = agents.path("apache2.conf");
        std::fs::write(&file, "").unwrap();
        let envvars = agents.path("envvars");
        write_script(&envvars, "export APACHE_PID_FILE=/run/one.pid\n");
        let apache = ApacheDriver::new(&[file.display().to_string()]);
        assert_eq!(
            apache.layout().await.unwrap().pid_file,
            Path::new("/run/one.pid")
        );
        write_script(&envvars, "export APACHE_PID_FILE=/run/two.pid; exit 1\n");
        let later = std::time::SystemTime::now() + Duration::from_secs(5);
        std::fs::File::options()
            .write(true)
            .open(&envvars)
            .unwrap()
            .set_modified(later)
            .unwrap();
        let why = apache.layout().await.unwrap_err().to_string();
        assert!(why.contains("envvars cannot be read by the shell"), "{why}");
    });
}

#[test]
fn another_users_apache_on_the_port_is_not_the_service() {
    use std::os::unix::process::CommandExt;

    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        std::fs::create_dir("/run/theirs").unwrap();
        std::os::unix::fs::chown("/run/theirs", Some(65534), None).unwrap();
        let settings = |directory: &str| {
            format!(
                "LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so\nListen 8080\n\
                 ServerName test\nErrorLog {directory}/log\nPidFile {directory}/pid\nDefaultRuntimeDir {directory}\n"
            )
        };
        std::fs::write("/run/ours.conf", settings("/run")).unwrap();
        std::fs::write("/run/theirs.conf", settings("/run/theirs")).unwrap();

        let mut command = std::process::Command::new("/usr/sbin/apache2");
        command.args(["-f", "/run/theirs.conf", "-DFOREGROUND"]);
        let mut theirs = command.uid(65534).process_group(0).spawn().unwrap();
        until("it listens", || Path::new("/run/theirs/pid").exists()).await;

        let status = ApacheDriver::new(&["/run/ours.conf".into()]).status().await;
        rustix::process::kill_process_group(Pid::from_child(&theirs), Signal::KILL).unwrap();
        theirs.wait().unwrap();
        assert_eq!(status, AgentStatus::Stopped);
    });
}
