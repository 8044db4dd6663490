//! Shrinking isolates a planted violation among many unrelated actions.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::generate::generate_script;
use systole_sim::run::apply_script;
use systole_sim::script::read;
use systole_sim::world::SimWorld;

/// Runs a script with agents that report a successful stop without stopping anything. No script
/// action can inject that fault.
fn play_dishonestly(script: &SimScript) -> Option<InvariantViolation> {
    let mut world = SimWorld::new(script.plan.clone(), script.seed, false);
    for node in &mut world.nodes {
        node.resources
            .iter_mut()
            .for_each(|resource| resource.faults.stop_lies = true);
    }
    apply_script(&mut world, script).err()
}

#[test]
fn planted_violation_shrinks_to_a_few_actions() {
    let script = (0..200)
        .map(generate_script)
        .find(|script| play_dishonestly(script).is_some_and(|v| v.invariant == Invariant::S7))
        .expect("a seed in which something moves");
    let shrunk = shrink_with(&script, &mut play_dishonestly).expect("it breaks a rule");
    assert_eq!(shrunk.violation.invariant, Invariant::S7);
    assert!(
        shrunk.script.actions.len() <= 6,
        "{} of {}",
        shrunk.script.actions.len(),
        script.actions.len()
    );
    assert_eq!(play_dishonestly(&shrunk.script), Some(shrunk.violation));
}

#[test]
fn an_honest_script_has_nothing_to_shrink() {
    assert!(
        shrink(&SimScript {
            actions: Vec::new(),
            ending: ScriptEnding::After { ms: 1000 },
            ..generate_script(1)
        })
        .is_none()
    );
}

#[test]
fn the_files_of_a_shrunk_script_are_those_of_its_cluster() {
    for seed in 0..20 {
        let mut script = generate_script(seed);
        script.ending = ScriptEnding::After { ms: 1000 };
        let violation = InvariantViolation {
            invariant: Invariant::S1,
            at: 0,
            what: "planted".into(),
        };
        let shrunk = ShrunkScript {
            actions_before: 1,
            plays: 1,
            violation,
            script: script.clone(),
        };
        let text = paste(&shrunk);
        let (_, rest) = text.split_once("--- ha.cf\n").unwrap();
        let (ha_cf, rest) = rest.split_once("--- haresources\n").unwrap();
        let (haresources, story) = rest.split_once("--- story.txt\n").unwrap();
        let mut plan = systole_sim::ClusterPlan::from_files(ha_cf, haresources)
            .unwrap_or_else(|why| panic!("{why}\n{ha_cf}"));
        assert_eq!(
            (plan.links.clone(), plan.timing()),
            (script.plan.links.clone(), script.plan.timing()),
            "{text}"
        );
        assert_eq!(plan.groups().len(), script.plan.groups().len());
        assert_eq!(plan.hosts(), script.plan.hosts());
        let story = systole_sim::scenario::ScenarioStory::read(story, &mut plan)
            .unwrap_or_else(|why| panic!("{why}\n{story}"));
        assert_eq!(story.seed, script.seed);
        assert_eq!(story.actions.len(), script.actions.len());
        // Printing and parsing the actions must round-trip with the group keys from the generated
        // haresources.
        assert_eq!(
            read(
                &systole_sim::script::format_actions(&story.actions, &plan),
                &plan
            )
            .unwrap(),
            story.actions
        );
    }
}
