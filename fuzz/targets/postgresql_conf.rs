//! The entry point of the fuzz target `postgresql_conf`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::postgresql::configuration);
