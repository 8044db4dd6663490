//! The three files of the tutorial: as it prints them, and as `systole check --fix` corrects them.
//! Not here: what the pair does with them (steps.rs).

use super::report::Report;
use crate::Pair;
use crate::process::Finished;
use anyhow::{Context, Result, bail};

const FILES: [(&str, &str); 3] = [
    ("ha.cf", include_str!("../../tutorial/ha.cf")),
    ("haresources", include_str!("../../tutorial/haresources")),
    ("authkeys", include_str!("../../tutorial/authkeys")),
];

pub fn step(pair: &mut Pair, report: &mut Report) -> Result<()> {
    write_as_printed(pair)?;
    report.say("  systole check, on the files as the tutorial prints them:");
    let check = pair.alpha.node.run(&["systole", "check"])?;
    let words = format!("{}{}", check.out, check.err);
    report.quote(&words);
    report.checked("the printed files are refused (exit status 2)", check.code() == Some(2));
    for fault in ["demarrer", "serveur-miatre", "IPaddr2 ::", "MailTo ::root", "authkeys", "crc"] {
        report.checked(&format!("named: {fault}"), words.contains(fault));
    }
    report.say("  systole check --fix:");
    let fix = correct(pair)?;
    report.quote(&format!("{}{}", fix.out, fix.err));
    for node in [&pair.alpha.node, &pair.beta.node] {
        let again = node.run(&["systole", "check"])?;
        let good = matches!(again.code(), Some(0 | 1));
        if !good {
            report.quote(&format!("{}{}", again.out, again.err));
        }
        report.checked(&format!("the corrected files have no error on {}", node.name()), good);
        if !good {
            bail!("the pair cannot start with these files");
        }
    }
    Ok(())
}

/// For a pair whose steps are about something else.
pub fn prepare(pair: &Pair) -> Result<()> {
    write_as_printed(pair)?;
    correct(pair).map(drop)
}

fn write_as_printed(pair: &Pair) -> Result<()> {
    FILES.iter().try_for_each(|(name, text)| pair.alpha.node.write(name, text, 0o644))
}

/// Corrects them on the master, and has the slave have the same.
fn correct(pair: &Pair) -> Result<Finished> {
    let (master, slave) = (&pair.alpha.node, &pair.beta.node);
    let fix = master.run(&["systole", "check", "--fix"])?;
    std::fs::create_dir_all(slave.disk("/etc/ha.d"))?;
    for (name, _) in FILES {
        let path = format!("/etc/ha.d/{name}");
        std::fs::copy(master.disk(&path), slave.disk(&path)).with_context(|| format!("{path} for the slave"))?;
    }
    Ok(fix)
}
