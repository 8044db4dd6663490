//! The entry point of the fuzz target `ha_cf`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::files::ha_cf);
