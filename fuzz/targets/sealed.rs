//! The entry point of the fuzz target `sealed`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::sealed::sealed);
