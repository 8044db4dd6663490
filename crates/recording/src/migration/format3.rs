//! Converts settings from format 3, which has a switch for each version of the rules, to format 4.

use super::RawFields;
use serde::de::Error as _;
use serde_json::value::{RawValue, to_raw_value};
use systole_types::Rules;

/// Migrates the field `settings` of a snapshot, or of the origin of a recording that begins with
/// the daemon.
pub(super) fn migrate_settings_in(parent: &RawValue) -> Result<Box<RawValue>, serde_json::Error> {
    let mut parent: RawFields = serde_json::from_str(parent.get())?;
    let mut settings: RawFields = serde_json::from_str(super::text(&parent, "settings"))?;

    let continuity = take_switch(&mut settings, "continuity")?;
    let no_harm = take_switch(&mut settings, "no_harm")?;
    let rules = match (continuity, no_harm) {
        (false, false) => Rules::Original,
        (true, false) => Rules::Continuity,
        (true, true) => Rules::NoHarm,
        (false, true) => {
            return Err(serde_json::Error::custom(
                "no version has `no_harm` without `continuity`",
            ));
        }
    };

    settings.insert("rules".to_owned(), to_raw_value(&rules)?);
    parent.insert("settings".to_owned(), to_raw_value(&settings)?);
    to_raw_value(&parent)
}

/// Removes a switch and returns its value. Versions that did not have its rules did not record it.
fn take_switch(settings: &mut RawFields, name: &str) -> Result<bool, serde_json::Error> {
    match settings.remove(name) {
        Some(value) => serde_json::from_str(value.get()),
        None => Ok(false),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn migrated(settings: &str) -> Option<String> {
        let parent = RawValue::from_string(format!(r#"{{"settings":{{{settings}}}}}"#)).unwrap();
        Some(migrate_settings_in(&parent).ok()?.get().to_owned())
    }

    #[test]
    fn the_switches_of_each_release_become_its_rules() {
        for (switches, rules) in [
            ("", "original"),
            (r#""continuity":true"#, "continuity"),
            (r#""continuity":true,"no_harm":true"#, "no_harm"),
        ] {
            let expected = format!(r#"{{"settings":{{"rules":"{rules}"}}}}"#);
            assert_eq!(migrated(switches), Some(expected));
        }
    }

    #[test]
    fn switches_that_no_release_wrote_are_an_error() {
        assert_eq!(migrated(r#""no_harm":true"#), None);
        assert_eq!(migrated(r#""continuity":1"#), None);
    }
}
