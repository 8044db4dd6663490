//! The entry point of the fuzz target `core`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::core::core);
