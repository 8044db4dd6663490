//! The entry point of the fuzz target `mirror`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::mirror::messages);
