//! Tests that no repeated option and no quoted list is lost without a diagnostic.

use crate::common::brief;
use crate::replicas::parse_group;
use systole_config::{Diagnostic, ParseResult, Severity};

const GROUP: &str = "mirror::/srv 192.168.1.236 compose::/srv/shop apache2 postfix";
const WITNESS: &str = "#@ witness dir:/mnt/nas\n";

fn in_haresources(lines: &str) -> ParseResult {
    parse_group(WITNESS, &format!("{GROUP}\n{lines}"))
}

fn in_ha_cf(lines: &str) -> ParseResult {
    parse_group(&format!("{lines}\n"), "192.168.1.236 apache2")
}

fn with_code<'a>(parsed: &'a ParseResult, code: &str) -> Vec<&'a Diagnostic> {
    let all = parsed.diagnostics.iter();
    all.filter(|found| found.code == code).collect()
}

fn objections(parsed: &ParseResult) -> Vec<String> {
    let all = parsed.diagnostics.iter();
    all.filter(|found| found.severity > Severity::Note)
        .map(brief)
        .collect()
}

#[test]
fn second_value_of_a_resource_is_reported_and_means_what_it_does_in_released_versions() {
    for (resource, first, second) in [
        ("mirror", "exclude=node.ini", "exclude=*.log"),
        ("mirror", "keep=1G", "keep=2G"),
        ("mirror", "numeric-ids=no", "numeric-ids=yes"),
        ("mirror", "changed=/a", "changed=/b"),
        ("compose", "disposable=a", "disposable=b"),
        ("compose", "shared=a", "shared=b"),
        ("apache2", "check=tcp://a:1", "check=tcp://a:2"),
        ("apache2", "expect=200", "expect=204"),
        ("apache2", "monitor=20s", "monitor=30s"),
        ("apache2", "timeout=2s", "timeout=3s"),
        ("apache2", "start=20s", "start=30s"),
        ("apache2", "stop=20s", "stop=30s"),
        ("apache2", "stop-fail=ignore", "stop-fail=block"),
        ("apache2", "warm=yes", "warm=no"),
        ("apache2", "retries=1/5m", "retries=2/5m"),
    ] {
        let alone = in_haresources(&format!("#@ {resource}: {second}"));
        let mut spellings = vec![
            format!("#@ {resource}: {first}\n#@ {resource}: {second}"),
            format!("#@ {resource}#1: {first}\n#@ {resource}: {second}"),
        ];
        // On one line, a second `exclude=` is an error.
        if !first.starts_with("exclude") {
            spellings.push(format!("#@ {resource}: {first} {second}"));
        }

        for lines in spellings {
            let parsed = in_haresources(&lines);
            assert_eq!(with_code(&parsed, "given-twice").len(), 1, "{lines}");
            assert!(parsed.configuration.is_some(), "{lines}");
            assert_eq!(parsed.configuration, alone.configuration, "{lines}");
        }
    }
}

#[test]
fn warning_about_a_second_list_shows_the_sum() {
    let parsed = in_haresources("#@ mirror: exclude=\"my file,a\"\n#@ mirror: exclude=a,*.log");
    let label = &with_code(&parsed, "given-twice")[0].label;
    assert!(label.ends_with(" exclude=\"my file,a,*.log\""), "{label}");
}

#[test]
fn restart_limit_is_one_option_of_the_whole_group() {
    for lines in [
        "#@ retries=1/5m\n#@ apache2: retries=2/5m",
        "#@ postfix: retries=1/5m\n#@ apache2: retries=2/5m",
    ] {
        let parsed = in_haresources(lines);
        assert_eq!(with_code(&parsed, "given-twice").len(), 1, "{lines}");
    }
}

#[test]
fn lines_that_lose_nothing_are_not_reported() {
    let usual = objections(&in_haresources(""));
    for lines in [
        "#@ mirror: exclude=a\n#@ mirror: keep=1G",
        "#@ mirror: exclude=a\n#@ mirror: exclude=b,a",
        "#@ mirror: exclude=\"my file,it's\", keep=1G",
        "#@ apache2: monitor=20s\n#@ postfix: monitor=30s",
        "#@ apache2: monitor=20s\n#@ apache2: monitor=20s",
    ] {
        assert_eq!(objections(&in_haresources(lines)), usual, "{lines}");
    }
    let timeouts = in_ha_cf("#@ timeout start=20s\n#@ timeout stop=30s monitor=5s\n#@ monitor 20s");
    assert_eq!(objections(&timeouts), objections(&in_ha_cf("")));
}

#[test]
fn punctuation_in_a_list_is_reported_and_kept() {
    for (resource, name) in [
        ("mirror", "exclude"),
        ("compose", "shared"),
        ("compose", "disposable"),
    ] {
        for list in [
            "\"a\",\"b\"",
            "'a','b'",
            "“a”,“b”",
            "a,\"b\"",
            "\"a,b",
            "\"a, b\"",
            "a;b",
            "{a,b}",
        ] {
            let parsed = in_haresources(&format!("#@ {resource}: {name}={list}"));
            let labels: Vec<&str> = with_code(&parsed, "literal-punctuation")
                .iter()
                .map(|found| found.label.as_str())
                .collect();
            assert_eq!(labels, [format!("write {name}=a,b")], "{list}");
            assert!(parsed.configuration.is_some(), "{list}");
        }
    }

    let parsed = in_haresources("#@ mirror: exclude=\"a\",\"b\"");
    let mirror = &parsed.configuration.unwrap().groups[0].resources[0];
    assert_eq!(mirror.options.exclude.as_deref(), Some("\"a\",\"b\""));
}

/// Asserts that each case is reported, or gives the same configuration as its plain spelling.
fn assert_understood_or_reported(parse: fn(&str) -> ParseResult, cases: &[(&str, &str)]) {
    let mut lost = Vec::new();
    for (written, plain) in cases {
        let [parsed, meant] = [written, plain].map(|lines| parse(lines));
        assert!(
            meant.configuration.is_some(),
            "{plain}: {:?}",
            objections(&meant)
        );
        let is_reported =
            parsed.configuration.is_none() || objections(&parsed).len() > objections(&meant).len();
        if !is_reported && parsed.configuration != meant.configuration {
            lost.push(written);
        }
    }
    assert!(lost.is_empty(), "{lost:#?}");
}

#[test]
fn other_lists_of_haresources_are_added_up_or_reported() {
    let nodes = "#@ nodes=dracofeu,nico.test.local";
    let priorities = "#@ priorities=110,100";
    let when = "#@ hook=/h when=active,fault";
    let on = "#@ hook=/h on=dracofeu,nico.test.local";
    let checked = "#@ needs=proc=a on=dracofeu,nico.test.local";
    let records = "#@ route=cmd=/r public=dracofeu:192.0.2.1,nico.test.local:192.0.2.2 record=a.example.org,b.example.org";
    let ports = "#@ route=balancer ports=25,443";
    let sessions = "#@ route=bgp session=a,b";
    assert_understood_or_reported(
        |lines| parse_group(WITNESS, &format!("192.168.1.236 apache2\n{lines}")),
        &[
            ("#@ nodes=\"dracofeu\",\"nico.test.local\"", nodes),
            ("#@ nodes=dracofeu nodes=nico.test.local", nodes),
            ("#@ priorities=\"110\",\"100\"", priorities),
            ("#@ priorities=110\n#@ priorities=100", priorities),
            ("#@ hook=/h when=\"active\",\"fault\"", when),
            ("#@ hook=/h when=active when=fault", when),
            ("#@ hook=/h on=\"dracofeu\",\"nico.test.local\"", on),
            ("#@ hook=/h on=dracofeu on=nico.test.local", on),
            ("#@ needs=proc=a on='dracofeu','nico.test.local'", checked),
            ("#@ needs=proc=a on=dracofeu on=nico.test.local", checked),
            (
                "#@ route=cmd=/r public=dracofeu:192.0.2.1,nico.test.local:192.0.2.2 record='a.example.org','b.example.org'",
                records,
            ),
            (
                "#@ route=cmd=/r public=dracofeu:192.0.2.1,nico.test.local:192.0.2.2 record=a.example.org record=b.example.org",
                records,
            ),
            ("#@ route=bgp session=\"a\",\"b\"", sessions),
            ("#@ route=bgp session=a session=b", sessions),
            ("#@ route=balancer ports='25','443'", ports),
            ("#@ route=balancer ports=25 ports=443", ports),
        ],
    );
}

#[test]
fn lists_and_options_of_ha_cf_are_added_up_or_reported() {
    let mail = "#@ notify a@example.org b@example.org";
    let hooks = "#@ notify https://a.example.org/x https://b.example.org/y";
    let web = "#@ web 8001 8002";
    let etcd = "#@ witness etcd:https://a:1,b:1/ha cacert=/a";
    let agent = "#@ fence dracofeu fence_apc plug=1";
    let accept = "#@ accept secondary-dns:a secondary-dns:b";
    assert_understood_or_reported(
        in_ha_cf,
        &[
            ("#@ notify a@example.org\n#@ notify b@example.org", mail),
            ("#@ notify \"a@example.org\",\"b@example.org\"", mail),
            ("#@ notify 'a@example.org','b@example.org'", mail),
            (
                "#@ notify \"https://a.example.org/x\",\"https://b.example.org/y\"",
                hooks,
            ),
            (
                "#@ notify https://a.example.org/x,\"https://b.example.org/y\"",
                hooks,
            ),
            ("#@ web 8001\n#@ web 8002", web),
            ("#@ web \"8001\",\"8002\"", web),
            (
                "#@ accept secondary-dns:a\n#@ accept secondary-dns:b",
                accept,
            ),
            ("#@ accept secondary-dns:a,secondary-dns:b", accept),
            ("#@ accept \"secondary-dns:a\",\"secondary-dns:b\"", accept),
            ("#@ witness etcd:https://\"a:1\",\"b:1\"/ha cacert=/a", etcd),
            (
                "#@ witness etcd:https://a:1,b:1/ha cacert=/a cacert=/b",
                etcd,
            ),
            ("#@ witness dir:/a\n#@ witness dir:/b", "#@ witness dir:/a"),
            ("#@ fence dracofeu fence_apc plug=1 plug=2", agent),
            ("#@ timeout start=20s start=30s", "#@ timeout start=20s"),
            (
                "#@ timeout stop=20s\n#@ timeout stop=30s",
                "#@ timeout stop=20s",
            ),
            (
                "#@ timeout monitor=2s\n#@ timeout monitor=3s",
                "#@ timeout monitor=2s",
            ),
        ],
    );
}
