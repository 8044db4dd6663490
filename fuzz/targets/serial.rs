//! The entry point of the fuzz target `serial`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::serial::serial);
