//! Splits the ordinary tests among `make test`, `make test-full` and `make test-extended`, by the
//! table in `xtask/tiers.txt`.

use anyhow::{Context, Result, bail, ensure};

const TABLE: &str = include_str!("../../tiers.txt");

/// The set of tests that a make target runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tier {
    /// `make test`
    Quick,
    /// `make test-full`
    Full,
    /// `make test-extended`, which is part of `make test-long`
    Extended,
}

/// One line of xtask/tiers.txt, which assigns tests to tiers.
#[derive(Debug)]
struct TierRule<'a> {
    program: &'a str,
    /// The name prefix of the tests that this rule covers; empty for all tests of the program.
    prefix: &'a str,
    tiers: &'static [Tier],
}

impl Tier {
    /// Those of a program's tests that belong to this tier.
    ///
    /// # Errors
    /// The table is malformed, or one of its lines for this program matches no test.
    pub fn select(self, program: &str, tests: Vec<String>) -> Result<Vec<String>> {
        self.select_by(&parse(TABLE)?, program, tests)
    }

    fn select_by(
        self,
        rules: &[TierRule<'_>],
        program: &str,
        mut tests: Vec<String>,
    ) -> Result<Vec<String>> {
        let rules: Vec<&TierRule<'_>> = rules
            .iter()
            .filter(|rule| rule.program == program)
            .collect();
        // Every rule must match a test. Otherwise a renamed test would silently change its tier.
        for TierRule { prefix, .. } in &rules {
            ensure!(
                tests.iter().any(|test| test.starts_with(prefix)),
                "xtask/tiers.txt: no test begins with {prefix}"
            );
        }
        tests.retain(|test| {
            let closest = rules
                .iter()
                .filter(|rule| test.starts_with(rule.prefix))
                .max_by_key(|rule| rule.prefix.len());
            closest
                .map_or(&[Tier::Quick][..], |rule| rule.tiers)
                .contains(&self)
        });
        Ok(tests)
    }
}

/// Checks that every test program named in xtask/tiers.txt exists.
///
/// # Errors
/// The table names a test program that is not among `programs`.
pub fn check_programs(programs: &[&str]) -> Result<()> {
    for TierRule { program, .. } in parse(TABLE)? {
        ensure!(
            programs.contains(&program),
            "xtask/tiers.txt: there is no test program [{program}]"
        );
    }
    Ok(())
}

fn parse(table: &str) -> Result<Vec<TierRule<'_>>> {
    let mut rules = Vec::new();
    let mut heading = None;
    for line in table
        .lines()
        .map(|line| line.split('#').next().unwrap_or_default().trim())
    {
        if let Some(name) = line
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
        {
            heading = Some(name);
            continue;
        }
        let (tiers, prefix): (&[Tier], _) = match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => continue,
            ["quick", prefix] => (&[Tier::Quick], prefix),
            ["full", prefix] => (&[Tier::Full], prefix),
            ["extended", prefix] => (&[Tier::Extended], prefix),
            ["quick+full", prefix] => (&[Tier::Quick, Tier::Full], prefix),
            ["quick+extended", prefix] => (&[Tier::Quick, Tier::Extended], prefix),
            _ => bail!("xtask/tiers.txt: expected a tier and a test name, found: {line}"),
        };
        let program = heading.with_context(|| {
            format!("xtask/tiers.txt: missing [program] heading before: {line}")
        })?;
        rules.push(TierRule {
            program,
            prefix: prefix.trim_end_matches('*'),
            tiers,
        });
    }
    Ok(rules)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = "# A comment.\n[daemons]\nquick web::one # the page\nfull *\n[core]\nquick+full seeds::\n[sim]\nfull *\nextended slow\n";

    fn selected(tier: Tier, program: &str, tests: &[&str]) -> Result<Vec<String>> {
        tier.select_by(
            &parse(SAMPLE)?,
            program,
            tests.iter().map(|&test| test.to_owned()).collect(),
        )
    }

    #[test]
    fn the_longest_prefix_decides_and_no_test_is_left_out() -> Result<()> {
        assert_eq!(
            selected(Tier::Quick, "daemons", &["web::one", "web::two"])?,
            ["web::one"]
        );
        assert_eq!(
            selected(Tier::Full, "daemons", &["web::one", "web::two"])?,
            ["web::two"]
        );
        assert_eq!(
            selected(Tier::Quick, "core", &["plain", "seeds::all"])?,
            ["plain", "seeds::all"]
        );
        assert_eq!(
            selected(Tier::Full, "core", &["plain", "seeds::all"])?,
            ["seeds::all"]
        );
        assert_eq!(selected(Tier::Full, "sim", &["fast", "slow"])?, ["fast"]);
        assert_eq!(
            selected(Tier::Extended, "sim", &["fast", "slow"])?,
            ["slow"]
        );
        Ok(())
    }

    #[test]
    fn a_line_that_matches_nothing_is_an_error() {
        assert!(selected(Tier::Quick, "daemons", &["web::renamed"]).is_err());
        assert!(check_programs(&[]).is_err());
    }

    #[test]
    fn a_malformed_table_is_an_error() {
        for table in [
            "quick a\n",
            "[p]\nslow a\n",
            "[p]\nquick\n",
            "[p]\nquick a b\n",
        ] {
            assert!(parse(table).is_err(), "{table}");
        }
    }
}
