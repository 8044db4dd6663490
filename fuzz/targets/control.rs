//! The entry point of the fuzz target `control`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::lines::control);
