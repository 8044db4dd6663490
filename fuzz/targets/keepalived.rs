//! The entry point of the fuzz target `keepalived`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::keepalived::import);
