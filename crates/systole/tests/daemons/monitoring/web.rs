//! `systole web` on a real pair, with a real browser, proxies and Prometheus.

use crate::pair::{HARESOURCES, TIMEOUT, TestPair, pair, pair_with_links, relaxed_pair, write};
use crate::support::browser::{Browser, TOKEN, serve};
use serde_json::Value;
use std::path::Path;
use systole_lab::require_program;

#[test]
fn under_the_service_address_the_page_follows_a_takeover_and_is_grey_without_an_answer() {
    let mut pair = pair("off", &format!("{HARESOURCES}#@ name=shop\n"));
    pair.up();
    let _pages = [&pair.alpha, &pair.beta].map(|member| serve(&pair, member));
    let browser = Browser::open(&pair);
    browser.go("http://192.168.1.236:6940/");
    browser.run(&format!(
        "token.value = '{TOKEN} '; document.forms[0].submit()"
    ));
    browser.shows(
        &pair,
        &[
            "Everything is fine",
            "shop runs on alpha",
            "Seen from alpha",
            "Page of beta",
        ],
    );
    pair.wait("the history of the other node", |_| {
        Ok(browser
            .run("return last.history")
            .to_string()
            .contains(r#""node":"beta""#))
    });
    assert_eq!(
        browser.run("return document.documentElement.scrollWidth"),
        360
    );

    // Updating the clock must not trigger a screen reader.
    let watch = "window.spoken = 0; new MutationObserver(() => spoken++)\
                 .observe(document.querySelector('[role=status]'), { subtree: true, childList: true, characterData: true })";
    assert_eq!(
        browser.run(&format!(
            "{watch}; window.before = last.time; return before !== undefined"
        )),
        true
    );
    pair.wait("a later view", |_| {
        Ok(browser.run("return last.time !== before") == true)
    });
    assert_eq!(browser.run("return spoken"), 0);

    pair.alpha.power_cut();
    browser.shows(
        &pair,
        &[
            "shop runs on beta",
            "Seen from beta",
            "alpha is dead or unreachable",
        ],
    );
    assert_eq!(
        browser.run("return [document.title, spoken > 0].join()"),
        "! shop runs on beta,true"
    );
    let incidents = "return document.querySelector('.days').closest('section').innerText";
    pair.wait("the failover below the bar", |_| {
        Ok(browser
            .run(incidents)
            .to_string()
            .contains("alpha is unreachable"))
    });
    browser.run("document.querySelector('.days button').click()");
    let first_day = browser.run(incidents).to_string();
    assert!(
        first_day.contains("no data") && !first_day.contains("alpha"),
        "{first_day}"
    );

    let folded = browser.run("const row = trouble({ text: `${'x '.repeat(99)}<b>cause | ${'noise '.repeat(50)}; run: systole cleanup shop` });\
                              document.body.append(row); return row.innerText").to_string();
    assert!(
        folded.contains("<b>cause")
            && folded.contains("systole cleanup shop")
            && !folded.contains("noise"),
        "{folded}"
    );

    pair.beta.power_cut();
    browser.shows(&pair, &["No answer from 192.168.1.236", "Page of alpha"]);
    assert_eq!(
        browser.run("return document.title"),
        "? No answer from 192.168.1.236"
    );
    assert_eq!(
        browser.run("return [...source.children].join()"),
        "http://192.168.1.1:6940/,http://192.168.1.2:6940/"
    );
}

#[test]
fn view_and_events_pass_each_proxy_with_the_lines_of_the_manual() {
    ["nginx", "caddy", "haproxy", "curl"]
        .into_iter()
        .for_each(require_program);
    let lines = |proxy: &str| {
        let blocks = include_str!("../../../../../docs/monitoring.md")
            .split("```")
            .flat_map(|block| block.split("\n\n"));
        let mut mine = blocks.filter(|block| {
            block.contains("127.0.0.1:6940") && block.contains(&format!("# {proxy}"))
        });
        mine.next().unwrap().trim_start_matches("conf").to_owned()
    };
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path /tmp/{kind};"))
        .concat();
    let nginx = format!(
        "daemon off; pid /tmp/nginx; events {{}} http {{ access_log off; {temporary} server {{ listen 8001;"
    );
    let proxies = [
        (
            8001,
            "nginx -e stderr -c",
            format!("{nginx}\n{}\n}} }}", lines("nginx")),
        ),
        (
            8002,
            "env HOME=/tmp caddy run --adapter caddyfile --config",
            format!(":8002 {{\n{}\n}}\n", lines("Caddy")),
        ),
        (
            8003,
            "haproxy -db -f",
            format!(
                "defaults\n mode http\nfrontend in\n bind :8003\n default_backend systole\n{}\n",
                lines("HAProxy")
            ),
        ),
    ];
    // Start no daemon, so that the server-sent events are too short to fill a proxy's buffer: a
    // proxy that buffers them fails the test.
    let pair = pair("off", HARESOURCES);
    let node = &pair.alpha.node;
    let _page = node.spawn("web", &["systole", "web"]).unwrap();
    for (port, command, file) in proxies {
        write(node, "proxy", &file, 0o644);
        let proxy = node
            .spawn(
                "proxy",
                &["sh", "-c", &format!("exec {command} /etc/ha.d/proxy")],
            )
            .unwrap();
        for (path, part) in [("view.json", "headline"), ("events", "data: {")] {
            pair.wait(
                &format!("{path} through {command}, see {}", proxy.log().display()),
                |_| {
                    Ok(node
                        .sh(&format!(
                            "curl -sN -m 1 -H 'Host: ha.example.org' http://127.0.0.1:{port}/{path}"
                        ))?
                        .out
                        .contains(part))
                },
            );
        }
    }
}

#[test]
fn prometheus_alerts_on_an_outage() {
    assert_alert_fires(pair("off", HARESOURCES), "SystoleNobodyServes", |pair| {
        // Apache cannot start anywhere any more.
        for member in [&pair.alpha, &pair.beta] {
            member
                .node
                .sh("mv /etc/apache2/apache2.conf /etc/apache2/away; kill $(pidof apache2)")
                .unwrap();
        }
    });
}

/// HAProxy checks both nodes, with the token in the URL and in a header.
#[test]
fn a_load_balancer_sends_visitors_to_the_node_that_serves() {
    require_program("haproxy");
    let mut pair = pair("off", HARESOURCES);
    pair.up();
    let _pages = [&pair.alpha, &pair.beta].map(|member| serve(&pair, member));
    let backend = |name: &str, check: &str| {
        format!(
            "backend {name}\n option httpchk\n http-check send {check}\n default-server check inter 200ms fall 1 rise 1 port 6940\n \
             server alpha 192.168.1.1:80\n server beta 192.168.1.2:80\n"
        )
    };
    let files = format!(
        "defaults\n mode http\n timeout connect 2s\n timeout client 2s\n timeout server 2s\n\
         frontend stats\n bind 127.0.0.1:8404\n stats enable\n stats uri /\n{}{}",
        backend("by-address", &format!("meth GET uri /owner?token={TOKEN}")),
        backend(
            "by-header",
            &format!("meth GET uri /owner hdr Authorization \"Bearer {TOKEN}\"")
        )
    );
    write(&pair.beta.node, "haproxy.cfg", &files, 0o644);
    let _proxy = pair
        .beta
        .node
        .spawn(
            "haproxy",
            &["haproxy", "-db", "-f", "/etc/ha.d/haproxy.cfg"],
        )
        .unwrap();
    let up = |pair: &TestPair| -> Vec<String> {
        let table = pair
            .beta
            .node
            .run(&["curl", "-sS", "http://127.0.0.1:8404/;csv"])
            .unwrap()
            .out;
        let rows = table
            .lines()
            .map(|line| line.split(',').collect::<Vec<_>>());
        let up = rows.filter(|row| {
            row.len() > 17 && row[0].starts_with("by-") && row[1] != "BACKEND" && row[17] == "UP"
        });
        up.map(|row| format!("{} {}", row[0], row[1])).collect()
    };
    pair.wait("alpha alone to be up", |pair| {
        Ok(up(pair) == ["by-address alpha", "by-header alpha"])
    });
    assert_eq!(pair.alpha.systole(&["standby"]).code(), Some(0));
    pair.wait("beta alone to be up", |pair| {
        Ok(up(pair) == ["by-address beta", "by-header beta"])
    });
    pair.beta.stop();
    pair.wait("alpha alone to be up", |pair| {
        Ok(up(pair) == ["by-address alpha", "by-header alpha"])
    });
}

#[test]
fn owner_keeps_its_answer_for_as_long_as_a_restart_keeps_the_group() {
    let mut pair = relaxed_pair("off", &format!("{HARESOURCES}#@ name=shop\n"));
    pair.up();
    let _page = serve(&pair, &pair.alpha);
    let answers = |pair: &TestPair| {
        ["", "&group=shop"].map(|group| {
            pair.alpha.sh(&format!(
                "curl -so /dev/null -w '%{{http_code}}' 'http://127.0.0.1:6940/owner?token={TOKEN}{group}'"
            ))
        })
    };
    let exit_for_restart = |pair: &mut TestPair, within| {
        pair.when_ready(&pair.alpha, &["restart", "--within", within]);
        assert!(pair.alpha.daemon().wait(TIMEOUT).unwrap().is_some());
    };
    pair.wait("/owner", |pair| Ok(answers(pair) == ["200"; 2]));

    exit_for_restart(&mut pair, "60");
    assert_eq!(answers(&pair), ["200"; 2]);
    pair.alpha.start();
    pair.wait("the next daemon to adopt the group", |pair| {
        assert_eq!(answers(pair), ["200"; 2], "{}", pair.logs());
        Ok(pair.alpha.node.sh("test -e /run/systole/kept")?.code() == Some(1))
    });
    pair.wait_until_both_active();

    // No daemon returns.
    exit_for_restart(&mut pair, "2");
    pair.wait_until_serving("beta");
    assert_eq!(answers(&pair), ["503"; 2]);
}

#[test]
fn prometheus_alerts_on_a_split_brain() {
    require_program("nft");
    let pair = pair_with_links(
        "#@ probe off\nbcast eth0\nserial /dev/ttyS0\n",
        "off",
        HARESOURCES,
    );
    assert_alert_fires(
        pair,
        "SystoleTwoServe",
        crate::failover::filtered_heartbeats::filter,
    );
}

/// Asserts that Prometheus, with the packaged rules, fires `alert` after `harm`.
fn assert_alert_fires(mut pair: TestPair, alert: &str, harm: impl FnOnce(&TestPair)) {
    ["prometheus", "promtool"]
        .into_iter()
        .for_each(require_program);
    pair.up();
    let _pages = [&pair.alpha, &pair.beta].map(|member| serve(&pair, member));
    let rules =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging/monitoring/systole.rules.yml");
    // Remove the rules' `for:` delays to keep the test short.
    let rules: String = std::fs::read_to_string(rules)
        .unwrap()
        .lines()
        .filter(|l| !l.contains(" for: "))
        .map(|l| format!("{l}\n").replace("> 15", "> 2"))
        .collect();
    let node = &pair.beta.node;
    write(
        node,
        "prometheus.yml",
        &format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\nrule_files: [ systole.rules.yml ]\nscrape_configs:\n- job_name: systole\n  \
         authorization: {{ credentials: {TOKEN} }}\n  static_configs:\n  - targets: [ '192.168.1.1:6940', '192.168.1.2:6940' ]\n"
        ),
        0o644,
    );
    write(node, "systole.rules.yml", &rules, 0o644);
    for check in [
        "promtool check config /etc/ha.d/prometheus.yml",
        &format!(
            "curl -sS -H 'Authorization: Bearer {TOKEN}' http://192.168.1.2:6940/metrics | promtool check metrics"
        ),
    ] {
        let output = node.sh(check).unwrap();
        assert_eq!(
            output.code(),
            Some(0),
            "{check}\n{}{}",
            output.out,
            output.err
        );
    }
    let _prometheus = node
        .spawn(
            "prometheus",
            &[
                "prometheus",
                "--config.file=/etc/ha.d/prometheus.yml",
                "--storage.tsdb.path=/tmp/tsdb",
                "--web.listen-address=127.0.0.1:9090",
            ],
        )
        .unwrap();
    let asked = |what: &str| -> Value {
        let output = node
            .run(&[
                "curl",
                "-sS",
                &format!("http://127.0.0.1:9090/api/v1/{what}"),
            ])
            .unwrap()
            .out;
        serde_json::from_str(&output).unwrap_or_default()
    };
    let held = || {
        asked("query?query=sum(systole_group_held)")["data"]["result"][0]["value"][1]
            .as_str()
            .map(str::to_owned)
    };
    pair.wait("one owner in the figures", |_| {
        Ok(held().as_deref() == Some("1"))
    });
    let firing = |name: &str| {
        let alerts = asked("alerts")["data"]["alerts"]
            .as_array()
            .cloned()
            .expect("Prometheus lists its alerts");
        alerts
            .iter()
            .any(|alert| alert["labels"]["alertname"] == name && alert["state"] == "firing")
    };
    assert!(!firing("SystoleNobodyServes") && !firing("SystoleTwoServe"));
    harm(&pair);
    pair.wait(alert, |_| Ok(firing(alert)));
}
