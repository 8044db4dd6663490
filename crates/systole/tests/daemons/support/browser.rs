//! Runs Chromium with a phone-sized screen on a third lab machine, controlled through chromedriver.

use crate::pair::{TestNode, TestPair, write};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use systole_lab::{LabNode, LabProcess, MachineSpec, require_program};

pub const TOKEN: &str = "a-word-that-nobody-guesses";
const FLAGS: &str = "--headless --disable-gpu --disable-quic --no-first-run --no-sandbox --disable-dev-shm-usage \
                     --disable-background-networking --disable-component-update --disable-sync --user-data-dir=/tmp/browser";

/// Starts `systole web`, which serves the status page, on all addresses of `member`.
pub fn serve(pair: &TestPair, member: &TestNode) -> LabProcess {
    require_program("curl");
    write(&member.node, "webtoken", TOKEN, 0o600);
    let other = if member.name() == "alpha" {
        "192.168.1.2 beta"
    } else {
        "192.168.1.1 alpha"
    };
    member.sh(&format!("echo {other} >>/etc/hosts"));
    let page = member
        .node
        .spawn("web", &["systole", "web", "--listen", "0.0.0.0:6940"])
        .unwrap();
    pair.wait("the page", |_| {
        Ok(member
            .node
            .run(&["curl", "-s", "http://127.0.0.1:6940/"])?
            .code()
            == Some(0))
    });
    page
}

pub struct Browser {
    session: String,
    _driver: LabProcess,
    phone: LabNode,
}

impl Browser {
    pub fn open(pair: &TestPair) -> Browser {
        ["chromium", "chromedriver", "curl"]
            .into_iter()
            .for_each(require_program);
        let phone = MachineSpec {
            name: "phone".into(),
            address: "192.168.1.50/24".into(),
            program: None,
            serial: None,
        };
        let mut phone = pair.lab.machine(phone).unwrap();
        phone.power_on().unwrap();
        let driver = phone
            .spawn("chromedriver", &["chromedriver", "--port=9515"])
            .unwrap();
        let mut browser = Browser {
            session: String::new(),
            _driver: driver,
            phone,
        };
        let flags: Vec<&str> = FLAGS.split(' ').collect();
        let wanted = json!({ "capabilities": { "alwaysMatch": { "goog:chromeOptions": { "args": flags } } } });
        let ready = ["curl", "-sf", "http://127.0.0.1:9515/status"];
        pair.wait("chromedriver", |_| {
            Ok(browser.phone.run(&ready)?.code() == Some(0))
        });
        let answer = browser.call("", &wanted);
        browser.session = format!(
            "/{}/",
            answer["sessionId"]
                .as_str()
                .unwrap_or_else(|| panic!("no browser: {answer}"))
        );
        browser.look_like(360, "light");
        browser
    }

    fn call(&self, what: &str, body: &Value) -> Value {
        let url = format!("http://127.0.0.1:9515/session{}{what}", self.session);
        let output = self
            .phone
            .run(&["curl", "-sS", "-m", "50", "--json", &body.to_string(), &url])
            .unwrap();
        serde_json::from_str::<Value>(&output.out).unwrap_or_else(|_| panic!("{what}: {output:?}"))
            ["value"]
            .take()
    }

    fn devtools(&self, command: &str, parameters: &Value) -> Value {
        self.call(
            "goog/cdp/execute",
            &json!({ "cmd": command, "params": parameters }),
        )
    }

    pub fn go(&self, url: &str) {
        self.call("url", &json!({ "url": url }));
    }

    pub fn run(&self, script: &str) -> Value {
        self.call("execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Waits until all `parts` are visible without scrolling.
    pub fn shows(&self, pair: &TestPair, parts: &[&str]) {
        let script = "const seen = (it) => it.checkVisibility() && it.getBoundingClientRect().bottom <= innerHeight;\
                      return [...document.querySelectorAll('header, li, .node')].filter(seen).map((it) => it.innerText).join('|')";
        let mut last = String::new();
        pair.wait(&format!("a first screen that says {parts:?}"), |_| {
            let text = self.run(script).to_string();
            if text != last {
                println!("screen: {text}");
                last = text;
            }
            Ok(parts.iter().all(|part| last.contains(part)))
        });
    }

    /// Sets the window width and the colour scheme.
    pub fn look_like(&self, width: u32, scheme: &str) {
        let size =
            json!({ "width": width, "height": 700, "deviceScaleFactor": 1, "mobile": width < 500 });
        self.devtools("Emulation.setDeviceMetricsOverride", &size);
        let link_config =
            json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.devtools("Emulation.setEmulatedMedia", &link_config);
    }

    /// Returns a PNG of the sections that are wholly visible without scrolling.
    pub fn screenshot(&self) -> Vec<u8> {
        let clip = self.run(
        "const ends = [...document.querySelectorAll('header, section')].map((it) => it.getBoundingClientRect().bottom);
        const last = Math.max(0, ...ends.filter((end) => end <= innerHeight));
        return { x: 0, y: scrollY, width: innerWidth, height: last ? last + 12 : innerHeight, scale: 1 }",
    );
        let reply = self.devtools("Page.captureScreenshot", &json!({ "clip": clip }));
        STANDARD.decode(reply["data"].as_str().unwrap()).unwrap()
    }

    /// The accessibility tree, in the order in which a screen reader reads it.
    pub fn tree(&self) -> String {
        let tree = self.devtools("Accessibility.getFullAXTree", &json!({}));
        let nodes = tree["nodes"].as_array().unwrap();
        let mut text = String::new();
        let mut next = vec![&nodes[0]];
        while let Some(node) = next.pop() {
            let [role, name] =
                ["role", "name"].map(|field| node[field]["value"].as_str().unwrap_or_default());
            if !["none", "generic", "paragraph", "InlineTextBox"].contains(&role) {
                text += &format!("{role} {name}\n");
            }
            let children = node["childIds"].as_array().into_iter().flatten().rev();
            next.extend(children.filter_map(|id| nodes.iter().find(|node| node["nodeId"] == *id)));
        }
        text
    }
}
