//! The entry point of the fuzz target `netstring`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::frames::netstring);
