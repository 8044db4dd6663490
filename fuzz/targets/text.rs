//! The entry point of the fuzz target `text`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::frames::text);
