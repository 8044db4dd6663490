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
pub(crate) fn migrate_snapshot(snapshot: &RawValue) -> Result<Box<RawValue>, serde_json::Error> {
    let rows = include_str!("format2.txt").lines().filter(|line| !line.starts_with('#'));
    RenameTable(rows.filter_map(|row| row.split_once(' ')).collect()).apply(snapshot, "", 0)
}

impl RenameTable {
    fn apply(&self, value: &RawValue, path: &str, depth: usize) -> Result<Box<RawValue>, serde_json::Error> {
        if !self.renames_below(path) {
            return Ok(value.to_owned());
        }
        if depth > DEPTH_MAX {
            return Err(serde_json::Error::custom("the snapshot is nested too deeply"));
        }
        let json = value.get();
        if json.starts_with('{') {
            let is_map = self.renames_below(&format!("{path}/*"));
            let mut renamed = RawFields::new();
            for (key, field) in serde_json::from_str::<RawFields>(json)? {
                let field_path = format!("{path}/{}", if is_map { "*" } else { &key });
                renamed.insert(self.current_name(path, key), self.apply(&field, &field_path, depth + 1)?);
            }
            to_raw_value(&renamed)
        } else if json.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(json)?;
            let renamed = items.into_iter().map(|item| self.apply(item, path, depth + 1));
            to_raw_value(&renamed.collect::<Result<Vec<_>, _>>()?)
        } else if json.starts_with('"') {
            // A variant without fields.
            to_raw_value(&self.current_name(path, serde_json::from_str(json)?))
        } else {
            Ok(value.to_owned())
        }
    }

    fn renames_below(&self, path: &str) -> bool {
        self.0.keys().any(|renamed| renamed.strip_prefix(path).is_some_and(|rest| rest.starts_with('/')))
    }

    fn current_name(&self, parent: &str, name: String) -> String {
        self.0.get(format!("{parent}/{name}").as_str()).map_or(name, |&current| current.to_owned())
    }
}
