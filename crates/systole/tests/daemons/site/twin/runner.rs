//! Performs actions on both copies of a site, and measures what their clients see.

use super::deployment::{Deployment, Topology, wait_briefly};
use super::report::{ActionResult, Tenths, TwinOutage};
use super::request::RequestKind;
use super::sites::TwinSite;
use super::step::{ActionStep, Machines, TwinAction};
use super::verdicts::SeenStatus;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::{Duration, Instant};

pub struct Twins {
    site: TwinSite,
    single: Deployment,
    pair: Deployment,
    /// The start of the current action, and the node that was active then.
    began: Instant,
    active: usize,
    result: ActionResult,
    transcript: String,
}

fn page_outage(deployment: &Deployment, since: Instant) -> Tenths {
    deployment
        .client()
        .outages(RequestKind::Page, since)
        .into_iter()
        .sum::<Duration>()
        .into()
}

fn commit_pause(deployment: &Deployment, since: Instant) -> Tenths {
    deployment
        .client()
        .outages(RequestKind::Commit, since)
        .into_iter()
        .max()
        .unwrap_or_default()
        .into()
}

impl Twins {
    pub fn new(site: TwinSite, tools: &Path) -> Twins {
        let mut single = Deployment::new(site, Topology::Single, tools);
        let mut pair = Deployment::new(site, Topology::Pair, tools);
        std::thread::scope(|scope| {
            scope.spawn(|| single.install());
            pair.install();
        });
        pair.wait_for_end_of_incidents();
        single.start_client();
        pair.start_client();

        let result = ActionResult::default();
        Twins {
            site,
            single,
            pair,
            began: Instant::now(),
            active: 0,
            result,
            transcript: String::new(),
        }
    }

    pub fn setup_cost(&self) -> &str {
        &self.pair.setup_cost
    }

    /// Returns the median outage of three restarts of the single server's services.
    pub fn restart_time(&self) -> Tenths {
        let mut outages = [(); 3].map(|()| {
            let began = Instant::now();
            self.single.servers[0].sh(&self.site.script(self.site.restart_command()));
            self.single.wait_until_served();
            page_outage(&self.single, began)
        });
        outages.sort();
        outages[1]
    }

    /// Returns the mean time of a synchronous write to an allocated block of the single server's
    /// disk.
    pub fn sync_time(&self) -> Duration {
        let write = "dd if=/dev/zero of=/srv/sync-test bs=4k count=200 conv=notrunc,fsync";
        self.single.servers[0].sh(write);
        let began = Instant::now();
        self.single.servers[0].sh(&format!("{write} oflag=dsync"));
        began.elapsed() / 200
    }

    /// Performs an action. If the result has a failure, the machines are unfit for further actions.
    pub fn measure(&mut self, action: &TwinAction) -> ActionResult {
        self.began = Instant::now();
        self.transcript.clear();
        self.attempt(|twins| twins.prepare(action));

        self.began = Instant::now();
        let mut statuses = Vec::new();
        for step in &action.steps {
            self.note(&format!("{step:?}"));
            self.attempt(|twins| twins.perform(*step));
            if matches!(
                step,
                ActionStep::Watch(_) | ActionStep::Command(..) | ActionStep::ServedBy(_)
            ) {
                statuses.extend(self.pair.statuses());
            }
        }

        self.note("waiting for recovery");
        self.attempt(|twins| {
            twins.single.wait_until_served();
            // The status can be fine while a fault is still unnoticed, so it must be fine again
            // later.
            for _ in 0..2 {
                twins.pair.wait_until_fine();
                twins.pair.wait_until_served();
            }
        });
        self.note(&format!(
            "outages of pages: {:.1?}",
            self.pair.client().outages(RequestKind::Page, self.began)
        ));

        self.result.pages = self.compare(page_outage);
        if self.site.has_data() {
            self.result.commits = self.compare(commit_pause);
            self.attempt(|twins| twins.result.missing = Some(twins.pair.count_missing()));
        }
        self.attempt(|twins| twins.pair.wait_for_end_of_incidents());
        self.judge_notifications(action);
        self.judge_statuses(&statuses);
        std::mem::take(&mut self.result)
    }

    fn judge_notifications(&mut self, action: &TwinAction) {
        let sent = self.pair.notifications(self.began);
        let mut pages = self.pair.client().since(self.began);
        pages.retain(|response| response.kind == RequestKind::Page);
        let outage = self.pair.client().noticeable_outage(self.began);
        self.result.notifications =
            super::notifications::judge(&sent, &pages, outage, action.notifications_max);

        for one in sent {
            let [node, text] = ["node", "text"].map(|key| one.json[key].as_str().unwrap());
            self.result.messages.push(format!(
                "--- notification from {node} after {:.0?}\n{text}",
                one.at - self.began
            ));
        }
    }

    fn judge_statuses(&mut self, statuses: &[SeenStatus]) {
        let mut pages = self
            .pair
            .client()
            .since(self.began - Duration::from_secs(10));
        pages.retain(|response| response.kind == RequestKind::Page);
        for status in statuses {
            if let Some(fault) = status.fault(&pages) {
                self.result.notifications += &format!(", **{fault}**");
            }
            if status.code != Some(0) {
                let after = status.began - self.began;
                self.result
                    .messages
                    .push(format!("--- status after {after:.0?}\n{}", status.text));
            }
        }
    }

    /// Returns the steps of the last action, and the pair's logs.
    pub fn log(&self) -> String {
        format!("{}{}", self.transcript, self.pair.log(self.began))
    }

    fn compare(&self, figure: fn(&Deployment, Instant) -> Tenths) -> TwinOutage {
        TwinOutage {
            single: figure(&self.single, self.began),
            pair: figure(&self.pair, self.began),
        }
    }

    fn note(&mut self, text: &str) {
        self.transcript += &format!("{:5.1} s: {text}\n", self.began.elapsed().as_secs_f64());
    }

    /// Records a panic as the action's failure, because that is how the machines' fixtures report
    /// errors.
    fn attempt(&mut self, work: impl FnOnce(&mut Twins)) {
        let Err(panic) = catch_unwind(AssertUnwindSafe(|| work(self))) else {
            return;
        };
        let message = panic
            .downcast_ref::<String>()
            .map_or("a step failed", String::as_str);
        self.note(message);
        self.result.failure.get_or_insert(
            message
                .lines()
                .next()
                .unwrap_or_default()
                .replace('|', "\\|"),
        );
    }

    fn prepare(&mut self, action: &TwinAction) {
        if action.needs_home_node && self.pair.active() != Some(0) {
            self.pair.servers[0].sh("systole takeover");
            self.pair.wait_until_fine();
            self.pair.wait_until_served();
            self.pair.wait_for_end_of_incidents();
        }
        self.active = self.pair.active().expect("no node is active");
    }

    /// Calls `work` for each machine. The single server comes first, so that the pair's next step
    /// follows at once.
    fn on(&mut self, machines: Machines, mut work: impl FnMut(&mut Deployment, usize)) {
        if matches!(machines, Machines::Serving | Machines::Configured) {
            work(&mut self.single, 0);
        }

        let standby = 1 - self.active;
        let numbers = match machines {
            Machines::Serving | Machines::Active => vec![self.active],
            Machines::Configured if self.site.has_data() => vec![self.active],
            Machines::Configured | Machines::Nodes => vec![standby, self.active],
            Machines::Standby => vec![standby],
            Machines::Witness => vec![2],
        };
        numbers
            .into_iter()
            .for_each(|number| work(&mut self.pair, number));
    }

    fn perform(&mut self, step: ActionStep) {
        let site = self.site;
        match step {
            ActionStep::Run(machines, script) => self.on(machines, |copy, number| {
                let (succeeded, output) = copy.servers[number].attempt(&site.script(script));
                assert!(
                    succeeded,
                    "`{script}` on {}\n{output}",
                    copy.servers[number].name()
                );
            }),
            ActionStep::Command(machines, script) => {
                let mut last = None;
                self.on(machines, |copy, number| {
                    last = Some(copy.servers[number].run(&site.script(script)))
                });
                if let Some((status, output)) = &last {
                    self.note(&format!("{status}\n{output}"));
                }
                self.result.command = last;
            }
            ActionStep::Watch(seconds) => std::thread::sleep(Duration::from_secs(seconds)),
            ActionStep::ShutDown(machines) => {
                self.on(machines, |copy, number| {
                    copy.servers[number].shut_down(&copy.network)
                });
            }
            ActionStep::PowerCut(machines) => {
                self.on(machines, |copy, number| {
                    copy.servers[number].power_cut(&copy.network)
                });
            }
            ActionStep::Fine => self.pair.wait_until_fine(),
            ActionStep::Boot(machines) => self.on(machines, Deployment::boot),
            ActionStep::Disconnect(machines) => {
                self.on(machines, |copy, number| copy.connect(number, false))
            }
            ActionStep::Reconnect(machines) => {
                self.on(machines, |copy, number| copy.connect(number, true))
            }
            // The group will not arrive after a failed command, which the row reports.
            ActionStep::ServedBy(_)
                if self
                    .result
                    .command
                    .as_ref()
                    .is_some_and(|(status, _)| !status.success()) => {}
            ActionStep::ServedBy(machines) => self.on(machines, |copy, number| {
                wait_briefly("the group to move", || copy.active() == Some(number));
                copy.wait_until_served();
            }),
        }
    }
}
