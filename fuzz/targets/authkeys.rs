//! The entry point of the fuzz target `authkeys`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::files::authkeys);
