//! The entry point of the fuzz target `haresources`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::files::haresources);
