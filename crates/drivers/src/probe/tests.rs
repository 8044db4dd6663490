//! Tests with configuration files, certificates from openssl, and a real nginx.
#![allow(clippy::unwrap_used)]

use super::compare::Regression;
use super::files::ServerFiles;
use crate::probe::compare;
use crate::services::agent::preflight::AbsentDependencies;
use crate::services::web::config::ServerConfig;
use crate::services::web::discovery::http_port;
use crate::services::web::observation::observe_detecting_tls;
use crate::services::web::request::{send_request, wait_for_reaction};
use crate::services::web::*;
use crate::testing::{LONG, in_private_network, ip, until};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use systole_protocol::web::{
    Answer, CertificateFault, ClientRequest, GroupProfile, Observation, ServedCertificate,
    ServiceProfile, Transport,
};

struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Site {
        Site(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text.replace("DIR", self.0.path().to_str().unwrap())).unwrap();
        path
    }

    fn read(&self, kind: ServerKind, text: &str) -> ServerConfig {
        ConfigSource {
            kind,
            files: vec![self.write("main.conf", text)],
        }
        .read()
    }

    /// Writes a key and a certificate for `*.shop.test` that expires at the start of `year`.
    fn certificate(&self, name: &str, year: u32) {
        systole_lab::require_program("openssl");
        self.write(name, "");
        self.write("index", "");
        self.write(
            "ca.cnf",
            "[x]\ndatabase=index\nserial=s\npolicy=p\ncopy_extensions=copy\n[p]\ncommonName=supplied\n",
        );
        let script = format!(
            "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out csr -subj /CN=shop \
             -addext 'subjectAltName=DNS:*.shop.test' && openssl ca -batch -config ca.cnf -name x -selfsign -keyfile key \
             -in csr -outdir . -rand_serial -md sha256 -startdate 20000101000000Z -enddate {year}0101000000Z -out crt \
             && cat key crt >{name}"
        );
        let output = std::process::Command::new("sh")
            .args(["-c", &script])
            .current_dir(&self.0)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

/// Describes the request that each port would get.
fn requests<const N: usize>(
    kind: ServerKind,
    config: &ServerConfig,
    ports: [u16; N],
) -> [String; N] {
    ports.map(|port| {
        let Some(port) = http_port(port, Some(kind), config, &ServerPorts::default()) else {
            return "none".to_owned();
        };
        let proxy = if port.transport.proxy_protocol {
            "proxy+"
        } else {
            ""
        };
        format!(
            "{proxy}{}:{}",
            if port.transport.tls { "https" } else { "http" },
            port.host.unwrap_or_default()
        )
    })
}

#[test]
fn only_the_http_block_of_nginx_gets_requests() {
    let site = Site::new();
    site.write(
        "sites/a",
        "server { listen 80; server_name _; location / { return 200 '} ${host};'; } }",
    );
    site.write(
        "sites/b",
        "server { listen [::]:8443 ssl proxy_protocol; # listen 81;\n server_name .shop.test; }",
    );
    site.write("sites/.b.swp", "server { listen 82; }");
    let config = site.read(
        ServerKind::Nginx,
        "http { include sites/*; } stream { server { listen 443; } }",
    );
    assert_eq!(
        requests(ServerKind::Nginx, &config, [80, 8443, 443, 81, 82]),
        ["http:", "proxy+https:shop.test", "none", "none", "none"]
    );
}

#[test]
fn only_haproxy_frontends_in_http_mode_get_requests() {
    let site = Site::new();
    site.certificate("certs/a.pem", 2999);
    site.write("certs/a.pem.ocsp", "");
    let text = "global\n crt-base DIR\nlisten early\n bind :1\ndefaults raw\ndefaults\n mode http\n\
        frontend web\n bind :2-3,:4 ssl crt certs accept-proxy\n bind :5 ssl verify required\nbackend b\n mode tcp\n\
        listen db\n bind :80\n mode tcp\nlisten other from raw\n bind :6\npeers p\n bind :7\n";
    let config = site.read(ServerKind::Haproxy, text);
    assert_eq!(
        requests(ServerKind::Haproxy, &config, [3, 4]),
        ["proxy+https:www.shop.test"; 2]
    );
    assert_eq!(
        requests(ServerKind::Haproxy, &config, [1, 5, 80, 6, 7, 3306]),
        ["none"; 6]
    );
    assert_eq!(
        config.certificates,
        [site.0.path().join("certs/a.pem")].into()
    );
}

#[test]
fn names_and_certificates_are_found_for_apache_lighttpd_and_caddy() {
    let apache = "Define D /x\nListen 443\n<VirtualHost *:443>\nServerName shop.test\nsslengine On\n\
        SSLCertificateFile \"${D}/a.pem\"\n</VirtualHost>\n<IfModule x>\nSSLCertificateFile /unused\n</IfModule>";
    let lighttpd = "$HTTP[\"host\"] == \"shop.test\" { ssl.pemfile=\"/x/a.pem\" }";
    let caddy = "{\n admin off\n}\nshop.test, b.test {\n tls /x/a.pem /x/a.key\n}";
    for (kind, text) in [
        (ServerKind::Apache, apache),
        (ServerKind::Lighttpd, lighttpd),
        (ServerKind::Caddy, caddy),
    ] {
        let config = Site::new().read(kind, text);
        assert_eq!(
            requests(kind, &config, [443]),
            ["https:shop.test"],
            "{kind:?}"
        );
        assert_eq!(
            config.certificates,
            [PathBuf::from("/x/a.pem")].into(),
            "{kind:?}"
        );
    }
}

#[test]
fn an_include_loop_ends_and_is_not_compared() {
    assert_eq!(
        Site::new()
            .read(ServerKind::Nginx, "include main.conf; include *.conf;")
            .routing,
        None
    );
}

#[test]
fn passwords_do_not_affect_what_nodes_compare() {
    let routing = |secret: &str, port: u16| {
        let text = format!(
            "listen a\n stats auth me:{secret}\n server app 10.0.0.1:{port} cookie {secret}"
        );
        Site::new().read(ServerKind::Haproxy, &text).routing
    };
    assert_eq!(routing("one", 80), routing("two", 80));
    assert_ne!(routing("one", 80), routing("one", 81));
}

#[test]
fn an_unusable_certificate_counts_unless_the_active_node_has_it_too_or_its_disk_is_absent() {
    let site = Site::new();
    std::os::unix::fs::symlink("disk/a.pem", site.0.path().join("link.pem")).unwrap();
    let config = site.read(
        ServerKind::Nginx,
        "ssl_certificate link.pem; ssl_certificate $name.pem;",
    );
    let mounted = AbsentDependencies::default();
    let unmounted = AbsentDependencies {
        names: vec![format!("{}/disk", site.0.path().display())],
        anything: false,
    };
    let fault = |absent| {
        ServerFiles::check(&config, absent)
            .worse_than(None)
            .map(|file| file.fault)
    };
    assert_eq!(
        [fault(&mounted), fault(&unmounted)],
        [Some(CertificateFault::Missing), None]
    );

    site.certificate("disk/a.pem", 2999);
    let valid = ServerFiles::check(&config, &mounted);
    assert_eq!(valid.unusable, []);

    site.certificate("disk/a.pem", 2001);
    assert_eq!(
        [fault(&mounted), fault(&unmounted)],
        [Some(CertificateFault::Expired(978_307_200)), None]
    );
    let expired = ServerFiles::check(&config, &mounted);
    assert!(expired.worse_than(Some(&valid.digests)).is_some());
    assert_eq!(expired.worse_than(Some(&expired.digests)), None);
    assert_eq!(expired.difference(&valid.digests), Some("certificates"));
}

#[test]
fn the_command_line_names_the_configuration() {
    let arguments = ["-Ws", "-f", "/a.cfg", "-f/b"].map(str::to_owned);
    let source =
        ConfigSource::of_command(Path::new("/usr/sbin/haproxy (deleted)"), &arguments).unwrap();
    assert_eq!(source.files, ["/a.cfg", "/b"].map(PathBuf::from));
    assert_eq!(
        ConfigSource::of_command(Path::new("/usr/bin/haproxy_exporter"), &arguments),
        None
    );
}

fn request(port: u16, tls: bool) -> ClientRequest {
    let transport = Transport {
        tls,
        proxy_protocol: false,
    };
    ClientRequest {
        at: SocketAddr::from(([127, 0, 0, 1], port)),
        transport,
        host: Some("www.shop.test".to_owned()),
    }
}

#[test]
fn spot_checks_ask_each_working_port_once() {
    let answers =
        [(80, 301), (443, 200), (8443, 503), (443, 200)].map(|(port, status)| Observation {
            request: request(port, port != 80),
            answer: Answer::Status(status),
            certificate: None,
        });
    let profile = GroupProfile {
        services: vec![ServiceProfile {
            answers: answers.into(),
            ..ServiceProfile::default()
        }],
    };
    assert_eq!(
        profile.spot_checks(),
        [request(80, false), request(443, true)]
    );
}

#[test]
fn only_what_worked_before_can_be_worse() {
    use Answer::{HandshakeFailed, NotHttp, Refused, Silent, Status, Unsent};
    let seen = |answer, certificate| Observation {
        request: request(443, true),
        answer,
        certificate,
    };
    for (before, now, is_worse) in [
        (Status(200), Status(502), true),
        (Status(301), Status(404), true),
        (Status(401), Status(503), true),
        (Status(200), Silent, true),
        (NotHttp, Refused, true),
        (Status(200), Status(302), false),
        (Status(200), Status(429), false),
        (Status(200), Unsent, false),
        (Status(403), Status(404), false),
        (Status(502), Silent, false),
        (HandshakeFailed, HandshakeFailed, false),
        (Silent, Status(504), false),
    ] {
        assert_eq!(
            compare::regression(&seen(now, None), &seen(before, None)).is_some(),
            is_worse,
            "{before}, then {now}"
        );
    }

    let valid = ServedCertificate {
        fault: None,
        covers_host: true,
        is_self_signed: false,
    };
    let expired = ServedCertificate {
        fault: Some(CertificateFault::Expired(1)),
        ..valid
    };
    let foreign = ServedCertificate {
        covers_host: false,
        ..valid
    };
    let placeholder = ServedCertificate {
        is_self_signed: true,
        ..valid
    };
    for (before, now, expected) in [
        (valid, expired, expired.fault.map(Regression::Certificate)),
        (valid, foreign, Some(Regression::WrongNames)),
        (valid, placeholder, Some(Regression::SelfSigned)),
        (expired, expired, None),
        (placeholder, foreign, None),
    ] {
        assert_eq!(
            compare::regression(
                &seen(Status(200), Some(now)),
                &seen(Status(200), Some(before))
            ),
            expected
        );
    }
}

const NGINX: &str = "daemon off; master_process off; pid DIR/pid; events {} http { access_log off;
    client_body_temp_path DIR/t; proxy_temp_path DIR/t; fastcgi_temp_path DIR/t; uwsgi_temp_path DIR/t; scgi_temp_path DIR/t;
    ssl_certificate a.pem; ssl_certificate_key a.pem; ssl_protocols TLSv1.2 TLSv1.3;
    server { listen 1 ssl; ssl_reject_handshake on; }
    server { listen 1 ssl; listen 2; listen 3 ssl proxy_protocol; server_name www.shop.test; return 204; }
    server { listen 4; return 444; }
    server { listen 5 ssl; ssl_protocols TLSv1.2; ssl_verify_client on; ssl_client_certificate a.pem; } }";

#[test]
fn a_strict_nginx_is_understood_and_always_passes_the_health_check() {
    systole_lab::require_program("nginx");
    in_private_network(|| async {
        ip("link set lo up");
        let site = Site::new();
        site.certificate("a.pem", 2999);
        let mut nginx = tokio::process::Command::new("nginx");
        nginx.arg("-c").arg(site.write("main.conf", NGINX));
        let mut nginx = nginx
            .args(["-g", "error_log stderr;"])
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        until("nginx listens", || site.0.path().join("pid").exists()).await;

        let proxied = ClientRequest {
            transport: Transport {
                tls: true,
                proxy_protocol: true,
            },
            ..request(3, true)
        };
        for (request, answer, has_certificate) in [
            (request(1, false), Answer::Status(204), true),
            (
                ClientRequest {
                    host: None,
                    ..request(1, true)
                },
                Answer::HandshakeFailed,
                false,
            ),
            (request(2, true), Answer::Status(204), false),
            (proxied, Answer::Status(204), true),
            (request(4, false), Answer::NotHttp, false),
            (request(5, true), Answer::Status(400), true),
        ] {
            let seen = observe_detecting_tls(request.clone(), LONG).await;
            let certificate = ServedCertificate {
                fault: None,
                covers_host: true,
                is_self_signed: true,
            };
            assert_eq!(
                (seen.answer, seen.certificate),
                (answer, has_certificate.then_some(certificate)),
                "{request}"
            );
            wait_for_reaction(&request).await.unwrap();
        }
        assert_eq!(
            send_request(&request(6, false), LONG).await.answer,
            Answer::Refused
        );
        nginx.kill().await.unwrap();
    });
}
