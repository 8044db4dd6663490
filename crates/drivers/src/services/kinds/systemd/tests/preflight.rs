//! Tests of the preflight check for units.
use super::*;

/// Imitates nginx, which only tests its configuration when called with -t.
const NGINX: &str = "#!/bin/sh\ncase $* in\n'-t -q -c /etc/good.conf') exit 0 ;;\n\
                     -t*) echo \"nginx: [emerg] unknown directive in $4\"; exit 1 ;;\nesac\ntouch /run/started\n";

const UNITS: &[(&str, &str)] = &[
    (
        "good.service",
        "[Service]\nEnvironment=\"CONF=-c /etc/good.conf\"\nExecStart=/usr/local/sbin/nginx $CONF\n",
    ),
    (
        "spoilt.service",
        "[Service]\nExecStart=/usr/local/sbin/nginx -c /etc/bad.conf\n",
    ),
    (
        "gone.service",
        "[Service]\nExecStart=/usr/sbin/none --daemon\n",
    ),
    ("nonsense.service", "[Service]\nType=exec\n"),
    (
        "maybe.service",
        "[Service]\nType=oneshot\nExecStart=-/usr/sbin/none\nExecStart=/bin/true\n",
    ),
    ("some.target", ""),
];

#[tokio::test]
async fn a_unit_that_could_not_be_started_says_why_and_is_not_started() {
    let head = "[Unit]\nDefaultDependencies=no\n";
    let units: Vec<_> = UNITS
        .iter()
        .map(|(name, text)| {
            (
                format!("/etc/systemd/system/{name}"),
                format!("{head}{text}"),
            )
        })
        .collect();
    let units: Vec<_> = units
        .iter()
        .map(|(path, text)| (path.as_str(), text.as_str()))
        .collect();
    let dir = tempfile::tempdir().unwrap();
    let nginx = dir.path().join("nginx");
    crate::testing::write_script(&nginx, NGINX);
    let systemd = Throwaway::boot(&units, &[("/usr/local/sbin/nginx", &nginx)]);
    let bus = bus(&systemd);
    assert!(
        systemd
            .run(&["systemctl", "mask", "good2.service"])
            .status
            .success()
    );
    for (name, why) in [
        ("good", None),
        ("maybe", None),
        ("some.target", None),
        (
            "spoilt",
            Some("exit code 1: nginx: [emerg] unknown directive in /etc/bad.conf"),
        ),
        ("gone", Some("/usr/sbin/none does not exist")),
        ("nonsense", Some("systemd cannot load nonsense.service: ")),
        ("nosuch", Some("there is no systemd unit nosuch.service")),
        (
            "good2",
            Some("good2.service is masked (run: systemctl unmask good2.service)"),
        ),
    ] {
        let result = SystemdUnit::new(name, bus.clone())
            .preflight(ActionTimeouts::default().monitor)
            .await
            .map_err(|error| error.to_string());
        match why {
            None => assert_eq!(result, Ok(()), "{name}"),
            Some(why) => assert!(
                result.as_ref().is_err_and(|result| result.contains(why)),
                "{name}: {result:?}"
            ),
        }
    }
    assert!(!systemd.path("/run/started").exists());
}
