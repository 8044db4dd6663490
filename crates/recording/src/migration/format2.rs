//! Converts a snapshot from format 2 to format 3, which has the same structure with other names.

use super::RawFields;
use serde::de::Error as _;
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;

/// Deeper than any valid snapshot. The limit keeps a damaged file from overflowing the stack.
const DEPTH_MAX: usize = 32;

/// The current name of each renamed field and variant, by its path in format 2.
struct RenameTable(BTreeMap<&'static str, &'static str>);

/// Returns the snapshot with the current names.
pub(super) fn migrate_snapshot(snapshot: &RawValue) -> Result<Box<RawValue>, serde_json::Error> {
    let rows = include_str!("format2.txt")
        .lines()
        .filter(|line| !line.starts_with('#'));
    RenameTable(rows.filter_map(|row| row.split_once(' ')).collect()).apply(snapshot, "", 0)
}

impl RenameTable {
    fn apply(
        &self,
        value: &RawValue,
        path: &str,
        depth: usize,
    ) -> Result<Box<RawValue>, serde_json::Error> {
        if !self.renames_below(path) {
            return Ok(value.to_owned());
        }
        if depth > DEPTH_MAX {
            return Err(serde_json::Error::custom(
                "the snapshot is nested too deeply",
            ));
        }
        let json = value.get();
        if json.starts_with('{') {
            let is_map = self.renames_below(&format!("{path}/*"));
            let mut renamed = RawFields::new();
            for (key, field) in serde_json::from_str::<RawFields>(json)? {
                let field_path = format!("{path}/{}", if is_map { "*" } else { &key });
                renamed.insert(
                    self.current_name(path, key),
                    self.apply(&field, &field_path, depth + 1)?,
                );
            }
            to_raw_value(&renamed)
        } else if json.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(json)?;
            let renamed = items
                .into_iter()
                .map(|item| self.apply(item, path, depth + 1));
            to_raw_value(&renamed.collect::<Result<Vec<_>, _>>()?)
        } else if json.starts_with('"') {
            // A JSON string may be the name of an enum variant without fields.
            to_raw_value(&self.current_name(path, serde_json::from_str(json)?))
        } else {
            Ok(value.to_owned())
        }
    }

    fn renames_below(&self, path: &str) -> bool {
        self.0.keys().any(|renamed| {
            renamed
                .strip_prefix(path)
                .is_some_and(|rest| rest.starts_with('/'))
        })
    }

    fn current_name(&self, parent: &str, name: String) -> String {
        self.0
            .get(format!("{parent}/{name}").as_str())
            .map_or(name, |&current| current.to_owned())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use serde_json::Value;
    use std::collections::BTreeSet;
    use systole_core::Cluster;

    /// Recordings of released versions. Each starts with a snapshot of an active node whose hands
    /// process was just restarted.
    const RELEASED: [&str; 2] = [
        include_str!("../../recordings/snapshot-9753fecf.jsonl"),
        include_str!("../../recordings/snapshot-2f61f0ea.jsonl"),
    ];

    fn snapshot_of(recording: &str) -> Box<RawValue> {
        let header = RawValue::from_string(recording.lines().next().unwrap().to_owned()).unwrap();
        let field = |object: Box<RawValue>, name| {
            serde_json::from_str::<RawFields>(object.get())
                .unwrap()
                .remove(name)
        };
        ["head", "origin", "middle", "cluster"]
            .into_iter()
            .try_fold(header, field)
            .unwrap()
    }

    fn paths(value: &Value, path: &str) -> BTreeSet<String> {
        let mut found = BTreeSet::from([path.to_owned()]);
        match value {
            Value::Object(fields) => found.extend(
                fields
                    .iter()
                    .flat_map(|(key, field)| paths(field, &format!("{path}/{key}"))),
            ),
            Value::Array(items) => found.extend(items.iter().flat_map(|item| paths(item, path))),
            _ => {}
        }
        found
    }

    #[test]
    fn snapshots_of_released_versions_replay_identically() {
        for recording in RELEASED {
            let summary = crate::replay(recording.as_bytes()).unwrap();
            assert_eq!(summary.inputs, recording.lines().count() as u64 - 1);
        }
    }

    /// A renamed field that has a default would be dropped silently if the rename table,
    /// format2.txt, did not list it.
    #[test]
    fn core_reads_every_field_of_the_latest_released_snapshot() {
        let migrated = migrate_snapshot(&snapshot_of(RELEASED[1])).unwrap();
        let migrated = super::super::format3::migrate_settings_in(&migrated).unwrap();
        let cluster: Cluster = serde_json::from_slice(migrated.get().as_bytes()).unwrap();
        let rewritten = serde_json::to_string(&cluster).unwrap();
        let [given, read] = [migrated.get(), &rewritten]
            .map(|json| paths(&serde_json::from_str(json).unwrap(), ""));
        assert_eq!(&given - &read, BTreeSet::new());
    }

    #[test]
    fn node_named_like_an_old_field_keeps_its_name() {
        let snapshot =
            RawValue::from_string(r#"{"peers":{"life":{"life":1}}}"#.to_owned()).unwrap();
        assert_eq!(
            migrate_snapshot(&snapshot).unwrap().get(),
            r#"{"peers":{"life":{"incarnation":1}}}"#
        );
    }

    #[test]
    fn endless_nesting_is_an_error() {
        let snapshot = RawValue::from_string("[".repeat(100_000) + &"]".repeat(100_000)).unwrap();
        assert!(
            migrate_snapshot(&snapshot)
                .unwrap_err()
                .to_string()
                .contains("nested too deeply")
        );
    }
}
