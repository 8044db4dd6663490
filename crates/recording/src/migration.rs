//! Migrates recordings of older versions.
//!
//! Inputs and outputs are recorded alike in all formats. Only the header differs, because its
//! snapshot holds the private state of the core. Each submodule converts a snapshot of one format
//! to the next, so the core needs no aliases for old names.

pub(super) mod format1;
mod format2;
mod format3;

use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;
use systole_core::record::RecordingEntry;
use systole_types::{ClusterResponse, Output};

/// The fields of a JSON object, unparsed, because some numbers are too large for
/// `serde_json::Value`.
pub(super) type RawFields = BTreeMap<String, Box<RawValue>>;

/// Converts a header of an earlier format to the current format.
///
/// # Errors
/// Fails if `header` is not valid in that format.
pub(super) fn header(
    mut header: RawFields,
    format: u32,
) -> Result<RecordingEntry, serde_json::Error> {
    let mut origin: RawFields = serde_json::from_str(text(&header, "origin"))?;
    if let Some(start) = origin.get_mut("start") {
        *start = format3::migrate_settings_in(start)?;
    }
    if let Some(middle) = origin.get_mut("middle") {
        let mut fields: RawFields = serde_json::from_str(middle.get())?;
        if let Some(snapshot) = fields.get_mut("cluster") {
            if format == 1 {
                *snapshot = format1::migrate_snapshot(snapshot)?;
            }
            if format <= 2 {
                *snapshot = format2::migrate_snapshot(snapshot)?;
            }
            *snapshot = format3::migrate_settings_in(snapshot)?;
        }
        *middle = to_raw_value(&fields)?;
    }
    header.insert("origin".to_owned(), to_raw_value(&origin)?);
    // Parse from bytes, like all other entries. Parsing from `&str` would link a second copy of the
    // core's deserialiser.
    serde_json::from_slice(
        to_raw_value(&BTreeMap::from([("head", header)]))?
            .get()
            .as_bytes(),
    )
}

/// Compares two status responses, ignoring fields that the version that recorded `line` did not
/// have.
pub(super) fn is_same_status(replayed: &Output, recorded: &Output, line: &[u8]) -> bool {
    let line = String::from_utf8_lossy(line);
    let recorded_part = |output: &Output| {
        let Output::Answer {
            id,
            answer: ClusterResponse::Status(status),
        } = output
        else {
            return None;
        };
        let mut status = serde_json::to_value(status).ok()?;
        keep_fields_of(&line, &mut status);
        Some((*id, status))
    };
    recorded_part(replayed).is_some_and(|status| Some(status) == recorded_part(recorded))
}

fn keep_fields_of(line: &str, value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| line.contains(&format!("\"{name}\":")));
            fields
                .values_mut()
                .for_each(|field| keep_fields_of(line, field));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| keep_fields_of(line, item)),
        _ => {}
    }
}

/// Returns the JSON text of a field, or `null` if it is missing.
fn text<'a>(fields: &'a RawFields, name: &str) -> &'a str {
    fields.get(name).map_or("null", |value| value.get())
}
