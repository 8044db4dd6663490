//! The entry point of the fuzz target `mariadb_log`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::mariadb::log);
