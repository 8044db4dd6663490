//! Random lines of haresources, and edits of them.

use fastrand::Rng;
use systole_config::service_options::CheckSpec;
use systole_config::{Resource, ResourceGroup, ResourceKind, ServiceOptions};
use systole_types::{GroupId, NodeName};

/// The number of lines. Each keeps its first address, and with it its ID.
pub const LINES: usize = 3;

pub fn me() -> NodeName {
    NodeName::new("alpha").unwrap()
}

pub fn id_of(line: usize) -> GroupId {
    GroupId::of_key(&format!("10.0.{line}.1"))
}

/// Returns what a line may have after its first address. A name says how the resource behaves, and
/// only `shared` services appear in several lines.
pub fn candidates(line: usize) -> Vec<Resource> {
    let own = [
        "app",
        "db",
        "ocf",
        "unit",
        "checked-unit",
        "worker-unit",
        "nginx@unit",
        "warm",
        "filesystem",
    ];
    let mut words: Vec<String> = own.iter().map(|kind| format!("{kind}{line}")).collect();
    words.extend(["shared", "shared-warm", "MailTo"].map(str::to_owned));
    words.push(format!("10.0.{line}.2"));
    words.iter().map(|word| resource(word)).collect()
}

pub fn is_shared(word: &str) -> bool {
    word.starts_with("shared")
}

pub fn is_unit(word: &str) -> bool {
    word.contains("unit")
}

pub fn is_warm(word: &str) -> bool {
    word.contains("warm")
}

pub fn resource(word: &str) -> Resource {
    let mut arguments = Vec::new();
    let kind = if word.starts_with("10.") {
        arguments.push(word.to_owned());
        ResourceKind::Address
    } else if word == "MailTo" {
        ResourceKind::MailTo
    } else if is_unit(word) {
        ResourceKind::Systemd {
            unit: format!("{word}.service"),
        }
    } else if word.starts_with("ocf") {
        ResourceKind::Ocf {
            provider: "test".to_owned(),
            agent: word.to_owned(),
        }
    } else {
        ResourceKind::ResourceD {
            path: format!("/etc/ha.d/resource.d/{word}").into(),
        }
    };

    let check = CheckSpec::Proc(word.to_owned());
    let mut options = ServiceOptions {
        warm: is_warm(word).then_some(true),
        check: word.starts_with("checked").then_some(check),
        ..ServiceOptions::default()
    };
    options.volume.device = word
        .starts_with("volume")
        .then(|| vec!["/dev/sdb".to_owned()]);
    Resource {
        word: word.to_owned(),
        kind,
        arguments,
        options,
        replica_script: word.ends_with("-replica").then(|| word.into()),
        is_mirror: false,
    }
}

pub fn random_group(line: usize, rng: &mut Rng) -> ResourceGroup {
    let key = format!("10.0.{line}.1");
    let mut resources = candidates(line);
    rng.shuffle(&mut resources);
    // Many sites have only units, which restart without each other.
    if rng.u8(0..3) == 0 {
        resources.retain(|resource| is_unit(&resource.word));
    }
    resources.truncate(rng.usize(0..=4));
    resources.insert(0, resource(&key));

    ResourceGroup {
        id: id_of(line),
        line: key.clone(),
        key,
        name: None,
        home: me(),
        resources,
        route: None,
        follow: None,
        checks: Vec::new(),
        hook: None,
        hooks: Vec::new(),
    }
}

/// Adds or removes one line, or one resource of a line. Returns the resource if it was added.
pub fn edit(groups: &mut Vec<ResourceGroup>, rng: &mut Rng) -> Option<String> {
    let line = rng.usize(0..LINES);
    let Some(position) = groups.iter().position(|group| group.id == id_of(line)) else {
        groups.push(random_group(line, rng));
        return None;
    };
    if rng.u8(0..8) == 0 {
        groups.remove(position);
        return None;
    }

    let resources = &mut groups[position].resources;
    let chosen = rng.choice(candidates(line)).unwrap();
    if resources.contains(&chosen) {
        resources.retain(|resource| *resource != chosen);
        return None;
    }

    let word = chosen.word.clone();
    if rng.bool() {
        resources.push(chosen);
    } else {
        resources.insert(rng.usize(1..=resources.len()), chosen);
    }
    Some(word)
}

/// Returns the words of the resources that have a state on the machine.
pub fn words(group: &ResourceGroup) -> Vec<String> {
    let stateful = group.resources.iter().filter(|it| it.word != "MailTo");
    stateful.map(|resource| resource.word.clone()).collect()
}
