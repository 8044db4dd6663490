//! `systole demo`: the tutorial's pair on this one machine, every failure of the tutorial and more, measured.
//! Here: the order of the steps and the verdict. Not here: what a step does (steps.rs), how it looks (report.rs).

use crate::{Pair, Stop};
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::time::Duration;

mod files;
mod pair;
mod report;
mod script;
mod services;
mod silence;
mod steps;

use report::Report;

/// The tutorial's times, as its ha.cf has them.
const DEADTIME: Duration = Duration::from_secs(10);
/// Longer than any wait that ends well: initdead, a cold boot and a slow machine.
const PATIENCE: Duration = Duration::from_secs(90);

/// What the command line chose.
#[derive(Debug, Clone)]
pub struct DemoOptions {
    /// Leave the pair running afterwards, until a signal comes.
    pub keep: bool,
    /// The program under test; its own file, usually.
    pub program: PathBuf,
}

type Step = fn(&mut Pair, &mut Report) -> Result<()>;

/// Which pair does a step. The first one follows the tutorial from its beginning; what takes long without needing what was
/// before has a pair of its own meanwhile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Tutorial,
    Power,
    Kill,
    Hang,
    Stop,
    Filter,
}

/// The steps, titled after the chapters and sentences of the tutorial.
const STEPS: &[(Place, &str, Step)] = &[
    (
        Place::Tutorial,
        "1.a The serial line: \"echo test > /dev/ttyS0\" there, \"cat < /dev/ttyS0\" here",
        steps::serial,
    ),
    (Place::Tutorial, "1.b The files ha.cf, haresources and authkeys, letter by letter as printed", files::step),
    (Place::Tutorial, "2. Starting the service on both nodes", steps::start),
    (Place::Tutorial, "2. \"ps aux | grep apache\" on the slave: Apache does not run there", steps::absent),
    (Place::Tutorial, "2. The browser at 192.168.1.236 shows the master's name", steps::page),
    (Place::Tutorial, "2. Unplug the RJ45 of the master, reload: the slave's name has appeared", steps::cable),
    (Place::Power, "The mains plug of the master is pulled, and it comes back", steps::power),
    (Place::Power, "The same without the null-modem, as on virtual machines", steps::pulse),
    (Place::Kill, "The daemon of the master is killed (kill -9)", steps::kill),
    (Place::Kill, "All processes of Apache on the master are killed (kill -9)", services::killed),
    (Place::Hang, "Apache on the master hangs (kill -STOP)", services::hung),
    (Place::Stop, "The daemon of the master is stopped for a while (kill -STOP)", silence::stopped),
    (Place::Filter, "A firewall eats all beats and the serial line is out, both machines live", silence::filtered),
    (Place::Tutorial, "The daemon of the master is stopped in good order", steps::stop),
];

/// Runs the demo and prints it. True when every step passed. Nothing is left behind when this returns.
///
/// # Errors
/// Interrupted, or the two machines could not be set up at all.
pub fn demo(options: &DemoOptions, stop: &Stop) -> Result<bool> {
    for (program, package) in [("apache2", "apache2"), ("nft", "nftables")] {
        if !Path::new("/usr/sbin").join(program).exists() {
            bail!(
                "{program} is not installed: run `make demo`, or `apt-get install --no-install-recommends {package}`"
            );
        }
    }
    let mut report = Report::new(stop);
    report.say("Two machines, nico.test.local (the master) and dracofeu (the slave), are being set up on this one:");
    report.say("namespaces of their own, a switch, a null-modem, a client that asks for the page every 10 ms.");
    report.say("Five more such pairs do the steps that take long, meanwhile.");
    let mut pair = Pair::of_tutorial(stop, &options.program).context("the two machines could not be set up")?;
    std::thread::scope(|scope| {
        let others = [Place::Power, Place::Kill, Place::Hang, Place::Stop, Place::Filter].map(|place| {
            let mut report = report.beside();
            scope.spawn(move || elsewhere(place, options, stop, &mut report).map(|()| report))
        });
        let followed = follow(Place::Tutorial, &mut pair, &mut report);
        for other in others {
            report.add(other.join().unwrap_or_else(|_| bail!("a pair of machines was lost"))?);
        }
        followed
    })?;
    report.table();
    if options.keep {
        keep(&mut pair, &mut report)?;
    }
    Ok(report.passed())
}

/// The steps of a place that has machines of its own.
fn elsewhere(place: Place, options: &DemoOptions, stop: &Stop, report: &mut Report) -> Result<()> {
    let mut pair = Pair::of_tutorial(stop, &options.program).context("two more machines could not be set up")?;
    follow(place, &mut pair, report)
}

/// Brings a pair up as the tutorial has it, without a word about it: that is told where the tutorial does it.
fn prepared(place: Place, pair: &mut Pair, report: &Report) -> Result<()> {
    if place == Place::Tutorial || pair.alpha.daemon.is_some() {
        return Ok(());
    }
    files::prepare(pair)?;
    steps::start(pair, &mut report.unheard())
}

/// Does the steps of one place, one after the other, until one breaks.
fn follow(place: Place, pair: &mut Pair, report: &mut Report) -> Result<()> {
    let mut steps = (1..).zip(STEPS).filter(|(_, (at, ..))| *at == place);
    while let Some((number, (_, title, step))) = steps.next() {
        report.begin(number, title);
        let ended = prepared(place, pair, report).and_then(|()| step(pair, report));
        if let Err(error) = &ended {
            pair.stop().check()?;
            report.broken(error);
        }
        if report.failed(number) {
            pair.explain(report);
        }
        let left: Vec<usize> = if ended.is_err() { steps.by_ref().map(|(number, _)| number).collect() } else { vec![] };
        if !left.is_empty() {
            report.say("The steps that would follow on this pair build on this one; they were not run.");
        }
        report.end(number);
        left.into_iter().for_each(|number| report.end(number));
    }
    Ok(())
}

/// Brings the pair up again and tells how to play with it, until a signal comes.
fn keep(pair: &mut Pair, report: &mut Report) -> Result<()> {
    report.say("");
    report.say("The pair is brought up once more, and stays.");
    pair.start_what_is_down()?;
    if let Err(error) = pair.home(report) {
        pair.stop().check()?;
        report.say(&format!("It did not come up: {error:#}"));
    }
    for line in pair.how_to_play() {
        report.say(&line);
    }
    pair.stop().wait();
    report.say("Ended; everything is being removed.");
    Ok(())
}
