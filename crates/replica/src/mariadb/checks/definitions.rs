//! Compares what both servers have defined: tables, columns, indexes, triggers, routines and events.
//! Bodies and defaults are left out, because a dump or another minor version may spell them
//! differently.

use crate::mariadb::error::Result;
use crate::mariadb::session::{MariaSession, USER_SCHEMAS, literal};
use std::collections::{BTreeMap, BTreeSet};

/// Each selects a schema, a name and a part of that object's definition.
const SOURCES: [&str; 6] = [
    "table_schema, table_name AS name, table_type AS part FROM information_schema.tables",
    "table_schema, table_name AS name, CONCAT_WS(' ', ordinal_position, column_name, data_type) AS part
         FROM information_schema.columns",
    "table_schema, table_name AS name, CONCAT_WS(' ', index_name, seq_in_index, column_name, non_unique) AS part
         FROM information_schema.statistics",
    "trigger_schema AS table_schema, event_object_table AS name, trigger_name AS part FROM information_schema.triggers",
    "db AS table_schema, name, type AS part FROM mysql.proc",
    "db AS table_schema, name, 'EVENT' AS part FROM mysql.event",
];

/// The parts of each object's definition, by its qualified name.
type Definitions = BTreeMap<String, BTreeSet<String>>;

fn read(session: &mut MariaSession) -> Result<Definitions> {
    let mut definitions = Definitions::new();
    for source in SOURCES {
        for row in session.rows(&format!("SELECT {source} HAVING {USER_SCHEMAS}"))? {
            let name = format!("{}.{}", row.text("table_schema"), row.text("name"));
            definitions
                .entry(name)
                .or_default()
                .insert(row.text("part").to_owned());
        }
    }

    // The columns of a view are derived, with rules that depend on the version.
    for parts in definitions
        .values_mut()
        .filter(|parts| parts.contains("VIEW"))
    {
        parts.retain(|part| part == "VIEW");
    }
    Ok(definitions)
}

/// Returns the objects that differ, or `None` if the replica is too far behind to tell. One that
/// the application is creating and dropping does not differ in every round.
pub fn differences(
    primary: &mut MariaSession,
    replica: &mut MariaSession,
) -> Result<Option<BTreeSet<String>>> {
    const ROUNDS: usize = 5;

    let mut different: Option<BTreeSet<String>> = None;
    for _ in 0..ROUNDS {
        let before = read(primary)?;
        let position = literal(&primary.value::<String>("@@gtid_binlog_pos")?);
        if replica.value::<i8>(&format!("MASTER_GTID_WAIT({position}, 20)"))? != 0 {
            return Ok(None);
        }
        let copy = read(replica)?;
        let after = read(primary)?;

        let names =
            different.get_or_insert_with(|| before.keys().chain(copy.keys()).cloned().collect());
        names.retain(|name| {
            before.get(name) == after.get(name) && before.get(name) != copy.get(name)
        });
        if names.is_empty() {
            break;
        }
    }
    Ok(different)
}
