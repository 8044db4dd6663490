//! The entry point of the fuzz target `volume`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::volume::state);
