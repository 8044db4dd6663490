//! The entry point of the fuzz target `netlink`.
#![cfg_attr(fuzzing, no_main)]

systole_fuzz::target!(systole_fuzz::netlink::netlink);
