//! Follows docs/ansible.md with real Ansible, over SSH. The witness is also the control machine.

use super::{ManualLab, Throwaway, blocks, machine, package, plug_one, run_as_root};
use std::path::Path;
use std::process::Command;

const SSH_SERVER: &str = "
    printf '192.168.1.%s\n' '1 alpha' '2 beta' '3 gamma' >>/etc/hosts
    ip route add default via 192.168.1.100
    [ -e /mnt/nas/key ] || ssh-keygen -q -t ed25519 -N '' -f /mnt/nas/key
    mkdir -p /run/sshd
    /usr/sbin/sshd -f /dev/null -h /mnt/nas/key -o AuthorizedKeysFile=/mnt/nas/key.pub -o StrictModes=no \\
        -o 'Subsystem sftp internal-sftp'
    hostname >/var/www/html/index.html";

/// The highest verbosity would show a key that leaks. Root needs no sudo.
const ENVIRONMENT: &str = "export LC_ALL=C.UTF-8 ANSIBLE_VERBOSITY=4 ANSIBLE_PIPELINING=1 \\
    ANSIBLE_HOST_KEY_CHECKING=0 ANSIBLE_PRIVATE_KEY_FILE=/mnt/nas/key ANSIBLE_REMOTE_USER=root";
const APACHE: &str = "systemctl show -p InvocationID apache2";
const VERSION: &str = "dpkg-query -Wf '${Version}' systole";

#[track_caller]
fn sh(machine: &Throwaway, script: &str) -> String {
    let output = run_as_root(machine, &format!("exec 2>&1\n{script}"));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{script}\n{text}");
    text
}

fn documented(kind: &str) -> String {
    let mut blocks = blocks(include_str!("../../../../../docs/ansible.md")).into_iter();
    blocks.find(|block| block.kind == kind).unwrap().text
}

/// Runs the playbook, and returns its output.
#[track_caller]
fn play(control: &Throwaway, options: &str, code: u8) -> String {
    let command = documented("sh");
    let script = format!(
        "{ENVIRONMENT}; cd /mnt/nas; set +e; {} {options}; [ $? = {code} ]",
        command.trim()
    );
    let output = sh(control, &script);
    assert!(!has_invitation(&output), "{output}");
    output
}

fn has_invitation(text: &str) -> bool {
    (1..=9).any(|version| text.contains(&format!("systole{version}.")))
}

#[track_caller]
fn changes_nothing(control: &Throwaway, options: &str) {
    let output = play(control, options, 0);
    let (_, recap) = output.split_once("PLAY RECAP").unwrap();
    assert_eq!(recap.matches("changed=0 ").count(), 3, "{output}");
}

#[test]
#[ignore = "make test-ansible"]
fn role_sets_up_and_upgrades_a_pair_and_then_changes_nothing() {
    ["ansible-playbook", "ssh", "/usr/sbin/sshd"]
        .into_iter()
        .for_each(systole_lab::require_program);
    let lab = ManualLab::new();
    let nas = lab.directory.path().join("nas");
    let [alpha, beta] = &lab.machines;
    let gamma = &machine("gamma", &nas);
    plug_one(&lab.network, 2, gamma);
    let all = [alpha, beta, gamma];
    for machine in all {
        sh(machine, SSH_SERVER);
    }

    let packaging = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging");
    let copied = Command::new("cp")
        .arg("-r")
        .args([&packaging, &nas])
        .status();
    assert!(copied.unwrap().success());
    std::fs::write(nas.join("inventory.yml"), documented("yaml")).unwrap();

    let refused = play(gamma, "-e systole_address=10.9.9.9", 2);
    assert!(refused.contains("\"msg\": \"systole: "), "{refused}");
    play(gamma, "", 0);
    assert_eq!(lab.served(1), b"alpha\n");
    assert!(sh(beta, "systole status --wait").contains("3 of 3 votes"));
    changes_nothing(gamma, "");

    // A reinstalled first node joins, instead of creating a second cluster.
    sh(
        alpha,
        "systole standby; systemctl stop systoled; rm -rf /etc/ha.d/* /var/lib/heartbeat /run/systole",
    );
    play(gamma, "", 0);
    assert_eq!(lab.served(0), b"beta\n");

    package(&nas.join("later"), "0.1.0-2");
    upgrade_stops_nothing(all);
    for machine in all {
        assert!(!has_invitation(&sh(machine, "journalctl -o verbose --all")));
    }
}

fn upgrade_stops_nothing(all @ [_, beta, gamma]: [&Throwaway; 3]) {
    let later = "-e systole_package=/mnt/nas/later/systole.deb";
    let apache = sh(beta, APACHE);

    sh(beta, "systole maintenance on");
    play(gamma, &format!("{later} -e systole_timeout=2"), 2);
    assert_eq!(all.map(|machine| sh(machine, VERSION)), ["0.1.0-1"; 3]);
    sh(beta, "systole maintenance off");

    let output = play(gamma, later, 0);
    let turn = |name| {
        output
            .find(&format!("Upgrade the package on {name}"))
            .unwrap()
    };
    assert!(["gamma", "alpha", "beta"].map(turn).is_sorted());
    assert_eq!(all.map(|machine| sh(machine, VERSION)), ["0.1.0-2"; 3]);
    assert_eq!(sh(beta, APACHE), apache);
    changes_nothing(gamma, later);
}
