//! The entry point of the fuzz target `bridge`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::lines::bridge);
